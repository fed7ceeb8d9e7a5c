/*
 * Clock disputes: periods in which the leader could not tell which of two clocks was right, and used the earlier one
 * (node/cluster/dispute_log.h). The records of such a period may be younger than their timestamps, so timers and age limits
 * count from the end of the period.
 *
 * The last record of the stream `$clock-disputes` lists the latest disputes, oldest first. Each has three little-endian 64-bit
 * integers: its two fields, and a bound on the clock's error, which only 0.5 uses. The state machine does not read the record.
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
};

struct clock_disputes {
	uint32_t count;
	struct clock_dispute list[CLOCK_DISPUTES_MAX];
};

/* Appends a command item that stores the list. */
void clock_disputes_write_item(const struct clock_disputes *disputes, struct buffer *into);
/* Reads a record's data, and skips whatever is not a valid dispute. */
void clock_disputes_parse(struct span data, struct clock_disputes *disputes);
/* Adds an open dispute after closed ones. In a full list, the two neighbors that are closest for their age become one. */
void clock_disputes_open(struct clock_disputes *disputes, int64_t from_ns);
/* Returns the latest timestamp whose record counts as written by `time_ns`. */
int64_t clock_disputes_horizon(const struct clock_disputes *disputes, int64_t time_ns);

#endif
