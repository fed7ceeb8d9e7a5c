#include "node/core/activity.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/memory_limit.h"

#include <string.h>

static struct activity *activity_new(struct activities *activities, struct span who)
{
	struct activity *activity = memory_zeroed(1, sizeof *activity + who.size + 1);

	memcpy(activity->who, who.data, who.size);
	activity->activities = activities;
	activity->references = 1;
	for (size_t i = 0; i < LANE_COUNT; i++)
		work_lane_init(&activity->lanes[i]);
	TAILQ_INIT(&activity->readers);
	TAILQ_INIT(&activity->replays);
	LIST_INSERT_HEAD(&activities->all, activity, in_all);
	return activity;
}

struct activity *activity_new_anonymous(struct activities *activities)
{
	return activity_new(activities, span_of_string(""));
}

struct activity *activity_of_account(struct activities *activities, struct span who)
{
	uint64_t hash = hash_table_hash(who);
	struct activity *activity;

	ASSERT(who.size > 0);
	for (struct hash_table_link *link = hash_table_first(&activities->accounts, hash);
	     link != NULL; link = hash_table_next(link)) {
		activity = CONTAINER_OF(link, struct activity, by_name);
		if (span_equal_string(who, activity->who))
			return activity;
	}
	activity = activity_new(activities, who);
	hash_table_put(&activities->accounts, &activity->by_name, hash);
	activity->number = activities->accounts.count;
	return activity;
}

void activities_release_accounts(struct activities *activities)
{
	struct hash_table *accounts = &activities->accounts;
	struct hash_table_link *link;

	for (size_t i = 0; i < accounts->slots_count; i++)
		while ((link = accounts->slots[i]) != NULL) {
			hash_table_remove(accounts, link);
			activity_release(CONTAINER_OF(link, struct activity, by_name));
		}
	hash_table_close(accounts);
}

void activity_release(struct activity *activity)
{
	ASSERT(activity->references > 0);
	if (--activity->references > 0)
		return;
	ASSERT(LIST_EMPTY(&activity->sessions) && activity->read_bytes == 0);
	ASSERT(TAILQ_EMPTY(&activity->readers) && TAILQ_EMPTY(&activity->replays));
	if (activity->number == 0)
		activity_counters_add(&activity->activities->departed, &activity->used);
	LIST_REMOVE(activity, in_all);
	memory_free(activity);
}

static bool may_use_reserve(const struct activity *activity)
{
	return activity->number != 0 && activity->output_bytes < 2 * LIMIT_OUT_QUEUE_BYTES &&
	       activity->activities->output_bytes < memory_budgets.output_bytes;
}

bool activity_has_room(const struct activity *activity)
{
	return activity->activities->output_bytes <
		       memory_budgets.output_bytes - memory_budgets.output_reserve_bytes ||
	       may_use_reserve(activity);
}

bool activity_must_yield(const struct activity *activity)
{
	return activity->activities->is_room_awaited && !may_use_reserve(activity);
}

void activity_counters_add(struct activity_counters *sum, const struct activity_counters *more)
{
	sum->requests += more->requests;
	sum->request_bytes += more->request_bytes;
	sum->response_bytes += more->response_bytes;
	sum->read_ns += more->read_ns;
	sum->conditions += more->conditions;
	sum->condition_ns += more->condition_ns;
}
