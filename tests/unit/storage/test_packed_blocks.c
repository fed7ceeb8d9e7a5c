/* Packed blocks under garbage collection, erasure, corruption and failures. */
#include "tests/unit/storage/packing_feed.h"

#include <sys/stat.h>

/* ---- garbage collection and erasure ---- */

static bool is_event_at(const struct node *node, uint64_t position)
{
	struct buffer record = {0};
	struct error error;
	bool is_event = store_read_position(node->store, position, &record, &error) == 0 &&
			!record_is_system(record.data);

	buffer_close(&record);
	return is_event;
}

static void act(struct node *node, uint64_t random)
{
	static const size_t sizes[] = {20, 300, 300, 300, 3000, 9000, 30000, 70000};
	uint64_t kind = random % 100, stream = mix(random) % 12;
	uint64_t position = 1 + mix(random + 1) % (store_head(node->store) + 1);

	if (kind < 70) {
		for (uint64_t i = 0; i <= kind % 30; i++)
			write_event(node, kind % 2 == 0 ? stream : (stream + i) % 12, 300, false);
	} else if (kind < 82) {
		write_event(node, stream, sizes[mix(random + 2) % 8], kind % 3 == 0);
	} else if (kind < 86) {
		feed_checkpoint(node->store, ++node->index, "reader", 0);
	} else if (kind < 91) {
		truncate_stream(node, stream);
	} else if (kind < 97 && is_event_at(node, position)) {
		erase_event(node, position);
	} else {
		node->now += 2 * HOUR_NS;
	}
}

static void collect_everything(struct node *node)
{
	flush(node);
	/* The first round may only finish a pass that was under way. */
	gc_all(node->store);
	gc_all(node->store);
}

static void a_packed_store_stays_equal_to_a_plain_one(void **state)
{
	static const uint64_t windows[] = {0, 1, 200 * KIB};
	struct error error;
	bool again;

	(void)state;
	for (uint64_t seed = 0; seed < 6; seed++) {
		struct node node, twin;

		start(&node, seed != 0, windows[seed % 3]);
		start(&twin, true, UINT64_MAX);
		for (uint64_t step = 1; step <= 400; step++) {
			uint64_t random = mix(seed << 32 | step), chore = mix(~random) % 24;

			act(&node, random);
			act(&twin, random);
			if (chore < 6)
				flush(&node);
			if (chore == 0)
				reopen(&node, windows[(seed + step) % 3]);
			else if (chore % 4 == 1)
				assert_ok(store_pack(node.store, &error));
			else if (chore % 8 == 2)
				assert_ok(store_gc(node.store, &again, &error));
			if (step % 100 != 0)
				continue;
			collect_everything(&node);
			collect_everything(&twin);
			assert_same(&node, &twin);
		}
		assert_true(layout_of(&node).packed > 0);
		stop(&node);
		stop(&twin);
	}
}

static void collected_blocks_shrink_to_one_hole(void **state)
{
	struct node node;

	(void)state;
	start(&node, true, 0);
	for (unsigned i = 0; i < 6000; i++)
		write_event(&node, 1, i % 500 == 0 ? 70000 : 300, i % 500 == 0);
	flush(&node);
	pack_all(&node);
	assert_true(layout_of(&node).plain > 10 && layout_of(&node).packed > 10);
	node.now += 2 * HOUR_NS;
	truncate_stream(&node, 1);
	collect_everything(&node);
	assert_int_equal(layout_of(&node).plain + layout_of(&node).frames, 1);
	stop(&node);
}

static struct span read_file(const struct feed_place *place, struct buffer *into)
{
	struct stat status;
	char path[96];

	snprintf(path, sizeof path, "%s/data.mdb", place->path);
	assert_int_equal(stat(path, &status), 0);
	FILE *file = fopen(path, "rb");
	size_t size = (size_t)status.st_size;

	ASSERT(file != NULL);
	buffer_clear(into);
	into->size = fread(buffer_reserve(into, size), 1, size, file);
	fclose(file);
	return buffer_span(into);
}

/* The text compresses well, so that the file does not contain it literally. */
static void erased_text_stays_in_a_free_frame_until_the_database_is_copied(void **state)
{
	static const char text[] = "<event 1234>{\"item\": 12},{\"item\": 25},";
	struct buffer bytes = {0};
	struct node node, packed;
	struct feed_place scrubbed;
	struct error error;

	(void)state;
	start(&node, true, 0);
	write_events(&node, 3000);
	pack_all(&node);
	packed = node;
	feed_place_init(&packed.place, false);
	struct kv *kv = feed_kv(&packed.place);

	assert_ok(kv_copy(node.store->contents.kv, kv, NULL, NULL, &error));
	kv_close(kv);
	stop(&node);
	open_store(&packed);
	erase_event(&packed, 1234);
	flush(&packed);
	struct layout before = layout_of(&packed);

	gc_all(packed.store);
	assert_int_equal(layout_of(&packed).plain, before.plain);
	assert_in_range(layout_of(&packed).frames, before.frames - 1, before.frames + 1);
	store_close(packed.store);
	assert_false(tables_have(&packed.place, text));
	assert_true(tables_have(&packed.place, "<event 1235>{\"item\": 12},{\"item\": 25},"));
	struct span file = read_file(&packed.place, &bytes);

	assert_null(memmem(file.data, file.size, text, strlen(text)));
	assert_true(is_stored_in(file, text));
	feed_place_init(&scrubbed, false);
	open_store(&packed);
	kv = feed_kv(&scrubbed);
	assert_ok(kv_copy(packed.store->contents.kv, kv, NULL, NULL, &error));
	kv_close(kv);
	assert_false(is_stored_in(read_file(&scrubbed, &bytes), text));
	feed_place_close(&scrubbed);
	buffer_close(&bytes);
	stop(&packed);
}

static void the_start_of_a_partly_overwritten_frame_is_still_found(void **state)
{
	static const char text[] = "<event 1>{\"item\": 9},{\"item\": 21},";
	struct buffer bytes = {0};
	struct node node;

	(void)state;
	start(&node, true, 0);
	write_event(&node, 1, MIB, false);
	flush(&node);
	pack_all(&node);
	buffer_append_span(&bytes, kv_memory_disk_pair(node.place.disk, KV_BLOCK, 0).value);
	assert_true(is_stored_in(span_of(bytes.data, bytes.size - 60), text));
	memset(bytes.data + bytes.size - 60, 0xff, 60);
	assert_true(is_stored_in(buffer_span(&bytes), text));
	buffer_close(&bytes);
	stop(&node);
}

/* ---- failures ---- */

static uint64_t count_problems(struct node *node)
{
	static const struct verify_options options;
	static struct verify_report report;
	struct error error;

	assert_ok(verify_store(node->store->contents.kv, &options, &report, &error));
	return report.problem_count;
}

static void every_flipped_bit_of_a_packed_block_is_detected(void **state)
{
	struct error error;
	struct node node;
	struct page page;

	(void)state;
	start(&node, true, 0);
	for (unsigned i = 0; i < 8; i++)
		write_event(&node, i % 4, 2500, false);
	node.now += 2 * HOUR_NS;
	truncate_stream(&node, 1);
	erase_event(&node, 3);
	collect_everything(&node);
	pack_all(&node);
	assert_true(layout_of(&node).packed == 1 && layout_of(&node).frames >= 2);
	uint64_t bits = 8 * (8 + layout_of(&node).packed_bytes);

	for (uint64_t bit = 0; bit < bits; bit++) {
		kv_memory_disk_flip(node.place.disk, KV_BLOCK, 0, bit);
		assert_int_equal(read_everything(node.store, &page, &error), -EBADMSG);
		assert_true(count_problems(&node) > 0);
		buffer_close(&page.records);
		kv_memory_disk_flip(node.place.disk, KV_BLOCK, 0, bit);
	}
	stop(&node);
}

static void an_erasure_copies_other_frames_without_hiding_their_corruption(void **state)
{
	struct buffer record = {0};
	struct error error;
	struct node node;

	(void)state;
	start(&node, true, 0);
	write_events(&node, 300);
	pack_all(&node);
	struct span value = kv_memory_disk_pair(node.place.disk, KV_BLOCK, 0).value;
	size_t offset = (size_t)(block_locate(value, 1).data - value.data);

	kv_memory_disk_flip(node.place.disk, KV_BLOCK, 0, 8 * (8 + offset + 40));
	erase_event(&node, 150);
	flush(&node);
	gc_all(node.store);
	assert_false(store_is_erasing(node.store));
	assert_int_equal(store_read_position(node.store, 1, &record, &error), -EBADMSG);
	assert_ok(store_read_position(node.store, 100, &record, &error));
	kv_memory_disk_flip(node.place.disk, KV_BLOCK, 0, 8 * (8 + offset + 40));
	buffer_close(&record);
	stop(&node);
}

static void a_corrupt_block_is_reported_and_not_packed(void **state)
{
	const uint64_t bit = 8 * 30000;
	struct node node;

	(void)state;
	start(&node, true, 0);
	write_events(&node, 600);
	kv_memory_disk_flip(node.place.disk, KV_BLOCK, 1, bit);
	pack_all(&node);
	assert_true(store_is_corrupt(node.store));
	assert_int_equal(layout_of(&node).packed, 0);
	write_events(&node, 1);
	kv_memory_disk_flip(node.place.disk, KV_BLOCK, 1, bit);
	stop(&node);
}

static void a_failed_step_changes_nothing(void **state)
{
	struct node node, twin;
	struct error error;

	(void)state;
	start(&node, true, 0);
	start(&twin, true, UINT64_MAX);
	write_events(&node, 6000);
	write_events(&twin, 6000);
	kv_memory_disk_fill(node.place.disk, true);
	pack_all(&node); /* a full disk only postpones the work */
	assert_int_equal(layout_of(&node).packed, 0);
	kv_memory_disk_calm(node.place.disk);
	reopen(&node, 0);
	assert_ok(store_pack(node.store, &error));
	size_t plain = layout_of(&node).plain;

	kv_memory_disk_fail(node.place.disk, 1);
	assert_int_equal(store_pack(node.store, &error), -EIO);
	assert_int_equal(layout_of(&node).plain, plain);
	reopen(&node, 0);
	assert_same(&node, &twin);
	pack_all(&node);
	assert_int_equal(layout_of(&node).plain, 0);
	assert_same(&node, &twin);
	stop(&node);
	stop(&twin);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_packed_store_stays_equal_to_a_plain_one),
		cmocka_unit_test(collected_blocks_shrink_to_one_hole),
		cmocka_unit_test(erased_text_stays_in_a_free_frame_until_the_database_is_copied),
		cmocka_unit_test(the_start_of_a_partly_overwritten_frame_is_still_found),
		cmocka_unit_test(every_flipped_bit_of_a_packed_block_is_detected),
		cmocka_unit_test(an_erasure_copies_other_frames_without_hiding_their_corruption),
		cmocka_unit_test(a_corrupt_block_is_reported_and_not_packed),
		cmocka_unit_test(a_failed_step_changes_nothing),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
