/* Packed commands: they open as they were, are applied as they were, and what is no such thing is refused. */
#include "tests/unit/storage/feed.h"

#include "base/uuid.h"
#include "storage/format/alike.h"
#include "storage/format/pack.h"

/* Items are not looked at: any bytes will do. */
static struct span make_batch(size_t size, bool repeats, uint64_t seed)
{
	uint8_t *body = memory_alloc(size);

	command_header_write(body, COMMAND_BATCH, 3, 77);
	for (size_t i = COMMAND_HEADER_BYTES; i < size; i++)
		body[i] = repeats && i % 64 >= 16 ? 'r' : (uint8_t)unit_random(&seed);
	return span_of(body, size);
}

/* The batch, packed; in a block of exactly its size. */
static struct span packed_of(struct span batch)
{
	uint8_t *into = memory_alloc(batch.size);
	struct pack pack;

	pack_init(&pack);
	size_t size = pack_batch(&pack, batch, into);
	assert_true(size > 0 && size <= batch.size - batch.size / 8);
	struct span packed = unit_exact(into, size);

	memory_free(into);
	pack_close(&pack);
	return packed;
}

static void what_repeats_gets_smaller_and_opens_as_it_was(void **state)
{
	static const size_t sizes[] = {PACK_BYTES_MIN,    2049, 4096, 65536, 65537, 300 * 1000,
				       LIMIT_APPEND_BYTES};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(sizes); i++) {
		struct span batch = make_batch(sizes[i], true, i), packed = packed_of(batch);
		struct error error;
		uint8_t *opened;
		size_t size;

		assert_true(command_is_packed(packed) && !command_is_packed(batch));
		assert_ok(pack_open(packed, &opened, &size, &error));
		assert_int_equal(size, batch.size);
		assert_memory_equal(opened, batch.data, size);
		memory_free(opened);
		unit_free_exact(packed);
		unit_free_exact(batch);
	}
}

/* Events of such a size: letters that repeat, or bytes at random. */
static struct span make_items(uint32_t count, size_t bytes, bool repeats, uint64_t seed)
{
	uint8_t *data = memory_alloc(bytes);
	struct buffer items;

	buffer_init(&items);
	for (uint32_t i = 0; i < count; i++) {
		char name[32];
		uint8_t id[UUID_BYTES];

		uuid7_generate(id);
		snprintf(name, sizeof name, "Order-%u", (unsigned)(unit_random(&seed) % 2000));
		for (size_t at = 0; at < bytes; at++)
			data[at] = repeats && at % 32 >= 8 ? 'r' : (uint8_t)unit_random(&seed);
		const struct record_fields fields = {.stream = span_of_string(name),
						     .type = span_of_string("OrderPlaced"),
						     .data = span_of(data, bytes),
						     .id = id};
		const struct expectation expectation = {.kind = EXPECTATION_VERSION,
							.written = true,
							.version = unit_random(&seed) % 300,
							.stream = fields.stream};
		size_t offset = command_item_begin(&items);

		command_item_add_expectation(&items, &expectation);
		command_item_add_salted(&items, &fields, unit_random(&seed));
		command_item_end(&items, offset);
	}
	struct span batch = feed_command(&items, count, 77);

	memory_free(data);
	buffer_close(&items);
	return batch;
}

static void assert_opens(const uint8_t *packed, size_t packed_bytes, struct span batch)
{
	struct span exact = unit_exact(packed, packed_bytes);
	struct error error;
	uint8_t *opened;
	size_t size;

	assert_ok(pack_open(exact, &opened, &size, &error));
	assert_int_equal(size, batch.size);
	assert_memory_equal(opened, batch.data, size);
	memory_free(opened);
	unit_free_exact(exact);
}

/* Packs so many batches that the way was looked for anew; the last one got this small. */
static double packed_share(struct pack *pack, struct span batch)
{
	uint8_t *into = memory_alloc(batch.size);
	size_t size = 0;

	for (uint32_t i = 0; i < PACK_LOOK_EACH; i++) {
		size = pack_batch(pack, batch, into);
		if (size > 0)
			assert_opens(into, size, batch);
	}
	memory_free(into);
	return (double)size / (double)batch.size;
}

static void each_kind_of_events_is_packed_in_its_way(void **state)
{
	static const struct {
		size_t bytes;
		bool repeats;
		enum pack_way way;
		double share_max;
	} cases[] = {
		{200, true, PACK_SEARCH, 0.5},  {200, false, PACK_ALIKE, 0.85},
		{2000, true, PACK_SEARCH, 0.5}, {2000, false, PACK_NOT, 0},
		{200, false, PACK_ALIKE, 0.85},
	};
	struct pack pack;

	(void)state;
	pack_init(&pack);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct span batch = make_items(50, cases[i].bytes, cases[i].repeats, i);

		assert_true(packed_share(&pack, batch) <= cases[i].share_max);
		assert_int_equal(pack.way, cases[i].way);
		unit_free_exact(batch);
	}
	pack_close(&pack);
}

/* `command` has room for its header, and the block of the items behind it. */
static void assert_opens_as(struct span items, uint8_t *command, size_t size)
{
	struct error error;
	uint8_t *opened;
	size_t opened_size;

	command_header_write(command, COMMAND_BATCH, 3, 77);
	command[0] = COMMAND_PACKED;
	bytes_set_le32(command + COMMAND_HEADER_BYTES, (uint32_t)items.size);
	assert_ok(pack_open(span_of(command, size), &opened, &opened_size, &error));
	assert_int_equal(opened_size, COMMAND_HEADER_BYTES + items.size);
	assert_memory_equal(opened + COMMAND_HEADER_BYTES, items.data, items.size);
	memory_free(opened);
}

/* Whatever the items are, and however little room there is: they open as they were, or are not packed. */
static void what_is_alike_opens_as_it_was(void **state)
{
	uint64_t seed = 7;

	(void)state;
	for (uint32_t i = 0; i < 2000; i++) {
		size_t bytes = unit_random(&seed) % 3 == 0 ? unit_random(&seed) % 70000
							   : unit_random(&seed) % 100;
		struct span batch = make_items(1 + (uint32_t)(unit_random(&seed) % 9), bytes,
					       unit_random(&seed) % 2 == 0, i);
		uint8_t *items = memory_copy(batch.data, batch.size);
		size_t size = batch.size - COMMAND_HEADER_BYTES - unit_random(&seed) % 20;

		if (i % 2 == 0) /* damaged items are only bytes */
			items[COMMAND_HEADER_BYTES + unit_random(&seed) % size] ^= 0x40;
		struct span some = span_of(items + COMMAND_HEADER_BYTES, size);
		size_t room = i % 5 == 0 ? unit_random(&seed) % size : size + size / 255 + 16;
		uint8_t *into = memory_alloc(PACK_HEADER_BYTES + room);
		size_t packed = alike_pack(some, into + PACK_HEADER_BYTES, room);

		assert_true(packed > 0 || i % 5 == 0);
		if (packed > 0)
			assert_opens_as(some, into, PACK_HEADER_BYTES + packed);
		memory_free(into);
		memory_free(items);
		unit_free_exact(batch);
	}
}

static void assert_refused(const uint8_t *body, size_t size)
{
	struct span exact = unit_exact(body, size);
	struct error error;
	uint8_t *opened;
	size_t opened_size;

	assert_int_equal(pack_open(exact, &opened, &opened_size, &error), -EBADMSG);
	unit_free_exact(exact);
}

static void what_is_no_packed_command_is_refused(void **state)
{
	struct span batch = make_batch(5000, true, 1), packed = packed_of(batch);
	static const uint32_t wrong[] = {0,         1, 4983, 4985, 65536, LIMIT_ENTRY_BYTES_MAX,
					 UINT32_MAX};
	uint8_t *copy = memory_copy(packed.data, packed.size);

	(void)state;
	for (size_t size = 1; size < packed.size; size++)
		assert_refused(packed.data, size);
	for (size_t i = 0; i < COUNT_OF(wrong); i++) {
		bytes_set_le32(copy + COMMAND_HEADER_BYTES, wrong[i]);
		assert_refused(copy, packed.size);
	}
	memory_free(copy);
	unit_free_exact(packed);
	unit_free_exact(batch);
}

static struct span make_events(uint64_t first, uint32_t count)
{
	struct buffer items;

	buffer_init(&items);
	for (uint32_t i = 0; i < count; i++) {
		struct feed_append append = feed_single(i % 3 == 0 ? "a-1" : "b-2", first + i);

		feed_item(&items, &append);
	}
	struct span body = feed_command(&items, count, (int64_t)first);

	buffer_close(&items);
	return body;
}

static void count_decided(void *arg, uint32_t item, const struct outcome *outcome)
{
	uint32_t *decided = arg;

	assert_int_equal(item, (*decided)++);
	assert_int_equal(outcome->code, STATUS_OK);
}

/* Two stores, one with packed commands: the same records, and the same answers. */
static void it_is_applied_as_the_batch_is(void **state)
{
	struct manifest manifests[2];
	struct error error;

	(void)state;
	for (int packs = 0; packs < 2; packs++) {
		struct feed_place place;

		feed_place_init(&place, true);
		struct store *store = feed_store(&place);
		for (uint64_t index = 1; index <= 5; index++) {
			struct span body = make_events(100 * index, 40), batch = body;
			struct apply_result result;
			uint32_t decided = 0;
			struct apply_sink sink = {.decided = count_decided, .arg = &decided};

			if (packs == 1) {
				body = packed_of(batch);
				unit_free_exact(batch);
			}
			assert_ok(store_apply(store, index, (uint8_t *)(uintptr_t)body.data,
					      body.size, &sink, &result, &error));
			assert_int_equal(decided, 40);
			assert_int_equal(result.last_position, 40 * index);
		}
		assert_ok(store_flush(store, &error));
		store_get_manifest(store, &manifests[packs]);
		store_close(store);
		feed_place_close(&place);
	}
	assert_int_equal(manifests[0].position, 200);
	assert_int_equal(manifests[0].hash, manifests[1].hash);
	assert_int_equal(manifests[0].created, manifests[1].created);
}

/* A body that does not open stops the store, as any damaged command does. */
static void damage_stops_the_store(void **state)
{
	struct span batch = make_events(1, 40), packed = packed_of(batch);
	struct feed_place place;
	struct apply_result result;
	struct error error;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);
	uint8_t *damaged = memory_copy(packed.data, packed.size - 1);

	assert_int_equal(store_apply(store, 1, damaged, packed.size - 1, NULL, &result, &error),
			 -EBADMSG);
	assert_int_equal(store_apply(store, 1, (uint8_t *)(uintptr_t)packed.data, packed.size, NULL,
				     &result, &error),
			 -ESHUTDOWN);
	store_close(store);
	feed_place_close(&place);
	unit_free_exact(batch);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(what_repeats_gets_smaller_and_opens_as_it_was),
		cmocka_unit_test(each_kind_of_events_is_packed_in_its_way),
		cmocka_unit_test(what_is_alike_opens_as_it_was),
		cmocka_unit_test(what_is_no_packed_command_is_refused),
		cmocka_unit_test(it_is_applied_as_the_batch_is),
		cmocka_unit_test(damage_stops_the_store),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
