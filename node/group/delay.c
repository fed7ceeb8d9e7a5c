/*
 * Groups with a delay, which deliver an event no earlier than its timestamp plus `delay_ms`, by the cluster's clock.
 *
 * Timestamps never decrease along the log, so the scan stops at the first event that is not due (scan.c), and the group remembers
 * only that event's timestamp. The table can still have entries that are not due, because the delay can grow and the clock can go
 * back. The deal therefore checks each entry again (lease.c).
 */
#include "node/group/group.h"

#include "base/text.h"
#include "storage/format/system_record.h"

#define NS_PER_MS 1000000
/* How often the leader asks again while the cluster's clock is unconfirmed. */
#define CLOCK_POLL_MS   20
#define DISPUTE_POLL_MS 200

/* Returns the latest timestamp that is due at `now_ns`. It is never negative, so a timestamp of 0 is always due. */
static int64_t horizon_of_delay(const struct group *group, int64_t delay_ns, int64_t now_ns)
{
	if (delay_ns == 0)
		return INT64_MAX;
	if (now_ns <= delay_ns)
		return 0;
	return clock_disputes_horizon(&group->groups->node->clock.disputes, now_ns - delay_ns);
}

static int64_t horizon_at(const struct group *group, int64_t now_ns)
{
	return horizon_of_delay(group, group_delay_ns(group), now_ns);
}

int64_t group_horizon_with(const struct group *group, uint64_t delay_ms)
{
	int64_t own_ns = group_delay_ns(group), other_ns = (int64_t)delay_ms * NS_PER_MS;

	return horizon_of_delay(group, own_ns > other_ns ? own_ns : other_ns,
				cluster_clock_now(&group->groups->node->clock).ns);
}

void group_update_horizon(struct group *group)
{
	struct groups *groups = group->groups;
	int64_t now_ns = 0;

	if (group_delay_ns(group) > 0 && !groups->read_clock(groups->node, &now_ns))
		now_ns = 0;
	group->horizon_ns = horizon_at(group, now_ns);
}

void group_fire(struct group *group)
{
	/* A timestamp cannot mark the boundary: later events get the same one while the log's time is ahead of the clock. */
	group->table->fired = store_head(group->groups->node->store);
	group->pending_ns = 0;
	group_wake(group);
}

/* Returns the wait until an event is due, or INT64_MAX if it is due already. */
static int64_t wait_for(const struct group *group, int64_t created)
{
	if (created <= group->horizon_ns)
		return INT64_MAX;
	if (group->horizon_ns == 0)
		return CLOCK_POLL_MS;
	int64_t wait_ms = (created - group->horizon_ns - 1) / NS_PER_MS + 1;
	bool is_disputed =
		clock_disputes_horizon(&group->groups->node->clock.disputes, created) < created;

	/* The horizon stands still just before a dispute, so the distance says too little. */
	return is_disputed && wait_ms < DISPUTE_POLL_MS ? DISPUTE_POLL_MS : wait_ms;
}

int64_t group_delay_wait_ms(const struct group *group)
{
	const struct group_key *keys[] = {group_heap_top(&group->table->ready),
					  group_heap_top(&group->table->suspects)};
	int64_t wait_ms = wait_for(group, group->pending_ns);

	for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
		if (keys[i] != NULL && wait_for(group, keys[i]->first->created) < wait_ms)
			wait_ms = wait_for(group, keys[i]->first->created);
	return wait_ms;
}

struct group_progress group_progress_now(const struct group *group)
{
	int64_t now_ns = cluster_clock_now(&group->groups->node->clock).ns;
	struct group_progress progress =
		group_table_progress(group->table, horizon_at(group, now_ns));

	if (progress.pending_ns == 0)
		progress.pending_ns = group->pending_ns;
	return progress;
}

/* ---- retention policies that delete events before they are due ---- */

struct policy_search {
	const struct group_definition *definition;
	bool may_name;
	bool is_stored; /* only a certain loss counts */
	struct buffer *problem;
};

static bool deletes_too_early(const struct group_definition *definition, enum retention_kind kind,
			      struct span name, const struct retention *retention)
{
	const uint64_t delay_ms = definition->settings.delay_ms, age_s = retention->max_age_s;

	return delay_ms > 0 &&
	       (retention->max_count > 0 || (age_s > 0 && age_s <= delay_ms / 1000)) &&
	       query_covers(&definition->query, name, kind == RETENTION_CATEGORY);
}

static bool describe_if_too_early(void *arg, enum retention_kind kind, struct span name,
				  const struct retention_setting *setting)
{
	const struct policy_search *search = arg;
	struct retention retention = setting->retention;
	char printable[64];

	if (search->is_stored)
		retention.max_count = 0;
	if (!deletes_too_early(search->definition, kind, name, &retention))
		return false;
	buffer_append_format(search->problem, "%s %s", search->may_name ? "the" : "a",
			     kind == RETENTION_CATEGORY ? "category" : "stream");
	text_copy_name(name, printable, sizeof printable);
	if (search->may_name)
		buffer_append_format(search->problem, " '%s'", printable);
	return true;
}

bool group_check_delay(struct request *request, const struct group_definition *definition,
		       bool may_name, bool is_stored)
{
	const bool names_streams = !query_covers(&definition->query, span_of_string("\1"), false);
	struct buffer problem = {0};

	if (definition->settings.delay_ms > 0 && (!is_stored || names_streams))
		store_find_policy(
			request->node->store, describe_if_too_early,
			&(struct policy_search){definition, may_name, is_stored, &problem});
	const bool is_safe = problem.size == 0;

	if (!is_safe)
		groups_reject_if_leading(
			request, "delay_ms",
			"the group's query can match %.*s, whose retention policy can delete "
			"events before they are due; give the policy no count limit and an age "
			"above the delay, or narrow the query, which for an existing group takes a "
			"reset after its floor",
			(int)problem.size, (const char *)problem.data);
	buffer_close(&problem);
	return is_safe;
}

/* The groups are not listed yet in the first moments of a term, so this asks the store whether there are any. */
static bool may_have_groups(struct store *store)
{
	const struct name_range range = {
		.kind = NAMES_STREAMS, .prefix = span_of_string(SYSTEM_GROUP_PREFIX), .limit = 1};
	struct name_page page = {0};
	struct error ignored;
	const bool may_have = store_list_names(store, &range, &page, &ignored) != 0 ||
			      page.count > 0 || !page.end;

	buffer_close(&page.entries);
	buffer_close(&page.text);
	return may_have;
}

bool groups_are_loading(struct groups *groups)
{
	const struct group *group;

	if (!groups_are_listed(groups))
		return may_have_groups(groups->node->store);
	TAILQ_FOREACH (group, &groups->all, in_service)
		if (group->state == GROUP_UNLOADED || group->state == GROUP_LOADING)
			return true;
	return false;
}

bool groups_need_longer(struct groups *groups, enum retention_kind kind, struct span name,
			const struct retention *retention)
{
	struct group *group;

	TAILQ_FOREACH (group, &groups->all, in_service)
		if (group->table != NULL &&
		    deletes_too_early(group->table->definition, kind, name, retention))
			return true;
	return false;
}
