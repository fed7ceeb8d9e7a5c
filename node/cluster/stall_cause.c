#include "node/cluster/stall_cause.h"

#include "base/clock.h"
#include "base/log.h"

#include <inttypes.h>

#define LATE_MS       100
#define STARVED_TICKS 10 /* of the last 16, so that a single pause does not count */
#define WARN_AGAIN_MS 60000
#define SAMPLE_MS     10000

void stall_cause_close(struct stall_cause *cause)
{
	account_report_close(&cause->before);
}

static bool is_starved(const struct stall_cause *cause)
{
	return __builtin_popcount(cause->late_ticks) >= STARVED_TICKS;
}

void stall_cause_tick(struct stall_cause *cause, struct node *node, uint64_t interval_ms)
{
	const struct replica_status *status = node_replica_status(node);
	int64_t now_ms = clock_monotonic_ms();
	int64_t late_ms =
		cause->ticked_ms != 0 ? now_ms - cause->ticked_ms - (int64_t)interval_ms : 0;

	cause->ticked_ms = now_ms;
	cause->late_ticks = (uint16_t)(cause->late_ticks << 1 | (late_ms >= LATE_MS));
	if (is_starved(cause) && now_ms >= cause->warn_again_ms) {
		cause->warn_again_ms = now_ms + WARN_AGAIN_MS;
		log_warn("stall",
			 "this node gets too little CPU time; check the machine's load, swapping "
			 "and any CPU limit",
			 "late_ms=%" PRId64, late_ms);
	}
	if (status->applied_index < status->applying_index ||
	    now_ms - cause->sampled_ms < SAMPLE_MS)
		return;
	cause->sampled_ms = now_ms;
	account_report_close(&cause->before);
	account_report_init(&cause->before, node, SIZE_MAX, true);
}

const char *stall_cause_message(const struct stall_cause *cause, const struct node *node,
				bool is_only_apply_late)
{
	if (is_starved(cause))
		return "this node is stalled: writes do not complete, and it gets too little CPU "
		       "time; check the machine's load, swapping and any CPU limit";
	if (!is_only_apply_late)
		return NULL;
	if (store_is_exhausted(node->store))
		return "this node is stalled: writes do not complete, because its database cannot "
		       "be flushed fast enough; check its disk";
	return "this node is stalled: writes do not complete, because applying them takes too "
	       "long; look for expensive conditions with `annal stats --accounts`, and for slow "
	       "reads from its disk";
}

const char *stall_cause_account(const struct stall_cause *cause, const struct node *node)
{
	struct account_report now;
	const char *name = "";
	uint64_t most_ns = 0;

	account_report_init(&now, node, SIZE_MAX, true);
	for (size_t i = 0; i < now.count; i++) {
		uint64_t ns =
			now.rows[i].used.condition_ns -
			(i < cause->before.count ? cause->before.rows[i].used.condition_ns : 0);

		if (ns > most_ns) {
			most_ns = ns;
			name = now.rows[i].name;
		}
	}
	account_report_close(&now);
	return name;
}
