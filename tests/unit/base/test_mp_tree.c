#include "base/mp_tree.h"
#include "tests/unit/unit.h"

#define SPAN(literal) span_of(literal, sizeof(literal) - 1)

static bool unpacks(struct span bytes)
{
	struct span exact = unit_exact(bytes.data, bytes.size);
	MP_UNPACK(value, exact);

	unit_free_exact(exact);
	return value != NULL;
}

/* Writes arrays of up to 15 nils, which the scanner passes in one step, until the outer array has exactly `values` values. */
static void write_values(struct buffer *into, uint32_t values)
{
	uint32_t arrays = (values - 1) / 16, nils = (values - 1) % 16;

	buffer_clear(into);
	mp_write_array(into, nils + arrays);
	for (uint32_t i = 0; i < nils; i++)
		mp_write_nil(into);
	for (uint32_t i = 0; i < arrays; i++) {
		mp_write_array(into, 15);
		for (int nil = 0; nil < 15; nil++)
			mp_write_nil(into);
	}
}

static void invalid_and_incomplete_values_are_not_unpacked(void **state)
{
	(void)state;
	assert_true(unpacks(SPAN("\x92\x01\x02")));
	assert_false(unpacks(SPAN("")));
	assert_false(unpacks(SPAN("\x92\x01")));
	assert_false(unpacks(SPAN("\x91\xc1")));
	assert_false(unpacks(SPAN("\xdd\xff\xff\xff\xff")));
	assert_false(unpacks(SPAN("\xdf\x7f\xff\xff\xff\x01\x01")));
	assert_false(unpacks(SPAN("\xc6\xff\xff\xff\xff")));
}

static void a_value_that_is_nested_too_deeply_is_not_unpacked(void **state)
{
	uint8_t bytes[1000];

	(void)state;
	memset(bytes, 0x91, sizeof bytes);
	bytes[sizeof bytes - 1] = 0;
	assert_true(unpacks(span_of(bytes + sizeof bytes - 1 - LIMIT_DEPTH, LIMIT_DEPTH + 1)));
	assert_false(unpacks(span_of(bytes, sizeof bytes)));
}

static void trees_of_every_size_up_to_the_limit_are_unpacked(void **state)
{
	struct buffer bytes = {0};

	(void)state;
	for (uint32_t values = 1; values < 3 * MP_TREE_FEW_VALUES; values++) {
		write_values(&bytes, values);
		assert_true(unpacks(buffer_span(&bytes)));
	}
	write_values(&bytes, LIMIT_TREE_VALUES);
	assert_true(unpacks(buffer_span(&bytes)));
	write_values(&bytes, LIMIT_TREE_VALUES + 1);
	assert_false(unpacks(buffer_span(&bytes)));
	buffer_close(&bytes);
}

static enum mp_scan scan_in_pieces(struct span bytes, uint64_t values_max, size_t piece)
{
	enum mp_scan outcome = MP_SCAN_MORE;
	struct mp_scanner scanner;

	mp_scanner_init(&scanner, LIMIT_MESSAGE_BYTES, LIMIT_DEPTH);
	scanner.values_max = values_max;
	for (size_t size = 0; outcome == MP_SCAN_MORE && size < bytes.size;) {
		size = bytes.size - size > piece ? size + piece : bytes.size;
		outcome = mp_scan(&scanner, bytes.data, size);
	}
	return outcome;
}

static void the_scanner_counts_values_exactly_however_they_arrive(void **state)
{
	struct buffer bytes = {0};

	(void)state;
	write_values(&bytes, 1000);
	for (size_t piece = 1; piece <= 2 * bytes.size; piece *= 2) {
		assert_int_equal(scan_in_pieces(buffer_span(&bytes), 1000, piece), MP_SCAN_VALUE);
		assert_int_equal(scan_in_pieces(buffer_span(&bytes), 999, piece), MP_SCAN_TOO_MANY);
	}
	buffer_close(&bytes);
}

static void the_last_value_of_a_key_counts_and_nil_is_absent(void **state)
{
	MP_UNPACK(map, SPAN("\x85\xa1x\x01\xa1y\x02\x07\x07\xc4\x01x\x03\xa1y\xc0"));
	uint64_t number = 0;

	(void)state;
	assert_true(mp_u64(mp_get(map, "x"), &number));
	assert_int_equal(number, 3);
	assert_null(mp_get(map, "y"));
	assert_false(mp_u64(mp_at(mp_get(mp_get(map, "x"), "z"), 0), &number));
}

static void an_empty_string_is_not_absent(void **state)
{
	MP_UNPACK(value, SPAN("\xa0"));
	struct span text = {0};

	(void)state;
	assert_true(mp_str(value, &text));
	assert_non_null(text.data);
}

static void a_value_in_a_map_keeps_its_encoding(void **state)
{
	MP_UNPACK(map, SPAN("\x82\xa1x\xdc\x00\x02\xcc\x01\x90\xa1y\x05\x2a"));

	(void)state;
	assert_true(span_equal(mp_encoded(mp_get(map, "x")), SPAN("\xdc\x00\x02\xcc\x01\x90")));
	assert_true(span_equal(mp_elements(mp_encoded(mp_get(map, "x"))), SPAN("\xcc\x01\x90")));
	assert_true(span_equal(mp_encoded(mp_get(map, "y")), SPAN("\x05")));
	assert_int_equal(mp_encoded(mp_get(map, "z")).size, 0);
	assert_true(span_equal(map_tree.rest, SPAN("\x2a")));
}

static void a_sequence_is_read_one_value_at_a_time(void **state)
{
	struct span rest = SPAN("\xcc\x01\xff\xc3\xc4\x01x\x91\x90\x92\x01"), bytes;
	uint64_t number;
	int64_t negative;
	bool is_true;

	(void)state;
	assert_true(mp_next_u64(&rest, &number) && number == 1);
	assert_true(mp_next_i64(&rest, &negative) && negative == -1);
	assert_true(mp_next_bool(&rest, &is_true) && is_true);
	assert_true(mp_next_bin(&rest, &bytes) && span_equal_string(bytes, "x"));
	assert_true(span_equal(mp_next(&rest), SPAN("\x91\x90")));
	assert_int_equal(mp_next(&rest).size, 0); /* an incomplete array remains */
	assert_false(mp_next_u64(&rest, &number));
	rest = SPAN("\xff");
	assert_false(mp_next_u64(&rest, &number));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(invalid_and_incomplete_values_are_not_unpacked),
		cmocka_unit_test(a_value_that_is_nested_too_deeply_is_not_unpacked),
		cmocka_unit_test(trees_of_every_size_up_to_the_limit_are_unpacked),
		cmocka_unit_test(the_scanner_counts_values_exactly_however_they_arrive),
		cmocka_unit_test(the_last_value_of_a_key_counts_and_nil_is_absent),
		cmocka_unit_test(an_empty_string_is_not_absent),
		cmocka_unit_test(a_value_in_a_map_keeps_its_encoding),
		cmocka_unit_test(a_sequence_is_read_one_value_at_a_time),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
