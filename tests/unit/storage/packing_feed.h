/* Helpers for the tests of packed blocks: stores with a chosen window, their events, and their layout. */
#ifndef TESTS_PACKING_FEED_H
#define TESTS_PACKING_FEED_H

#include "tests/unit/storage/erasure_feed.h"

#include "base/checksum.h"
#include "storage/format/packed_block.h"

#define HOUR_NS (INT64_C(3600) * 1000000000)

struct node {
	struct feed_place place;
	struct store *store;
	struct store_packing packing;
	uint32_t level;
	uint64_t index;
	int64_t now;
};

static inline uint64_t mix(uint64_t number)
{
	return checksum64(&number, sizeof number);
}

static inline void open_store(struct node *node)
{
	struct store_options options = {
		.kv = feed_kv(&node->place), .tail_bytes_max = 64 * MIB, .packing = node->packing};
	struct error error;

	assert_ok(store_open(&node->store, &options, &error));
}

/* A window of UINT64_MAX turns packing off. */
static inline void start(struct node *node, bool in_memory, uint64_t window)
{
	*node = (struct node){.packing = {.is_on = window != UINT64_MAX,
					  .uncompressed_bytes = window,
					  .backlog_bytes = GIB},
			      .level = LEVEL_REVISED,
			      .now = HOUR_NS};
	feed_place_init(&node->place, in_memory);
	node->place.map_bytes = 256 * KIB; /* so that steps have to grow the map */
	open_store(node);
}

static inline void reopen(struct node *node, uint64_t window)
{
	store_close(node->store);
	node->packing.is_on = true;
	node->packing.uncompressed_bytes = window;
	open_store(node);
}

static inline void stop(struct node *node)
{
	store_close(node->store);
	check_whole(&node->place);
	feed_place_close(&node->place);
}

static inline void flush(struct node *node)
{
	struct error error;

	assert_ok(store_flush(node->store, &error));
}

static inline void pack_all(struct node *node)
{
	struct error error;

	while (store_wants_pack(node->store))
		assert_ok(store_pack(node->store, &error));
}

/* ---- writing ---- */

static inline void apply(struct node *node, struct buffer *items)
{
	struct span body = feed_command(items, 1, node->now += 1000);
	uint8_t *bytes = (uint8_t *)(uintptr_t)body.data;
	struct apply_result result;
	struct error error;

	command_header_set_level(bytes, node->level);
	assert_ok(store_apply(node->store, ++node->index, bytes, body.size, NULL, &result, &error));
	buffer_close(items);
}

static inline void make_id(const struct node *node, uint8_t id[UUID_BYTES])
{
	bytes_set_be64(id, mix(node->index));
	bytes_set_be64(id + 8, mix(~node->index));
}

/* The data begins with "<event INDEX>". The seal is a salt, a dated salt or nothing, in turn. */
static inline void write_event(struct node *node, uint64_t stream, size_t size, bool is_noise)
{
	struct buffer items = {0}, data = {0};
	uint8_t id[UUID_BYTES];
	char name[32];

	snprintf(name, sizeof name, "Order-%u", (unsigned)stream);
	make_id(node, id);
	buffer_append_format(&data, "<event %u>", (unsigned)node->index + 1);
	while (data.size < size)
		if (is_noise)
			buffer_append_le64(&data, mix(node->index << 32 | data.size));
		else
			buffer_append_format(&data, "{\"item\": %u},", (unsigned)data.size % 97);
	struct expectation any = {.written = true, .stream = span_of_string(name)};
	struct record_fields fields = {.id = id,
				       .stream = any.stream,
				       .type = span_of_string("Placed"),
				       .data = buffer_span(&data),
				       .tag_count = 1,
				       .tags = {span_of_string("shop:1")}};
	size_t item = command_item_begin(&items);

	command_item_add_expectation(&items, &any);
	if (node->index % 3 == 0)
		command_item_add_salted(&items, &fields, mix(node->index) + 1);
	else if (node->index % 3 == 1)
		command_item_add_dated(&items, &fields, mix(node->index) + 1, node->now);
	else
		command_item_add_record(&items, &fields);
	command_item_end(&items, item);
	apply(node, &items);
	buffer_close(&data);
}

static inline void write_events(struct node *node, unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		write_event(node, node->index % 50, 300, false);
	flush(node);
}

static inline void truncate_stream(struct node *node, uint64_t stream)
{
	struct stream_status status;
	struct buffer items = {0};
	uint8_t id[UUID_BYTES];
	struct error error;
	char name[32];

	snprintf(name, sizeof name, "Order-%u", (unsigned)stream);
	make_id(node, id);
	assert_ok(store_stream_status(node->store, span_of_string(name), &status, &error));
	struct expectation any = {.stream = span_of_string(name)};
	struct life_section section = {.action = LIFE_TRUNCATE,
				       .number = status.version + 1,
				       .stream = any.stream,
				       .id = id};
	size_t item = command_item_begin(&items);

	command_item_add_expectation(&items, &any);
	command_item_add_life(&items, &section);
	command_item_end(&items, item);
	apply(node, &items);
}

static inline void erase_event(struct node *node, uint64_t position)
{
	struct erasure_record erasure = {.positions = &position, .count = 1, .fields = ERASE_ALL};
	struct expectation any = {.written = true, .stream = span_of_string(ERASURE_STREAM)};
	struct buffer items = {0}, data = {0};
	uint8_t id[UUID_BYTES];

	make_id(node, id);
	erasure_encode(&erasure, &data);
	struct record_fields fields = {.id = id,
				       .stream = any.stream,
				       .type = span_of_string(ERASURE_TYPE),
				       .data = buffer_span(&data)};
	size_t item = command_item_begin(&items);

	command_item_add_expectation(&items, &any);
	command_item_add_salted(&items, &fields, 1);
	command_item_end(&items, item);
	apply(node, &items);
	buffer_close(&data);
}

/* ---- looking ---- */

struct layout {
	size_t plain, packed, frames; /* counts */
	size_t plain_bytes, packed_bytes;
	uint64_t last_packed, first_plain; /* keys */
};

static inline struct layout layout_of(const struct node *node)
{
	struct layout layout = {0};
	struct packed_block packed;
	struct kv_scan scan;
	struct kv_txn *txn;
	struct error error;

	assert_ok(kv_begin(node->store->contents.kv, KV_READ, &txn, &error));
	int rc = kv_scan_open(&scan, txn, KV_BLOCK, span_of(NULL, 0), &error);

	for (; rc == 0; rc = kv_scan_next(&scan)) {
		if (packed_block_open(scan.pair.value, &packed) == 0) {
			layout.packed++;
			layout.frames += packed.count;
			layout.packed_bytes += scan.pair.value.size;
			layout.last_packed = packed.first_position;
			continue;
		}
		if (layout.plain++ == 0)
			layout.first_plain = bytes_be64(scan.pair.key.data);
		layout.plain_bytes += scan.pair.value.size;
	}
	assert_ok(kv_scan_close(&scan, rc));
	kv_abort(txn);
	return layout;
}

static inline int read_everything(struct store *store, struct page *page, struct error *error)
{
	const struct read_range range = {.from = 1, .limit = 1000000, .bytes_max = GIB};

	*page = (struct page){0};
	return store_read_raw(store, &range, page, error);
}

/* Appends the log's records with their seals. Holes are left out, because nodes may divide them differently. */
static inline void read_records(const struct node *node, struct buffer *into)
{
	struct record record;
	struct error error;
	struct page page;

	assert_ok(read_everything(node->store, &page, &error));
	assert_true(page.end);
	for (struct span left = buffer_span(&page.records); left.size > 0;) {
		size_t size = HOLE_BYTES;

		if (!hole_is_next(left)) {
			assert_int_equal(record_parse(seal_open(left), &record), 0);
			size = seal_size(left) + record.bytes.size;
			buffer_append(into, left.data, size);
		}
		left = span_of(left.data + size, left.size - size);
	}
	buffer_close(&page.records);
}

static inline void read_backward(const struct node *node, struct buffer *into)
{
	const struct read_range range = {.backward = true, .limit = 1000000, .bytes_max = GIB};
	struct page page = {.records = *into};
	struct stream_status status;
	struct error error;

	assert_ok(store_read_all(node->store, &range, true, &page, &error));
	assert_ok(store_read_stream(node->store, span_of_string("Order-3"), &range, &page, &status,
				    &error));
	*into = page.records;
}

static inline void assert_same(const struct node *one, const struct node *other)
{
	struct buffer records[2] = {0};

	read_records(one, &records[0]);
	read_backward(one, &records[0]);
	read_records(other, &records[1]);
	read_backward(other, &records[1]);
	assert_true(span_equal(buffer_span(&records[0]), buffer_span(&records[1])));
	buffer_close(&records[0]);
	buffer_close(&records[1]);
}

#endif
