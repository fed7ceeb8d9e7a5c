/*
 * The cluster's time: the median of the voters' wall clocks, as one node sees them. Record times never decrease, so a single
 * timestamp from a clock that is far ahead would affect every later record. The median keeps one wrong clock out of the log.
 *
 * Readings of the other voters are stored relative to this node's monotonic clock. They therefore stay valid when this node's
 * wall clock jumps, and while a voter is down. node/cluster/member_monitor.c supplies them. Loop thread.
 */
#ifndef NODE_CORE_CLUSTER_CLOCK_H
#define NODE_CORE_CLUSTER_CLOCK_H

#include "base/limits.h"

#include <stdbool.h>
#include <stdint.h>

/* Clocks that differ by no more than this count as equal. */
#define CLUSTER_CLOCK_TOLERANCE_NS INT64_C(1000000000)

/* Each value is a wall clock minus this node's monotonic clock. */
struct clock_reading {
	int64_t earliest_ns, latest_ns; /* the voter's clock, bounded by the round trip */
	int64_t own_ns;                 /* this node's clock when it asked */
};

/* All zeros: this node's own clock. */
struct cluster_clock {
	uint32_t other_voters;
	uint32_t count;
	struct clock_reading readings[LIMIT_MEMBERS];
};

struct cluster_time {
	int64_t ns;
	/* A majority of the voters' clocks were read since this node's clock last jumped. */
	bool is_confirmed;
	/* Until then, this node's own clock may be the right one. This is the later of the two. */
	int64_t latest_ns;
};

/*
 * Returns the cluster's time, given this node's two clocks. That is `wall_ns` itself if it is within the tolerance of the median.
 * Of two middle values the earlier one counts, because a time that is too early does no lasting harm.
 */
struct cluster_time cluster_clock_at(const struct cluster_clock *clock, int64_t wall_ns,
				     int64_t monotonic_ns);
/* Returns the cluster's current time. */
struct cluster_time cluster_clock_now(const struct cluster_clock *clock);

#endif
