/* A store reports an erasure as complete only when its records and index keys have left the database. */
#include "tests/unit/storage/erasure_feed.h"

#include "storage/backup/backup.h"
#include "storage/read/contents.h"
#include "storage/tables/list.h"
#include "storage/transfer.h"

static uint64_t completed_erasures(struct store *store)
{
	struct store_status status;

	store_get_status(store, &status);
	return status.erased;
}

static void scrub(struct store *store, uint64_t erasure)
{
	struct error error;

	store_ask_scrub(store, erasure);
	gc_all(store);
	for (bool again = true; again;)
		assert_ok(store_scrub(store, 0, &again, &error));
}

/* The erasure lists only the last event, because the leader had collected the others. This store has not. */
static void an_erasure_is_complete_only_after_unlisted_garbage_is_collected(void **state)
{
	const uint64_t last = EVENTS;

	(void)state;
	for (int restarts = 0; restarts < 2; restarts++) {
		struct feed_place place;
		struct error error;
		uint64_t index = 0;
		bool again;

		feed_place_init(&place, true);
		struct store *store = feed_store(&place);

		while (index < EVENTS)
			add_event(store, ++index);
		end_stream(store, ++index, "Customer-1", LIFE_TOMBSTONE, 0);
		add_event_to(store, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
		const uint64_t other = index;

		erase(store, ++index, (const uint64_t[]){last, other}, 2, ERASE_ALL);
		assert_ok(store_flush(store, &error));
		assert_ok(store_gc(store, &again, &error));
		assert_true(again && is_told(store, MARKER));
		if (restarts > 0) {
			store_close(store);
			store = feed_store(&place);
		}
		while (completed_erasures(store) == 0) {
			assert_true(store_is_erasing(store) && store_wants_gc(store));
			assert_ok(store_gc(store, &again, &error));
		}
		assert_false(store_is_erasing(store));
		store_close(store);
		assert_false(tables_have(&place, MARKER) ||
			     table_has(&place, KV_TAG, "email:anna"));
		check_whole(&place);
		feed_place_close(&place);
	}
}

static void a_backup_waits_for_unlisted_garbage_but_not_for_every_erasure(void **state)
{
	const uint64_t erasures = 20;
	struct feed_place place;
	struct error error;
	uint64_t index = 0;
	bool again;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	while (index < EVENTS)
		add_event(store, ++index);
	end_stream(store, ++index, "Customer-1", LIFE_TOMBSTONE, 0);
	add_event_to(store, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
	const uint64_t other = index;

	for (uint64_t i = 0; i < erasures; i++)
		erase(store, ++index, &other, 1, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	assert_true(is_told(store, MARKER));
	while (!backup_may_start(store, erasures, index))
		assert_ok(store_gc(store, &again, &error));
	assert_false(is_told(store, MARKER));
	assert_true(completed_erasures(store) < erasures);
	gc_all(store);
	assert_int_equal(completed_erasures(store), erasures);
	store_close(store);
	feed_place_close(&place);
}

/* The second erasure is applied, but not yet durable, while the first one is processed. */
static void a_tag_that_is_erased_twice_leaves_the_index(void **state)
{
	const uint64_t position = 1;
	struct feed_place place;
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	add_event(store, 1);
	erase(store, 2, &position, 1, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	erase(store, 3, &position, 1, ERASE_ALL);
	gc_all(store);
	assert_int_equal(completed_erasures(store), 1);
	store_close(store);
	assert_false(table_has(&place, KV_TAG, "email:anna"));
	feed_place_close(&place);
}

/* The first event is erased last, so it holds the front of the list until all other positions are dead. */
static void a_tag_leaves_the_index_however_long_its_list_is(void **state)
{
	static uint64_t positions[ERASURE_POSITIONS_MAX];
	const uint64_t erasures = 8, events = 1 + erasures * ERASURE_POSITIONS_MAX, first = 1;
	struct feed_place place;
	struct error error;
	uint64_t index = 0;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	while (index < events)
		add_event(store, ++index);
	for (uint64_t next = events; next > first;) {
		for (uint32_t i = ERASURE_POSITIONS_MAX; i > 0; i--)
			positions[i - 1] = next--;
		erase(store, ++index, positions, ERASURE_POSITIONS_MAX, ERASE_ALL);
	}
	erase(store, ++index, &first, 1, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	gc_all(store);
	assert_int_equal(completed_erasures(store), erasures + 1);
	store_close(store);
	assert_false(table_has(&place, KV_TAG, "email:anna"));
	check_whole(&place);
	feed_place_close(&place);
}

/* Copy the index row of the tag out of the database, or back into it. */
static void copy_row(struct feed_place *place, struct buffer *row, bool back)
{
	const struct span tag = span_of_string("email:anna");
	struct kv *kv = feed_kv(place);
	struct kv_txn *txn;
	struct error error;
	struct span value;

	assert_ok(kv_begin(kv, KV_WRITE, &txn, &error));
	if (back) {
		assert_ok(kv_put(txn, KV_TAG, tag, buffer_span(row), false, &error));
	} else {
		assert_ok(kv_get(txn, KV_TAG, tag, &value, &error));
		buffer_append_span(row, value);
	}
	assert_ok(kv_commit(txn, &error));
	kv_close(kv);
}

static void a_scrub_deletes_a_dead_tag_that_an_earlier_version_left(void **state)
{
	const uint64_t position = 1;
	struct feed_place place;
	struct buffer row = {0};
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	struct store *store = feed_store(&place);

	add_event(store, 1);
	assert_ok(store_flush(store, &error));
	store_close(store);
	copy_row(&place, &row, false);
	store = feed_store(&place);
	erase(store, 2, &position, 1, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	gc_all(store);
	store_close(store);
	copy_row(&place, &row, true);
	store = feed_store(&place);
	scrub(store, 1);
	store_close(store);
	assert_false(table_has(&place, KV_TAG, "email:anna"));
	check_whole(&place);
	buffer_close(&row);
	feed_place_close(&place);
}

/* Checks that the tag's list has exactly the positions up to `last` that are no multiple of `step`, and no trace of others. */
static void check_list(struct feed_place *place, const char *tag, uint64_t last, uint64_t step)
{
	struct kv *kv = feed_kv(place);
	struct list_reader list;
	struct kv_txn *txn;
	struct error error;
	uint64_t ordinal = 0, listed = 0;

	assert_ok(kv_begin(kv, KV_READ, &txn, &error));
	assert_ok(list_reader_open(&list, txn, TABLES_TAGS, span_of_string(tag), &error));
	assert_int_equal(list.row.facts.first_version, 1);
	assert_int_equal(list.row.facts.version, last - last / step);
	for (uint64_t position = 1; position <= last; position++) {
		if (position % step == 0)
			continue;
		assert_ok(list_reader_get(&list, ++ordinal, &listed, &error));
		assert_int_equal(listed, position);
	}
	assert_int_equal(list.row.facts.updated, listed * 1000);
	list_reader_close(&list);
	kv_abort(txn);
	kv_close(kv);
}

/* Applies an empty batch, which only raises the feature level. */
static void raise_level(struct store *store, uint64_t index, uint32_t level)
{
	struct span body = feed_command(&(struct buffer){0}, 0, (int64_t)index * 1000);
	struct apply_result result;
	struct error error;

	command_header_set_level((uint8_t *)(uintptr_t)body.data, level);
	assert_ok(store_apply(store, index, (uint8_t *)(uintptr_t)body.data, body.size, NULL,
			      &result, &error));
}

/* The lists fit into the row, take several chunks, and are too long for one step. The last event is always erased. */
static void a_scrub_unlinks_erased_events_from_a_shared_tag(void **state)
{
	static const uint64_t sizes[][2] = {{9, 3}, {9000, 3}, {800000, 400}};
	static uint64_t positions[ERASURE_POSITIONS_MAX];

	(void)state;
	for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
		const uint64_t events = sizes[i][0], step = sizes[i][1];
		struct feed_place place;
		struct error error;
		uint64_t index = 0;
		uint32_t count = 0;

		feed_place_init(&place, true);
		struct store *store = feed_store(&place);

		while (index < events) {
			add_event(store, ++index);
			if (index % step == 0)
				positions[count++] = index;
			if (index % 8192 == 0)
				assert_ok(store_flush(store, &error));
		}
		erase(store, ++index, positions, count, ERASE_TAGS);
		raise_level(store, ++index, LEVEL_REVISED);
		assert_ok(store_flush(store, &error));
		gc_all(store);
		scrub(store, 1);
		store_close(store);
		check_list(&place, "email:anna", events, step);
		check_whole(&place);
		feed_place_close(&place);
	}
}

static void a_scrub_by_release_0_4_does_not_count(void **state)
{
	const uint64_t position = 1;
	struct store_status status;
	struct feed_place place;
	struct kv_txn *txn;
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	add_event(store, 1);
	erase(store, 2, &position, 1, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	gc_all(store);
	scrub(store, 1);
	store_close(store);
	struct kv *kv = feed_kv(&place);

	assert_ok(kv_begin(kv, KV_WRITE, &txn, &error));
	assert_ok(kv_delete(txn, KV_META, span_of_string("scrubbed-swept"), &error));
	assert_ok(kv_commit(txn, &error));
	kv_close(kv);
	store = feed_store(&place);
	store_get_status(store, &status);
	assert_int_equal(status.erased, 1);
	assert_int_equal(status.scrubbed, 0);
	store_close(store);
	feed_place_close(&place);
}

/* Each erasure has events all over the log. There are more of them than one step takes. */
static void waiting_erasures_share_their_steps(void **state)
{
	enum { ERASURES = 400, EACH = 100 };
	uint64_t positions[EACH], index = 0, steps = 0;
	struct feed_place place;
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	while (index < (uint64_t)ERASURES * EACH)
		add_event(store, ++index);
	for (uint64_t first = 1; first <= ERASURES; first++) {
		for (uint64_t i = 0; i < EACH; i++)
			positions[i] = first + i * ERASURES;
		erase(store, ++index, positions, EACH, ERASE_ALL);
	}
	/* A read finds a position's erasures by this index, and not by walking through all of them. */
	assert_int_equal(contents_of(store)->erasures.by_position.count, ERASURES * EACH);
	assert_ok(store_flush(store, &error));
	for (bool again = true; again; steps++)
		assert_ok(store_gc(store, &again, &error));
	assert_int_equal(completed_erasures(store), ERASURES);
	assert_in_range(steps, 2, 8);
	store_close(store);
	assert_false(tables_have(&place, MARKER) || table_has(&place, KV_TAG, "email:anna"));
	check_whole(&place);
	feed_place_close(&place);
}

static void add_failure(struct store *store, uint64_t index, uint64_t failed_at, const char *reason)
{
	const struct system_checkpoint checkpoint = {.failure = span_of_string(reason),
						     .failed_at = failed_at};
	struct buffer text = {0}, items = {0};
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	char consumer[32];

	snprintf(consumer, sizeof consumer, "consumer-%llu", (unsigned long long)index);
	system_checkpoint_fields(span_of_string(consumer), &checkpoint, id, &text, &fields);
	size_t item = command_item_begin(&items);

	command_item_add_checkpoint(&items, NULL, &fields);
	command_item_end(&items, item);
	assert_int_equal(apply_items(store, index, &items), 0);
	buffer_close(&text);
	buffer_close(&items);
}

/* There are more reasons than one step rewrites. The store has copied a hole, for which it has no hidden position. */
static void a_scrub_erases_the_reasons_of_erased_and_collected_events(void **state)
{
	const uint64_t erased = 3;
	struct feed_place places[2];
	struct manifest manifest;
	struct error error;
	uint64_t index = 0;

	(void)state;
	feed_place_init(&places[0], true);
	feed_place_init(&places[1], true);
	struct store *source = feed_store(&places[0]), *store = feed_store(&places[1]);

	while (index < 3)
		add_event(source, ++index);
	add_failure(source, ++index, 1, "of a collected event");
	add_failure(source, ++index, 2, "of a kept event");
	end_stream(source, ++index, "Customer-1", LIFE_TRUNCATE, 2);
	add_event_to(source, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
	assert_ok(store_flush(source, &error));
	gc_all(source);
	struct page page = read_raw(source);

	store_get_manifest(source, &manifest);
	assert_ok(store_ingest_begin(store, &error));
	assert_ok(store_ingest(store, buffer_span(&page.records), &error));
	assert_ok(store_ingest_end(store, &manifest, &error));
	for (int i = 0; i < 1200; i++)
		add_failure(store, ++index, erased, "of an erased event");
	assert_true(is_told(store, "of an erased event"));
	erase(store, ++index, &erased, 1, ERASE_DATA);
	assert_false(is_told(store, "of an erased event"));
	assert_ok(store_flush(store, &error));
	gc_all(store);
	scrub(store, 1);
	store_close(store);
	assert_false(tables_have(&places[1], "of an erased event"));
	assert_false(tables_have(&places[1], "of a collected event"));
	assert_true(tables_have(&places[1], "of a kept event"));
	check_whole(&places[1]);
	buffer_close(&page.records);
	store_close(source);
	feed_place_close(&places[0]);
	feed_place_close(&places[1]);
}

/* Copies the source in pages, as a node that catches up does. Returns whether a page had the text. */
static bool catch_up(struct store *store, struct store *source, uint32_t limit, const char *text)
{
	struct read_range range = {.from = 1, .limit = limit, .bytes_max = MIB};
	struct transfer transfer;
	struct page page = {0};
	struct error error;
	bool has_text = false;

	store_ingest_expect(store, &(struct manifest){.level = LEVEL_ENDS});
	assert_ok(store_ingest_begin(store, &error));
	do {
		buffer_clear(&page.records);
		assert_ok(store_read_transfer(source, &range, &page, &transfer, &error));
		has_text = has_text || is_stored_in(buffer_span(&page.records), text);
		store_ingest_horizon(store, transfer.horizon);
		assert_ok(store_ingest(store, buffer_span(&page.records), &error));
		range.from = page.next;
	} while (!page.end);
	assert_ok(store_ingest_end(store, &transfer.manifest, &error));
	buffer_close(&page.records);
	return has_text;
}

/* The leader had collected Customer-1, so the erasure does not list it. A backup keeps this store from collecting it. */
static void a_node_that_catches_up_receives_no_unlisted_garbage(void **state)
{
	(void)state;
	for (int flushes = 0; flushes < 2; flushes++) {
		struct feed_place places[2];
		struct error error;
		uint64_t index = 0;

		feed_place_init(&places[0], true);
		feed_place_init(&places[1], true);
		struct store *source = feed_store(&places[0]), *store = feed_store(&places[1]);

		store_hold_gc(source);
		while (index < EVENTS)
			add_event(source, ++index);
		if (flushes > 0)
			assert_ok(store_flush(source, &error));
		end_stream(source, ++index, "Customer-1", LIFE_TOMBSTONE, 0);
		add_event_to(source, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
		const uint64_t other = index;

		erase(source, ++index, &other, 1, ERASE_ALL);
		assert_true(is_told(source, MARKER));
		assert_false(catch_up(store, source, 7, MARKER));
		store_release_gc(source);
		gc_all(store);
		assert_int_equal(completed_erasures(store), 1);
		store_close(store);
		store_close(source);
		check_whole(&places[1]);
		feed_place_close(&places[0]);
		feed_place_close(&places[1]);
	}
}

static void ingest_range(struct store *store, struct store *source, uint64_t from, uint64_t to,
			 struct transfer *transfer)
{
	const struct read_range range = {
		.from = from, .limit = (uint32_t)(to - from + 1), .bytes_max = MIB};
	struct page page = {0};
	struct error error;

	assert_ok(store_read_transfer(source, &range, &page, transfer, &error));
	store_ingest_horizon(store, transfer->horizon);
	assert_ok(store_ingest(store, buffer_span(&page.records), &error));
	assert_ok(store_flush(store, &error));
	buffer_close(&page.records);
}

/* Events that the store had before its catch-up, with or without a deleted one. Returns the last index. */
static uint64_t add_shared_events(struct store *store, bool has_hidden)
{
	uint64_t index = 0;

	while (index < EVENTS)
		add_event(store, ++index);
	if (has_hidden)
		end_stream(store, ++index, "Customer-1", LIFE_TRUNCATE, 2);
	return index;
}

/*
 * The leader had collected the truncated events, so the erasure does not list them. The store that catches up still has them, and
 * gets a hole instead of the truncation. Only a second truncation, after the erasure, tells it that they are deleted.
 */
static void an_erasure_is_not_complete_while_a_hole_conceals_a_deletion(void **state)
{
	(void)state;
	erasure_feed_level = LEVEL_TRUNCATIONS;
	for (int variant = 0; variant < 4; variant++) {
		const bool has_hidden = variant % 2 == 1, restarts = variant / 2 == 1;
		struct feed_place places[2];
		struct transfer transfer;
		struct error error;

		feed_place_init(&places[0], true);
		feed_place_init(&places[1], true);
		struct store *source = feed_store(&places[0]), *store = feed_store(&places[1]);
		const uint64_t shared = add_shared_events(store, has_hidden);
		uint64_t index = add_shared_events(source, has_hidden);

		end_stream(source, ++index, "Customer-1", LIFE_TRUNCATE, EVENTS - 1);
		add_event_to(source, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
		const uint64_t listed[] = {EVENTS - 1, EVENTS, index}, erasure = ++index;

		erase(source, erasure, listed, 3, ERASE_ALL);
		end_stream(source, ++index, "Customer-1", LIFE_TRUNCATE, EVENTS);
		assert_ok(store_flush(source, &error));
		gc_all(source);
		assert_false(is_told(source, MARKER));

		assert_ok(store_ingest_begin(store, &error));
		ingest_range(store, source, shared + 1, erasure, &transfer);
		if (restarts) {
			store_close(store);
			store = feed_store(&places[1]);
		}
		gc_all(store);
		assert_true(is_told(store, MARKER));
		assert_int_equal(completed_erasures(store), 0);
		assert_true(store_expects_gc(store) && !store_wants_gc(store));

		ingest_range(store, source, erasure + 1, index, &transfer);
		assert_ok(store_ingest_end(store, &transfer.manifest, &error));
		assert_true(store_wants_gc(store));
		gc_all(store);
		assert_int_equal(completed_erasures(store), 1);
		store_close(store);
		store_close(source);
		assert_false(tables_have(&places[1], MARKER));
		check_whole(&places[1]);
		feed_place_close(&places[0]);
		feed_place_close(&places[1]);
	}
	erasure_feed_level = LEVEL_ENDS;
}

static void a_node_that_catches_up_receives_what_can_be_undeleted(void **state)
{
	struct feed_place places[2];

	(void)state;
	feed_place_init(&places[0], true);
	feed_place_init(&places[1], true);
	struct store *source = feed_store(&places[0]), *store = feed_store(&places[1]);

	add_event(source, 1);
	add_event_to(source, 2, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
	end_stream(source, 3, "Customer-1", LIFE_DELETE, LIMIT_ID_MEMORY_NS);
	erase(source, 4, (const uint64_t[]){2}, 1, ERASE_ALL);
	assert_true(store_is_hidden(source, 1));
	assert_true(catch_up(store, source, 7, MARKER));
	store_close(store);
	store_close(source);
	feed_place_close(&places[0]);
	feed_place_close(&places[1]);
}

/* One reason is copied with the hole, and others follow it. The store may restart after each erasure. */
static void an_erasure_hides_the_reasons_of_events_in_a_copied_hole(void **state)
{
	(void)state;
	for (int restarts = 0; restarts < 2; restarts++) {
		struct feed_place places[2];
		struct error error;
		uint64_t index = 0;

		feed_place_init(&places[0], true);
		feed_place_init(&places[1], true);
		struct store *source = feed_store(&places[0]), *store = feed_store(&places[1]);

		while (index < 5)
			add_event(source, ++index);
		add_failure(source, ++index, 1, "of a collected event");
		add_failure(source, ++index, 4, "of a kept event");
		end_stream(source, ++index, "Customer-1", LIFE_TRUNCATE, 4);
		add_event_to(source, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
		assert_ok(store_flush(source, &error));
		gc_all(source);
		assert_true(catch_up(store, source, 100, "of a collected event"));
		for (uint64_t event = 2; event <= 3; event++) {
			add_failure(store, ++index, event, "of a collected event");
			assert_true(is_told(store, "of a collected event"));
			erase(store, ++index, (const uint64_t[]){5}, 1, ERASE_DATA);
			if (restarts > 0) {
				assert_ok(store_flush(store, &error));
				store_close(store);
				store = feed_store(&places[1]);
			}
			assert_false(is_told(store, "of a collected event"));
			assert_true(is_told(store, "of a kept event"));
		}
		store_close(store);
		store_close(source);
		feed_place_close(&places[0]);
		feed_place_close(&places[1]);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(an_erasure_is_complete_only_after_unlisted_garbage_is_collected),
		cmocka_unit_test(a_backup_waits_for_unlisted_garbage_but_not_for_every_erasure),
		cmocka_unit_test(a_tag_that_is_erased_twice_leaves_the_index),
		cmocka_unit_test(a_tag_leaves_the_index_however_long_its_list_is),
		cmocka_unit_test(a_scrub_deletes_a_dead_tag_that_an_earlier_version_left),
		cmocka_unit_test(a_scrub_unlinks_erased_events_from_a_shared_tag),
		cmocka_unit_test(a_scrub_by_release_0_4_does_not_count),
		cmocka_unit_test(waiting_erasures_share_their_steps),
		cmocka_unit_test(a_scrub_erases_the_reasons_of_erased_and_collected_events),
		cmocka_unit_test(a_node_that_catches_up_receives_no_unlisted_garbage),
		cmocka_unit_test(an_erasure_is_not_complete_while_a_hole_conceals_a_deletion),
		cmocka_unit_test(a_node_that_catches_up_receives_what_can_be_undeleted),
		cmocka_unit_test(an_erasure_hides_the_reasons_of_events_in_a_copied_hole),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
