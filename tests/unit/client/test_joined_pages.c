/* The decoder of joined pages agrees with msgpack-c on complete, truncated and corrupt pages. */
#include "tests/unit/unit.h"

#include "base/mp_tree.h"
#include "client/c/page.h"

#define ROUNDS 60u

static uint64_t chance;

static uint64_t below(uint64_t limit)
{
	return unit_random(&chance) % limit;
}

/* Returns bytes whose size is often at the limit of a MessagePack header. */
static struct span any_bytes(bool may_be_long)
{
	static const size_t sizes[] = {0, 1, 2, 31, 32, 40, 255, 256, 65535, 65536};
	static uint8_t bytes[65536 + 256];

	for (size_t i = 0; i < 512; i++)
		bytes[i] = (uint8_t)below(256);
	return span_of(bytes + below(256), sizes[below(COUNT_OF(sizes) - (may_be_long ? 0 : 2))]);
}

/* Most events have the stored form. The others have short numbers, or a field of a later release. */
static void write_event(struct buffer *out, bool may_be_long)
{
	uint32_t tags = below(2) == 0 ? 0 : (uint32_t)below(18), fields = below(10) == 0 ? 10 : 9;
	bool is_wide = below(5) > 0;

	mp_write_array(out, fields);
	for (int i = 0; i < 3; i++)
		(is_wide ? mp_write_wide_u64 : mp_write_u64)(out, below(INT64_MAX) >> below(63));
	mp_write_bin(out, span_of(any_bytes(false).data, ANNAL_ID_BYTES));
	mp_write_str(out, any_bytes(false));
	mp_write_str(out, any_bytes(false));
	mp_write_bin(out, any_bytes(may_be_long));
	mp_write_bin(out, any_bytes(may_be_long));
	mp_write_array(out, tags);
	while (tags-- > 0)
		mp_write_str(out, span_of(any_bytes(false).data, below(4)));
	if (fields == 10)
		mp_write_nil(out);
}

/* The events come last in a block of their exact size, so that the sanitizers notice a read beyond them. */
static struct span make_page(struct span events, uint64_t count)
{
	struct buffer out = {0};

	mp_write_map(&out, 2);
	mp_put_u64(&out, "count", count);
	mp_put_bin(&out, "events", events);
	struct span page = unit_exact(out.data, out.size);

	buffer_close(&out);
	return page;
}

static void assert_field(const msgpack_object *expected, struct annal_bytes field)
{
	struct span bytes;

	assert_true(mp_bytes(expected, &bytes));
	assert_true(span_equal(bytes, decode_span(field)));
}

/* Compares an event with the first value of *rest, and removes that value. */
static void assert_next_event(struct span *rest, const struct annal_event *event)
{
	msgpack_unpacked unpacked;
	size_t size = 0;

	msgpack_unpacked_init(&unpacked);
	assert_int_equal(
		msgpack_unpack_next(&unpacked, (const char *)rest->data, rest->size, &size),
		MSGPACK_UNPACK_SUCCESS);
	const msgpack_object *fields = unpacked.data.via.array.ptr;

	assert_int_equal(fields[0].via.u64, event->position);
	assert_int_equal(fields[1].via.u64, event->version);
	assert_int_equal(fields[2].via.i64, event->created_ns);
	assert_field(&fields[3], (struct annal_bytes){event->id, ANNAL_ID_BYTES});
	assert_field(&fields[4], event->stream);
	assert_field(&fields[5], event->type);
	assert_field(&fields[6], event->data);
	assert_field(&fields[7], event->metadata);
	assert_int_equal(fields[8].via.array.size, event->tags_count);
	for (size_t i = 0; i < event->tags_count; i++)
		assert_field(&fields[8].via.array.ptr[i], event->tags[i]);
	msgpack_unpacked_destroy(&unpacked);
	*rest = span_of(rest->data + size, rest->size - size);
}

/* Returns whether the whole page was accepted. Every event that it yields must be what the bytes say. */
static bool decodes(struct span events, uint64_t count)
{
	struct span bytes = make_page(events, count);
	struct page *page = page_new_joined();
	bool is_valid = page_decode(page, bytes);
	uint64_t seen = 0;

	assert_true(is_valid || !page_has_more(page));
	while (is_valid) {
		for (size_t i = 0; i < page->public.count; i++, seen++)
			assert_next_event(&events, &page->public.events[i]);
		if (!page_has_more(page))
			break;
		is_valid = page_advance(page);
		assert_true(is_valid || (page_has_more(page) && !page_advance(page)));
	}
	assert_true(is_valid ? seen == count && events.size == 0 : page->public.count == 0);
	page_free(page);
	unit_free_exact(bytes);
	return is_valid;
}

static void write_events(struct buffer *events, uint64_t count, bool may_be_long)
{
	buffer_clear(events);
	(void)buffer_reserve(events, 1);
	while (count-- > 0)
		write_event(events, may_be_long && below(10) == 0);
}

static void a_page_is_accepted_only_with_its_own_count(void **state)
{
	struct buffer events = {0};

	(void)state;
	for (uint64_t count = 0; count <= 100; count++) {
		write_events(&events, count, true);
		assert_true(decodes(buffer_span(&events), count));
		assert_false(decodes(buffer_span(&events), count + 1));
		assert_false(decodes(buffer_span(&events), count - 1));
	}
	buffer_close(&events);
}

static void a_page_that_is_truncated_anywhere_is_rejected(void **state)
{
	struct buffer events = {0};

	(void)state;
	for (uint32_t round = 0; round < unit_rounds(ROUNDS); round++) {
		uint64_t count = round % 10 == 9 ? 33 : 1 + below(3);

		write_events(&events, count, false);
		for (size_t cut = 1; cut <= events.size && cut <= 1000; cut++)
			assert_false(decodes(span_of(events.data, events.size - cut), count));
	}
	buffer_close(&events);
}

static void a_corrupt_page_is_rejected_or_decoded_as_it_is(void **state)
{
	static const uint8_t headers[] = {0x90, 0x91, 0x99, 0x9a, 0xa0, 0xbf, 0xc0, 0xc1,
					  0xc4, 0xc5, 0xc6, 0xcf, 0xd3, 0xd9, 0xda, 0xff};
	struct buffer events = {0};
	uint32_t verdicts[2] = {0};

	(void)state;
	for (uint32_t round = 0; round < unit_rounds(ROUNDS); round++) {
		write_events(&events, 2, false);
		for (size_t at = 0; at < events.size; at++) {
			uint8_t before = events.data[at];

			events.data[at] = below(2) == 0 ? headers[below(COUNT_OF(headers))]
							: (uint8_t)below(256);
			verdicts[decodes(buffer_span(&events), 2)]++;
			events.data[at] = before;
		}
	}
	assert_true(verdicts[false] > 0 && verdicts[true] > 0);
	buffer_close(&events);
}

/* annal_read would otherwise return only the first few events. */
static void only_an_iterators_page_accepts_joined_events(void **state)
{
	struct buffer events = {0};
	struct page *page = page_new();

	(void)state;
	write_events(&events, 40, false);
	struct span bytes = make_page(buffer_span(&events), 40);

	assert_false(page_decode(page, bytes));
	page_free(page);
	unit_free_exact(bytes);
	buffer_close(&events);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_page_is_accepted_only_with_its_own_count),
		cmocka_unit_test(a_page_that_is_truncated_anywhere_is_rejected),
		cmocka_unit_test(a_corrupt_page_is_rejected_or_decoded_as_it_is),
		cmocka_unit_test(only_an_iterators_page_accepts_joined_events),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
