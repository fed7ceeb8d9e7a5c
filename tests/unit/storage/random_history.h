/*
 * Histories by chance for test_nodes_agree.c: appends, some with ids that were used before and with conditions, changes of
 * the life of streams, retentions, snapshots and erasures. The same seed makes the same history.
 */
#ifndef TESTS_STORAGE_RANDOM_HISTORY_H
#define TESTS_STORAGE_RANDOM_HISTORY_H

#include "tests/unit/storage/feed.h"

#include "base/format/feature_level.h"
#include "base/mp.h"
#include "storage/format/erasure.h"
#include "storage/format/life.h"
#include "storage/format/retention_record.h"

#define COMMANDS_MAX 400
#define ITEMS_MAX    4
#define SECOND       INT64_C(1000000000)

static const char *const streams[] = {"Order-1", "Order-2", "Order-3", "Cart-1", "Cart-2", "Notes"};
static const char *const categories[] = {"Order", "Cart"};
static const char *const prefixes[] = {"Order", "Order-2"};
static const char *const types[] = {"placed", "paid"};
static const char *const tags[] = {"anna", "bert", "cleo", "dora", "emil", "finn",
				   "gina", "hugo", "ines", "jana", "karl", "lena"};

struct history {
	uint64_t seed;
	int64_t now; /* ns since 1970 */
	uint64_t last_id;
	bool has_random_ids;
	uint32_t count;                           /* of commands */
	struct buffer commands[COMMANDS_MAX + 1]; /* by raft index */
};

static inline uint32_t roll(struct history *history, uint32_t sides)
{
	return (uint32_t)(unit_random(&history->seed) % sides);
}

static inline bool one_in(struct history *history, uint32_t sides)
{
	return roll(history, sides) == 0;
}

#define PICK(history, names) span_of_string((names)[roll(history, COUNT_OF(names))])

/* One that rises with time, as clients make them, or one from anywhere. */
static inline void make_new_id(struct history *history, uint8_t id[UUID_BYTES])
{
	if (history->has_random_ids && one_in(history, 2)) {
		bytes_set_be64(id, unit_random(&history->seed));
		bytes_set_be64(id + 8, UINT64_C(1) << 63 | ++history->last_id);
		id[6] = (uint8_t)(0x40 | (id[6] & 0x0f));
		return;
	}
	bytes_set_be64(id, (uint64_t)history->count << 20 | 0x7000);
	bytes_set_be64(id + 8, UINT64_C(1) << 63 | ++history->last_id);
}

/* One of a few, so that it was probably used before. */
static inline void make_used_id(struct history *history, uint8_t id[UUID_BYTES])
{
	uint64_t number = 1 + roll(history, 12);

	bytes_set_be64(id, number << 16 | 0x4000);
	bytes_set_be64(id + 8, UINT64_C(1) << 63 | number);
}

/* ---- appends ---- */

static inline struct expectation make_expectation(struct history *history)
{
	struct expectation expectation = {.written = true, .stream = PICK(history, streams)};

	if (one_in(history, 10)) {
		expectation.kind = EXPECTATION_AT_LEAST;
		expectation.version = roll(history, 20);
	} else if (one_in(history, 10)) {
		expectation.kind = EXPECTATION_BEHIND;
		expectation.version = one_in(history, 2) ? 0 : 500;
	} else if (one_in(history, 6)) {
		expectation.kind = EXPECTATION_NO_STREAM;
	}
	return expectation;
}

/* From the beginning, or from one of the last positions on. */
static inline void add_condition(struct history *history, uint64_t head, struct buffer *items)
{
	bool is_broad = one_in(history, 4);
	uint32_t back = roll(history, is_broad ? 20 : 50);
	struct query query;

	query_init(&query);
	if (!is_broad) {
		query_add_item(&query);
		if (one_in(history, 2))
			query_add_name(&query, QUERY_TYPES, PICK(history, types));
		query_add_name(&query, QUERY_TAGS, PICK(history, tags));
	} else if (one_in(history, 2)) {
		query_add_item(&query);
		query_set_prefix(&query, PICK(history, prefixes));
	}
	command_item_add_condition(items, 0, one_in(history, 4) || head < back ? 0 : head - back,
				   &query);
	query_close(&query);
}

/* Mostly one event, sometimes a few, now and then hundreds. */
static inline uint32_t event_count(struct history *history)
{
	if (!one_in(history, 3))
		return 1;
	return 1 + roll(history, one_in(history, 5) ? 400 : 10);
}

static inline void add_append(struct history *history, uint64_t head, struct buffer *items)
{
	struct expectation expectation = make_expectation(history);
	struct record_fields fields = {
		.stream = expectation.stream, .data = span_of_string("{}"), .tag_count = 1};
	int64_t created = history->now - roll(history, 20000) * SECOND;
	int64_t date = one_in(history, 4) ? history->now : 0;
	uint8_t id[UUID_BYTES];

	fields.id = id;
	if (date != 0) /* an import */
		command_item_add_created(items, &created, 1);
	command_item_add_expectation(items, &expectation);
	if (one_in(history, 2))
		add_condition(history, head, items);
	for (uint32_t i = 0, count = event_count(history); i < count; i++) {
		if (i == 0 && one_in(history, 2))
			make_used_id(history, id);
		else
			make_new_id(history, id);
		fields.type = PICK(history, types);
		fields.tags[0] = PICK(history, tags);
		command_item_add_dated(items, &fields, unit_random(&history->seed), date);
	}
}

/* ---- what hides and erases events ---- */

static inline void add_life(struct history *history, struct buffer *items)
{
	static const enum life_action often[] = {LIFE_TRUNCATE, LIFE_DELETE, LIFE_UNDELETE};
	struct life_section section = {.action = often[roll(history, COUNT_OF(often))],
				       .stream = PICK(history, streams)};
	uint8_t id[UUID_BYTES];

	if (one_in(history, 25))
		section.action = LIFE_TOMBSTONE;
	if (section.action == LIFE_TRUNCATE)
		section.number = roll(history, one_in(history, 4) ? 3000 : 40);
	else if (section.action == LIFE_DELETE)
		section.number = roll(history, 3) * 5000 * (uint64_t)SECOND;
	make_new_id(history, id);
	section.id = id;
	command_item_add_life(items, &section);
}

static inline void add_system_record(struct history *history, const struct record_fields *fields,
				     struct buffer *items)
{
	struct expectation any = {.written = true, .stream = fields->stream};

	command_item_add_expectation(items, &any);
	command_item_add_salted(items, fields, unit_random(&history->seed));
}

static inline void add_retention(struct history *history, struct buffer *items)
{
	struct retention retention = {.max_count = roll(history, one_in(history, 2) ? 5 : 300)};
	bool is_category = one_in(history, 2);
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct buffer text;

	buffer_init(&text);
	make_new_id(history, id);
	retention_fields(is_category ? RETENTION_CATEGORY : RETENTION_STREAM,
			 is_category ? PICK(history, categories) : PICK(history, streams),
			 &retention, id, &text, &fields);
	add_system_record(history, &fields, items);
	buffer_close(&text);
}

static inline void add_snapshot(struct history *history, struct buffer *items)
{
	struct system_snapshot snapshot = {.version = roll(history, 20),
					   .type = span_of_string("state")};
	struct expectation has_version = {.kind = EXPECTATION_AT_LEAST,
					  .version = snapshot.version,
					  .stream = PICK(history, streams)};
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct buffer text;

	buffer_init(&text);
	system_snapshot_fields(has_version.stream, &snapshot, id, &text, &fields);
	make_new_id(history, id); /* instead of a random one */
	command_item_add_expectation(items, &has_version);
	add_system_record(history, &fields, items);
	buffer_close(&text);
}

static inline void add_checkpoint(struct history *history, struct buffer *items)
{
	const struct system_checkpoint checkpoint = {.position = 1};
	struct record_fields fields;
	struct buffer text = {0};
	uint8_t id[UUID_BYTES];

	system_checkpoint_fields(span_of_string("reader"), &checkpoint, id, &text, &fields);
	make_new_id(history, id); /* instead of a random one */
	command_item_add_checkpoint(items, NULL, &fields);
	buffer_close(&text);
}

/* Up to `most` events that can be seen: some of the last ones, or from anywhere in the log. */
static inline uint32_t find_events(struct history *history, struct store *store, uint32_t most,
				   uint64_t *positions)
{
	uint64_t head = store_head(store);
	uint32_t back = roll(history, one_in(history, 2) ? 50 : (uint32_t)head + 1);
	uint64_t at = head > back ? head - back : 1;
	uint32_t count = 0;

	for (; at <= head && count < most; at += 1 + roll(history, 3)) {
		struct buffer record;
		struct error error;

		buffer_init(&record);
		if (store_read_position(store, at, &record, &error) == 0 &&
		    !record_is_system(record.data))
			positions[count++] = at;
		buffer_close(&record);
	}
	return count;
}

static inline void add_erasure(struct history *history, const uint64_t *positions, uint32_t count,
			       struct buffer *items)
{
	struct erasure_record erasure = {.positions = positions,
					 .count = count,
					 .fields = 1 + roll(history, ERASE_ALL),
					 .replacement = span_of_string("{}"),
					 .reason = span_of_string("asked for"),
					 .snapshot_count = roll(history, 2)};
	struct record_fields fields = {.stream = span_of_string(ERASURE_STREAM),
				       .type = span_of_string(ERASURE_TYPE)};
	struct buffer data, snapshots;
	uint8_t id[UUID_BYTES];

	buffer_init(&data);
	buffer_init(&snapshots);
	if (erasure.snapshot_count > 0)
		erasure_add_snapshots(&snapshots, PICK(history, streams), 1 + roll(history, 20));
	erasure.snapshots = buffer_span(&snapshots);
	erasure_encode(&erasure, &data);
	fields.data = buffer_span(&data);
	make_new_id(history, id);
	fields.id = id;
	add_system_record(history, &fields, items);
	buffer_close(&data);
	buffer_close(&snapshots);
}

/* ---- commands ---- */

static inline void add_item(struct history *history, struct store *store, struct buffer *items)
{
	size_t item = command_item_begin(items);
	uint32_t percent = roll(history, 100), found = 0;
	uint64_t positions[3];

	if (percent < 6)
		found = find_events(history, store, 1 + roll(history, 3), positions);
	if (found > 0)
		add_erasure(history, positions, found, items);
	else if (percent < 12)
		add_snapshot(history, items);
	else if (percent < 18)
		add_retention(history, items);
	else if (percent < 40)
		add_life(history, items);
	else if (percent < 46)
		add_checkpoint(history, items);
	else
		add_append(history, store_head(store), items);
	command_item_end(items, item);
}

/* Make the next command. `store` has applied all before it. */
static inline void history_continue(struct history *history, struct store *store)
{
	uint32_t count = one_in(history, 3) ? 1 + roll(history, ITEMS_MAX) : 1;
	struct buffer items;

	history->count++;
	history->now += SECOND * (one_in(history, 8) ? 1 + roll(history, 5000) : 1);
	buffer_init(&items);
	for (uint32_t i = 0; i < count; i++)
		add_item(history, store, &items);
	struct span body = feed_command(&items, count, history->now);

	command_header_set_level((uint8_t *)(uintptr_t)body.data, LEVEL_HIGHEST);
	buffer_append_span(&history->commands[history->count], body);
	unit_free_exact(body);
	buffer_close(&items);
}

#endif
