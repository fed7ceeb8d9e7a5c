/*
 * Blocks go to the disk ahead of their flush: wherever it breaks off, the store is what it was before, and the next
 * flush leads where one without a failure leads.
 */
#include "tests/unit/storage/verified.h"

#include "storage/format/block.h"
#include "storage/tables/tables.h"

#define COMMANDS    400
#define DATA_BYTES  2000 /* of an event: some 30 in a block */
#define BEFORE      50 /* commands in a flush that ends; 0: the one that breaks off is the first */
#define COMMITS_MAX 100

static void apply(struct store *store, uint64_t from, uint64_t to)
{
	static char data[DATA_BYTES];
	struct error error;

	memset(data, 'd', sizeof data);
	for (uint64_t index = from; index <= to; index++) {
		struct feed_append append = feed_single(index % 3 == 0 ? "a-1" : "b-1", index);

		append.events[0].data = span_of(data, sizeof data);
		assert_ok(feed_apply(store, index, &append, NULL, &error));
	}
}

/* The flush fails at this commit; false: it needs fewer. */
static bool break_off(uint64_t before, uint64_t commit, uint64_t *hash)
{
	struct feed_place place;
	struct error error;

	feed_place_init(&place, true);
	place.stays_plain = true; /* only the flush's own commits are to fail */
	struct store *store = feed_store(&place);

	apply(store, 1, before);
	assert_ok(store_flush(store, &error));
	apply(store, before + 1, COMMANDS);
	kv_memory_disk_fail(place.disk, commit);
	bool failed = store_flush(store, &error) != 0;
	kv_memory_disk_calm(place.disk);
	store_close(store);
	assert_int_equal(check_whole(&place)->position, failed ? before : COMMANDS);

	store = feed_store(&place);
	assert_int_equal(kv_memory_disk_count(place.disk, KV_BLOCK), check_whole(&place)->blocks);
	apply(store, 1, COMMANDS); /* the log again; what is there is skipped */
	assert_ok(store_flush(store, &error));
	store_close(store);
	*hash = check_whole(&place)->hash;
	feed_place_close(&place);
	return failed;
}

static void a_flush_may_break_off_anywhere(void **state)
{
	(void)state;
	for (uint64_t before = 0; before <= BEFORE; before += BEFORE) {
		uint64_t commit = 1, whole, hash;

		assert_false(break_off(before, COMMITS_MAX, &whole));
		for (; break_off(before, commit, &hash); commit++)
			assert_int_equal(hash, whole);
		assert_in_range(commit, 5, COMMITS_MAX - 1);
	}
}

static void leave_block(struct feed_place *place, uint64_t position, uint64_t hash)
{
	struct kv *kv = feed_kv(place);
	struct block_builder builder;
	struct buffer value;
	struct tables_key key;
	struct kv_txn *txn;
	struct error error;

	block_builder_init(&builder);
	buffer_init(&value);
	block_builder_start(&builder, position, hash);
	block_builder_add(&builder, span_of_string("a record"), hash + 1);
	block_builder_finish(&builder, &value);
	tables_number_key(position, &key);
	assert_ok(kv_begin(kv, KV_WRITE, &txn, &error));
	assert_ok(kv_put(txn, KV_BLOCK, tables_key_span(&key), buffer_span(&value), true, &error));
	assert_ok(kv_commit(txn, &error));
	buffer_close(&value);
	block_builder_close(&builder);
	kv_close(kv);
}

static void open_to_read(struct feed_place *place)
{
	struct kv_lmdb_options look = {.path = place->path, .read_only = true};
	struct store_options options = {.tail_bytes_max = 1 * MIB};
	struct store *store;
	struct error error;

	assert_ok(kv_lmdb_open(&options.kv, &look, &error));
	assert_ok(store_open(&store, &options, &error));
	assert_int_equal(store_head(store), COMMANDS);
	store_close(store);
}

/* `annald recover` looks at a folder first, whatever moment its node ended at. */
static void who_only_reads_leaves_what_lies_behind(void **state)
{
	struct feed_place place;
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	struct store *store = feed_store(&place);

	apply(store, 1, COMMANDS);
	assert_ok(store_flush(store, &error));
	store_close(store);
	leave_block(&place, COMMANDS + 1, check_whole(&place)->hash);
	open_to_read(&place);
	assert_int_equal(check_whole(&place)->position, COMMANDS);
	store = feed_store(&place);
	apply(store, COMMANDS + 1, 2 * COMMANDS);
	assert_ok(store_flush(store, &error));
	store_close(store);
	assert_int_equal(check_whole(&place)->position, 2 * COMMANDS);
	feed_place_close(&place);
}

/* Checks that the builder makes the same bytes of this block's records, and had no room for its first in the block before. */
static void check_against_builder(struct block_builder *builder, struct span value)
{
	struct buffer built = {0};
	struct block block;

	assert_int_equal(block_open(value, &block), 0);
	assert_true(builder->count == 0 ||
		    !block_builder_fits(builder, block_sealed(&block, 0).size));
	block_builder_start(builder, block.first_position, block.hash_before);
	assert_int_equal(block_builder_add_block(builder, &block), 0);
	block_builder_finish(builder, &built);
	assert_int_equal(value.size, built.size);
	assert_memory_equal(value.data, built.data, built.size);
	buffer_close(&built);
}

static uint64_t check_all_against_builder(struct feed_place *place)
{
	struct kv *kv = feed_kv(place);
	struct block_builder builder;
	struct kv_scan scan;
	struct kv_txn *txn;
	struct error error;
	uint64_t blocks = 0;

	block_builder_init(&builder);
	assert_ok(kv_begin(kv, KV_READ, &txn, &error));
	int rc = kv_scan_open(&scan, txn, KV_BLOCK, span_of(NULL, 0), &error);
	for (; rc == 0; rc = kv_scan_next(&scan), blocks++)
		check_against_builder(&builder, scan.pair.value);
	assert_ok(kv_scan_close(&scan, rc));
	kv_abort(txn);
	block_builder_close(&builder);
	kv_close(kv);
	return blocks;
}

/* The small map makes LMDB repeat transactions, and some records are larger than a block. */
static void blocks_written_in_place_equal_those_of_the_builder(void **state)
{
	static char data[2 * BLOCK_BYTES_MAX];

	(void)state;
	memset(data, 'd', sizeof data);
	for (uint64_t seed = 1; seed <= 4; seed++) {
		uint64_t random = seed;
		struct feed_place place;
		struct error error;

		feed_place_init(&place, seed % 2 == 0);
		place.stays_plain = true;
		place.map_bytes = 256 * KIB;
		struct store *store = feed_store(&place);

		for (uint64_t index = 1; index <= 2 * COMMANDS; index++) {
			struct feed_append append = feed_single("a-1", index);
			size_t most = unit_random(&random) % 50 == 0 ? sizeof data : DATA_BYTES;

			append.events[0].data = span_of(data, unit_random(&random) % most);
			assert_ok(feed_apply(store, index, &append, NULL, &error));
			if (unit_random(&random) % 200 == 0)
				assert_ok(store_flush(store, &error));
		}
		assert_ok(store_flush(store, &error));
		store_close(store);
		assert_int_equal(check_whole(&place)->position, 2 * COMMANDS);
		assert_in_range(check_all_against_builder(&place), 10, COMMANDS);
		feed_place_close(&place);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_flush_may_break_off_anywhere),
		cmocka_unit_test(blocks_written_in_place_equal_those_of_the_builder),
		cmocka_unit_test(who_only_reads_leaves_what_lies_behind),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
