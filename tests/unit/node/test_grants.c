/* Grants: what is taken, what they allow, and that a narrowed query matches exactly what may be read. */
#include "tests/unit/unit.h"

#include "node/access/grants.h"
#include "tests/unit/node/notation.h"

#include <stdio.h>

static int parse(struct grants *grants, const char *text, struct error *error)
{
	struct buffer raw = {0};

	notation_append(&raw, text);
	int rc = grants_parse(grants, buffer_span(&raw), error);

	buffer_close(&raw);
	return rc;
}

/* ---- texts ---- */

static const struct {
	const char *text, *says;
} bad[] = {
	{"nil", "array of strings"},
	{"'reader:*'", "array of strings"},
	{"[3]", "array of strings"},
	{"['']", "must begin with one of"},
	{"['read']", "requires a scope"},
	{"['read:']", "empty scope"},
	{"['reads:*']", "'reads:*' must begin with one of"},
	{"['reader:*', 'admin:*']", "'admin:*' does not take a scope"},
	{"['users:anna']", "does not take a scope"},
	{"['read:$audit']", "system stream"},
	{"['read:$*']", "system stream"},
	{"['read:Or*er']", "before its end"},
	{"['read:**']", "before its end"},
	{"['read:\\xff']", "array of strings"},
};

static void what_is_no_grant_is_refused(void **state)
{
	struct grants grants;
	struct error error;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(bad); i++) {
		assert_int_not_equal(parse(&grants, bad[i].text, &error), 0);
		if (strstr(error.message, bad[i].says) == NULL)
			fail_msg("%s: %s", bad[i].text, error.message);
	}
}

static void there_are_at_most_64(void **state)
{
	struct buffer raw = {0};
	struct grants grants;
	struct error error;

	(void)state;
	for (uint32_t count = LIMIT_GRANTS; count <= LIMIT_GRANTS + 1; count++) {
		buffer_clear(&raw);
		mp_write_array(&raw, count);
		for (uint32_t i = 0; i < count; i++)
			mp_write_string(&raw, "read:a");
		int rc = grants_parse(&grants, buffer_span(&raw), &error);

		assert_int_equal(rc == 0, count == LIMIT_GRANTS);
		grants_close(&grants);
	}
	buffer_close(&raw);
}

/* ---- names ---- */

static const struct {
	const char *grants;
	enum method_needs verb;
	const char *name;
	bool allowed;
} names[] = {
	{"[]", NEEDS_READ, "Order-1", false},
	{"['read:Order-1']", NEEDS_READ, "Order-1", true},
	{"['read:Order-1']", NEEDS_READ, "Order-10", false},
	{"['read:Order-1']", NEEDS_APPEND, "Order-1", false},
	{"['read:Order-*']", NEEDS_READ, "Order-1", true},
	{"['read:Order-*']", NEEDS_READ, "Order", true},
	{"['read:Order-*']", NEEDS_READ, "Orders-1", false},
	{"['read:Order-1*']", NEEDS_READ, "Order-1", true},
	{"['read:Order-1*']", NEEDS_READ, "Order", false},
	{"['read:a-b-*']", NEEDS_READ, "a-b", false},
	{"['read:*']", NEEDS_READ, "x", true},
	{"['read:*']", NEEDS_READ, "$audit", false},
	{"['reader:*', 'operator']", NEEDS_READ, "$user-a", false},
	{"['users']", NEEDS_READ, "$audit", true},
	{"['users']", NEEDS_READ, "x", false},
	{"['writer:a-*', 'reader:b-*']", NEEDS_APPEND, "b-1", false},
	{"['writer:a-*', 'reader:b-*']", NEEDS_SNAPSHOT, "a-1", true},
	{"['writer:a-*', 'reader:b-*']", NEEDS_CHECKPOINT, "a-1", true},
	{"['writer:a-*']", NEEDS_DELETE, "a-1", false},
	{"['writer:a-*']", NEEDS_ERASE, "a-1", false},
	{"['admin']", NEEDS_ERASE, "a-1", true},
	{"['operator']", NEEDS_READ, "a-1", false},
};

static void a_name_is_allowed_by_its_scope(void **state)
{
	struct grants grants;
	struct error error;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(names); i++) {
		assert_int_equal(parse(&grants, names[i].grants, &error), 0);
		if (grants_allow(&grants, names[i].verb, span_of_string(names[i].name)) !=
		    names[i].allowed)
			fail_msg("%s, verb %d, '%s'", names[i].grants, (int)names[i].verb,
				 names[i].name);
		grants_close(&grants);
	}
}

/* ---- queries: against every record of a small world ---- */

static const char *const streams[] = {"a",   "a-1", "a-12", "a-2",   "b",     "b-1", "ab", "ab-1",
				      "c-1", "c",   "-x",   "a-1-2", "t/1-a", "t/2", "t"};
static const char *const scopes[] = {"*",   "a*",  "a-*", "a-1*", "a-1", "b", "b-*",
				     "ab*", "c-1", "-*",  "t/*",  "t*",  "z", "t/1-*"};
static const char *const prefixes[] = {"a", "a-", "a-1", "b", "t/", "-", "c-1"};
static const char *const categories[] = {"a", "ab", "b", "c", "t", "t/1", "z"};

#define PICK(list, random) list[unit_random(random) % COUNT_OF(list)]

static void draw_grants(struct grants *grants, uint64_t *random)
{
	static const char *const words[] = {"read", "reader", "writer", "append"};
	uint32_t count = (uint32_t)(unit_random(random) % 4);
	struct buffer raw = {0};
	struct error error;
	char text[64];

	mp_write_array(&raw, count);
	for (uint32_t i = 0; i < count; i++) {
		snprintf(text, sizeof text, "%s:%s", PICK(words, random), PICK(scopes, random));
		mp_write_string(&raw, text);
	}
	assert_int_equal(grants_parse(grants, buffer_span(&raw), &error), 0);
	buffer_close(&raw);
}

static void draw_item(struct query *query, uint64_t *random)
{
	uint64_t parts = unit_random(random) % 15 + 1;

	query_add_item(query);
	if ((parts & 1) != 0)
		query_add_name(query, QUERY_TYPES, span_of_string("T"));
	for (uint64_t i = unit_random(random) % 2; (parts & 2) != 0 && i < 2; i++)
		query_add_name(query, QUERY_CATEGORIES, span_of_string(PICK(categories, random)));
	for (uint64_t i = unit_random(random) % 2; (parts & 4) != 0 && i < 2; i++)
		query_add_name(query, QUERY_STREAMS, span_of_string(PICK(streams, random)));
	if ((parts & 8) != 0)
		query_set_prefix(query, span_of_string(PICK(prefixes, random)));
}

struct tally {
	uint32_t results[NARROWING_TOO_WIDE + 1];
};

static void compare(const struct grants *grants, const struct query *query, struct tally *tally)
{
	struct query left;
	bool readable = false;

	query_init(&left);
	enum narrowing narrowing = grants_narrow(grants, query, &left);

	tally->results[narrowing]++;
	for (size_t i = 0; i < 2 * COUNT_OF(streams); i++) {
		struct record record = {.stream = span_of_string(streams[i / 2]),
					.type = span_of_string(i % 2 == 0 ? "T" : "U")};
		bool asked = query_matches(query, &record);
		bool allowed = grants_allow(grants, NEEDS_READ, record.stream);
		bool found = narrowing == NARROWING_NONE       ? asked
			     : narrowing == NARROWING_NARROWED ? query_matches(&left, &record)
							       : false;

		readable |= asked && allowed;
		if (found != (asked && allowed))
			fail_msg("'%s': found %d, asked %d, allowed %d, narrowing %d",
				 streams[i / 2], found, asked, allowed, (int)narrowing);
	}
	if (narrowing == NARROWING_NOTHING)
		assert_false(readable);
	query_close(&left);
}

static void a_narrowed_query_matches_what_may_be_read(void **state)
{
	struct tally tally = {0};
	uint64_t random = 7;
	struct grants grants;
	struct query query;

	(void)state;
	query_init(&query);
	for (uint32_t round = 0; round < unit_rounds(200000); round++) {
		draw_grants(&grants, &random);
		query_clear(&query);
		for (uint64_t items = unit_random(&random) % 3; items > 0; items--)
			draw_item(&query, &random);
		compare(&grants, &query, &tally);
		grants_close(&grants);
	}
	query_close(&query);
	for (int result = 0; result < NARROWING_TOO_WIDE; result++)
		assert_true(tally.results[result] > 100);
}

static void a_query_that_becomes_too_wide_is_told(void **state)
{
	struct buffer raw = {0};
	struct grants grants;
	struct query query, left;
	struct error error;
	char text[32];

	(void)state;
	mp_write_array(&raw, LIMIT_GRANTS);
	for (uint32_t i = 0; i < LIMIT_GRANTS; i++) {
		snprintf(text, sizeof text, "read:a%u-1*", i);
		mp_write_string(&raw, text);
	}
	assert_int_equal(grants_parse(&grants, buffer_span(&raw), &error), 0);
	query_init(&query);
	query_init(&left);
	assert_int_equal(grants_narrow(&grants, &query, &left), NARROWING_NARROWED);
	for (int i = 0; i < 2; i++) {
		query_add_item(&query);
		query_add_name(&query, QUERY_TYPES, span_of_string("T"));
	}
	query_clear(&left);
	assert_int_equal(grants_narrow(&grants, &query, &left), NARROWING_TOO_WIDE);
	query_close(&query);
	query_close(&left);
	grants_close(&grants);
	buffer_close(&raw);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(what_is_no_grant_is_refused),
		cmocka_unit_test(there_are_at_most_64),
		cmocka_unit_test(a_name_is_allowed_by_its_scope),
		cmocka_unit_test(a_narrowed_query_matches_what_may_be_read),
		cmocka_unit_test(a_query_that_becomes_too_wide_is_told),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
