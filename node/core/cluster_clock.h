/*
 * The cluster's time: the median of the voters' wall clocks, as one node sees them. Everything in a node that sets or judges a
 * timestamp uses this time, and `make lint` keeps other files from reading the node's own wall clock.
 *
 * Readings of the other voters are stored relative to this node's monotonic clock. They therefore stay valid when this node's
 * wall clock jumps, and while a voter is down. node/cluster/member_monitor.c supplies them.
 *
 * An even number of clocks has two middle values, for example after a restart while one of three voters is down. If they differ:
 *
 * 1. The one that is nearer to the last agreed time counts. A node that has restarted learns that time from the others.
 * 2. Without an agreed time, the later one counts if only the earlier one is well before the log's last timestamp.
 * 3. Otherwise the time is disputed, and the earlier one counts, because timestamps can never go back.
 *    node/cluster/dispute_log.h keeps that choice from firing timers and expiring events early.
 *
 * The monotonic clock of a paused virtual machine stands still, so its old readings and its agreed time fall behind together with
 * its wall clock. The time is therefore also disputed if a voter has confirmed a later one, and no responding majority objects.
 *
 * Loop thread, except for cluster_clock_ns().
 */
#ifndef NODE_CORE_CLUSTER_CLOCK_H
#define NODE_CORE_CLUSTER_CLOCK_H

#include "base/limits.h"
#include "storage/format/clock_record.h"

#include <stdatomic.h>
#include <stdint.h>

/* Clocks that differ by no more than this count as equal. */
#define CLUSTER_CLOCK_TOLERANCE_NS INT64_C(1000000000)
/* If the log's last timestamp is further ahead of a clock than this, one of the two is wrong. */
#define CLUSTER_CLOCK_LOG_AHEAD_NS (300 * CLUSTER_CLOCK_TOLERANCE_NS)

/* Each value is a wall clock minus this node's monotonic clock. */
struct clock_reading {
	int64_t earliest_ns, latest_ns; /* the voter's clock, bounded by the round trip */
	int64_t own_ns;                 /* this node's clock when it asked */
	bool is_current;                /* the voter has responded to its last ping */
	bool is_confirmed;              /* the voter has confirmed that its clock is not ahead */
};

/* All zeros: this node's own clock. */
struct cluster_clock {
	uint32_t other_voters;
	uint32_t count;
	struct clock_reading readings[LIMIT_MEMBERS];
	int64_t log_ns;    /* the timestamp of the log's last record */
	int64_t agreed_ns; /* the last confirmed time minus the monotonic clock; 0: none */
	_Atomic int64_t published_ns; /* the same for the current time; 0: this node's own clock */
	struct clock_disputes disputes; /* valid on a leader that has stamped in its term */
};

struct cluster_time {
	int64_t ns;
	/* A majority of the voters' clocks were read since this node's clock last jumped, and there is no dispute. */
	bool is_confirmed;
	/* Until then, this node's own clock may be the right one. This is the later of the two. */
	int64_t latest_ns;
	int64_t dispute_ns; /* how far the other time is ahead in a dispute; otherwise 0 */
};

/* Returns the cluster's time, given this node's two clocks. That is `wall_ns` itself if it is within the tolerance of the median. */
struct cluster_time cluster_clock_at(const struct cluster_clock *clock, int64_t wall_ns,
				     int64_t monotonic_ns);
/* Returns the cluster's current time. */
struct cluster_time cluster_clock_now(const struct cluster_clock *clock);
/* Updates `agreed_ns` and `published_ns`. Call it after changing the other fields, and at least once per second. */
void cluster_clock_publish(struct cluster_clock *clock);
/* Returns the cluster's current time, by the readings that were last published. Any thread. */
int64_t cluster_clock_ns(const struct cluster_clock *clock);
/* Returns this node's own wall clock, to report it to others. Never compare it with a timestamp. */
int64_t cluster_clock_own_ns(void);
/* Returns how far a timestamp of the log is ahead of the cluster's time, or 0 if correct clocks can explain the difference. */
int64_t cluster_clock_log_ahead_ns(const struct cluster_clock *clock, int64_t created);

#endif
