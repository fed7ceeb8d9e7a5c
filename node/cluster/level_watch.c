#include "node/cluster/level_watch.h"

#include "base/log.h"
#include "base/mp_tree.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "raft/format/endpoint.h"

uint32_t level_watch_parse_hello(struct span hello)
{
	MP_UNPACK(fields, hello);
	uint64_t level;

	return mp_u64(mp_get(fields, "max_level"), &level) && level <= UINT32_MAX ? (uint32_t)level
										  : 0;
}

static uint32_t apply_hold(uint32_t supported, uint64_t hold)
{
	return hold != 0 && hold < supported ? (uint32_t)hold : supported;
}

uint32_t level_watch_allowed_here(const struct node *node)
{
	return apply_hold(node->settings.level_highest, node->settings.max_feature_level);
}

/* Returns the highest level that another member allows, given its result for `hello`. */
static uint32_t allowed_by(struct span hello)
{
	MP_UNPACK(fields, hello);
	uint64_t hold = 0;

	(void)mp_u64(mp_get(fields, "level_hold"), &hold);
	return apply_hold(level_watch_parse_hello(hello), hold);
}

void level_watch_report_hold(struct node *node)
{
	uint32_t level = store_level(node->store), allowed = level_watch_allowed_here(node);

	if (allowed < level)
		log_warn("settings",
			 "the cluster's feature level is already above max-feature-level and "
			 "cannot be lowered; it will not rise further",
			 "feature_level=%u max_feature_level=%u", level, allowed);
	else if (allowed < node->settings.level_highest)
		log_info("settings", "max-feature-level holds the cluster's feature level back",
			 "max_feature_level=%u supported=%u", allowed,
			 node->settings.level_highest);
}

/* Auto-join removes a member before it adds the replacement, whose hold would not count in between. */
static bool awaits_replacement(const struct node *node, uint32_t member_count)
{
	struct roster roster;
	struct error error;

	return node->settings.auto_join &&
	       roster_parse(node->settings.initial_members, &roster, &error) == 0 &&
	       member_count < roster.count;
}

static bool level_might_rise(struct node *node)
{
	const struct replica_status *status = node_replica_status(node);

	return status->role == REPLICA_LEADER && status->ready && !node->stopping &&
	       status->level < level_watch_allowed_here(node) &&
	       !awaits_replacement(node, status->member_count);
}

static void on_polled(const struct member_results *results)
{
	struct node *node = results->node;
	const struct replica_status *status = node_replica_status(node);
	uint32_t lowest = level_watch_allowed_here(node);

	node->is_polling_levels = false;
	if (!level_might_rise(node) || status->member_count != results->count)
		return;
	for (uint32_t i = 0; i < results->count; i++) {
		const struct member_result *member = &results->members[i];
		uint32_t level = allowed_by(buffer_span(&member->results[0]));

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
