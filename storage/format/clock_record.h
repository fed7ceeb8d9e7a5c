/*
 * Clock disputes: periods in which the leader could not tell which of two clocks was right, and used the earlier one
 * (node/cluster/dispute_log.h). The records of such a period may be younger than their timestamps, so timers and age limits
 * allow for the difference.
 *
 * The last record of the stream `$clock-disputes` lists the latest disputes, oldest first. Its data has the three fields of each
 * as little-endian 64-bit integers. The state machine does not read it.
 */
#ifndef STORAGE_FORMAT_CLOCK_RECORD_H
#define STORAGE_FORMAT_CLOCK_RECORD_H

#include "base/buffer.h"

#include <stdint.h>

#define CLOCK_DISPUTES_STREAM "$clock-disputes"
#define CLOCK_DISPUTES_MAX    16u
#define CLOCK_DISPUTE_OPEN    INT64_MAX

struct clock_dispute {
	int64_t from_ns;  /* the first timestamp that may be too early */
	int64_t until_ns; /* the cluster's time when the dispute ended, or CLOCK_DISPUTE_OPEN */
	int64_t error_ns; /* no timestamp is too early by more than this */
};

struct clock_disputes {
	uint32_t count;
	struct clock_dispute list[CLOCK_DISPUTES_MAX];
};

/* Appends a command item that stores the list. */
void clock_disputes_write_item(const struct clock_disputes *disputes, struct buffer *into);
/* Reads a record's data, and skips whatever is not a valid dispute. */
void clock_disputes_parse(struct span data, struct clock_disputes *disputes);
/*
 * Returns the latest timestamp whose record was certainly written by `time_ns`. An open dispute changes nothing, because
 * `time_ns` then comes from the same clock as its timestamps.
 */
int64_t clock_disputes_horizon(const struct clock_disputes *disputes, int64_t time_ns);

#endif
