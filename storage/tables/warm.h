/*
 * Loads the index pages of many keys in parallel, for a thread that would otherwise wait for the disk once per key. The results of
 * the lookups are discarded, and so are their errors: only speed depends on warming.
 *
 * While the pages seem cached, the caller looks up a small sample of the keys itself. Once a sample has waited for the disk, threads
 * look up every key, until few of them need the disk again.
 */
#ifndef STORAGE_WARM_H
#define STORAGE_WARM_H

#include "storage/tables/tables.h"

#define WARM_SAMPLE_STRIDE 61u

/* Starts zeroed. One thread at a time. */
struct warm {
	struct buffer keys, key_bytes;
	uint32_t offered;        /* calls of warm_picks */
	uint32_t cold_keys;      /* how many more keys are all looked up; 0: only a sample is */
	struct workers *workers; /* started when first needed */
	bool lacks_threads;
};

enum warm_order {
	WARM_SCATTERED,
	WARM_SCAN, /* sorted keys of one table, whose pages may be adjacent on the disk */
};

void warm_close(struct warm *warm);

/* Returns false if warm_run would do nothing. */
static inline bool warm_may_help(struct kv *kv)
{
	return kv->operations->disk_waits != NULL && !kv_is_in_memory(kv);
}

/*
 * Calls collect(), once or twice, and waits until the pages of its keys are loaded. It skips them rather than wait for a growing
 * map, so the caller may hold locks and transactions.
 */
void warm_run(struct warm *warm, struct kv *kv, enum warm_order order,
	      void (*collect)(struct warm *warm, const void *arg), const void *arg);

/* ---- for collect() ---- */

/* Returns whether the next key is wanted. */
static inline bool warm_picks(struct warm *warm)
{
	return warm->cold_keys > 0 || warm->offered++ % WARM_SAMPLE_STRIDE == 0;
}

/* These copy the key. For a scattered ID that is stored, its record is loaded too. */
void warm_add(struct warm *warm, enum kv_table table, struct span key);
void warm_add_name(struct warm *warm, enum tables_list list, struct span name);

#endif
