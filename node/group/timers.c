/*
 * The groups that handle timers.
 *
 * The leader skips the parked events of a group CATEGORY-handler whose timers, in that category, were canceled or set again. No handler would be
 * called for such an event, and it would block the later timers of its stream. A stream's version never decreases, so the finding
 * cannot expire.
 */
#include "node/group/group.h"

#include "base/container_of.h"
#include "base/format/timer.h"
#include "base/memory.h"
#include "base/text.h"

#include <errno.h>

/* A check waits one more tick for each of this many parked events. */
#define PARKED_PER_TICK 1000u

struct check {
	struct work work;
	struct node_post post;
	struct group *group;
	struct node *node;
	uint64_t generation;
	struct buffer positions; /* uint64_t: all parked events, and then the obsolete ones */
	int rc;
	struct error error;
};

static bool is_handler_of(const struct group *group, struct span category)
{
	const struct span name = group->name;

	return name.size > category.size && span_begins_with(name, category) &&
	       span_equal_string(span_of(name.data + category.size, name.size - category.size),
				 "-handler");
}

static void on_checked(struct node_post *post)
{
	struct check *check = CONTAINER_OF(post, struct check, post);
	const uint64_t *positions = (const void *)check->positions.data;
	struct group *group = check->group;

	for (size_t i = 0; check->generation == group->generation &&
			   i < check->positions.size / sizeof *positions;
	     i++)
		(void)group_table_unpark(group->table, positions[i], true);
	group_end_read(group, check->rc, &check->error);
	buffer_close(&check->positions);
	memory_free(check);
}

static void run_check(struct work *work)
{
	struct check *check = CONTAINER_OF(work, struct check, work);
	uint64_t *positions = (void *)check->positions.data;
	struct store *store = check->node->store;
	struct stream_status status;
	struct buffer bytes = {0};
	struct record record;
	size_t count = 0;

	for (size_t i = 0; check->rc == 0 && i < check->positions.size / sizeof *positions; i++) {
		int rc = group_find_event(store, positions[i], &bytes, &record, &check->error);

		if (rc == -ENOENT ||
		    (rc == 0 && (!span_equal_string(record.type, TIMER_DUE) ||
				 !is_handler_of(check->group, text_category(record.stream)))))
			continue;
		check->rc =
			rc != 0 ? rc
				: store_stream_status(store, record.stream, &status, &check->error);
		if (check->rc == 0 && status.version > record.version)
			positions[count++] = positions[i];
	}
	check->positions.size = count * sizeof *positions;
	buffer_close(&bytes);
	check->post.run = on_checked;
	node_post(check->node, &check->post);
}

void group_check_parked_timers(struct group *group)
{
	const uint32_t count = group->table->parked_count;
	const struct group_key *key;

	if (count == 0 || group->is_reading ||
	    group->groups->ticks % (1 + count / PARKED_PER_TICK) != 0 ||
	    !is_handler_of(group, text_category(group->name)))
		return;
	struct check *check = memory_zeroed(1, sizeof *check);

	*check = (struct check){.work.run = run_check,
				.group = group,
				.node = group->groups->node,
				.generation = group->generation};
	TAILQ_FOREACH (key, &group->table->parked, in_state)
		buffer_append(&check->positions, &key->first->position, sizeof(uint64_t));
	group_submit(group, &check->work);
}

static bool selects_firings(const struct query *query, struct span category)
{
	for (uint32_t i = 0; i < query_item_count(query); i++) {
		const struct query_item *item = query_item(query, i);
		const struct span *types = query_item_names(query, item, QUERY_TYPES);
		bool has_type = item->count[QUERY_TYPES] == 0;

		for (uint32_t at = 0; at < item->count[QUERY_TYPES]; at++)
			has_type |= span_equal_string(types[at], TIMER_DUE);
		if (has_type && item->count[QUERY_TAGS] == 0 &&
		    query_item_covers(query, item, category, true))
			return true;
	}
	return false; /* a group for all events is an audit or an outbox, and no handler */
}

bool groups_handle_timers(struct groups *groups, struct span category)
{
	const struct group *group;

	TAILQ_FOREACH (group, &groups->all, in_service)
		if (group->table != NULL
			    ? selects_firings(&group->table->definition->query, category)
			    : is_handler_of(group, category))
			return true;
	return false;
}
