/* Helpers for the erasure tests: they apply events and erasures to a store and inspect its database. */
#ifndef TESTS_ERASURE_FEED_H
#define TESTS_ERASURE_FEED_H

#include "tests/unit/storage/verified.h"

#include "base/format/feature_level.h"
#include "storage/format/erasure.h"
#include "storage/format/frame.h"
#include "storage/tables/kv.h"

#define EVENTS 60
#define MARKER "Anna Schmidt"

static uint32_t erasure_feed_level = LEVEL_ENDS; /* of the commands */

static inline int apply_items_at(struct store *store, uint64_t index, int64_t created,
				 const struct buffer *items)
{
	struct span body = feed_command(items, 1, created);
	struct apply_result result;
	struct error error;

	command_header_set_level((uint8_t *)(uintptr_t)body.data, erasure_feed_level);
	return store_apply(store, index, (uint8_t *)(uintptr_t)body.data, body.size, NULL, &result,
			   &error);
}

static inline int apply_items(struct store *store, uint64_t index, const struct buffer *items)
{
	return apply_items_at(store, index, (int64_t)index * 1000, items);
}

static inline void add_event_to(struct store *store, uint64_t index, int64_t created,
				const char *stream)
{
	struct expectation any = {.written = true, .stream = span_of_string(stream)};
	struct record_fields fields = {.stream = any.stream,
				       .type = span_of_string("Registered"),
				       .data = span_of_string("{\"name\": \"" MARKER "\"}"),
				       .metadata = span_of_string("{\"by\": \"" MARKER "\"}"),
				       .tag_count = 2};
	uint8_t id[UUID_BYTES] = {0};
	struct buffer items;

	bytes_set_be64(id, index << 16 | 0x7000);
	fields.id = id;
	fields.tags[0] = span_of_string("email:anna");
	fields.tags[1] = span_of_string(index % 2 == 0 ? "even" : "odd");
	buffer_init(&items);
	size_t item = command_item_begin(&items);
	command_item_add_expectation(&items, &any);
	command_item_add_salted(&items, &fields, index * 77777);
	command_item_end(&items, item);
	assert_int_equal(apply_items_at(store, index, created, &items), 0);
	buffer_close(&items);
}

static inline void add_event(struct store *store, uint64_t index)
{
	add_event_to(store, index, (int64_t)index * 1000, "Customer-1");
}

static inline void add_system(struct store *store, uint64_t index, const char *stream,
			      const char *type, struct span data)
{
	struct expectation any = {.written = true, .stream = span_of_string(stream)};
	struct record_fields record = {
		.stream = any.stream, .type = span_of_string(type), .data = data};
	uint8_t id[UUID_BYTES] = {0};
	struct buffer items;

	buffer_init(&items);
	bytes_set_be64(id, index << 16 | 0x7000);
	record.id = id;
	size_t item = command_item_begin(&items);
	command_item_add_expectation(&items, &any);
	command_item_add_salted(&items, &record, index);
	command_item_end(&items, item);
	assert_int_equal(apply_items(store, index, &items), 0);
	buffer_close(&items);
}

/* `snapshots`: of this stream go, too, from that version on; NULL: none do. */
static inline void erase_with(struct store *store, uint64_t index, const uint64_t *positions,
			      uint32_t count, unsigned fields, const char *snapshots,
			      uint64_t version)
{
	struct erasure_record erasure = {.positions = positions,
					 .count = count,
					 .fields = fields,
					 .replacement = span_of_string("{}"),
					 .reason = span_of_string("asked for"),
					 .snapshot_count = snapshots != NULL};
	struct buffer names, data;

	buffer_init(&names);
	buffer_init(&data);
	if (snapshots != NULL)
		erasure_add_snapshots(&names, span_of_string(snapshots), version);
	erasure.snapshots = buffer_span(&names);
	erasure_encode(&erasure, &data);
	add_system(store, index, ERASURE_STREAM, ERASURE_TYPE, buffer_span(&data));
	buffer_close(&names);
	buffer_close(&data);
}

static inline void erase(struct store *store, uint64_t index, const uint64_t *positions,
			 uint32_t count, unsigned fields)
{
	erase_with(store, index, positions, count, fields, NULL, 0);
}

static inline void end_stream(struct store *store, uint64_t index, const char *stream,
			      enum life_action action, uint64_t number)
{
	struct expectation any = {.stream = span_of_string(stream)};
	struct life_section section = {.action = action, .number = number, .stream = any.stream};
	uint8_t id[UUID_BYTES] = {0};
	struct buffer items;

	bytes_set_be64(id, index << 16 | 0x7000);
	section.id = id;
	buffer_init(&items);
	size_t item = command_item_begin(&items);
	command_item_add_expectation(&items, &any);
	command_item_add_life(&items, &section);
	command_item_end(&items, item);
	assert_int_equal(apply_items(store, index, &items), 0);
	buffer_close(&items);
}

/* All that is read raw, as other nodes and backups get it. */
static inline struct page read_raw_from(struct store *store, uint64_t from)
{
	struct read_range range = {.from = from, .limit = 1000, .bytes_max = 10 * MIB};
	struct page page = {0};
	struct error error;

	assert_ok(store_read_raw(store, &range, &page, &error));
	return page;
}

static inline struct page read_raw(struct store *store)
{
	return read_raw_from(store, 1);
}

static inline bool is_told(struct store *store, const char *text)
{
	struct page page = read_raw(store);
	bool told = memmem(page.records.data, page.records.size, text, strlen(text)) != NULL;

	buffer_close(&page.records);
	return told;
}

struct text_search {
	const char *text;
	bool found;
};

static inline void search_text(void *arg, struct span bytes)
{
	struct text_search *search = arg;

	if (bytes.size > 0 &&
	    memmem(bytes.data, bytes.size, search->text, strlen(search->text)) != NULL)
		search->found = true;
}

/* Returns whether the bytes contain the text, either literally or in a compressed frame. */
static inline bool is_stored_in(struct span bytes, const char *text)
{
	struct text_search search = {.text = text};

	search_text(&search, bytes);
	frame_salvage(bytes, bytes.size, search_text, &search);
	return search.found;
}

static inline bool table_has(struct feed_place *place, enum kv_table table, const char *text)
{
	struct kv *kv = feed_kv(place);
	struct kv_cursor *cursor;
	struct kv_pair pair;
	struct kv_txn *txn;
	struct error error;
	bool found = false;

	assert_ok(kv_begin(kv, KV_READ, &txn, &error));
	assert_ok(kv_cursor_open(txn, table, &cursor, &error));
	for (int rc = kv_cursor_seek(cursor, KV_FIRST, span_of(NULL, 0), &pair, &error); rc == 0;
	     rc = kv_cursor_seek(cursor, KV_NEXT, span_of(NULL, 0), &pair, &error))
		found = found || is_stored_in(pair.key, text) || is_stored_in(pair.value, text);
	kv_cursor_close(cursor);
	kv_abort(txn);
	kv_close(kv);
	return found;
}

static inline bool tables_have(struct feed_place *place, const char *text)
{
	return table_has(place, KV_BLOCK, text);
}

static inline void gc_all(struct store *store)
{
	struct error error;
	bool again = true;

	while (again)
		assert_ok(store_gc(store, &again, &error));
}

#endif
