/* Reports a group's lag, and explains it for `details` in group_get and group_list. Nothing here is replicated. */
#include "node/group/group.h"

#include "base/clock.h"

/* If the next event is not due, a full table keeps nothing waiting. */
static bool is_full(const struct group *group, const struct group_progress *progress)
{
	return group_is_full(group) && (progress->newest_ns <= progress->horizon_ns ||
					group->table->cursor < group->table->fired);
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
	int64_t lag_ns = cluster_clock_now(&group->groups->node->clock).ns - group_delay_ns(group) -
			 since_ns;

	return since_ns != 0 && lag_ns > 0 ? lag_ns / 1000000 : 0;
}

struct survey {
	uint32_t retrying;
	const struct group_key *oldest;  /* the key with the oldest event that is not parked */
	const struct group_key *failing; /* the same, among the events that have failed */
};

static const struct group_key *older_of(const struct group_key *known, const struct group_key *key)
{
	return known == NULL || key->first->position < known->first->position ? key : known;
}

static struct survey survey_keys(const struct group_table *table, int64_t horizon_ns)
{
	struct survey survey = {0};
	const struct group_key *key;

	TAILQ_FOREACH (key, &table->keys, in_table) {
		if (key->first == NULL || key->deletion != GROUP_NOT_DELETED || key->is_parked ||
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
		mp_put_str(into, "member", key->lease->member);
		mp_put_i64(into, "leased_ms", now_ms - key->lease->begun_ms);
	}
}

static void write_fetching(const struct group *group, struct buffer *into)
{
	const struct group_demand *demand;
	struct map members = {0};

	TAILQ_FOREACH (demand, &group->demands, in_queue)
		(void)map_put(&members, demand->member, 0);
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
				   (group->table->stop_reason.size > 0));
	write_fetching(group, into);
	mp_put_i64(into, "silent_ms",
		   TAILQ_EMPTY(&group->demands) ? now_ms - group->worker_seen_ms : 0);
	mp_put_u64(into, "retrying", survey.retrying);
	mp_put_u64(into, "blocked", progress->blocked);
	mp_put_bool(into, "scanning", !group_is_scanned(group));
	mp_put_bool(into, "full", is_full(group, progress));
	if (survey.oldest != NULL)
		write_event(group, into, "oldest", survey.oldest, now_ms);
	if (survey.failing != NULL)
		write_event(group, into, "failing", survey.failing, now_ms);
	if (group->table->stop_reason.size > 0)
		mp_put_str(into, "stopped", buffer_span(&group->table->stop_reason));
}
