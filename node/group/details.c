/* Reports a group's lag and workers, and explains the lag for `details` in group_get and group_list. Nothing here is replicated. */
#include "node/group/group.h"

#include "base/clock.h"

#include <sys/param.h>

/* If the next event is not due, a full table keeps nothing waiting. */
static bool is_full(const struct group *group, const struct group_progress *progress)
{
	return group_is_full(group) && (progress->newest_ns <= progress->horizon_ns ||
					group->table->cursor < group->table->fired);
}

/* Returns for how long an event with this timestamp has been due. 0 stands for no event. */
static int64_t overdue_ms(const struct group *group, int64_t created_ns)
{
	int64_t overdue_ns = cluster_clock_now(&group->groups->node->clock).ns -
			     group_delay_ns(group) - created_ns;

	return created_ns != 0 && overdue_ns > 0 ? overdue_ns / 1000000 : 0;
}

/* If parked keys halt the group or fill its table, later events wait unseen in the log. The newest entry then estimates their age. */
int64_t group_lag_ms(const struct group *group, const struct group_progress *progress)
{
	int64_t since_ns = progress->oldest_ns;
	bool is_blocked = group_is_halted(group) || group_is_full(group);

	/* An event that is not due has a lag only if a clock dispute holds it back. */
	if (since_ns == 0 && (is_blocked || progress->pending_ns > progress->horizon_ns))
		since_ns = progress->pending_ns;
	if (since_ns == 0 && is_blocked)
		since_ns = progress->newest_ns;
	return overdue_ms(group, since_ns);
}

/* ---- workers ---- */

static bool is_dealer(struct span member)
{
	return span_equal_string(member, GROUP_DEALER_NAME);
}

/* Returns the group's persistent subscribers, which `list` holds until the caller closes it. */
static const struct group_subscriber *list_subscribers(const struct group *group, uint64_t position,
						       struct buffer *list, size_t *count)
{
	const struct node *node = group->groups->node;

	if (node->list_subscribers != NULL)
		node->list_subscribers(node, group->name, position, list);
	*count = list->size / sizeof(struct group_subscriber);
	return (const struct group_subscriber *)(const void *)list->data;
}

/*
 * Writes at most LIMIT_GROUP_LEASES members, because libannal rejects more. Only persistent subscribers can exceed that,
 * and the idle ones are omitted first.
 */
static void write_members(const struct map *members, struct buffer *into)
{
	uint32_t left = MIN(members->count, LIMIT_GROUP_LEASES), busy = 0;

	for (uint32_t i = 0; i < members->count; i++)
		busy += members->entries[i].value > 0;
	uint32_t idle_left = left - MIN(busy, left);

	mp_put_array(into, "members", left);
	for (const struct map_entry *member = members->entries; left > 0; member++) {
		if (member->value == 0 && idle_left == 0)
			continue;
		idle_left -= member->value == 0;
		left--;
		mp_write_map(into, 2);
		mp_put_str(into, "member", map_key(members, member));
		mp_put_u64(into, "leased", member->value);
	}
}

void group_write_members(const struct group *group, struct buffer *into)
{
	const struct group_lease *lease;
	struct map members = {0};
	struct buffer list = {0};
	uint64_t undealt = 0;
	size_t count;
	const struct group_subscriber *subscribers = list_subscribers(group, 0, &list, &count);

	TAILQ_FOREACH (lease, &group->table->leases, in_table)
		if (count > 0 && is_dealer(lease->member))
			undealt += lease->held;
		else
			*map_put(&members, lease->member, 0) += lease->held;
	for (size_t i = 0; i < count; i++) {
		*map_put(&members, span_of_string(subscribers[i].name), 0) += subscribers[i].held;
		undealt -= subscribers[i].held < undealt ? subscribers[i].held : undealt;
	}
	if (undealt > 0)
		*map_put(&members, span_of_string(GROUP_DEALER_NAME), 0) += undealt;
	write_members(&members, into);
	map_close(&members);
	buffer_close(&list);
}

/* Returns the name of the worker or persistent subscriber that holds the key's first event. */
static struct span holder_of(const struct group *group, const struct group_key *key)
{
	struct span holder = key->lease->member;
	struct buffer list = {0};
	size_t count;
	const struct group_subscriber *subscribers =
		list_subscribers(group, key->first->position, &list, &count);

	for (size_t i = 0; i < count; i++)
		if (subscribers[i].has_event && is_dealer(key->lease->member))
			holder = span_of_string(subscribers[i].name);
	buffer_close(&list);
	return holder;
}

/* ---- details ---- */

struct survey {
	uint32_t retrying;
	const struct group_key *oldest;  /* the key with the oldest event that is not parked */
	const struct group_key *failing; /* the same, among the events that have failed */
	int64_t blocked_ns; /* when the oldest event behind a parked one was created; 0: none */
};

static const struct group_key *older_of(const struct group_key *known, const struct group_key *key)
{
	return known == NULL || key->first->position < known->first->position ? key : known;
}

/* Returns when the first event behind a parked one was created, or 0. If only the log has it, the parked event stands in. */
static int64_t blocked_since_ns(const struct group_key *key)
{
	if (key->first->next != NULL)
		return key->first->next->created;
	return key->bookmark != 0 ? key->first->created : 0;
}

static struct survey survey_keys(const struct group_table *table, int64_t horizon_ns)
{
	struct survey survey = {0};
	const struct group_key *key;

	TAILQ_FOREACH (key, &table->keys, in_table) {
		if (key->first == NULL || key->deletion != GROUP_NOT_DELETED)
			continue;
		int64_t blocked_ns = key->is_parked ? blocked_since_ns(key) : 0;

		if (blocked_ns != 0 && (survey.blocked_ns == 0 || blocked_ns < survey.blocked_ns))
			survey.blocked_ns = blocked_ns;
		if (key->is_parked ||
		    (key->leased == 0 && !group_entry_is_due(table, key->first, horizon_ns)))
			continue;
		survey.oldest = older_of(survey.oldest, key);
		if (key->failures > 0) {
			survey.retrying++;
			survey.failing = older_of(survey.failing, key);
		}
	}
	return survey;
}

/* Describes the first event of a key. */
static void write_event(const struct group *group, struct buffer *into, const char *name,
			const struct group_key *key, int64_t now_ms)
{
	mp_write_string(into, name);
	mp_write_map(into, key->lease != NULL ? 5 : 3);
	mp_put_u64(into, "position", key->first->position);
	mp_put_u64(into, "attempts", key->failures);
	mp_put_str(into, "reason", group_visible_reason(group, key));
	if (key->lease != NULL) {
		mp_put_str(into, "member", holder_of(group, key));
		mp_put_i64(into, "leased_ms", now_ms - key->lease->begun_ms);
	}
}

static void write_fetching(const struct group *group, struct buffer *into)
{
	const struct group_demand *demand;
	struct map members = {0};
	struct buffer list = {0};
	size_t count;
	const struct group_subscriber *subscribers = list_subscribers(group, 0, &list, &count);

	TAILQ_FOREACH (demand, &group->demands, in_queue) {
		if (count == 0 || !is_dealer(demand->member)) {
			(void)map_put(&members, demand->member, 0);
			continue;
		}
		for (size_t i = 0; i < count; i++)
			if (subscribers[i].has_room)
				(void)map_put(&members, span_of_string(subscribers[i].name), 0);
	}
	buffer_close(&list);
	mp_put_array(into, "fetching", members.count);
	for (uint32_t i = 0; i < members.count; i++)
		mp_write_str(into, map_key(&members, &members.entries[i]));
	map_close(&members);
}

void group_write_corrupt_details(const struct group *group, struct buffer *into)
{
	mp_write_map(into, 7);
	write_fetching(group, into);
	mp_put_i64(into, "silent_ms", 0);
	mp_put_u64(into, "retrying", 0);
	mp_put_u64(into, "blocked", 0);
	mp_put_bool(into, "scanning", false);
	mp_put_bool(into, "full", false);
	mp_put_str(
		into, "stopped",
		span_of_string(
			"the group's state is corrupt on the leader; reset or delete the group"));
}

void group_write_details(const struct group *group, const struct group_progress *progress,
			 struct buffer *into)
{
	const struct survey survey = survey_keys(group->table, progress->horizon_ns);
	int64_t now_ms = clock_monotonic_ms();

	mp_write_map(into, 6u + (survey.oldest != NULL) + (survey.failing != NULL) +
				   (survey.blocked_ns != 0) + (group->table->stop_reason.size > 0));
	write_fetching(group, into);
	mp_put_i64(into, "silent_ms",
		   TAILQ_EMPTY(&group->demands) ? now_ms - group->worker_seen_ms : 0);
	mp_put_u64(into, "retrying", survey.retrying);
	mp_put_u64(into, "blocked", progress->blocked);
	if (survey.blocked_ns != 0)
		mp_put_i64(into, "blocked_ms", overdue_ms(group, survey.blocked_ns));
	mp_put_bool(into, "scanning", !group_is_scanned(group));
	mp_put_bool(into, "full", is_full(group, progress));
	if (survey.oldest != NULL)
		write_event(group, into, "oldest", survey.oldest, now_ms);
	if (survey.failing != NULL)
		write_event(group, into, "failing", survey.failing, now_ms);
	if (group->table->stop_reason.size > 0)
		mp_put_str(into, "stopped", buffer_span(&group->table->stop_reason));
}
