/* The JSON writer's shortcuts give the same text as the C library. */
#include "base/json/plain.h"
#include "base/json/write.h"
#include "tests/unit/unit.h"

#include <inttypes.h>
#include <stdio.h>

static void check_number(uint64_t number)
{
	struct buffer found = {0};
	char expected[24];

	json_write_u64(&found, number);
	assert_int_equal(found.size, snprintf(expected, sizeof expected, "%" PRIu64, number));
	assert_memory_equal(found.data, expected, found.size);
	buffer_close(&found);
}

static void numbers_have_their_decimal_digits(void **)
{
	for (uint64_t number = 0; number < 10000; number++)
		check_number(number * 10001);
	for (uint64_t power = 1, digits = 1; digits <= 20; power *= 10, digits++) {
		check_number(power - 1);
		check_number(power);
		check_number(power + 1);
	}
	check_number(UINT64_MAX);
}

static void the_first_special_byte_is_found_at_every_offset(void **)
{
	static const uint8_t specials[] = {0, 0x1f, '"', '\\', 0x7f, 0x80, 0xff};
	uint8_t text[26];

	for (size_t size = 0; size < sizeof text; size++)
		for (size_t at = 0; at <= size; at++)
			for (size_t i = 0; i < sizeof specials; i++) {
				memset(text, i % 2 == 0 ? ' ' : '~', sizeof text);
				text[at] = specials[i];
				assert_ptr_equal(json_skip_plain(text, text + size), text + at);
			}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(numbers_have_their_decimal_digits),
		cmocka_unit_test(the_first_special_byte_is_found_at_every_offset),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
