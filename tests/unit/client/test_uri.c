#include "client/c/uri.h"
#include "tests/unit/unit.h"
#include <errno.h>
#include <stdio.h>
#include <string.h>

static void addresses_are_taken_in_order(void **state)
{
	struct uri uri;
	struct error error;

	(void)state;
	assert_int_equal(uri_parse("annal://a:1,[::1]:2,10.0.0.3:3", &uri, &error), 0);
	assert_int_equal(uri.count, 3);
	assert_string_equal(uri.addresses[0].host, "a");
	assert_string_equal(uri.addresses[1].host, "::1");
	assert_int_equal(uri.addresses[2].port, 3);
	assert_int_equal(uri.timeout_ms, 5000);
	assert_int_equal(uri.read_from, URI_READ_FROM_LEADER);
	assert_true(uri.session && uri.follow);
}

static void blanks_and_quotes_around_it_are_no_part_of_it(void **state)
{
	static const char *const texts[] = {
		" annal://a:1, b:2\n",
		"\"annal://a:1,b:2\"",
		"' annal://a:1 ,\tb:2?session=on'\r\n",
	};
	struct uri uri;
	struct error error;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		assert_int_equal(uri_parse(texts[i], &uri, &error), 0);
		assert_int_equal(uri.count, 2);
		assert_string_equal(uri.addresses[0].host, "a");
		assert_string_equal(uri.addresses[1].host, "b");
	}
	assert_int_equal(uri_parse("\"annal://a:1", &uri, &error), -EINVAL);
	assert_int_equal(uri_parse("'", &uri, &error), -EINVAL);
}

static void options_are_taken(void **state)
{
	struct uri uri;
	struct error error;

	(void)state;
	assert_int_equal(
		uri_parse("ANNAL://localhost:1/?timeout_ms=77&read_from=follower&session=off"
			  "&follow=off&client=my%20app&user=u&password=%26%3d&token=t",
			  &uri, &error),
		0);
	assert_int_equal(uri.timeout_ms, 77);
	assert_int_equal(uri.read_from, URI_READ_FROM_FOLLOWER);
	assert_false(uri.session || uri.follow);
	assert_string_equal(uri.client, "my app");
	assert_string_equal(uri.user, "u");
	assert_string_equal(uri.password, "&=");
	assert_string_equal(uri.token, "t");
}

static void what_is_no_url_is_refused_with_the_reason(void **state)
{
	static const char *const cases[][2] = {
		{"", "annal://HOST:PORT"},
		{"http://h:1", "annal://HOST:PORT"},
		{"https://h:1", "or annals:// for TLS"},
		{"annal:/h:1", "annal://HOST:PORT"},
		{"annal://", "no HOST:PORT"},
		{"annal:///?session=on", "no HOST:PORT"},
		{"annal://h", "the port is missing"},
		{"annal://h:0", "the port must be"},
		{"annal://h:1,", "the port is missing"},
		{"annal://h:1,,h:2", "the port is missing"},
		{"annal://h:99999", "the port is not a number"},
		{"annal://h:1/path", "'/path'"},
		{"annal://h:1?nonsense=1", "unknown option 'nonsense'"},
		{"annal://h:1?session", "has no value"},
		{"annal://h:1?session=maybe", "on or off"},
		{"annal://h:1?follow=1", "on or off"},
		{"annal://h:1?read_from=moon", "leader, follower or any"},
		{"annal://h:1?timeout_ms=0", "from 1 to 3600000"},
		{"annal://h:1?timeout_ms=3600001", "from 1 to 3600000"},
		{"annal://h:1?timeout_ms=-1", "from 1 to 3600000"},
		{"annal://h:1?timeout_ms=5s", "from 1 to 3600000"},
		{"annal://h:1?client=%4", "two hexadecimal digits"},
		{"annal://h:1?client=%zz", "two hexadecimal digits"},
		{"annal://h:1?client=a%00b", "two hexadecimal digits"},
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct uri uri = {.count = 7};
		struct error error;

		assert_int_not_equal(uri_parse(cases[i][0], &uri, &error), 0);
		if (strstr(error.message, cases[i][1]) == NULL)
			fail_msg("%s gives: %s", cases[i][0], error.message);
		assert_int_equal(uri.count, 7); /* untouched */
	}
}

static void errors_show_no_secrets(void **state)
{
	static const char *const cases[] = {
		"https://SECRET@db1:7001",
		"SECRET@db1:7001?session=on",
		"https://anna:SECRET?x@db1:7001",
		"annals://anna:SECRET/SECRET@db1:7001",
		"annals://anna:7/SECRET@db1:7001",
		"annals://anna:7?SECRET@db1:7001?ca=x",
		"annals://anna:7@SECRET/SECRET@db1:7001",
		"annals://anna:7@SECRET?SECRET@db1:7001",
		"annal://SECRET@db1:7001",
		"annal://anna:SECRET@127.0.0.1:1,db1:7001",
		"annals://SECRET@db1",
		"annals://SEC%RET@db1:7001",
		"annals://db1:7001?password=SECRET%",
		"annals://anna:SECRET?x=1@db1:7001",
		"annals://anna:7?SECRET=1@db1:7001",
		"annals://anna:a@SECRET?x=1@db1:7001",
		"https://anna:a@SECRET?x@db1:7001",
		"annals://db1:7001?password=a&SECRET",
		"annals://db1:7001?token=a&SECRET=1",
		"annal://db1:7001&token=SECRET",
		"annals://db1:7001?timeout_ms=5;password=SECRET",
		"annals://db1:7001?follow=off?token=SECRET",
		"annals://db1:7001?password:SECRET",
		"annals://anna:SECRET",
		"annals://SECRET",
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct uri uri;
		struct error error;

		assert_int_not_equal(uri_parse(cases[i], &uri, &error), 0);
		if (strstr(error.message, "SECRET") != NULL)
			fail_msg("%s gives: %s", cases[i], error.message);
	}
	struct uri uri;
	struct error error;

	assert_int_equal(uri_parse("annal://SECRET@127.0.0.1:7001,[::1]:2", &uri, &error), 0);
	assert_int_equal(uri_parse("annals://SECRET@db1:7001", &uri, &error), 0);
}

static void too_much_is_refused(void **state)
{
	char text[8192] = "annal://h:1";
	struct uri uri;
	struct error error;

	(void)state;
	for (int i = 0; i < ANNAL_NODES_MAX; i++)
		snprintf(text + strlen(text), sizeof text - strlen(text), ",h:%d", i + 2);
	assert_int_not_equal(uri_parse(text, &uri, &error), 0);
	assert_non_null(strstr(error.message, "the maximum is 32"));
	memset(text, 'x', 2000);
	memcpy(text, "annal://", 8);
	strcpy(text + 2000, ":1");
	assert_int_not_equal(uri_parse(text, &uri, &error), 0);
	memcpy(text, "annal://h:1?client=", 19);
	assert_int_not_equal(uri_parse(text, &uri, &error), 0);
	assert_non_null(strstr(error.message, "longer than"));
}

static void every_valid_password_fits_even_if_it_is_percent_encoded(void **state)
{
	static const char *const forms[][2] = {{"annals://anna:", "@h:1"},
					       {"annals://h:1?user=anna&password=", ""}};

	(void)state;
	for (size_t form = 0; form < COUNT_OF(forms); form++) {
		for (size_t size = LIMIT_PASSWORD_BYTES - 1; size <= LIMIT_PASSWORD_BYTES + 1;
		     size++) {
			char encoded[4096] = "", text[8192];
			bool fits = size <= LIMIT_PASSWORD_BYTES;
			struct uri uri = {0};
			struct error error;

			for (size_t i = 0; i < size; i++)
				memcpy(encoded + 3 * i, "%2F", sizeof "%2F");
			snprintf(text, sizeof text, "%s%s%s", forms[form][0], encoded,
				 forms[form][1]);
			assert_int_equal(uri_parse(text, &uri, &error) == 0, fits);
			assert_int_equal(strspn(uri.password, "/"), fits ? size : 0);
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(addresses_are_taken_in_order),
		cmocka_unit_test(blanks_and_quotes_around_it_are_no_part_of_it),
		cmocka_unit_test(options_are_taken),
		cmocka_unit_test(what_is_no_url_is_refused_with_the_reason),
		cmocka_unit_test(errors_show_no_secrets),
		cmocka_unit_test(too_much_is_refused),
		cmocka_unit_test(every_valid_password_fits_even_if_it_is_percent_encoded),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
