/* Queries as they are typed. */
#include "client/c/wire.h"
#include "client/tool/shared/json.h"
#include "client/tool/shared/query.h"
#include "client/tool/shared/tool.h"
#include "tests/unit/unit.h"
#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* As the protocol has it. */
static void assert_means(struct tool_query *query, const char *text, const char *expected)
{
	struct annal_query built;
	struct buffer bytes;
	struct error error;

	if (tool_query_build(query, &built, &error) != 0)
		fail_msg("%s: %s", text, error.message);
	buffer_init(&bytes);
	wire_write_query(&bytes, &built);
	json_t *value = tool_json_from_msgpack(buffer_span(&bytes));
	char *json = json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY);

	if (strcmp(json, expected) != 0)
		fail_msg("%s: %s instead of %s", text, json, expected);
	free(json);
	json_decref(value);
	buffer_close(&bytes);
}

static void a_query_is_understood(void **state)
{
	static const char *const cases[][2] = {
		{"all", "\"all\""},
		{" all ", "\"all\""},
		{"type=A", "[{\"types\":[\"A\"]}]"},
		{"type=A,B", "[{\"types\":[\"A\",\"B\"]}]"},
		{"tag=x tag=y", "[{\"tags\":[\"x\",\"y\"]}]"},
		{"tag=x type=A tag=y", "[{\"types\":[\"A\"],\"tags\":[\"x\",\"y\"]}]"},
		{"type=A,B tag=x category=Order; tag=y",
		 "[{\"types\":[\"A\",\"B\"],\"tags\":[\"x\"],\"categories\":[\"Order\"]},"
		 "{\"tags\":[\"y\"]}]"},
		{"stream=S-1,S-2;prefix=S", "[{\"streams\":[\"S-1\",\"S-2\"]},"
					    "{\"stream_prefix\":\"S\"}]"},
		{"prefix=a,b tag=x", "[{\"tags\":[\"x\"],\"stream_prefix\":\"a\"},"
				     "{\"tags\":[\"x\"],\"stream_prefix\":\"b\"}]"},
		{"tag='a=b:c/d'", "[{\"tags\":[\"a=b:c/d\"]}]"},
		{"type='Taken' tag='seat:7'", "[{\"types\":[\"Taken\"],\"tags\":[\"seat:7\"]}]"},
		{"type = A , B tag= x", "[{\"types\":[\"A\",\"B\"],\"tags\":[\"x\"]}]"},
		{"tag=O'Brien", "[{\"tags\":[\"O'Brien\"]}]"},
		{"tag=O’Brien", "[{\"tags\":[\"O’Brien\"]}]"},
		{"tag=\"x\xc2\xa0\"", "[{\"tags\":[\"x\xc2\xa0\"]}]"},
		{"tag=a\\=b", "[{\"tags\":[\"a=b\"]}]"},
		{"tag=\"a b,c;d\\\"e\\\\\",f", "[{\"tags\":[\"a b,c;d\\\"e\\\\\",\"f\"]}]"},
		{"tag=a\\ b\\,c\\;d", "[{\"tags\":[\"a b,c;d\"]}]"},
		{"tag=x\"y z\"w", "[{\"tags\":[\"xy zw\"]}]"},
		{"\ttype=A\n;\n tag=\xc3\xa4 ", "[{\"types\":[\"A\"]},{\"tags\":[\"\xc3\xa4\"]}]"},
		{"type=all", "[{\"types\":[\"all\"]}]"},
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct tool_query *query = tool_query_new();
		struct span exact = unit_exact(cases[i][0], strlen(cases[i][0]) + 1);
		struct error error;

		if (tool_query_parse(query, (const char *)exact.data, &error) != 0)
			fail_msg("%s: %s", cases[i][0], error.message);
		unit_free_exact(exact); /* it keeps what it needs */
		assert_means(query, cases[i][0], cases[i][1]);
		assert_false(tool_query_is_empty(query));
		tool_query_free(query);
	}
}

static void what_is_no_query_is_told_with_its_place(void **state)
{
	static const char *const cases[][2] = {
		{"", "at character 1 (near ''): expected an item"},
		{"  ", "at character 3"},
		{"typ=A", "at character 1 (near 'typ=A'): expected type=, tag="},
		{"type", "`=` and a value"},
		{"type A", "`=` and a value"},
		{"type=", "at character 6 (near ''): expected a value"},
		{"type=A,", "at character 8 (near ''): expected a value"},
		{"type=,A", "at character 6 (near ',A'): expected a value"},
		{"type=A;", "at character 8 (near ''): expected an item"},
		{"type=A;;tag=x", "at character 8 (near ';tag=x'): expected an item"},
		{"tag=a=b", "at character 6 (near '=b'): a value that contains this"},
		{"type=A,tag=x", "at character 11 (near '=x'): a value that contains this"},
		{"type=(A|B)", "must be in quotes"},
		{"prefix=Order-*", "must be in quotes"},
		{"tag=\xe2\x80\x9cx\xe2\x80\x9d", "must be in quotes"},
		{"tag=«x»", "must be in quotes"},
		{"tag=‘x’", "must be in quotes"},
		{"tag=`x`", "must be in quotes"},
		{"tag=x\xc2\xa0", "at character 6 (near '\xc2\xa0'): found a non-ASCII space"},
		{"tag=\xe2\x80\x8bx", "a non-ASCII space"},
		{"type=A B", "at character 8 (near 'B'): expected type=, tag="},
		{"tag=\"a b", "at character 5 (near '\"a b'): the closing quote"},
		{"tag=\"a\\", "the closing quote"},
		{"tag=\"\"", "expected a value"},
		{"tag=a\\", "after the backslash"},
		{"all; tag=x", "at character 1 (near 'all; tag=x'): expected type=, tag="},
		{"tags=x", "type=, tag="},
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct tool_query *query = tool_query_new();
		struct span exact = unit_exact(cases[i][0], strlen(cases[i][0]) + 1);
		struct error error;

		assert_int_equal(tool_query_parse(query, (const char *)exact.data, &error),
				 -EINVAL);
		if (strstr(error.message, cases[i][1]) == NULL)
			fail_msg("%s: %s", cases[i][0], error.message);
		unit_free_exact(exact);
		tool_query_free(query);
	}
}

static void note_name(void *arg, const char *name)
{
	char *names = arg;

	strcat(strcat(names, "["), name);
	strcat(names, "]");
}

static void a_list_of_names_is_read_as_values_are(void **state)
{
	static const char *const cases[][2] = {
		{"a:1,b:2", "[a:1][b:2]"},
		{"a:1, b:2", "[a:1][b:2]"},
		{" a ,'b' , \"c,d\" ", "[a][b][c,d]"},
		{"two words", "[two words]"},
		{"a,,b", NULL},
		{"", NULL},
		{"a,", NULL},
		{"tag=a", NULL},
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		char list[64], names[64] = "";
		struct error error;

		strcpy(list, cases[i][0]);
		int status = query_text_parse_list(list, note_name, names, &error);

		assert_int_equal(status, cases[i][1] != NULL ? 0 : -EINVAL);
		if (status == 0)
			assert_string_equal(names, cases[i][1]);
	}
}

static void options_make_one_item(void **state)
{
	struct tool_query *query = tool_query_new();
	struct error error;

	(void)state;
	assert_true(tool_query_is_empty(query));
	assert_means(query, "nothing", "\"all\"");
	assert_int_equal(tool_query_add(query, TOOL_QUERY_TAG, "a,b; c", &error), 0);
	assert_int_equal(tool_query_add(query, TOOL_QUERY_PREFIX, "P", &error), 0);
	assert_int_equal(tool_query_add(query, TOOL_QUERY_TYPE, "A", &error), 0);
	assert_int_equal(tool_query_add(query, TOOL_QUERY_TAG, "d", &error), 0);
	assert_means(query, "options",
		     "[{\"types\":[\"A\"],\"tags\":[\"a,b; c\",\"d\"],"
		     "\"stream_prefix\":\"P\"}]");
	assert_int_equal(tool_query_add(query, TOOL_QUERY_PREFIX, "Q", &error), 0);
	assert_means(query, "options",
		     "[{\"types\":[\"A\"],\"tags\":[\"a,b; c\",\"d\"],\"stream_prefix\":\"P\"},"
		     "{\"types\":[\"A\"],\"tags\":[\"a,b; c\",\"d\"],\"stream_prefix\":\"Q\"}]");
	assert_int_equal(tool_query_add(query, TOOL_QUERY_TYPE, "", &error), -EINVAL);
	assert_non_null(strstr(error.message, "type filter is empty"));
	tool_query_free(query);
}

static void too_much_is_refused(void **state)
{
	struct tool_query *query = tool_query_new();
	struct annal_query built;
	struct buffer text;
	struct error error;

	(void)state;
	buffer_init(&text);
	for (unsigned i = 0; i <= LIMIT_QUERY_ITEMS; i++)
		buffer_append_span(&text, span_of_string(i > 0 ? ";tag=x" : "tag=x"));
	buffer_append(&text, "", 1);
	assert_int_equal(tool_query_parse(query, (const char *)text.data, &error), -EINVAL);
	assert_non_null(strstr(error.message, "64 items"));
	tool_query_free(query);

	query = tool_query_new();
	for (unsigned i = 0; i < LIMIT_QUERY_NAMES; i++)
		assert_int_equal(tool_query_add(query, TOOL_QUERY_PREFIX, "P", &error), 0);
	assert_int_equal(tool_query_add(query, TOOL_QUERY_PREFIX, "P", &error), -EINVAL);
	assert_non_null(strstr(error.message, "the maximum is 1024"));
	assert_int_equal(tool_query_build(query, &built, &error), -EINVAL);
	assert_non_null(strstr(error.message, "at most 64 items"));
	tool_query_free(query);
	buffer_close(&text);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_query_is_understood),
		cmocka_unit_test(what_is_no_query_is_told_with_its_place),
		cmocka_unit_test(a_list_of_names_is_read_as_values_are),
		cmocka_unit_test(options_make_one_item),
		cmocka_unit_test(too_much_is_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
