/* The trusted-proxies setting and the X-Forwarded-For header. */
#include "tests/unit/unit.h"

#include "node/core/proxies.h"
#include <errno.h>
#include <stdio.h>

static struct proxies proxies;

static int parse(const char *list)
{
	char text[SETTING_TEXT_BYTES];
	struct error error;

	snprintf(text, sizeof text, "%s", list);
	return proxies_parse(&proxies, text, &error);
}

static void only_listed_peers_are_trusted(void **state)
{
	(void)state;
	assert_int_equal(parse(""), 0);
	assert_false(proxies_include(&proxies, "127.0.0.1:5"));
	assert_int_equal(parse("10.0.16.0/20 , ::1,fc00::/7"), 0);
	assert_false(proxies_include(&proxies, "10.0.15.255:5"));
	assert_true(proxies_include(&proxies, "10.0.16.0:5"));
	assert_true(proxies_include(&proxies, "[::ffff:10.0.31.255]:5"));
	assert_false(proxies_include(&proxies, "10.0.32.0:5"));
	assert_true(proxies_include(&proxies, "[::1]:5"));
	assert_false(proxies_include(&proxies, "[::1:5]:5"));
	assert_true(proxies_include(&proxies, "[fdff::1]:5"));
	assert_false(proxies_include(&proxies, "unknown"));
	assert_int_equal(parse("0.0.0.0/0"), 0);
	assert_true(proxies_include(&proxies, "192.0.2.1:5"));
	assert_false(proxies_include(&proxies, "[::1]:5"));
}

static void invalid_ranges_are_rejected(void **state)
{
	static const char *const lists[] = {
		"proxy.example",    "*",           "10.0.0.1:80", "10.0.0.5/8",
		"0.0.0.0/",         "10.0.0.0/33", "::/129",      "::/-1",
		"::/4294967296",    "/8",          "::1 ::2",     "::1,,::2",
		"::ffff:10.0.0.0/8"};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(lists); i++)
		assert_int_equal(parse(lists[i]), -EINVAL);
}

static void the_longest_list_fits(void **state)
{
	char text[SETTING_TEXT_BYTES] = "";

	(void)state;
	for (size_t i = 0; i + 1 < sizeof text; i++)
		text[i] = "::,"[i % 3];
	assert_int_equal(parse(text), 0);
	assert_int_equal(proxies.count, COUNT_OF(proxies.ranges));
}

static void the_client_is_the_rightmost_untrusted_address(void **state)
{
	static const char *const cases[][2] = {
		{"192.0.2.9, 192.0.2.1 ,\t10.0.0.1:80", "192.0.2.1:0"},
		{"10.0.0.2, 10.0.0.1", "10.0.0.2:0"},
		{"unknown,,192.0.2.1:4711", "192.0.2.1:0"},
		{"192.0.2.9, unknown, 10.0.0.1", "10.0.0.1:0"},
		{"::ffff:192.0.2.1, [::FFFF:a00:1]", "192.0.2.1:0"},
		{"2001:DB8:0::1:80", "[2001:db8::1:80]:0"},
		{"[2001:db8::1]:80", "[2001:db8::1]:0"},
		{"192.0.2.9, unknown", ""},
		{"192.0.2.9,", ""},
		{"192.0.2.9:", ""},
		{"192.0.2.9:65536", ""},
		{"[::1", ""},
		{"[::1]x", ""},
		{"[]:1", ""},
		{"1111:1111:1111:1111:1111:1111:1111:1111:1111:1111", ""},
		{"", ""},
	};

	(void)state;
	assert_int_equal(parse("10.0.0.0/8"), 0);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		char client[PROXIES_CLIENT_BYTES] = "";

		proxies_find_client(&proxies, span_of_string(cases[i][0]), client);
		assert_string_equal(client, cases[i][1]);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_listed_peers_are_trusted),
		cmocka_unit_test(invalid_ranges_are_rejected),
		cmocka_unit_test(the_longest_list_fits),
		cmocka_unit_test(the_client_is_the_rightmost_untrusted_address),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
