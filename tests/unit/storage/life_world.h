/* What test_life.c says of each position and stream, and the comparison of a store with it. */
#ifndef TESTS_STORAGE_LIFE_WORLD_H
#define TESTS_STORAGE_LIFE_WORLD_H

#include "tests/unit/storage/feed.h"

#define STORES      3
#define STREAMS     6
#define RECORDS_MAX 6000
#define TICK        1000 /* ns from command to command */

static const char *const names[STREAMS] = {"Order-1", "Order-2", "Cart-1", "Cart-2", "Cart", "-x"};
#define CATEGORIES 2
static const char *const categories[CATEGORIES] = {"Order", "Cart"};
static const int category_of[STREAMS] = {0, 0, 1, 1, 1, -1};
static const char *const types[] = {"placed", "paid", "sent"};
static const char *const tags[] = {"anna", "bert", "cleo", "dora"};

struct model_record {
	int stream; /* -1: another system record than a snapshot */
	bool is_snapshot, hidden;
	uint64_t version;
	int type, tag;
	uint8_t id[UUID_BYTES];
};

struct model_stream {
	uint64_t version, first_version;
	uint64_t begun_at; /* the version that began it anew after a deletion */
	enum stream_state state;
	int64_t until;
	bool just_undeleted;
	uint64_t max_count;  /* its own; 0: none */
	uint32_t truncation; /* position of the last one from LEVEL_TRUNCATIONS on; 0: none */
};

/* What a node is told of a decision. */
struct told {
	uint64_t code, duplicate; /* all of one size: they are compared as bytes */
	uint64_t position, condition_position, life_version, life_first_version;
	int64_t life_until;
};

struct world {
	uint64_t seed;
	struct feed_place places[STORES];
	struct store *stores[STORES];
	uint64_t applied;
	uint32_t level;
	uint32_t count;
	struct model_record records[RECORDS_MAX + 1]; /* by position */
	struct model_stream streams[STREAMS];
	uint64_t max_counts[CATEGORIES];
	uint64_t next_id;
	struct buffer asked;  /* the last item that has changed the life of a stream ... */
	struct told answered; /* ... and what came of it */
};

static uint32_t roll(struct world *world, uint32_t sides)
{
	return (uint32_t)(unit_random(&world->seed) % sides);
}

static bool matches(const struct world *world, uint64_t position, int type, int tag)
{
	const struct model_record *record = &world->records[position];

	return record->stream >= 0 && !record->is_snapshot && !record->hidden &&
	       (type < 0 || record->type == type) && (tag < 0 || record->tag == tag);
}

/* ---- looking ---- */

/* Compare pages with the positions that must be in them, in order. */
static void check_pages(const struct world *world, struct store *store, const struct query *query,
			const bool *wanted, bool backward, uint32_t limit)
{
	struct read_range range = {.backward = backward, .limit = limit, .bytes_max = 1 * MIB};
	uint64_t at = backward ? world->count : 1;
	struct page page = {0};
	struct error error;

	do {
		buffer_init(&page.records);
		assert_ok(store_read_query(store, query, &range, &page, &error));
		assert_int_equal(page.head, world->count);
		struct span rest = buffer_span(&page.records);

		for (uint32_t i = 0; i < page.count; i++) {
			struct record record;

			assert_int_equal(record_parse(rest, &record), 0);
			while (!wanted[at] && at != record.position) {
				assert_in_range(at, 1, world->count);
				at = backward ? at - 1 : at + 1;
			}
			assert_int_equal(record.position, at);
			assert_true(wanted[at]);
			at = backward ? at - 1 : at + 1;
			rest = span_of(rest.data + record.bytes.size,
				       rest.size - record.bytes.size);
		}
		range.from = page.next;
		buffer_close(&page.records);
	} while (!page.end);
	for (; at >= 1 && at <= world->count; at = backward ? at - 1 : at + 1)
		assert_false(wanted[at]);
}

static void check_query(struct world *world, struct store *store, const struct query *query,
			int stream, int type, int tag)
{
	static bool wanted[RECORDS_MAX + 1];
	struct query_tally tally = {0};
	struct error error;
	uint64_t count = 0;

	for (uint64_t at = 1; at <= world->count; at++) {
		wanted[at] = matches(world, at, type, tag) &&
			     (stream < 0 || world->records[at].stream == stream);
		count += wanted[at];
	}
	check_pages(world, store, query, wanted, roll(world, 2) == 0, 1 + roll(world, 50));
	while (!tally.end)
		assert_ok(store_count(store, query, &tally, &error));
	assert_int_equal(tally.count, count);
}

static void check_queries(struct world *world, struct store *store)
{
	struct query query;

	query_init(&query);
	check_query(world, store, &query, -1, -1, -1);
	for (int i = 0; i < 4; i++) {
		int stream = (int)roll(world, 8) - 2, type = (int)roll(world, 4) - 1;
		int tag = (int)roll(world, 5) - 1;

		query_clear(&query);
		if (stream < 0 && type < 0 && tag < 0)
			continue;
		query_add_item(&query);
		if (type >= 0)
			query_add_name(&query, QUERY_TYPES, span_of_string(types[type]));
		if (tag >= 0)
			query_add_name(&query, QUERY_TAGS, span_of_string(tags[tag]));
		if (stream >= 0 && roll(world, 2) == 0)
			query_add_name(&query, QUERY_STREAMS, span_of_string(names[stream]));
		else if (stream >= 0)
			query_set_prefix(&query, span_of_string(names[stream]));
		if (stream == 4) /* "Cart" is a prefix of others, too */
			continue;
		check_query(world, store, &query, stream < 0 ? -1 : stream, type, tag);
	}
	query_close(&query);
}

static void check_streams(const struct world *world, struct store *store)
{
	for (int i = 0; i < STREAMS; i++) {
		const struct model_stream *facts = &world->streams[i];
		const struct read_range range = {.limit = RECORDS_MAX, .bytes_max = 8 * MIB};
		uint64_t first =
			facts->state <= STREAM_LIVE ? facts->first_version : facts->version + 1;
		struct stream_status status;
		struct page page = {0};
		struct error error;

		buffer_init(&page.records);
		assert_ok(store_read_stream(store, span_of_string(names[i]), &range, &page, &status,
					    &error));
		assert_int_equal(status.state, facts->state);
		assert_int_equal(status.version, facts->version);
		assert_int_equal(status.first_version, first);
		assert_int_equal(status.count,
				 facts->version == 0 ? 0 : facts->version + 1 - first);
		assert_int_equal(page.count, status.count);
		assert_true(page.end);
		for (struct span rest = buffer_span(&page.records); rest.size > 0; first++) {
			struct record record;

			assert_int_equal(record_parse(rest, &record), 0);
			assert_int_equal(record.version, first);
			assert_true(span_equal_string(record.stream, names[i]));
			rest = span_of(rest.data + record.bytes.size,
				       rest.size - record.bytes.size);
		}
		buffer_close(&page.records);
	}
}

static void check_positions(struct world *world, struct store *store)
{
	for (uint32_t i = 0; i < 30 && world->count > 0; i++) {
		uint64_t at = 1 + roll(world, world->count);
		const struct model_record *record = &world->records[at];
		int wanted = record->hidden ? -EIDRM : 0;
		struct error error;
		struct buffer into;

		buffer_init(&into);
		assert_int_equal(store_read_position(store, at, &into, &error), wanted);
		assert_true((into.size > 0) == !record->hidden);
		buffer_clear(&into);
		if (record->stream >= 0 && !record->is_snapshot) {
			assert_int_equal(store_read_id(store, record->id, &into, &error), wanted);
			assert_true((into.size > 0) == !record->hidden);
			buffer_clear(&into);
			assert_int_equal(store_read_version(store,
							    span_of_string(names[record->stream]),
							    record->version, &into, &error),
					 wanted);
		}
		buffer_close(&into);
	}
}

static const struct name_entry *find_name(const struct name_page *page, const char *name)
{
	const struct name_entry *entries =
		(const struct name_entry *)(const void *)page->entries.data;

	for (uint32_t i = 0; i < page->count; i++)
		if (span_equal_string(span_of(page->text.data + entries[i].offset, entries[i].size),
				      name))
			return &entries[i];
	return NULL;
}

/* All names, in pages of this size. */
static struct name_page list(struct store *store, enum name_kind kind, uint32_t limit, bool deleted)
{
	struct name_range range = {.kind = kind, .limit = limit, .with_deleted = deleted};
	struct name_page all = {0}, page = {0};
	struct error error;

	buffer_init(&all.entries);
	buffer_init(&all.text);
	do {
		buffer_init(&page.entries);
		buffer_init(&page.text);
		assert_ok(store_list_names(store, &range, &page, &error));
		const struct name_entry *entries =
			(const struct name_entry *)(const void *)page.entries.data;

		for (uint32_t i = 0; i < page.count; i++) {
			struct name_entry entry = entries[i];
			struct span name = span_of(page.text.data + entry.offset, entry.size);

			entry.offset = (uint32_t)all.text.size;
			buffer_append(&all.entries, &entry, sizeof entry);
			buffer_append_span(&all.text, name);
			all.count++;
			if (i + 1 == page.count)
				range.after = span_of(all.text.data + entry.offset, entry.size);
		}
		assert_true(page.end || page.count > 0);
		buffer_close(&page.entries);
		buffer_close(&page.text);
	} while (!page.end);
	return all;
}

static void close_names(struct name_page *page)
{
	buffer_close(&page->entries);
	buffer_close(&page->text);
}

static void check_names(struct world *world, struct store *store)
{
	int64_t now = 0;
	struct store_status status;

	store_get_status(store, &status);
	now = status.created;
	for (int deleted = 0; deleted < 2; deleted++) {
		struct name_page page =
			list(store, NAMES_STREAMS, 1 + roll(world, STREAMS), deleted == 1);

		for (int i = 0; i < STREAMS; i++) {
			const struct model_stream *facts = &world->streams[i];
			const struct name_entry *entry = find_name(&page, names[i]);
			bool listed = facts->state == STREAM_LIVE ||
				      (deleted == 1 && facts->state == STREAM_DELETED &&
				       facts->until >= now);

			assert_int_equal(entry != NULL, listed);
			assert_true(entry == NULL || entry->count == facts->version);
		}
		close_names(&page);
	}
	struct name_page page = list(store, NAMES_TYPES, 10, false);

	for (int type = 0; type < 3; type++) {
		const struct name_entry *entry = find_name(&page, types[type]);
		uint64_t count = 0;

		for (uint64_t at = 1; at <= world->count; at++)
			count += matches(world, at, type, -1);
		assert_int_equal(entry != NULL ? entry->count : 0, count);
	}
	close_names(&page);
}

/* All records, those of the system too. */
static void check_log(const struct world *world, struct store *store)
{
	const struct read_range range = {.limit = RECORDS_MAX, .bytes_max = 8 * MIB};
	struct page page = {0};
	struct error error;
	uint32_t count = 0;

	buffer_init(&page.records);
	assert_ok(store_read_all(store, &range, true, &page, &error));
	for (uint64_t at = 1; at <= world->count; at++)
		count += !world->records[at].hidden;
	assert_int_equal(page.count, count);
	buffer_close(&page.records);
}

static void check(struct world *world)
{
	for (int i = 0; i < STORES; i++) {
		check_log(world, world->stores[i]);
		check_streams(world, world->stores[i]);
		check_queries(world, world->stores[i]);
		check_positions(world, world->stores[i]);
		check_names(world, world->stores[i]);
	}
}

#endif
