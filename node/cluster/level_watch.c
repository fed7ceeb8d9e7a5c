#include "node/cluster/level_watch.h"

#include "base/format/feature_level.h"
#include "base/mp_tree.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"

uint32_t level_watch_parse_hello(struct span hello)
{
	MP_UNPACK(fields, hello);
	uint64_t level;

	if (hello.size == 0)
		return 0;
	/* The first release does not send max_level. */
	if (!mp_u64(mp_get(fields, "max_level"), &level) || level > UINT32_MAX)
		return LEVEL_FIRST;
	return level_of(level);
}

static bool level_might_rise(struct node *node)
{
	const struct replica_status *status = node_replica_status(node);

	return status->role == REPLICA_LEADER && status->ready && !node->stopping &&
	       status->level < node->settings.level_highest;
}

static void on_polled(const struct member_results *results)
{
	struct node *node = results->node;
	const struct replica_status *status = node_replica_status(node);
	uint32_t lowest = node->settings.level_highest;

	node->is_polling_levels = false;
	if (!level_might_rise(node) || status->member_count != results->count)
		return;
	for (uint32_t i = 0; i < results->count; i++) {
		const struct member_result *member = &results->members[i];
		uint32_t level = level_watch_parse_hello(buffer_span(&member->results[0]));

		if (member->id != status->members[i].id)
			return;
		if (member->id != node->settings.node_id && level < lowest)
			lowest = level;
	}
	if (lowest > status->level)
		(void)replica_raise_level(node->replica, lowest);
}

void level_watch_check(struct node *node)
{
	static const struct member_poll_kind kind = {{"hello"}, LEVEL_POLL_TIMEOUT_MS, on_polled};

	if (node->is_polling_levels || !level_might_rise(node))
		return;
	node->is_polling_levels = true;
	member_monitor_poll(node->member_monitor, &kind, NULL);
}
