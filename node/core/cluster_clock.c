#include "node/core/cluster_clock.h"

#include "base/clock.h"

#include <stdlib.h>

/*
 * Returns the smallest difference from `own_ns` that is consistent with the reading. If this node's clock is clearly ahead, it
 * returns the difference to the earliest possible time instead, so that a slow round trip cannot make timers fire early.
 */
static int64_t least_offset_ns(const struct clock_reading *reading, int64_t own_ns)
{
	if (own_ns < reading->earliest_ns ||
	    own_ns - CLUSTER_CLOCK_TOLERANCE_NS > reading->latest_ns)
		return reading->earliest_ns - own_ns;
	return own_ns > reading->latest_ns ? reading->latest_ns - own_ns : 0;
}

/* Decides between the two middle values, which are offsets from the wall clock. Sets *dispute_ns if nothing can. */
static int64_t break_tie(const struct cluster_clock *clock, int64_t wall_ns, int64_t own_ns,
			 const int64_t middle_ns[2], int64_t *dispute_ns)
{
	int64_t early_ns = middle_ns[0], late_ns = middle_ns[1];
	int64_t agreed_ns = clock->agreed_ns - own_ns;
	int64_t least_ns = clock->log_ns - CLUSTER_CLOCK_LOG_AHEAD_NS - wall_ns;

	if (late_ns - early_ns <= CLUSTER_CLOCK_TOLERANCE_NS)
		return early_ns;
	if (clock->agreed_ns != 0)
		return late_ns - agreed_ns < agreed_ns - early_ns ? late_ns : early_ns;
	if (early_ns < least_ns && late_ns >= least_ns)
		return late_ns;
	*dispute_ns = late_ns - early_ns;
	return early_ns;
}

/* Returns how far a confirmed clock is ahead of the median, or 0 if a majority of the voters responds with no later time. */
static int64_t rival_ahead_ns(const struct cluster_clock *clock, int64_t own_ns, int64_t median_ns)
{
	/* Each of two nodes can be one tolerance away from the median. */
	const int64_t limit_ns = 2 * CLUSTER_CLOCK_TOLERANCE_NS;
	uint32_t objections = -median_ns <= limit_ns;
	int64_t rival_ns = 0;

	for (uint32_t i = 0; i < clock->count; i++) {
		const struct clock_reading *reading = &clock->readings[i];
		int64_t ahead_ns = reading->earliest_ns - own_ns - median_ns;

		if (ahead_ns <= limit_ns)
			objections += reading->is_current;
		else if (reading->is_confirmed && ahead_ns > rival_ns)
			rival_ns = ahead_ns;
	}
	return 2 * objections > clock->other_voters + 1 ? 0 : rival_ns;
}

struct cluster_time cluster_clock_at(const struct cluster_clock *clock, int64_t wall_ns,
				     int64_t monotonic_ns)
{
	int64_t own_ns = wall_ns - monotonic_ns, sorted[LIMIT_MEMBERS + 1] = {0}, dispute_ns = 0;
	uint32_t recent = 1;

	for (uint32_t i = 0; i < clock->count; i++) {
		int64_t offset_ns = least_offset_ns(&clock->readings[i], own_ns);
		uint32_t at = i + 1;

		for (; at > 0 && sorted[at - 1] > offset_ns; at--)
			sorted[at] = sorted[at - 1];
		sorted[at] = offset_ns;
		recent += llabs(clock->readings[i].own_ns - own_ns) <= CLUSTER_CLOCK_TOLERANCE_NS;
	}
	const int64_t *middle_ns = &sorted[clock->count / 2];
	int64_t median_ns = clock->count % 2 == 0
				    ? *middle_ns
				    : break_tie(clock, wall_ns, own_ns, middle_ns, &dispute_ns);
	int64_t ns = wall_ns + (llabs(median_ns) > CLUSTER_CLOCK_TOLERANCE_NS ? median_ns : 0);
	bool is_recent = 2 * recent > clock->other_voters + 1;

	if (dispute_ns == 0)
		dispute_ns = rival_ahead_ns(clock, own_ns, median_ns);
	return (struct cluster_time){.ns = ns,
				     .is_confirmed = is_recent && dispute_ns == 0,
				     .latest_ns = !is_recent && wall_ns > ns ? wall_ns : ns,
				     .dispute_ns = dispute_ns};
}

struct cluster_time cluster_clock_now(const struct cluster_clock *clock)
{
	int64_t monotonic_ns = clock_monotonic_ns();

	return cluster_clock_at(clock, clock_realtime_ns(), monotonic_ns);
}

void cluster_clock_publish(struct cluster_clock *clock)
{
	int64_t monotonic_ns = clock_monotonic_ns();
	struct cluster_time now = cluster_clock_at(clock, clock_realtime_ns(), monotonic_ns);
	int64_t offset_ns = clock->count > 0 ? now.ns - monotonic_ns : 0;

	if (now.is_confirmed)
		clock->agreed_ns = offset_ns;
	atomic_store(&clock->published_ns, offset_ns);
}

int64_t cluster_clock_ns(const struct cluster_clock *clock)
{
	int64_t published_ns = atomic_load(&clock->published_ns), wall_ns = clock_realtime_ns();

	if (published_ns == 0)
		return wall_ns;
	int64_t ns = clock_monotonic_ns() + published_ns;

	return llabs(ns - wall_ns) > CLUSTER_CLOCK_TOLERANCE_NS ? ns : wall_ns;
}

int64_t cluster_clock_own_ns(void)
{
	return clock_realtime_ns();
}

int64_t cluster_clock_log_ahead_ns(const struct cluster_clock *clock, int64_t created)
{
	int64_t ahead_ns = created - cluster_clock_ns(clock);

	return ahead_ns > CLUSTER_CLOCK_LOG_AHEAD_NS ? ahead_ns : 0;
}
