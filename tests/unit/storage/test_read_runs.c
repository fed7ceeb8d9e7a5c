/* Forward reads of the log copy runs of records in one loop (filling_add_run). Their pages must equal those of a model. */
#include "tests/unit/storage/packing_feed.h"

#define POSITIONS 1500u
#define STREAMS   12u
#define SEEDS     6u
#define READS     25u /* after each change of the layout */

struct modeled {
	uint64_t stream; /* of an event or a truncation; 0 for other records */
	uint64_t index;  /* of the command, which write_event puts into the data */
	bool is_event, is_checkpoint, is_truncated, is_erased;
};

static struct modeled model[POSITIONS + 2];
static uint64_t chance;

static uint64_t below(uint64_t limit)
{
	return unit_random(&chance) % limit;
}

static void act(struct node *node)
{
	uint64_t position = store_head(node->store) + 1, choice = below(200);
	uint64_t earlier = position - 1 - below(position < 300 ? position : 300);

	if (choice == 0 && model[earlier].is_event && !model[earlier].is_truncated) {
		truncate_stream(node, model[earlier].stream);
		model[position].stream = model[earlier].stream;
		/* This also hides the record of the stream's previous truncation. */
		for (uint64_t at = 1; at < position; at++)
			model[at].is_truncated |= model[at].stream == model[earlier].stream;
	} else if (choice < 5 && model[earlier].is_event && !model[earlier].is_truncated) {
		erase_event(node, earlier);
		model[earlier].is_erased = true;
	} else if (choice == 5) {
		feed_checkpoint(node->store, ++node->index, "consumer", position - 1);
		model[position].is_checkpoint = true;
	} else {
		model[position] = (struct modeled){
			.stream = 1 + below(STREAMS), .index = node->index + 1, .is_event = true};
		write_event(node, model[position].stream, choice == 6 ? 70 * KIB : below(400),
			    false);
	}
	assert_int_equal(store_head(node->store), position);
}

static bool is_wanted(uint64_t position, const struct read_range *range, bool with_system)
{
	const struct modeled *one = &model[position];

	return (one->is_event || with_system) && !one->is_truncated &&
	       !(one->is_erased && range->skip_erased);
}

static void check_record(const struct record *record)
{
	const struct modeled *one = &model[record->position];
	char start[32];

	snprintf(start, sizeof start, "<event %u>", (unsigned)one->index);
	assert_int_equal(record->stream.data[0] != '$', one->is_event);
	if (one->is_event)
		assert_int_equal(span_begins_with(record->data, span_of_string(start)),
				 !one->is_erased);
}

/* Only superseded checkpoints may be missing, because garbage collection removes them at its own pace. */
static void check_omitted(uint64_t from, uint64_t end, const struct read_range *range,
			  bool with_system)
{
	for (uint64_t position = from; position < end; position++)
		assert_true(model[position].is_checkpoint ||
			    !is_wanted(position, range, with_system));
}

/* A page that ends early must be full: one more record must exceed a bound. */
static void check_full(struct store *store, const struct read_range *range, bool with_system,
		       const struct page *page)
{
	const struct read_range rest = {
		.from = page->next, .limit = 1, .bytes_max = 1, .skip_erased = range->skip_erased};
	struct page next = {0};
	struct error error;

	if (page->end || page->count == range->limit)
		return;
	assert_ok(store_read_all(store, &rest, with_system, &next, &error));
	assert_true(page->records.size + next.records.size > range->bytes_max);
	buffer_close(&next.records);
}

static void check_page(struct store *store, const struct read_range *range, bool with_system,
		       const struct page *page)
{
	struct span rest = buffer_span(&page->records);
	uint64_t next = range->from;
	struct record record;

	assert_true(page->count <= range->limit);
	assert_true(page->count <= 1 || rest.size <= range->bytes_max);
	for (uint32_t i = 0; i < page->count; i++) {
		assert_int_equal(record_parse(rest, &record), 0);
		assert_in_range(record.position, next, page->next - 1);
		assert_true(is_wanted(record.position, range, with_system));
		check_omitted(next, record.position, range, with_system);
		check_record(&record);
		next = record.position + 1;
		rest = span_of(rest.data + record.bytes.size, rest.size - record.bytes.size);
	}
	assert_int_equal(rest.size, 0);
	assert_true(page->next <= page->head + 1);
	assert_int_equal(page->end, page->next > page->head);
	check_omitted(next, page->next, range, with_system);
	check_full(store, range, with_system, page);
}

/* Runs use only the room that the page's buffer has already, so that varies too. */
static void read_at_random(struct store *store)
{
	const struct read_range range = {.from = 1 + below(store_head(store)),
					 .limit = 1 + (uint32_t)below(below(2) == 0 ? 5 : 700),
					 .bytes_max = 1 + below(below(2) == 0 ? 3000 : 300 * KIB),
					 .skip_erased = below(2) == 0};
	bool with_system = below(3) == 0;
	struct page page = {0};
	struct error error;

	(void)buffer_reserve(&page.records, 1 + below(below(2) == 0 ? 2000 : MIB));
	assert_ok(store_read_all(store, &range, with_system, &page, &error));
	check_page(store, &range, with_system, &page);
	buffer_close(&page.records);
}

/* After a restart, completed erasures are no longer pending, and only their marks remain. */
static void change_layout(struct node *node)
{
	uint64_t steps = below(6);

	if (steps >= 2)
		flush(node);
	if (steps >= 4)
		gc_all(node->store);
	if (steps == 5) {
		store_close(node->store);
		open_store(node);
	}
	pack_all(node);
}

static void pages_withhold_what_is_deleted_or_erased_and_omit_nothing_else(void **state)
{
	(void)state;
	for (uint64_t seed = 0; seed < unit_rounds(SEEDS); seed++) {
		struct node node;

		chance = seed;
		memset(model, 0, sizeof model);
		start(&node, true, seed % 2 == 0 ? UINT64_MAX : 100 * KIB);
		while (store_head(node.store) < POSITIONS) {
			act(&node);
			if (below(40) > 0)
				continue;
			change_layout(&node);
			for (uint32_t i = 0; i < READS; i++)
				read_at_random(node.store);
		}
		stop(&node);
	}
}

static void flip_in_first_block(struct node *node, size_t offset)
{
	struct kv *kv = node->store->contents.kv;
	struct buffer changed = {0};
	struct tables_key key;
	struct kv_txn *txn;
	struct error error;
	struct span value;

	tables_number_key(1, &key);
	assert_ok(kv_begin(kv, KV_WRITE, &txn, &error));
	assert_ok(kv_get(txn, KV_BLOCK, tables_key_span(&key), &value, &error));
	buffer_append_span(&changed, value);
	changed.data[offset] ^= (uint8_t)(1u << offset % 8);
	assert_ok(
		kv_put(txn, KV_BLOCK, tables_key_span(&key), buffer_span(&changed), false, &error));
	assert_ok(kv_commit(txn, &error));
	buffer_close(&changed);
}

static void a_flipped_bit_in_any_byte_of_a_run_fails_the_read(void **state)
{
	const struct read_range range = {.from = 1, .limit = 100, .bytes_max = MIB};
	struct page page = {0};
	struct error error;
	struct node node;

	(void)state;
	start(&node, true, UINT64_MAX);
	for (uint32_t i = 0; i < 6; i++)
		write_event(&node, 1, 30, false);
	flush(&node);
	size_t bytes = layout_of(&node).plain_bytes;

	(void)buffer_reserve(&page.records, MIB);
	for (size_t offset = 0; offset < bytes; offset++) {
		flip_in_first_block(&node, offset);
		buffer_clear(&page.records);
		assert_int_equal(store_read_all(node.store, &range, false, &page, &error),
				 -EBADMSG);
		flip_in_first_block(&node, offset);
	}
	buffer_close(&page.records);
	stop(&node);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(pages_withhold_what_is_deleted_or_erased_and_omit_nothing_else),
		cmocka_unit_test(a_flipped_bit_in_any_byte_of_a_run_fails_the_read),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
