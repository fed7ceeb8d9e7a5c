/*
 * Groups with a delay, which deliver an event no earlier than its timestamp plus `delay_ms`, by the cluster's clock.
 *
 * Timestamps never decrease along the log, so the scan stops at the first event that is not due (scan.c), and the group remembers
 * only that event's timestamp. The table can still have entries that are not due, because the delay can grow and the clock can go
 * back. The deal therefore checks each entry again (lease.c).
 */
#include "node/group/group.h"

#include "base/time_text.h"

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
	struct buffer *warning;
};

static bool expires_too_early(const struct group_definition *definition, enum retention_kind kind,
			      struct span name, uint64_t max_age_s)
{
	return max_age_s > 0 && max_age_s <= definition->settings.delay_ms / 1000 &&
	       query_covers(&definition->query, name, kind == RETENTION_CATEGORY);
}

static bool warn_if_covered(void *arg, enum retention_kind kind, struct span name,
			    const struct retention_setting *setting)
{
	const struct policy_search *search = arg;
	uint64_t max_age_s = setting->retention.max_age_s;
	char age[32], delay[32];

	if (!expires_too_early(search->definition, kind, name, max_age_s))
		return false;
	time_text_format_duration(max_age_s * 1000, age);
	time_text_format_duration(search->definition->settings.delay_ms, delay);
	buffer_append_format(search->warning, "the group's query can match %s%s",
			     search->may_name ? "" : "a ",
			     kind == RETENTION_CATEGORY ? "category" : "stream");
	if (search->may_name)
		buffer_append_format(search->warning, " '%.*s',", (int)name.size,
				     (const char *)name.data);
	buffer_append_format(search->warning,
			     " whose events expire after %s and so cannot be delivered after a "
			     "delay of %s; lengthen the retention, shorten the delay or narrow the "
			     "query",
			     age, delay);
	return true;
}

void group_warn_of_retention(const struct group *group, bool may_name, struct buffer *warning)
{
	struct policy_search search = {group->table->definition, may_name, warning};

	if (group_delay_ns(group) > 0)
		store_find_policy(group->groups->node->store, warn_if_covered, &search);
}

const char *groups_check_retention(struct groups *groups, enum retention_kind kind,
				   struct span name, uint64_t max_age_s)
{
	struct group *group;

	TAILQ_FOREACH (group, &groups->all, in_service)
		if (group->table != NULL &&
		    expires_too_early(group->table->definition, kind, name, max_age_s))
			return "these events will expire before a consumer group with a delay can "
			       "deliver them; lengthen the retention, or find the group with "
			       "`annal group list` and shorten its delay";
	return NULL;
}
