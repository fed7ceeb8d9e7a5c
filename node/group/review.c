/* Finds out, on a worker, which deleted events of a group can still be undeleted (suspend.h). */
#include "node/group/group.h"

#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/group/suspend.h"

#include <errno.h>

#define REVIEW_POSITIONS 2048u

static bool is_withheld(void *store, uint64_t position)
{
	return store_is_withheld(store, position);
}

static bool is_hidden(void *store, uint64_t position)
{
	return store_is_hidden(store, position);
}

struct group_deal group_deal_at(const struct group *group, int64_t now_ms)
{
	/* A count limit spares recent events for live consumers, which a group with a delay is not. */
	return (struct group_deal){.now_ms = now_ms,
				   .horizon_ns = group->horizon_ns,
				   .is_deleted =
					   group_delay_ns(group) > 0 ? is_hidden : is_withheld,
				   .arg = group->groups->node->store};
}

void group_follow_deletions(struct group *group)
{
	/* A parked event has had its turn, so a count limit removes it at once. */
	const struct group_deal deal = {.is_deleted = is_hidden, .arg = group->groups->node->store};
	uint32_t suspended = group->table->suspended_count;

	group_table_follow_deletions(group->table, &deal);
	if (group->table->suspended_count != suspended || !TAILQ_EMPTY(&group->table->to_review))
		group_wake(group);
}

void group_find_deletions(struct group *group)
{
	const struct group_deal deal = group_deal_at(group, 0);

	group_table_find_deletions(group->table, &deal);
	group_wake(group);
}

int group_event_is_gone(struct store *store, const struct record *record, bool *is_gone,
			struct error *error)
{
	struct stream_status status;

	*is_gone = false;
	if (!store_is_hidden(store, record->position))
		return 0;
	int rc = store_stream_status(store, record->stream, &status, error);

	if (rc == 0 && status.state == STREAM_LIVE)
		*is_gone = record->version < status.first_version;
	else if (rc == 0)
		*is_gone = status.state != STREAM_DELETED || status.undelete_until == 0 ||
			   record->version < status.kept_from;
	return rc;
}

struct review {
	struct work work;
	struct node_post post;
	struct group *group;
	struct node *node;
	uint64_t generation;
	struct buffer positions, gone; /* uint64_t */
	int rc;
	struct error error;
};

static void apply_review(struct group *group, const struct review *review)
{
	const uint64_t *positions = (const void *)review->positions.data;
	const uint64_t *gone = (const void *)review->gone.data;
	const struct group_deal deal = group_deal_at(group, 0);

	for (size_t i = 0; i < review->gone.size / sizeof *gone; i++)
		group_table_drop(group->table, gone[i]);
	for (size_t i = 0; i < review->positions.size / sizeof *positions; i++)
		group_review_end(group->table, &deal, positions[i]);
}

static void on_reviewed(struct node_post *post)
{
	struct review *review = CONTAINER_OF(post, struct review, post);
	struct group *group = review->group;

	if (review->rc == 0 && review->generation == group->generation)
		apply_review(group, review);
	group_end_read(group, review->rc, &review->error);
	buffer_close(&review->positions);
	buffer_close(&review->gone);
	memory_free(review);
}

static void run_review(struct work *work)
{
	struct review *review = CONTAINER_OF(work, struct review, work);
	const uint64_t *positions = (const void *)review->positions.data;
	struct store *store = review->node->store;
	struct buffer bytes = {0};
	struct record record;

	for (size_t i = 0; review->rc == 0 && i < review->positions.size / sizeof *positions; i++) {
		int rc = group_find_event(store, positions[i], &bytes, &record, &review->error);
		bool is_gone = rc == -ENOENT;

		if (!is_gone)
			review->rc = rc != 0 ? rc
					     : group_event_is_gone(store, &record, &is_gone,
								   &review->error);
		if (is_gone)
			buffer_append(&review->gone, &positions[i], sizeof positions[i]);
	}
	buffer_close(&bytes);
	review->post.run = on_reviewed;
	node_post(review->node, &review->post);
}

static void evict(struct group *group, const struct group_deal *deal)
{
	struct group_table *table = group->table;
	bool had_evicted = table->has_evicted;

	group_table_evict(table, deal,
			  groups_are_pressed(group->groups) ? LIMIT_GROUP_ENTRIES_PRESSED
							    : table->limits.suspended);
	if (table->has_evicted && !had_evicted)
		log_warn("groups",
			 "a consumer group has reached its limit of soft-deleted events; it will "
			 "not deliver those that it found first, even if their streams are "
			 "undeleted",
			 "group=\"%.*s\"", (int)group->name.size, (const char *)group->name.data);
}

bool group_review(struct group *group)
{
	const struct group_deal deal = group_deal_at(group, 0);

	if (TAILQ_EMPTY(&group->table->to_review)) {
		evict(group, &deal);
		return false;
	}
	struct review *review = memory_zeroed(1, sizeof *review);

	review->group = group;
	review->node = group->groups->node;
	review->generation = group->generation;
	group_review_begin(group->table, &deal, REVIEW_POSITIONS, &review->positions);
	review->work.run = run_review;
	group_submit(group, &review->work);
	return true;
}
