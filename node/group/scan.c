/*
 * Finds the events of a group. A group that is behind reads pages on a worker, one read at a time. Once it has reached the head,
 * it is registered by its query, and the loop adds each matching event as it is applied. An idle group therefore costs nothing
 * per event. A group leaves the head when its table is full, and at an event that is not due yet (delay.c).
 */
#include "node/group/group.h"

#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "storage/format/life.h"

#include <errno.h>

#define PAGE_EVENTS 2048u
#define PAGE_BYTES  (1 * MIB)
/* The first page of a group with a delay, and the margin of later ones. */
#define DELAYED_PAGE_EVENTS 8u
/* A scan waits for this much room unless a fetch is waiting, so that it does not read one event at a time. */
#define ROOM_SHARE 8u
/* How many pages of permanently deleted events one read passes over. */
#define EMPTY_PAGES_MAX 64u

bool group_is_halted(const struct group *group)
{
	return group_table_is_halted(group->table) ||
	       (groups_are_pressed(group->groups) &&
		group->table->parked_bytes > LIMIT_GROUP_PARKED_BYTES_PRESSED);
}

static uint32_t room_of(const struct group *group)
{
	uint32_t room = group_table_room(group->table);

	if (!groups_are_pressed(group->groups) || room == 0)
		return room;
	uint32_t active = group_table_active(group->table);

	return active < LIMIT_GROUP_ENTRIES_PRESSED && !group_is_halted(group)
		       ? LIMIT_GROUP_ENTRIES_PRESSED - active
		       : 0;
}

/* Returns false, and leaves the cursor before the event, if it is not due or the table has no room. */
static bool add_if_due(struct group *group, const struct group_event *event)
{
	bool is_due = event->created <= group->horizon_ns || event->position <= group->table->fired;

	group->pending_ns = is_due ? 0 : event->created;
	if (!is_due || room_of(group) == 0) {
		group->table->cursor = event->position - 1;
		return false;
	}
	group_table_add_scanned(group->table, event);
	group_count_bytes(group);
	return true;
}

/* Adds the carried events up to a position. Returns false like add_if_due(). */
static bool add_carried(struct group *group, uint64_t until)
{
	const struct group_table *table = group->table;
	const struct group_event *event;

	while ((event = group_table_next_carried(table, table->cursor, span_of(NULL, 0))) != NULL &&
	       event->position <= until)
		if (!add_if_due(group, event))
			return false;
	return true;
}

/* Adds an event that was read. Returns false like add_if_due(). */
static bool add_event(struct group *group, const struct record *record)
{
	struct group_table *table = group->table;

	if (table->pass_count > 0 || table->skips.count > 0) {
		if (!add_carried(group, record->position))
			return false;
		if (table->cursor == record->position || group_table_leaves_out(table, record)) {
			table->cursor = record->position;
			return true;
		}
	}
	const struct group_event event = group_event_of(table, record);

	return add_if_due(group, &event);
}

/* ---- at the head ---- */

void group_update_cursor(struct group *group)
{
	if (group->is_at_head && group->table->cursor < group->groups->head)
		group->table->cursor = group->groups->head;
}

/* The group keeps its watch, because a match may be iterating over it. */
static void fall_behind(struct group *group)
{
	group_update_cursor(group);
	group->is_at_head = false;
	group_wake(group);
}

void group_leave_head(struct group *group)
{
	struct group_watch *watch = group->watch;
	struct groups *groups = group->groups;

	group->is_at_head = false;
	if (watch == NULL)
		return;
	LIST_REMOVE(group, in_watch);
	group->watch = NULL;
	if (watch->query != NULL) {
		if (LIST_EMPTY(&watch->groups))
			watch->query->owner = NULL;
		live_query_release(&groups->queries, watch->query);
		if (LIST_EMPTY(&watch->groups))
			memory_free(watch);
	}
	groups->node->awaited_by.groups = --groups->watching > 0;
}

/* Returns false if the queries of all groups together need too much memory. */
static bool start_watching(struct group *group)
{
	const struct query *query = &group->table->definition->query;
	struct groups *groups = group->groups;
	struct group_watch *watch = &groups->all_events;

	if (group->watch != NULL)
		return true;
	if (!query_is_all(query)) {
		struct live_query *live_query = live_query_hold(&groups->queries, query);

		if (live_query == NULL)
			return false;
		if (live_query->owner == NULL)
			live_query->owner = memory_zeroed(1, sizeof *watch);
		watch = live_query->owner;
		watch->query = live_query;
	}
	group->watch = watch;
	LIST_INSERT_HEAD(&watch->groups, group, in_watch);
	if (groups->watching++ == 0)
		groups->head = group->table->cursor;
	groups->node->awaited_by.groups = true;
	return true;
}

static void add_live(struct group *group, const struct record *record)
{
	if (!group->is_at_head || record->position <= group->table->cursor)
		return;
	group->is_at_head = add_event(group, record);
	group_wake(group);
}

static void add_to_watch(const struct group_watch *watch, const struct record *record)
{
	struct group *group;

	LIST_FOREACH (group, &watch->groups, in_watch)
		add_live(group, record);
}

static void on_match(void *arg, struct live_query *live_query)
{
	add_to_watch(live_query->owner, arg);
}

static void visit_for_all(void *arg, struct span bytes)
{
	struct groups *groups = arg;
	struct record record;

	if (record_is_system(bytes.data)) {
		groups->saw_undelete |= life_is_undelete(bytes);
		return;
	}
	if (record_parse(bytes, &record) != 0)
		return;
	add_to_watch(&groups->all_events, &record);
	live_queries_match(&groups->queries, &record, on_match, &record);
}

void groups_follow_log(struct groups *groups, uint64_t head)
{
	struct group *group;

	if (groups->watching == 0 || head <= groups->head)
		return;
	if (store_visit_whole_tail(groups->node->store, groups->head + 1, head, visit_for_all,
				   groups) != 0)
		TAILQ_FOREACH (group, &groups->all, in_service)
			if (group->is_at_head)
				fall_behind(group);
	groups->head = head;
	if (!groups->saw_undelete)
		return;
	groups->saw_undelete = false;
	TAILQ_FOREACH (group, &groups->all, in_service)
		if (group->table != NULL)
			group_follow_deletions(group);
}

static void visit_for_one(void *arg, struct span bytes)
{
	struct group *group = arg;
	struct record record;

	if (!record_is_system(bytes.data) && record_parse(bytes, &record) == 0 &&
	    query_matches(&group->table->definition->query, &record))
		add_live(group, &record);
}

/* Closes the gap between the end of a scan and the records that the other groups have seen meanwhile. */
static void join_head(struct group *group)
{
	struct groups *groups = group->groups;

	if (!start_watching(group))
		return;
	group->is_at_head = true;
	if (group->table->cursor < groups->head &&
	    store_visit_whole_tail(groups->node->store, group->table->cursor + 1, groups->head,
				   visit_for_one, group) != 0)
		group->is_at_head = false;
	groups_follow_log(groups, store_head(groups->node->store));
}

/* ---- reading pages ---- */

struct scan {
	struct work work;
	struct node_post post;
	struct group *group;
	struct node *node;
	uint64_t generation;
	struct group_definition *definition; /* one reference */
	struct buffer stream;                /* the bookmarked stream to refill; empty: a scan */
	uint64_t from; /* where the read began; `range` moves on over deleted events */
	struct read_range range;
	struct page page;
	int rc;
	struct error error;
};

static bool next_event(struct span *records, struct record *record)
{
	if (records->size == 0)
		return false;
	int rc = record_parse(*records, record);

	ASSERT(rc == 0); /* the store has verified its checksum */
	*records = span_of(records->data + record->bytes.size, records->size - record->bytes.size);
	return true;
}

/* Returns whether the query was widened during the read. */
static bool is_outdated(const struct group *group, const struct scan *scan)
{
	return !span_equal(scan->definition->settings.query,
			   group->table->definition->settings.query);
}

static void add_scanned(struct group *group, const struct scan *scan)
{
	struct group_table *table = group->table;
	struct span records = buffer_span(&scan->page.records);
	uint64_t scanned = scan->page.end ? scan->page.head : scan->page.next - 1;
	struct record record;

	if (is_outdated(group, scan))
		return;
	/* Events beyond the first one that is not due are read in vain, so a page is about twice as long as the last useful one. */
	group->pending_ns = 0;
	for (group->page_events = 0; next_event(&records, &record); group->page_events += 2)
		if (!add_event(group, &record))
			return;
	if (!add_carried(group, scanned))
		return;
	group->page_events = 2 * scan->range.limit;
	if (scanned > table->cursor)
		table->cursor = scanned;
	if (scan->page.end)
		join_head(group);
}

/* Merges the page with the stream's carried events. */
static void add_refilled(struct group *group, const struct scan *scan)
{
	struct group_table *table = group->table;
	const struct span stream = buffer_span(&scan->stream);
	struct span records = buffer_span(&scan->page.records);
	uint64_t next = scan->page.end ? scan->page.head + 1 : scan->page.next;
	const struct group_event *carried = group_table_next_carried(table, scan->from - 1, stream);
	struct record record;
	bool has_record = next_event(&records, &record);

	if (is_outdated(group, scan))
		return;
	group_update_cursor(group);
	for (uint32_t count = 0;; count++) {
		uint64_t position = has_record ? record.position : next;
		bool is_carried = carried != NULL && carried->position <= position;

		if (is_carried)
			position = carried->position;
		if (position >= next || position > table->cursor)
			break;
		if (count == scan->range.limit) {
			group_table_end_refill(table, stream, position, false);
			return;
		}
		if (is_carried) {
			/* It can have an unordered entry, which the bookmark does not cover. */
			if (group_table_find(table, position) == NULL)
				(void)group_table_add(table, carried);
			carried = group_table_next_carried(table, position, stream);
		} else if (query_matches(&table->definition->query, &record) &&
			   !group_table_leaves_out(table, &record)) {
			const struct group_event event = group_event_of(table, &record);

			(void)group_table_add(table, &event);
		}
		if (has_record && record.position == position)
			has_record = next_event(&records, &record);
	}
	group_table_end_refill(table, stream, next, scan->page.end);
}

void group_end_read(struct group *group, int rc, const struct error *error)
{
	group->is_reading = false;
	if (rc != 0)
		log_error("groups", "cannot read the events of a consumer group",
			  "group=\"%.*s\" reason=\"%s\"", (int)group->name.size,
			  (const char *)group->name.data, error->message);
	if (rc == 0 || group->table == NULL)
		group_wake(group);
}

static void on_read(struct node_post *post)
{
	struct scan *scan = CONTAINER_OF(post, struct scan, post);
	struct group *group = scan->group;

	group_end_read(group, scan->rc, &scan->error);
	if (scan->rc == 0 && scan->generation == group->generation && scan->stream.size > 0)
		add_refilled(group, scan);
	else if (scan->rc == 0 && scan->generation == group->generation)
		add_scanned(group, scan);
	group_definition_release(scan->definition);
	buffer_close(&scan->stream);
	buffer_close(&scan->page.records);
	memory_free(scan);
}

/* Replaces the scan's page by a new one, without the events that are deleted permanently. */
static int read_page(struct scan *scan, const struct query *query)
{
	struct store *store = scan->node->store;
	struct buffer *into = &scan->page.records;
	struct record record;

	buffer_clear(into);
	scan->page = (struct page){.records = *into};
	int rc = query_is_all(query)
			 ? store_read_all(store, &scan->range, false, &scan->page, &scan->error)
			 : store_read_query(store, query, &scan->range, &scan->page, &scan->error);
	struct span records = buffer_span(into);

	into->size = 0;
	while (rc == 0 && next_event(&records, &record)) {
		bool is_gone;

		rc = group_event_is_gone(store, &record, &is_gone, &scan->error);
		if (is_gone)
			continue;
		if (record.bytes.data != into->data + into->size)
			memmove(into->data + into->size, record.bytes.data, record.bytes.size);
		into->size += record.bytes.size;
	}
	return rc;
}

static void run_read(struct work *work)
{
	struct scan *scan = CONTAINER_OF(work, struct scan, work);
	const struct query *query = &scan->definition->query;
	struct query of_stream;

	query_init(&of_stream);
	if (scan->stream.size > 0) {
		query_add_item(&of_stream);
		query_add_name(&of_stream, QUERY_STREAMS, buffer_span(&scan->stream));
		query = &of_stream;
	}
	/* A prefix is found faster without hidden events, and only a lifecycle record hides events that can come back. */
	if (!store_has_life(scan->node->store))
		scan->rc = read_page(scan, query);
	scan->range.with_hidden = store_has_life(scan->node->store);
	for (uint32_t pages = 0; scan->range.with_hidden && pages < EMPTY_PAGES_MAX; pages++) {
		scan->rc = read_page(scan, query);
		scan->range.from = scan->page.next;
		if (scan->rc != 0 || scan->page.count == 0 || scan->page.records.size > 0 ||
		    scan->page.end)
			break;
	}
	query_close(&of_stream);
	scan->post.run = on_read;
	node_post(scan->node, &scan->post);
}

static void start_read(struct group *group, struct span stream, uint64_t from, uint32_t room)
{
	struct scan *scan = memory_zeroed(1, sizeof *scan);

	if (stream.size == 0 && group_delay_ns(group) > 0 &&
	    room > group->page_events + DELAYED_PAGE_EVENTS)
		room = group->page_events + DELAYED_PAGE_EVENTS;
	scan->group = group;
	scan->node = group->groups->node;
	scan->generation = group->generation;
	scan->definition = group_definition_hold(group->table->definition);
	buffer_append_span(&scan->stream, stream);
	scan->from = from;
	scan->range = (struct read_range){.from = from,
					  .limit = room < PAGE_EVENTS ? room : PAGE_EVENTS,
					  .bytes_max = PAGE_BYTES};
	scan->work.run = run_read;
	group_submit(group, &scan->work);
}

static bool awaits_due_time(const struct group *group)
{
	return group->pending_ns > group->horizon_ns;
}

static bool has_unscanned(const struct group *group)
{
	return !group->is_at_head && !awaits_due_time(group) &&
	       group->table->cursor < store_head(group->groups->node->store);
}

bool group_is_scanned(const struct group *group)
{
	const struct group_table *table = group->table;

	return group_table_is_halted(table) ||
	       (!group->is_reading && TAILQ_EMPTY(&table->to_refill) &&
		TAILQ_EMPTY(&table->to_review) && (!has_unscanned(group) || room_of(group) == 0));
}

void group_scan(struct group *group)
{
	struct group_table *table = group->table;

	if (table->carried_locked > 0 || (!group->is_reading && group_review(group)))
		return;
	const struct group_key *refill = TAILQ_FIRST(&table->to_refill);
	uint32_t room = room_of(group);

	if (group->is_reading || group_table_is_halted(table))
		return;
	if (refill != NULL)
		start_read(group, group_key_name(refill), refill->bookmark, room > 0 ? room : 1);
	else if (awaits_due_time(group))
		group_leave_head(group); /* so that appends need not be matched against its query */
	else if (!group->is_at_head && !has_unscanned(group))
		join_head(group);
	else if (!group->is_at_head && room > 0 &&
		 (room >= table->limits.entries / ROOM_SHARE || !TAILQ_EMPTY(&group->demands)))
		start_read(group, span_of(NULL, 0), table->cursor + 1, room);
}

bool group_is_full(const struct group *group)
{
	return has_unscanned(group) && room_of(group) == 0 && !group_table_is_halted(group->table);
}

bool group_make_room(struct group *group)
{
	return group_is_full(group) && group_table_bookmark_blocked(group->table);
}
