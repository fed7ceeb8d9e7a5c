/*
 * Lets writes continue slowly while a long flush keeps the tail full, instead of stopping them until it ends.
 *
 * Up to its normal size, the tail takes any burst at full speed. Beyond that, it has a reserve of the same size. Two thirds of the
 * reserve are spread over the flush's expected duration, and the rate falls further if the flush takes longer. The flush thread
 * stays busy meanwhile, so rationing costs no throughput. A flush that is long overdue closes the reserve, and the node then
 * reports a stall.
 */
#ifndef STORAGE_RATION_H
#define STORAGE_RATION_H

#include <stdint.h>

/* Starts zeroed, apart from tail_bytes_max. */
struct ration {
	uint64_t tail_bytes_max;
	_Atomic int64_t
		begun_ms; /* of the running flush, or of the pause after the last one; 0: none yet */
	_Atomic int64_t expected_ms, overdue_ms;
	_Atomic uint64_t bytes;
	/* The last flush that was large or slow enough to predict the next one. */
	uint64_t last_bytes;
	int64_t last_took_ms, last_ended_ms;
};

/* These two are for the thread that flushes. `names` counts the streams, categories, types and tags that the flush changes. */
void ration_begin(struct ration *ration, int64_t now_ms, uint64_t bytes, uint64_t names);
void ration_end(struct ration *ration, int64_t now_ms);
/* Returns how many bytes per second may join the reserve, or 0 if it is not in use, or closed. Any thread. */
uint64_t ration_pace(const struct ration *ration, int64_t now_ms, uint64_t tail_bytes);

#endif
