/* The level of a store: where it comes from, and that nothing lowers or loses it. */
#include "tests/unit/storage/feed.h"

#include "base/format/feature_level.h"
#include "storage/backup/backup.h"

static const struct store_identity identity = {.cluster_id = "0123456789abcde", .node_id = 7};

/* A command without items, as the leader that raises the level proposes it. */
static int apply_marker(struct store *store, uint64_t index, uint32_t level, struct error *error)
{
	uint8_t *body = memory_alloc(COMMAND_HEADER_BYTES);
	struct apply_result result;

	command_header_write(body, COMMAND_TERM, 0, 1);
	command_header_set_level(body, level);
	return store_apply(store, index, body, COMMAND_HEADER_BYTES, NULL, &result, error);
}

static void a_command_raises_it_and_none_lowers_it(void **state)
{
	struct feed_place place;
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	assert_int_equal(store_level(store), LEVEL_FIRST);
	assert_ok(apply_marker(store, 1, LEVEL_HIGHEST, &error));
	assert_int_equal(store_level(store), LEVEL_HIGHEST);
	assert_ok(apply_marker(store, 2, LEVEL_FIRST, &error));
	assert_int_equal(store_level(store), LEVEL_HIGHEST);
	store_close(store);
	feed_place_close(&place);
}

static void it_is_there_after_a_start(void **state)
{
	(void)state;
	for (int in_memory = 0; in_memory < 2; in_memory++) {
		struct feed_place place;
		struct manifest manifest;
		struct error error;

		feed_place_init(&place, in_memory != 0);
		struct store *store = feed_store(&place);

		assert_ok(apply_marker(store, 1, LEVEL_HIGHEST, &error));
		store_get_manifest(store, &manifest);
		assert_int_equal(manifest.level, LEVEL_FIRST); /* as of the last flush */
		assert_ok(store_flush(store, &error));
		store_get_manifest(store, &manifest);
		assert_int_equal(manifest.level, LEVEL_HIGHEST);
		store_close(store);
		store = feed_store(&place);
		assert_int_equal(store_level(store), LEVEL_HIGHEST);
		store_close(store);
		feed_place_close(&place);
	}
}

static void a_store_that_takes_records_takes_the_level_of_their_manifest(void **state)
{
	struct feed_place from_place, to_place;
	struct feed_append append = feed_single("s", 1);
	struct manifest manifest;
	struct page page = {0};
	struct error error;

	(void)state;
	feed_place_init(&from_place, true);
	feed_place_init(&to_place, true);
	struct store *from = feed_store(&from_place), *to = feed_store(&to_place);

	assert_ok(store_set_identity(from, &identity, &error));
	assert_ok(apply_marker(from, 1, LEVEL_HIGHEST, &error));
	assert_ok(feed_apply(from, 2, &append, NULL, &error)); /* that one is of the first level */
	assert_ok(store_flush(from, &error));
	store_get_manifest(from, &manifest);
	buffer_init(&page.records);
	assert_ok(store_read_raw(from,
				 &(struct read_range){.from = 1, .limit = 10, .bytes_max = 1 * MIB},
				 &page, &error));
	assert_ok(store_ingest_begin(to, &error));
	assert_ok(store_ingest(to, buffer_span(&page.records), &error));
	assert_ok(store_ingest_end(to, &manifest, &error));
	assert_int_equal(store_level(to), LEVEL_HIGHEST);
	buffer_close(&page.records);
	store_close(from);
	store_close(to);
	feed_place_close(&from_place);
	feed_place_close(&to_place);
}

static void a_store_that_cannot_read_it_stops(void **state)
{
	struct store_options options = {.tail_bytes_max = 1 * MIB, .level_highest = LEVEL_FIRST};
	struct feed_place place;
	struct store *store;
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	options.kv = feed_kv(&place);
	assert_ok(store_open(&store, &options, &error));
	assert_ok(apply_marker(store, 1, LEVEL_FIRST, &error));
	assert_int_equal(apply_marker(store, 2, LEVEL_HIGHEST, &error), -EBADMSG);
	assert_non_null(strstr(error.message, "upgrade this node"));
	store_close(store);
	feed_place_close(&place);
}

/* Applies a command of the first level whose record has a salt, which that level does not know. */
static int apply_salted(struct store *store, uint64_t index, struct error *error)
{
	struct feed_append append = feed_single("s", index);
	const struct feed_event *event = &append.events[0];
	struct record_fields fields = {
		.id = event->id, .stream = event->stream, .type = event->type};
	struct apply_result result;
	struct buffer items;

	buffer_init(&items);
	size_t item = command_item_begin(&items);

	command_item_add_expectation(&items, &append.expectations[0]);
	command_item_add_salted(&items, &fields, 1);
	command_item_end(&items, item);
	struct span body = feed_command(&items, 1, 1);

	buffer_close(&items);
	return store_apply(store, index, (uint8_t *)(uintptr_t)body.data, body.size, NULL, &result,
			   error);
}

static void a_command_with_an_outdated_level_needs_the_level_of_the_store(void **state)
{
	(void)state;
	for (uint32_t level = LEVEL_FIRST; level <= LEVEL_HIGHEST; level++) {
		struct feed_place place;
		struct error error;

		feed_place_init(&place, true);
		struct store *store = feed_store(&place);

		assert_ok(apply_marker(store, 1, level, &error));
		assert_int_equal(apply_salted(store, 2, &error),
				 level >= LEVEL_ENDS ? 0 : -EBADMSG);
		assert_int_equal(store_head(store), level >= LEVEL_ENDS ? 1 : 0);
		store_close(store);
		feed_place_close(&place);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_command_raises_it_and_none_lowers_it),
		cmocka_unit_test(it_is_there_after_a_start),
		cmocka_unit_test(a_store_that_takes_records_takes_the_level_of_their_manifest),
		cmocka_unit_test(a_store_that_cannot_read_it_stops),
		cmocka_unit_test(a_command_with_an_outdated_level_needs_the_level_of_the_store),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
