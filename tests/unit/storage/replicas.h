/* Three stores that hold the same log but differ as much as possible in their local progress. */
#ifndef TESTS_STORAGE_REPLICAS_H
#define TESTS_STORAGE_REPLICAS_H

#include "tests/unit/storage/feed.h"

#include "base/format/feature_level.h"
#include "storage/format/erasure.h"
#include "storage/format/retention_record.h"

#define HOUR_NS (3600 * INT64_C(1000000000))

enum {
	KEEPER,    /* never flushes or removes anything */
	COLLECTOR, /* removes all that it may */
	RECEIVER,  /* catches up from the collector, so it has holes that it never saw as records */
	REPLICAS
};

struct replicas {
	struct feed_place places[REPLICAS];
	struct store *stores[REPLICAS];
	uint64_t applied, last_id;
	int64_t now;
	uint32_t level;
	struct outcome outcome; /* of the last item; its pointers are not valid */
};

static inline void replicas_open(struct replicas *replicas, uint32_t level)
{
	*replicas = (struct replicas){.now = 1000 * HOUR_NS, .level = level};
	for (int i = 0; i < REPLICAS; i++) {
		feed_place_init(&replicas->places[i], true);
		replicas->stores[i] = feed_store(&replicas->places[i]);
	}
}

static inline void replicas_close(struct replicas *replicas)
{
	for (int i = 0; i < REPLICAS; i++) {
		store_close(replicas->stores[i]);
		feed_place_close(&replicas->places[i]);
	}
}

static inline void replicas_note(void *arg, uint32_t item, const struct outcome *outcome)
{
	(void)item;
	*(struct outcome *)arg = *outcome;
}

/* Applies one item to all stores, which must agree on it, and frees the item. Returns the status code. */
static inline enum status_code replicas_apply(struct replicas *replicas, struct buffer *item)
{
	replicas->applied++;
	for (int i = 0; i < REPLICAS; i++) {
		struct span body = feed_command(item, 1, replicas->now);
		uint8_t *bytes = (uint8_t *)(uintptr_t)body.data;
		struct outcome outcome = {0};
		const struct apply_sink sink = {.decided = replicas_note, .arg = &outcome};
		struct apply_result result;
		struct error error;

		command_header_set_level(bytes, replicas->level);
		assert_ok(store_apply(replicas->stores[i], replicas->applied, bytes, body.size,
				      &sink, &result, &error));
		if (i == KEEPER)
			replicas->outcome = outcome;
		assert_int_equal(outcome.code, replicas->outcome.code);
		assert_int_equal(outcome.duplicate, replicas->outcome.duplicate);
		assert_int_equal(outcome.position, replicas->outcome.position);
	}
	buffer_close(item);
	return replicas->outcome.code;
}

static inline void replicas_id(uint64_t number, uint8_t id[UUID_BYTES])
{
	bytes_set_be64(id, 0x7000);
	bytes_set_be64(id + 8, UINT64_C(1) << 63 | number);
}

/* Adds an event with a new id to an item that has an expectation for its stream. */
static inline void replicas_add_event(struct replicas *replicas, struct buffer *item,
				      const char *stream, const char *type)
{
	uint8_t id[UUID_BYTES];
	const struct record_fields fields = {.id = id,
					     .stream = span_of_string(stream),
					     .type = span_of_string(type),
					     .data = span_of_string("payload")};

	replicas_id(++replicas->last_id, id);
	command_item_add_salted(item, &fields, replicas->last_id);
}

static inline size_t replicas_begin_append(struct buffer *item, const char *stream)
{
	const struct expectation any = {.written = true, .stream = span_of_string(stream)};
	size_t offset = command_item_begin(item);

	command_item_add_expectation(item, &any);
	return offset;
}

/* Returns the position of the last event. */
static inline uint64_t replicas_append(struct replicas *replicas, const char *stream,
				       const char *type, uint32_t count)
{
	struct buffer item = {0};
	size_t offset = replicas_begin_append(&item, stream);

	for (uint32_t i = 0; i < count; i++)
		replicas_add_event(replicas, &item, stream, type);
	command_item_end(&item, offset);
	assert_int_equal(replicas_apply(replicas, &item), STATUS_OK);
	return replicas->outcome.position;
}

static inline void replicas_change_life(struct replicas *replicas, const char *stream,
					enum life_action action, uint64_t number)
{
	uint8_t id[UUID_BYTES];
	const struct life_section section = {
		.action = action, .number = number, .id = id, .stream = span_of_string(stream)};
	struct buffer item = {0};
	size_t offset = command_item_begin(&item);

	replicas_id(++replicas->last_id, id);
	command_item_add_life(&item, &section);
	command_item_end(&item, offset);
	assert_int_equal(replicas_apply(replicas, &item), STATUS_OK);
}

static inline void replicas_checkpoint(struct replicas *replicas)
{
	const struct system_checkpoint checkpoint = {.position = 1};
	struct buffer text = {0}, item = {0};
	size_t offset = command_item_begin(&item);
	struct record_fields fields;
	uint8_t id[UUID_BYTES];

	system_checkpoint_fields(span_of_string("reader"), &checkpoint, id, &text, &fields);
	command_item_add_checkpoint(&item, NULL, &fields);
	command_item_end(&item, offset);
	assert_int_equal(replicas_apply(replicas, &item), STATUS_OK);
	buffer_close(&text);
}

static inline void replicas_keep_last(struct replicas *replicas, const char *stream, uint64_t count)
{
	const struct retention retention = {.max_count = count};
	struct expectation any = {.written = true};
	struct buffer text = {0}, item = {0};
	size_t offset = command_item_begin(&item);
	struct record_fields fields;
	uint8_t id[UUID_BYTES];

	replicas_id(++replicas->last_id, id);
	retention_fields(RETENTION_STREAM, span_of_string(stream), &retention, id, &text, &fields);
	any.stream = fields.stream;
	command_item_add_expectation(&item, &any);
	command_item_add_record(&item, &fields);
	command_item_end(&item, offset);
	assert_int_equal(replicas_apply(replicas, &item), STATUS_OK);
	buffer_close(&text);
}

static inline void replicas_erase(struct replicas *replicas, uint64_t position)
{
	const struct erasure_record erasure = {
		.positions = &position, .count = 1, .fields = ERASE_ALL};
	uint8_t id[UUID_BYTES];
	struct record_fields fields = {.id = id,
				       .stream = span_of_string(ERASURE_STREAM),
				       .type = span_of_string(ERASURE_TYPE)};
	struct buffer data = {0}, item = {0};
	size_t offset = replicas_begin_append(&item, ERASURE_STREAM);

	replicas_id(++replicas->last_id, id);
	erasure_encode(&erasure, &data);
	fields.data = buffer_span(&data);
	command_item_add_record(&item, &fields);
	command_item_end(&item, offset);
	assert_int_equal(replicas_apply(replicas, &item), STATUS_OK);
	buffer_close(&data);
}

static inline void replicas_collect(struct store *store)
{
	struct error error;
	bool again = true;

	assert_ok(store_flush(store, &error));
	while (again)
		assert_ok(store_gc(store, &again, &error));
}

/* Replaces the receiver with an empty store that is ready to ingest. */
static inline struct store *replicas_renew_receiver(struct replicas *replicas)
{
	struct error error;

	store_close(replicas->stores[RECEIVER]);
	feed_place_close(&replicas->places[RECEIVER]);
	feed_place_init(&replicas->places[RECEIVER], true);
	replicas->stores[RECEIVER] = feed_store(&replicas->places[RECEIVER]);
	assert_ok(store_ingest_begin(replicas->stores[RECEIVER], &error));
	return replicas->stores[RECEIVER];
}

/* Lets the collector remove all that it may, and rebuilds the receiver from what is left. */
static inline void replicas_drift_apart(struct replicas *replicas)
{
	const struct read_range range = {.limit = UINT32_MAX, .bytes_max = 100 * MIB};
	struct store *source = replicas->stores[COLLECTOR];
	struct store *receiver = replicas_renew_receiver(replicas);
	struct store_status status;
	struct manifest manifest;
	struct error error;

	replicas_collect(source);
	store_get_status(source, &status);
	store_get_manifest(source, &manifest);
	store_ingest_horizon(receiver, status.horizon);
	while (store_head(receiver) < manifest.position) {
		struct read_range rest = range;
		struct page page = {0};

		rest.from = store_head(receiver) + 1;
		assert_ok(store_read_raw(source, &rest, &page, &error));
		assert_ok(store_ingest(receiver, buffer_span(&page.records), &error));
		buffer_close(&page.records);
	}
	assert_ok(store_ingest_end(receiver, &manifest, &error));
}

#endif
