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

struct cluster_time cluster_clock_at(const struct cluster_clock *clock, int64_t wall_ns,
				     int64_t monotonic_ns)
{
	int64_t own_ns = wall_ns - monotonic_ns, sorted[LIMIT_MEMBERS + 1] = {0};
	uint32_t recent = 1;

	for (uint32_t i = 0; i < clock->count; i++) {
		int64_t offset_ns = least_offset_ns(&clock->readings[i], own_ns);
		uint32_t at = i + 1;

		for (; at > 0 && sorted[at - 1] > offset_ns; at--)
			sorted[at] = sorted[at - 1];
		sorted[at] = offset_ns;
		recent += llabs(clock->readings[i].own_ns - own_ns) <= CLUSTER_CLOCK_TOLERANCE_NS;
	}
	int64_t median_ns = sorted[clock->count / 2];
	int64_t ns = wall_ns + (llabs(median_ns) > CLUSTER_CLOCK_TOLERANCE_NS ? median_ns : 0);
	bool is_confirmed = 2 * recent > clock->other_voters + 1;

	return (struct cluster_time){.ns = ns,
				     .is_confirmed = is_confirmed,
				     .latest_ns = !is_confirmed && wall_ns > ns ? wall_ns : ns};
}

struct cluster_time cluster_clock_now(const struct cluster_clock *clock)
{
	int64_t monotonic_ns = clock_monotonic_ns();

	return cluster_clock_at(clock, clock_realtime_ns(), monotonic_ns);
}
