/* What JSON is according to RFC 8259, compared with what jansson accepts. */
#include "base/json/plain.h"
#include "base/json/scan.h"
#include "base/text.h"
#include "tests/unit/unit.h"

#include <jansson.h>
#include <stdlib.h>

static bool is_json(const char *text, size_t size)
{
	struct span exact = unit_exact(text, size);
	bool json = scan_is_json(exact);

	unit_free_exact(exact);
	return json;
}

static void json_is_what_the_grammar_says(void **state)
{
	static const char *const good[] = {
		"0",      "-0.0e-1", "1E+9",        "1e999",       "18446744073709551616",
		"\"\"",   "\"/\"",   "\"\\ud83d\"", "\"\\u0000\"", "\"\x7f\"",
		" [ ] ",  "{}\r\n",  "[{},[1,2]]",  "{\"\":{}}",   "{\"a\":1,\"a\":2}",
		"\ttrue", "null",
	};
	static const char *const bad[] = {
		"",          "01",        "+1",
		".5",        "1.",        "1e",
		"- 1",       "\"",        "\"\\x\"",
		"\"\\u12\"", "\"\t\"",    "'a'",
		"[1,]",      "[1 2]",     "{a:1}",
		"{\"a\"}",   "{\"a\":}",  "{\"a\":1,}",
		"[",         "]",         "{]",
		"truE",      "nul",       "NaN",
		"1 2",       "\"\xff\"",  "\357\273\2771",
		"[1]//",     "{\"a\" 1}", "\f1",
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(good); i++)
		if (!is_json(good[i], strlen(good[i])))
			fail_msg("%s is JSON", good[i]);
	for (size_t i = 0; i < COUNT_OF(bad); i++)
		if (is_json(bad[i], strlen(bad[i])))
			fail_msg("%s is no JSON", bad[i]);
}

static void depth_is_bounded_and_costs_no_stack(void **state)
{
	size_t size = 2 * (SCAN_DEPTH_MAX + SCAN_DEPTH_MORE + 1);
	char *text = malloc(size);

	(void)state;
	assert_non_null(text);
	for (size_t depth = 1; depth <= size / 2; depth += depth < SCAN_DEPTH_MAX - 1 ? 4369 : 1) {
		memset(text, '[', depth);
		memset(text + depth, ']', depth);
		assert_true(is_json(text, 2 * depth) == (depth <= SCAN_DEPTH_MAX));
	}
	free(text);
}

/* Larger than a double, or half of a pair: JSON, and nothing that jansson could build. */
static bool is_beyond_jansson(const json_error_t *error)
{
	return strstr(error->text, "overflow") != NULL || strstr(error->text, "too big") != NULL ||
	       strstr(error->text, "too small") != NULL ||
	       strstr(error->text, "invalid Unicode") != NULL;
}

static void changed_texts_are_judged_as_jansson_does(void **state)
{
	static const char sample[] =
		" {\"a\": [1.5e3, -0, true, \"\\u00e4\\n\"], \"b\": {\"c\": null}} ";
	static const char bytes[] = "{}[]:,\"\\u0 1e.-+a\n\x01";
	size_t json = 0;

	(void)state;
	srand(1);
	for (int round = 0; round < 200000; round++) {
		char text[sizeof sample];
		size_t size = sizeof sample - 1;
		json_error_t error;

		memcpy(text, sample, sizeof text);
		for (int changes = rand() % 3; changes >= 0; changes--)
			text[(size_t)rand() % size] = bytes[(size_t)rand() % (sizeof bytes - 1)];
		json_t *built = json_loadb(text, size, JSON_DECODE_ANY | JSON_ALLOW_NUL, &error);
		bool good = scan_is_json(span_of(text, size));

		if (good != (built != NULL) && !(good && is_beyond_jansson(&error)))
			fail_msg("%s: %s", text, built != NULL ? "is JSON" : error.text);
		json += good;
		json_decref(built);
	}
	assert_true(json > 10000);
}

static void strings_say_what_their_escapes_mean(void **state)
{
	static const char *const cases[][2] = {
		{"plain", "plain"},
		{"\\\"\\\\\\/\\b\\f\\n\\r\\t", "\"\\/\b\f\n\r\t"},
		{"\\u00e4\\u20AC", "\xc3\xa4\xe2\x82\xac"},
		{"a\\ud83d\\ude00b", "a\xf0\x9f\x98\x80"
				     "b"},
		{"\\ud83d", NULL},
		{"\\ude00", NULL},
		{"\\ud83dx\\ude00", NULL},
		{"\\ud83d\\u0041", NULL},
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buffer text;

		buffer_init(&text);
		bool good = scan_unescape(span_of_string(cases[i][0]), &text);

		assert_true(good == (cases[i][1] != NULL));
		if (good)
			assert_true(span_equal_string(buffer_span(&text), cases[i][1]));
		buffer_close(&text);
	}
}

static void the_plain_part_ends_at_each_special_byte(void **state)
{
	uint8_t text[19];

	(void)state;
	for (unsigned byte = 0; byte < 256; byte++)
		for (size_t place = 0; place < 3 * sizeof text; place++) {
			bool is_plain = byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\';
			size_t at = place % sizeof text;

			memset(text, " #~"[place / sizeof text], sizeof text);
			text[at] = (uint8_t)byte;
			assert_int_equal(json_skip_plain(text, text + sizeof text) - text,
					 is_plain ? sizeof text : at);
		}
}

static void an_empty_array_counts_as_a_level(void **state)
{
	(void)state;
	assert_true(scan_is_shallow_json(span_of_string("[{\"[[\":[]},[]]"), 3));
	assert_false(scan_is_shallow_json(span_of_string("[{\"a\":[]}]"), 2));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(json_is_what_the_grammar_says),
		cmocka_unit_test(depth_is_bounded_and_costs_no_stack),
		cmocka_unit_test(changed_texts_are_judged_as_jansson_does),
		cmocka_unit_test(strings_say_what_their_escapes_mean),
		cmocka_unit_test(the_plain_part_ends_at_each_special_byte),
		cmocka_unit_test(an_empty_array_counts_as_a_level),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
