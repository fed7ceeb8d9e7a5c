/* Measures what some kind of work has cost recently. Older samples lose half of their weight each second. It starts zeroed. */
#ifndef BASE_RECENT_COST_H
#define BASE_RECENT_COST_H

#include <stdint.h>

struct recent_cost {
	double ns, amount;
	uint64_t second; /* of the last halving */
};

static inline void recent_cost_age(struct recent_cost *cost, uint64_t now_ms)
{
	if (now_ms / 1000 > cost->second + 32)
		*cost = (struct recent_cost){.second = now_ms / 1000};
	for (; cost->second < now_ms / 1000; cost->second++) {
		cost->ns /= 2;
		cost->amount /= 2;
	}
}

static inline void recent_cost_add(struct recent_cost *cost, uint64_t now_ms, uint64_t ns,
				   uint64_t amount)
{
	recent_cost_age(cost, now_ms);
	cost->ns += (double)ns;
	cost->amount += (double)amount;
}

/*
 * Returns the expected nanoseconds per unit. A few cheap samples say little about a large burst, so it adds `assumed_ns`, which
 * fades as the measured amount grows beyond `trusted_amount`.
 */
static inline double recent_cost_expect(struct recent_cost *cost, uint64_t now_ms,
					double assumed_ns, double trusted_amount)
{
	recent_cost_age(cost, now_ms);
	return cost->ns / (cost->amount + trusted_amount / 64) +
	       assumed_ns * trusted_amount / (cost->amount + trusted_amount);
}

#endif
