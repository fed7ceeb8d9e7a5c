/* Which blocks are compressed, and when. */
#include "tests/unit/storage/packing_feed.h"

#include "storage/flusher.h"

static void the_newest_blocks_stay_plain_and_the_others_shrink(void **state)
{
	const uint64_t window = 256 * KIB;
	struct store_status status;
	struct node node, twin;

	(void)state;
	start(&node, false, window);
	start(&twin, true, UINT64_MAX);
	for (unsigned round = 0; round < 12; round++) {
		write_events(&node, 500);
		write_events(&twin, 500);
		pack_all(&node);
		struct layout layout = layout_of(&node);

		if (layout_of(&twin).plain_bytes <= window)
			assert_int_equal(layout.packed, 0);
		else
			assert_in_range(layout.plain_bytes, window, window + BLOCK_BYTES_MAX);
		assert_true(layout.last_packed < layout.first_plain);
	}
	struct layout layout = layout_of(&node);

	assert_true(layout.packed_bytes < (layout_of(&twin).plain_bytes - window) / 4);
	store_get_status(node.store, &status);
	assert_int_equal(status.packed, layout.first_plain - 1);
	assert_int_equal(status.pack_wanted, status.packed);
	assert_same(&node, &twin);
	stop(&node);
	stop(&twin);
}

static void small_flushes_are_packed_as_tightly_as_a_large_one(void **state)
{
	struct node small, large;

	(void)state;
	start(&small, true, 0);
	start(&large, true, 0);
	for (unsigned i = 0; i < 1000; i++) {
		write_events(&small, 3);
		pack_all(&small);
	}
	write_events(&large, 3000);
	pack_all(&large);
	assert_int_equal(layout_of(&small).plain + layout_of(&large).plain, 0);
	assert_true(layout_of(&small).frames <= layout_of(&large).frames);
	assert_int_equal(layout_of(&small).packed, layout_of(&large).packed);
	assert_same(&small, &large);
	stop(&small);
	stop(&large);
}

static void a_block_that_does_not_shrink_stays_plain(void **state)
{
	struct node node;

	(void)state;
	start(&node, true, 0);
	for (unsigned i = 0; i < 200; i++)
		write_event(&node, 1, 2000, true);
	flush(&node);
	size_t bytes = layout_of(&node).plain_bytes;

	pack_all(&node);
	assert_int_equal(layout_of(&node).plain_bytes, bytes);
	write_event(&node, 1, LIMIT_EVENT_BYTES - 16, false);
	flush(&node);
	pack_all(&node);
	assert_int_equal(layout_of(&node).plain_bytes, bytes);
	assert_int_equal(layout_of(&node).packed, 1);
	stop(&node);
}

/* Writes blocks of about 30 events, of which the first `noisy` are random. Events larger than a block separate them. */
static void write_blocks(struct node *node, unsigned blocks, unsigned noisy)
{
	for (unsigned block = 0; block < blocks; block++) {
		for (unsigned i = 0; i < 30; i++)
			write_event(node, 1, 2000, i < noisy);
		write_event(node, 1, BLOCK_BYTES_MAX, true);
	}
	flush(node);
}

static void blocks_are_sampled_only_while_they_stay_plain(void **state)
{
	struct node node;

	(void)state;
	start(&node, true, 0);
	write_blocks(&node, 5, 5);
	pack_all(&node);
	assert_int_equal(layout_of(&node).packed, 5);
	write_blocks(&node, PACKER_MISSES_MAX, 30);
	pack_all(&node);
	write_blocks(&node, 1, 5); /* its sample is random */
	pack_all(&node);
	assert_int_equal(layout_of(&node).packed, 5);
	write_blocks(&node, 1, 0);
	write_blocks(&node, 5, 5);
	pack_all(&node);
	assert_int_equal(layout_of(&node).packed, 11);
	stop(&node);
}

static void corruption_outside_the_sample_is_reported(void **state)
{
	const uint64_t bit = 8 * 30000;
	const size_t block = 2 * PACKER_MISSES_MAX;
	struct node node;

	(void)state;
	start(&node, true, 0);
	write_blocks(&node, PACKER_MISSES_MAX + 2, 30);
	kv_memory_disk_flip(node.place.disk, KV_BLOCK, block, bit);
	pack_all(&node);
	assert_true(store_is_corrupt(node.store));
	kv_memory_disk_flip(node.place.disk, KV_BLOCK, block, bit);
	stop(&node);
}

static void a_held_level_keeps_the_old_format(void **state)
{
	struct span value;
	struct kv_txn *txn;
	struct error error;
	struct node node;

	(void)state;
	start(&node, true, 0);
	node.packing.backlog_bytes = 0;
	reopen(&node, 0);
	node.level = LEVEL_REVISED - 1;
	write_events(&node, 500);
	assert_ok(store_pack(node.store, &error));
	assert_false(store_wants_pack(node.store));
	assert_int_equal(layout_of(&node).packed, 0);
	assert_ok(kv_begin(node.store->contents.kv, KV_READ, &txn, &error));
	assert_int_equal(kv_get(txn, KV_META, span_of_string("packed"), &value, &error), -ENOENT);
	kv_abort(txn);
	node.level = LEVEL_REVISED;
	write_event(&node, 1, 300, false);
	pack_all(&node);
	assert_int_equal(layout_of(&node).packed, 0); /* the new level is not stored yet */
	flush(&node);
	pack_all(&node);
	assert_int_equal(layout_of(&node).plain, 0);
	stop(&node);
}

static void flusher_failed(void *arg, const struct error *error)
{
	(void)arg;
	fail_msg("%s", error->message);
}

static void a_store_without_writes_is_converted_in_the_background(void **state)
{
	struct store_status status;
	struct node node;

	(void)state;
	start(&node, true, UINT64_MAX);
	write_events(&node, 6000);
	assert_true(layout_of(&node).plain_bytes > 2 * PACKER_STEP_BYTES);
	reopen(&node, 0);
	const struct flusher_options options = {
		.store = node.store, .tail_bytes = MIB, .age_ms = 1000, .failed = flusher_failed};
	struct flusher *flusher = flusher_new(&options);

	do {
		usleep(1000);
		store_get_status(node.store, &status);
	} while (status.packed < status.head);
	flusher_free(flusher);
	assert_int_equal(layout_of(&node).plain, 0);
	stop(&node);
}

static void flushes_bound_the_backlog_but_do_not_convert_old_blocks_at_once(void **state)
{
	struct node node;

	(void)state;
	start(&node, true, UINT64_MAX);
	write_events(&node, 12000);
	size_t old_bytes = layout_of(&node).plain_bytes;

	node.packing.backlog_bytes = MIB;
	reopen(&node, 0);
	write_events(&node, 1000);
	assert_int_equal(layout_of(&node).packed, 0);
	for (unsigned round = 0; round < 12; round++) {
		write_events(&node, 1000);
		assert_in_range(layout_of(&node).plain_bytes, old_bytes - MIB / 4,
				old_bytes + MIB + MIB / 4);
	}
	stop(&node);
}

static void an_ingest_packs_as_it_goes_if_its_level_allows(void **state)
{
	struct manifest manifest;
	struct node source, node;
	struct error error;
	struct page page;

	(void)state;
	for (uint32_t level = LEVEL_REVISED - 1; level <= LEVEL_REVISED; level++) {
		start(&source, true, 0);
		source.level = level;
		write_events(&source, 1000);
		pack_all(&source);
		store_get_manifest(source.store, &manifest);
		assert_ok(read_everything(source.store, &page, &error));
		start(&node, true, 0);
		store_ingest_expect(node.store, &manifest);
		assert_ok(store_ingest_begin(node.store, &error));
		assert_ok(store_ingest(node.store, buffer_span(&page.records), &error));
		flush(&node);
		assert_int_equal(level == LEVEL_REVISED ? layout_of(&node).plain
							: layout_of(&node).packed,
				 0);
		assert_ok(store_ingest_end(node.store, &manifest, &error));
		assert_same(&node, &source);
		buffer_close(&page.records);
		stop(&node);
		stop(&source);
	}
}

static int put_tiny_blocks(struct kv_txn *txn, void *arg, struct error *error)
{
	struct tables_state *state = arg;
	struct block_builder builder = {0};
	struct buffer value = {0};
	struct tables_key key;
	int rc = 0;

	for (uint64_t position = 1; rc == 0 && position <= state->position; position++) {
		block_builder_start(&builder, position, 0);
		block_builder_add_hole(&builder, position, 0);
		buffer_clear(&value);
		block_builder_finish(&builder, &value);
		tables_number_key(position, &key);
		rc = kv_put(txn, KV_BLOCK, tables_key_span(&key), buffer_span(&value), true, error);
	}
	buffer_close(&value);
	block_builder_close(&builder);
	return rc;
}

static void a_large_window_is_measured_in_several_steps(void **state)
{
	const uint64_t block = BLOCK_HEADER_BYTES + BLOCK_TABLE_ROW_BYTES + BLOCK_HOLE_ROW_BYTES;
	struct tables_state stored = {.position = 40000, .last_block = 40000};
	struct packer packer = {.window_bytes = 39900 * block};
	struct feed_place place;
	struct error error;
	unsigned steps = 0;

	(void)state;
	feed_place_init(&place, false);
	struct kv *kv = feed_kv(&place);

	assert_ok(kv_write(kv, put_tiny_blocks, &stored, &error));
	for (; !atomic_load(&packer.is_idle); steps++)
		assert_ok(packer_step(&packer, kv, &stored, NULL, NULL, &error));
	assert_int_equal(steps, 3);
	assert_int_equal(stored.packed, 101);
	kv_close(kv);
	feed_place_close(&place);
}

static bool is_always_in_memory(struct kv *kv)
{
	(void)kv;
	return true;
}

static void the_event_loop_does_not_decompress(void **state)
{
	const struct read_range range = {.limit = 3, .bytes_max = MIB};
	struct stream_status status;
	struct page page = {0};
	uint8_t id[UUID_BYTES];
	struct error error;
	struct node node;

	(void)state;
	start(&node, false, 0);
	write_events(&node, 99);
	make_id(&node, id);
	write_events(&node, 1);
	for (int is_packed = 0; is_packed <= 1; is_packed++) {
		struct kv *kv = node.store->contents.kv;
		struct kv_operations in_memory = *kv->operations;
		const struct kv_operations *original = kv->operations;

		in_memory.is_in_memory = is_always_in_memory;
		kv->operations = &in_memory;
		assert_int_equal(store_read_stream_at_once(node.store, span_of_string("Order-3"),
							   &range, &page, &status),
				 !is_packed);
		kv->operations = original;
		assert_int_equal(store_check_id(node.store, id, false, &error),
				 is_packed ? -EAGAIN : 0);
		assert_ok(store_check_id(node.store, id, true, &error));
		pack_all(&node);
	}
	buffer_close(&page.records);
	stop(&node);
}

/* The record keeps all earlier ones of its journal. */
static void write_journal(struct node *node, unsigned group)
{
	const struct system_checkpoint record = {.keep = 1, .group = span_of_string("changes")};
	struct buffer text = {0}, items = {0};
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	char name[32];

	snprintf(name, sizeof name, "$group-%05u", group);
	system_checkpoint_fields(span_of_string(name), &record, id, &text, &fields);
	size_t item = command_item_begin(&items);

	command_item_add_checkpoint(&items, NULL, &fields);
	command_item_end(&items, item);
	apply(node, &items);
	buffer_close(&text);
}

/* Each step reads the last record of every journal, and those of neighboring names are in different frames. */
static void many_compressed_journals_do_not_stop_garbage_collection(void **state)
{
	const unsigned groups = 4400;
	struct store_status status;
	struct error error;
	struct node node;
	bool again = true;

	(void)state;
	start(&node, true, 0);
	write_events(&node, 500);
	for (unsigned i = 0; i < 2 * groups; i++)
		write_journal(&node, i % groups * 2 % groups + i % groups * 2 / groups);
	truncate_stream(&node, 3);
	node.now += 2 * HOUR_NS;
	write_events(&node, 1);
	pack_all(&node);
	for (int step = 0; again && step < 5; step++)
		assert_ok(store_gc(node.store, &again, &error));
	store_get_status(node.store, &status);
	assert_int_equal(status.removed, 10);
	assert_false(again);
	stop(&node);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_newest_blocks_stay_plain_and_the_others_shrink),
		cmocka_unit_test(small_flushes_are_packed_as_tightly_as_a_large_one),
		cmocka_unit_test(a_block_that_does_not_shrink_stays_plain),
		cmocka_unit_test(blocks_are_sampled_only_while_they_stay_plain),
		cmocka_unit_test(corruption_outside_the_sample_is_reported),
		cmocka_unit_test(a_held_level_keeps_the_old_format),
		cmocka_unit_test(a_store_without_writes_is_converted_in_the_background),
		cmocka_unit_test(flushes_bound_the_backlog_but_do_not_convert_old_blocks_at_once),
		cmocka_unit_test(an_ingest_packs_as_it_goes_if_its_level_allows),
		cmocka_unit_test(a_large_window_is_measured_in_several_steps),
		cmocka_unit_test(the_event_loop_does_not_decompress),
		cmocka_unit_test(many_compressed_journals_do_not_stop_garbage_collection),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
