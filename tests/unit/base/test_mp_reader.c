#include "base/bytes.h"
#include "base/mp_tree.h"
#include "tests/unit/unit.h"
#include <math.h>
#include <stdio.h>

#define BYTES(literal) (literal), sizeof(literal) - 1

static void integers_of_every_form_are_read(void **state)
{
	static const struct {
		const char *bytes;
		size_t size;
		bool is_u64, is_i64;
		uint64_t bits;
	} cases[] = {
		{BYTES("\x00"), true, true, 0},
		{BYTES("\x7f"), true, true, 127},
		{BYTES("\xff"), false, true, (uint64_t)-1},
		{BYTES("\xe0"), false, true, (uint64_t)-32},
		{BYTES("\xcc\xff"), true, true, 255},
		{BYTES("\xcd\xff\xfe"), true, true, 65534},
		{BYTES("\xce\xff\xff\xff\xfe"), true, true, 4294967294},
		{BYTES("\xcf\x7f\xff\xff\xff\xff\xff\xff\xff"), true, true, INT64_MAX},
		{BYTES("\xcf\x80\x00\x00\x00\x00\x00\x00\x00"), true, false, UINT64_C(1) << 63},
		{BYTES("\xcf\xff\xff\xff\xff\xff\xff\xff\xff"), true, false, UINT64_MAX},
		{BYTES("\xd0\x7f"), true, true, 127},
		{BYTES("\xd0\x80"), false, true, (uint64_t)-128},
		{BYTES("\xd1\x80\x00"), false, true, (uint64_t)-32768},
		{BYTES("\xd1\x00\x01"), true, true, 1},
		{BYTES("\xd2\x80\x00\x00\x00"), false, true, (uint64_t)INT32_MIN},
		{BYTES("\xd2\x7f\xff\xff\xff"), true, true, INT32_MAX},
		{BYTES("\xd3\x80\x00\x00\x00\x00\x00\x00\x00"), false, true, UINT64_C(1) << 63},
		{BYTES("\xd3\x00\x00\x00\x00\x00\x00\x00\x02"), true, true, 2},
		{BYTES(""), false, false, 0},
		{BYTES("\xcc"), false, false, 0},
		{BYTES("\xcf\x01\x02\x03\x04\x05\x06\x07"), false, false, 0},
		{BYTES("\xca\x00\x00\x00\x00"), false, false, 0},
		{BYTES("\xc0"), false, false, 0},
		{BYTES("\xa1"
		       "1"),
		 false, false, 0},
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct span exact = unit_exact(cases[i].bytes, cases[i].size);
		struct mp_reader reader = mp_reader_of(exact);
		uint64_t u64 = 77;
		int64_t i64 = 77;

		assert_int_equal(mp_read_u64(&reader, &u64), cases[i].is_u64);
		assert_true(u64 == (cases[i].is_u64 ? cases[i].bits : 77));
		assert_ptr_equal(reader.at, cases[i].is_u64 ? reader.end : exact.data);
		reader = mp_reader_of(exact);
		assert_int_equal(mp_read_i64(&reader, &i64), cases[i].is_i64);
		assert_true(i64 == (cases[i].is_i64 ? (int64_t)cases[i].bits : 77));
		assert_ptr_equal(reader.at, cases[i].is_i64 ? reader.end : exact.data);
		unit_free_exact(exact);
	}
}

static const struct {
	const char *bytes;
	size_t size;
	bool is_str, is_bin;
	size_t header;
} blobs[] = {
	{BYTES("\xa0"), true, false, 1},
	{BYTES("\xa2"
	       "ab"),
	 true, false, 1},
	{BYTES("\xd9\x02"
	       "ab"),
	 true, false, 2},
	{BYTES("\xda\x00\x02"
	       "ab"),
	 true, false, 3},
	{BYTES("\xdb\x00\x00\x00\x02"
	       "ab"),
	 true, false, 5},
	{BYTES("\xc4\x02"
	       "ab"),
	 false, true, 2},
	{BYTES("\xc5\x00\x02"
	       "ab"),
	 false, true, 3},
	{BYTES("\xc6\x00\x00\x00\x02"
	       "ab"),
	 false, true, 5},
	{BYTES("\xc4\x00"), false, true, 2},
	/* cut short, and of other types */
	{BYTES(""), false, false, 0},
	{BYTES("\xa2"
	       "a"),
	 false, false, 0},
	{BYTES("\xd9"), false, false, 0},
	{BYTES("\xd9\x02"
	       "a"),
	 false, false, 0},
	{BYTES("\xda\x00"), false, false, 0},
	{BYTES("\xda\x00\x02"
	       "a"),
	 false, false, 0},
	{BYTES("\xdb\x00\x00\x00"), false, false, 0},
	{BYTES("\xdb\xff\xff\xff\xff"
	       "a"),
	 false, false, 0},
	{BYTES("\xc4"), false, false, 0},
	{BYTES("\xc4\x02"
	       "a"),
	 false, false, 0},
	{BYTES("\xc5\x00"), false, false, 0},
	{BYTES("\xc6\x00\x00\x00"), false, false, 0},
	{BYTES("\xc6\xff\xff\xff\xff"
	       "a"),
	 false, false, 0},
	{BYTES("\x01"), false, false, 0},
	{BYTES("\xc7\x01\x01"
	       "a"),
	 false, false, 0},
};

static void strings_and_blobs_are_borrowed_in_place(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(blobs); i++) {
		bool (*const reads[])(struct mp_reader *,
				      struct span *) = {mp_read_str, mp_read_bin, mp_read_bytes};
		bool wanted[] = {blobs[i].is_str, blobs[i].is_bin,
				 blobs[i].is_str || blobs[i].is_bin};
		struct span exact = unit_exact(blobs[i].bytes, blobs[i].size);

		for (size_t j = 0; j < COUNT_OF(reads); j++) {
			struct mp_reader reader = mp_reader_of(exact);
			struct span value = {0};

			if (reads[j](&reader, &value) != wanted[j])
				fail_msg("case %zu, reader %zu", i, j);
			assert_ptr_equal(reader.at, wanted[j] ? reader.end : exact.data);
			if (wanted[j]) {
				assert_ptr_equal(value.data, exact.data + blobs[i].header);
				assert_int_equal(value.size, exact.size - blobs[i].header);
			}
		}
		unit_free_exact(exact);
	}
}

static void a_count_needs_as_many_bytes_behind_it(void **state)
{
	static const struct {
		const char *bytes;
		size_t size;
		bool is_array, is_map;
		uint32_t count;
	} cases[] = {
		{BYTES("\x90"), true, false, 0},
		{BYTES("\x92\x01\x02"), true, false, 2},
		{BYTES("\x92\x01"), false, false, 0},
		{BYTES("\xdc\x00\x01\x01"), true, false, 1},
		{BYTES("\xdc\x00"), false, false, 0},
		{BYTES("\xdc\x00\x01"), false, false, 0},
		{BYTES("\xdd\x00\x00\x00\x01\x01"), true, false, 1},
		{BYTES("\xdd\xff\xff\xff\xff\x01"), false, false, 0},
		{BYTES("\xdd\x00\x00\x00"), false, false, 0},
		{BYTES("\x80"), false, true, 0},
		{BYTES("\x81\x01\x02"), false, true, 1},
		{BYTES("\x81\x01"), false, false, 0},
		{BYTES("\xde\x00\x01\x01\x02"), false, true, 1},
		{BYTES("\xde\x00\x02\x01\x02\x03"), false, false, 0},
		{BYTES("\xdf\x00\x00\x00\x01\x01\x02"), false, true, 1},
		{BYTES("\xdf\xff\xff\xff\xff\x01\x02"), false, false, 0},
		{BYTES("\xdf\x00\x00\x00"), false, false, 0},
		{BYTES(""), false, false, 0},
		{BYTES("\x01"), false, false, 0},
		{BYTES("\xa1"
		       "a"),
		 false, false, 0},
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct span exact = unit_exact(cases[i].bytes, cases[i].size);
		struct mp_reader reader = mp_reader_of(exact);
		uint32_t count = 77;

		assert_int_equal(mp_read_array(&reader, &count), cases[i].is_array);
		assert_int_equal(count, cases[i].is_array ? cases[i].count : 77);
		reader = mp_reader_of(exact);
		count = 77;
		assert_int_equal(mp_read_map(&reader, &count), cases[i].is_map);
		assert_int_equal(count, cases[i].is_map ? cases[i].count : 77);
		unit_free_exact(exact);
	}
}

static void types_are_told_by_the_first_byte(void **state)
{
	static const struct {
		uint8_t first, last;
		enum mp_type type;
		const char *name;
	} ranges[] = {
		{0x00, 0x7f, MP_TYPE_INT, "int"},
		{0x80, 0x8f, MP_TYPE_MAP, "map"},
		{0x90, 0x9f, MP_TYPE_ARRAY, "array"},
		{0xa0, 0xbf, MP_TYPE_STR, "str"},
		{0xc0, 0xc0, MP_TYPE_NIL, "nil"},
		{0xc1, 0xc1, MP_TYPE_INVALID, "an invalid byte"},
		{0xc2, 0xc3, MP_TYPE_BOOL, "bool"},
		{0xc4, 0xc6, MP_TYPE_BIN, "bin"},
		{0xc7, 0xc9, MP_TYPE_EXT, "ext"},
		{0xca, 0xcb, MP_TYPE_FLOAT, "float"},
		{0xcc, 0xd3, MP_TYPE_INT, "int"},
		{0xd4, 0xd8, MP_TYPE_EXT, "ext"},
		{0xd9, 0xdb, MP_TYPE_STR, "str"},
		{0xdc, 0xdd, MP_TYPE_ARRAY, "array"},
		{0xde, 0xdf, MP_TYPE_MAP, "map"},
		{0xe0, 0xff, MP_TYPE_INT, "int"},
	};
	struct mp_reader empty = mp_reader_of(span_of(NULL, 0));
	int next = 0;

	(void)state;
	assert_int_equal(mp_read_type(&empty), MP_TYPE_END);
	assert_string_equal(mp_type_name(MP_TYPE_END), "nothing");
	for (size_t i = 0; i < COUNT_OF(ranges); i++) {
		assert_int_equal(ranges[i].first, next);
		for (next = ranges[i].first; next <= ranges[i].last; next++) {
			uint8_t byte = (uint8_t)next;
			struct mp_reader reader = mp_reader_of(span_of(&byte, 1));

			assert_int_equal(mp_read_type(&reader), ranges[i].type);
			assert_string_equal(mp_type_name(ranges[i].type), ranges[i].name);
		}
	}
	assert_int_equal(next, 256);
}

static void nil_and_bool_are_read_and_nothing_else_is(void **state)
{
	(void)state;
	for (int byte = -1; byte < 256; byte++) {
		uint8_t first = (uint8_t)byte;
		struct span exact = unit_exact(&first, byte < 0 ? 0 : 1);
		struct mp_reader reader = mp_reader_of(exact);
		bool value = false;

		assert_int_equal(mp_read_nil(&reader), byte == 0xc0);
		reader = mp_reader_of(exact);
		assert_int_equal(mp_read_bool(&reader, &value), byte == 0xc2 || byte == 0xc3);
		assert_int_equal(value, byte == 0xc3);
		unit_free_exact(exact);
	}
}

static void what_is_written_is_read_back(void **state)
{
	static const uint64_t numbers[] = {0,          1,
					   127,        128,
					   255,        256,
					   65535,      65536,
					   UINT32_MAX, UINT64_C(1) << 32,
					   INT64_MAX,  UINT64_C(1) << 63,
					   UINT64_MAX};
	struct buffer buffer;

	(void)state;
	buffer_init(&buffer);
	for (size_t i = 0; i < COUNT_OF(numbers); i++) {
		uint64_t u64;
		int64_t i64;

		buffer_clear(&buffer);
		mp_write_u64(&buffer, numbers[i]);
		mp_write_i64(&buffer, (int64_t)numbers[i]);
		mp_write_i64(&buffer, -(int64_t)(numbers[i] >> 1));
		struct mp_reader reader = mp_reader_of(buffer_span(&buffer));

		assert_true(mp_read_u64(&reader, &u64) && u64 == numbers[i]);
		assert_true(mp_read_i64(&reader, &i64) && i64 == (int64_t)numbers[i]);
		assert_true(mp_read_i64(&reader, &i64) && i64 == -(int64_t)(numbers[i] >> 1));
		assert_int_equal(mp_read_type(&reader), MP_TYPE_END);
	}
	buffer_close(&buffer);
}

/* As JavaScript's libraries pack numbers from 2^32 on. */
static void floats_that_are_whole_numbers_are_read_as_those(void **state)
{
	static const struct {
		double value;
		bool is_whole, is_signed;
	} cases[] = {
		{0, true, true},        {-0.0, true, true},       {5e9, true, true},
		{-5e9, false, true},    {0.5, false, false},      {0x1p62, true, true},
		{0x1p63, false, false}, {-0x1p63, false, true},   {-0x1p64, false, false},
		{NAN, false, false},    {INFINITY, false, false},
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buffer buffer;
		uint64_t whole = 77;
		int64_t number = 77;

		buffer_init(&buffer);
		mp_write_double(&buffer, cases[i].value);
		struct mp_reader reader = mp_reader_of(buffer_span(&buffer));

		assert_int_equal(mp_read_whole(&reader, &whole), cases[i].is_whole);
		assert_true((double)whole == (cases[i].is_whole ? cases[i].value : 77));
		assert_int_equal(mp_read_type(&reader) == MP_TYPE_END, cases[i].is_whole);
		MP_UNPACK(value, buffer_span(&buffer));

		assert_int_equal(mp_signed(value, &number), cases[i].is_signed);
		assert_true((double)number == (cases[i].is_signed ? cases[i].value : 77));
		buffer_close(&buffer);
	}
}

static void strings_of_every_length_class_are_read_back(void **state)
{
	static const size_t sizes[] = {0, 1, 31, 32, 255, 256, 65535, 65536};
	struct buffer buffer;

	(void)state;
	buffer_init(&buffer);
	for (size_t i = 0; i < COUNT_OF(sizes); i++) {
		uint8_t *bytes = memory_zeroed(1, sizes[i] + 1);
		struct span wanted = span_of(bytes, sizes[i]);
		struct span str, bin;

		memset(bytes, 'x', sizes[i]);
		buffer_clear(&buffer);
		mp_write_str(&buffer, wanted);
		mp_write_bin(&buffer, wanted);
		struct mp_reader reader = mp_reader_of(buffer_span(&buffer));

		assert_true(mp_read_str(&reader, &str) && span_equal(str, wanted));
		assert_true(mp_read_bin(&reader, &bin) && span_equal(bin, wanted));
		assert_ptr_equal(reader.at, reader.end);
		memory_free(bytes);
	}
	buffer_close(&buffer);
}

/* {"a": [nil, true, false, 1.5], "b": bin} with a number in front and behind */
static void write_nested(struct buffer *buffer)
{
	mp_write_u64(buffer, 7);
	mp_write_map(buffer, 2);
	mp_write_string(buffer, "a");
	mp_write_array(buffer, 4);
	mp_write_nil(buffer);
	mp_write_bool(buffer, true);
	mp_write_bool(buffer, false);
	mp_write_double(buffer, 1.5);
	mp_write_string(buffer, "b");
	mp_write_bin(buffer, span_of("\0\1", 2));
	mp_write_u64(buffer, 8);
}

static void values_of_any_kind_are_skipped_and_taken_raw(void **state)
{
	static const char map[] = "\x82\xa1"
				  "a\x94\xc0\xc3\xc2\xcb\x3f\xf8\0\0\0\0\0\0\xa1"
				  "b\xc4\2\0\1";
	struct buffer buffer;
	struct span raw;
	uint64_t number;

	(void)state;
	buffer_init(&buffer);
	write_nested(&buffer);
	struct mp_reader reader = mp_reader_of(buffer_span(&buffer));

	assert_true(mp_read_skip(&reader));
	assert_true(mp_read_raw(&reader, &raw));
	assert_true(span_equal(raw, span_of(map, sizeof map - 1)));
	assert_true(mp_read_u64(&reader, &number) && number == 8);
	assert_false(mp_read_skip(&reader));
	assert_false(mp_read_raw(&reader, &raw));
	buffer_close(&buffer);
}

static void a_value_cut_short_anywhere_is_not_skipped(void **state)
{
	struct buffer buffer;

	(void)state;
	buffer_init(&buffer);
	mp_write_array(&buffer, 1);
	write_nested(&buffer);
	buffer.data[0] = 0x93;
	for (size_t size = 0; size <= buffer.size; size++) {
		struct span exact = unit_exact(buffer.data, size);
		struct mp_reader reader = mp_reader_of(exact);

		assert_int_equal(mp_read_skip(&reader), size == buffer.size);
		assert_ptr_equal(reader.at, size == buffer.size ? reader.end : exact.data);
		unit_free_exact(exact);
	}
	buffer_close(&buffer);
}

/* The reader and the scanner have to agree on what a value is. */
static void skip_agrees_with_the_scanner_on_random_bytes(void **state)
{
	uint64_t seed = 3;

	(void)state;
	for (int round = 0; round < 50000; round++) {
		uint8_t bytes[32];
		size_t size = (size_t)(unit_random(&seed) % sizeof bytes);
		struct mp_scanner scanner;

		for (size_t i = 0; i < size; i++) /* the half with containers and headers */
			bytes[i] = (uint8_t)(unit_random(&seed) % 3 == 0
						     ? 0x80 + unit_random(&seed) % 0x60
						     : unit_random(&seed) % 8);
		struct span exact = unit_exact(bytes, size);
		struct mp_reader reader = mp_reader_of(exact);

		mp_scanner_init(&scanner, SIZE_MAX, LIMIT_DEPTH);
		enum mp_scan outcome = mp_scan(&scanner, exact.data, exact.size);

		if (outcome != MP_SCAN_TOO_DEEP) {
			assert_int_equal(mp_read_skip(&reader), outcome == MP_SCAN_VALUE);
			if (outcome == MP_SCAN_VALUE)
				assert_ptr_equal(reader.at, exact.data + scanner.offset);
		}
		unit_free_exact(exact);
	}
}

static void any_read_of_random_bytes_stays_within_them(void **state)
{
	uint64_t seed = 4;

	(void)state;
	for (int round = 0; round < 200000; round++) {
		uint8_t bytes[12];
		size_t size = (size_t)(unit_random(&seed) % sizeof bytes);

		for (size_t i = 0; i < size; i++)
			bytes[i] = (uint8_t)(unit_random(&seed) >> 32);
		if (size > 0 && round % 2 == 0)
			bytes[0] = (uint8_t)(0xc0 + bytes[0] % 0x20);
		struct span exact = unit_exact(bytes, size);
		struct mp_reader reader = mp_reader_of(exact);
		struct span value;
		uint32_t count;
		uint64_t u64;
		int64_t i64;
		bool truth;
		bool read = mp_read_u64(&reader, &u64) || mp_read_i64(&reader, &i64) ||
			    mp_read_bytes(&reader, &value) || mp_read_array(&reader, &count) ||
			    mp_read_map(&reader, &count) || mp_read_nil(&reader) ||
			    mp_read_bool(&reader, &truth) || mp_read_skip(&reader);

		assert_true(reader.at <= reader.end);
		assert_int_equal(read, reader.at > exact.data);
		unit_free_exact(exact);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(types_are_told_by_the_first_byte),
		cmocka_unit_test(nil_and_bool_are_read_and_nothing_else_is),
		cmocka_unit_test(integers_of_every_form_are_read),
		cmocka_unit_test(strings_and_blobs_are_borrowed_in_place),
		cmocka_unit_test(a_count_needs_as_many_bytes_behind_it),
		cmocka_unit_test(what_is_written_is_read_back),
		cmocka_unit_test(floats_that_are_whole_numbers_are_read_as_those),
		cmocka_unit_test(strings_of_every_length_class_are_read_back),
		cmocka_unit_test(values_of_any_kind_are_skipped_and_taken_raw),
		cmocka_unit_test(a_value_cut_short_anywhere_is_not_skipped),
		cmocka_unit_test(skip_agrees_with_the_scanner_on_random_bytes),
		cmocka_unit_test(any_read_of_random_bytes_stays_within_them),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
