#include "node/write/overlong.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/map.h"
#include "base/memory.h"
#include "base/text.h"
#include "base/workers.h"
#include "storage/store/store.h"

#define STEP_ROWS 4096u

struct overlong {
	struct node *node;
	uint64_t term;      /* in which the applied limits were copied */
	bool was_ready;     /* all earlier terms were applied by then */
	struct map limits;  /* category → count limit, applied or proposed */
	uint32_t removals;  /* limits that were set to 0 */
	struct map streams; /* stream → the limit that it was prepared for; 0: none yet */
	/* Streams that were overlong when they were prepared, and still are if their append was not stored. */
	struct map to_recheck;
	int64_t recheck_at_ms; /* before the first of their preparations expires */
	bool is_searching, must_restart;
	uint32_t next; /* the index in `limits` at which the search continues */
	/* During a step, these belong to the worker. */
	struct work work;
	struct node_post post;
	struct buffer category, from;
	uint64_t keep;
	struct map found;
};

static void end_search(struct overlong *overlong)
{
	struct map old = overlong->streams;

	overlong->streams = (struct map){0};
	for (uint32_t i = 0; i < old.count; i++)
		if (old.entries[i].value == 0)
			(void)map_put(&overlong->streams, map_key(&old, &old.entries[i]), 0);
	map_close(&old);
}

static void continue_search(struct node_post *post)
{
	struct overlong *overlong = CONTAINER_OF(post, struct overlong, post);
	struct map *found = &overlong->found, *limits = &overlong->limits;

	for (uint32_t i = 0; i < found->count; i++)
		(void)map_put(&overlong->streams, map_key(found, &found->entries[i]), 0);
	map_clear(found);
	if (overlong->must_restart) {
		overlong->must_restart = false;
		overlong->next = 0;
		buffer_clear(&overlong->from);
	}
	for (; overlong->from.size == 0 && overlong->next < limits->count; overlong->next++) {
		overlong->keep = limits->entries[overlong->next].value;
		buffer_clear(&overlong->category);
		buffer_append_span(&overlong->category,
				   map_key(limits, &limits->entries[overlong->next]));
		if (overlong->keep > 0)
			buffer_append_span(&overlong->from, buffer_span(&overlong->category));
	}
	overlong->is_searching = overlong->from.size > 0 && !overlong->node->stopping;
	if (overlong->is_searching)
		workers_submit_shared(overlong->node->workers, &overlong->work);
	else
		end_search(overlong);
}

static void take_step(struct work *work)
{
	struct overlong *overlong = CONTAINER_OF(work, struct overlong, work);

	store_find_overlong(overlong->node->store, buffer_span(&overlong->category), overlong->keep,
			    STEP_ROWS, &overlong->from, &overlong->found);
	node_post(overlong->node, &overlong->post);
}

/* Forgets the categories without a limit, so that rejected policies use no memory. */
static void drop_unlimited(struct overlong *overlong)
{
	struct map old = overlong->limits;

	overlong->limits = (struct map){0};
	overlong->removals = 0;
	for (uint32_t i = 0; i < old.count; i++)
		if (old.entries[i].value > 0)
			(void)map_put(&overlong->limits, map_key(&old, &old.entries[i]),
				      old.entries[i].value);
	map_close(&old);
}

static void restart_search(struct overlong *overlong)
{
	map_clear(&overlong->streams);
	overlong->must_restart = true;
	if (!overlong->is_searching)
		continue_search(&overlong->post);
}

struct overlong *overlong_new(struct node *node)
{
	struct overlong *overlong = memory_zeroed(1, sizeof *overlong);

	overlong->node = node;
	overlong->work.run = take_step;
	overlong->post.run = continue_search;
	return overlong;
}

void overlong_free(struct overlong *overlong)
{
	map_close(&overlong->limits);
	map_close(&overlong->streams);
	map_close(&overlong->to_recheck);
	map_close(&overlong->found);
	buffer_close(&overlong->category);
	buffer_close(&overlong->from);
	memory_free(overlong);
}

static bool copy_limit(void *limits, enum retention_kind kind, struct span name,
		       const struct retention_setting *setting)
{
	if (kind == RETENTION_CATEGORY)
		*map_put(limits, name, 0) = setting->retention.max_count;
	return false;
}

static void recheck(struct overlong *overlong)
{
	struct map *names = &overlong->to_recheck;

	for (uint32_t i = 0; i < names->count; i++) {
		struct span stream = map_key(names, &names->entries[i]);

		if (store_own_count(overlong->node->store, RETENTION_STREAM, stream) == 0)
			*map_put(&overlong->streams, stream, 0) = 0;
	}
	map_clear(names);
}

bool overlong_may_exist(struct overlong *overlong)
{
	if (store_head(overlong->node->store) < STORE_LARGE_CHANGE)
		return false;
	uint64_t term = replica_term(overlong->node->replica);
	bool is_ready = replica_is_ready(overlong->node->replica);

	if (term != overlong->term || is_ready != overlong->was_ready) {
		overlong->term = term;
		overlong->was_ready = is_ready;
		store_find_policy(overlong->node->store, copy_limit, &overlong->limits);
		restart_search(overlong);
	}
	if (overlong->to_recheck.count > 0 && clock_monotonic_ms() >= overlong->recheck_at_ms)
		recheck(overlong);
	return overlong->is_searching || overlong->streams.count > 0;
}

void overlong_note_policy(struct overlong *overlong, enum retention_kind kind, struct span name,
			  uint64_t max_count)
{
	(void)overlong_may_exist(overlong);
	const uint64_t *known = map_get(&overlong->limits, name);

	if (kind == RETENTION_CATEGORY && (known != NULL ? *known : 0) != max_count) {
		*map_put(&overlong->limits, name, 0) = max_count;
		if (max_count == 0 && ++overlong->removals > overlong->limits.count / 2)
			drop_unlimited(overlong);
		restart_search(overlong);
	} else if (kind == RETENTION_STREAM && max_count == 0 &&
		   store_own_count(overlong->node->store, kind, name) > 0) {
		*map_put(&overlong->streams, name, 0) = 0; /* it inherits its category's limit */
	}
}

uint64_t overlong_limit(const struct overlong *overlong, struct span stream)
{
	const uint64_t *limit = map_get(&overlong->limits, text_category(stream));

	if (limit == NULL)
		return 0;
	const uint64_t *prepared = map_get(&overlong->streams, stream);

	if (prepared != NULL)
		return *prepared != *limit ? *limit : 0;
	if (!overlong->is_searching)
		return 0;
	return store_own_count(overlong->node->store, RETENTION_STREAM, stream) == 0 ? *limit : 0;
}

void overlong_note_prepared(struct overlong *overlong, struct span stream, uint64_t limit,
			    bool was_overlong)
{
	*map_put(&overlong->streams, stream, 0) = limit;
	if (!was_overlong)
		return;
	if (overlong->to_recheck.count == 0)
		overlong->recheck_at_ms = clock_monotonic_ms() + STORE_PREPARED_MS / 2;
	(void)map_put(&overlong->to_recheck, stream, 0);
}
