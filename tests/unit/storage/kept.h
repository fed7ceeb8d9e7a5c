/* A store in which each stream of the category Sensor keeps its last event. */
#ifndef TESTS_STORAGE_KEPT_H
#define TESTS_STORAGE_KEPT_H

#include "base/format/feature_level.h"
#include "storage/format/retention_record.h"
#include "storage/store/store_inside.h"
#include "tests/unit/storage/feed.h"

#define HOUR (3600 * INT64_C(1000000000))

struct kept {
	struct feed_place place;
	struct store *store;
	uint64_t applied;
	int64_t now;
	uint32_t level; /* 0: the highest */
	bool tagged;    /* each event has a tag of its own */
};

static inline void apply(struct kept *kept, const struct buffer *item)
{
	struct buffer items = {0};
	struct apply_result result;
	struct error error;

	buffer_append_span(&items, buffer_span(item));
	struct span body = feed_command(&items, 1, kept->now);
	uint8_t *bytes = (uint8_t *)(uintptr_t)body.data;

	buffer_close(&items);
	command_header_set_level(bytes, kept->level > 0 ? kept->level : LEVEL_HIGHEST);
	assert_ok(
		store_apply(kept->store, ++kept->applied, bytes, body.size, NULL, &result, &error));
}

static inline void keep_count(struct kept *kept, enum retention_kind kind, const char *name,
			      uint64_t count)
{
	const struct retention retention = {.max_count = count};
	struct expectation any = {.kind = EXPECTATION_ANY, .written = true};
	struct buffer text = {0}, item = {0};
	struct record_fields fields;
	uint8_t id[UUID_BYTES];

	uuid7_generate(id);
	retention_fields(kind, span_of_string(name), &retention, id, &text, &fields);
	any.stream = fields.stream;
	size_t offset = command_item_begin(&item);

	command_item_add_expectation(&item, &any);
	command_item_add_record(&item, &fields);
	command_item_end(&item, offset);
	apply(kept, &item);
	buffer_close(&text);
	buffer_close(&item);
}

static inline void keep_one(struct kept *kept)
{
	keep_count(kept, RETENTION_CATEGORY, "Sensor", 1);
}

static inline void append_to(struct kept *kept, const char *stream)
{
	struct feed_append append = feed_single(stream, kept->applied + 1);
	struct buffer item = {0};
	char tag[32];

	snprintf(tag, sizeof tag, "tag:%llu", (unsigned long long)kept->applied);
	append.events[0].tags[0] = span_of_string(tag);
	append.events[0].tag_count = kept->tagged;
	feed_item(&item, &append);
	apply(kept, &item);
	buffer_close(&item);
}

static inline void append(struct kept *kept)
{
	append_to(kept, "Sensor-1");
}

static inline void change_life(struct kept *kept, const char *stream, enum life_action action,
			       uint64_t number)
{
	const struct span name = span_of_string(stream);
	struct buffer item = {0};
	uint8_t id[UUID_BYTES];
	size_t offset = command_item_begin(&item);

	uuid7_generate(id);
	command_item_add_expectation(&item, &(struct expectation){.stream = name});
	command_item_add_life(
		&item, &(struct life_section){
			       .action = action, .number = number, .id = id, .stream = name});
	command_item_end(&item, offset);
	apply(kept, &item);
	buffer_close(&item);
}

static inline void gc_all(struct kept *kept)
{
	struct error error;
	bool again = true;

	assert_ok(store_flush(kept->store, &error));
	while (again)
		assert_ok(store_gc(kept->store, &again, &error));
}

#endif
