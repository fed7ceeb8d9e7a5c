/* Decisions are made on all that there is, and anew when something else was there first. */
#include "tests/unit/client/idle_clock.h"
#include "tests/unit/client/peer.h"

#include "base/clock.h"

struct script {
	uint64_t stored; /* events, of one stream S; version n has position 10 n */
	int refusals; /* so many appends find an event that was not there when they were decided */
	uint64_t index; /* of the condition that they fail for */
	uint64_t after; /* that the last append expected: a position, or a version of S */
	int appends;
	uint64_t first_version; /* as the last page reports it */
};

static void answer_read(struct peer_request *request, const struct script *script)
{
	bool of_stream = peer_is(request, "read_stream");
	uint64_t from = peer_number(request, "from"), first = of_stream ? from : (from + 9) / 10;

	if (of_stream && script->stored == 0) {
		peer_error(request, "STREAM_NOT_FOUND", "stream", "S", 0);
		return;
	}
	/* One event a page. */
	bool end = first >= script->stored;

	peer_result(request);
	mp_write_map(request->out, 6);
	wire_write_number(request->out, "first_version", end ? script->first_version : 1);
	mp_write_string(request->out, "events");
	mp_write_array(request->out, first <= script->stored);
	if (first <= script->stored)
		peer_event(request->out, first * 10, first);
	wire_write_number(request->out, "next", of_stream ? first + 1 : (first + 1) * 10);
	mp_write_string(request->out, "end");
	mp_write_bool(request->out, end);
	wire_write_number(request->out, "head", script->stored * 10);
	wire_write_number(request->out, "version", script->stored);
}

/* The number behind a key, wherever it is in the request. */
static uint64_t find_number(struct span bytes, const char *key)
{
	const uint8_t *found = memmem(bytes.data, bytes.size, key, strlen(key));
	uint64_t number = UINT64_MAX;

	if (found == NULL)
		return number;
	found += strlen(key);
	struct mp_reader reader =
		mp_reader_of(span_of(found, (size_t)(bytes.data + bytes.size - found)));

	mp_read_u64(&reader, &number);
	return number;
}

static void refuse_for_version(struct peer_request *request, const struct script *script)
{
	mp_write_array(request->out, 4);
	mp_write_u64(request->out, 1);
	mp_write_u64(request->out, request->msgid);
	mp_write_map(request->out, 3);
	wire_write_text(request->out, "code", "WRONG_EXPECTED_VERSION");
	wire_write_text(request->out, "message", "as the script says");
	mp_write_string(request->out, "violations");
	mp_write_array(request->out, 1);
	mp_write_map(request->out, 2);
	wire_write_text(request->out, "stream", "S");
	wire_write_number(request->out, "actual", script->stored);
	mp_write_nil(request->out);
}

static void handle(struct peer_request *request)
{
	struct script *script = request->arg;

	if (!peer_is(request, "append")) {
		answer_read(request, script);
		return;
	}
	bool of_stream = peer_param(request, "condition").size == 0;

	script->appends++;
	script->after = find_number(request->params, of_stream ? "expected_version" : "after");
	if (script->refusals == 0) {
		peer_appended(request, 1000);
		return;
	}
	script->refusals--;
	script->stored++;
	if (of_stream)
		refuse_for_version(request, script);
	else
		peer_error(request, "CONDITION_FAILED", "index", NULL, script->index);
}

/* ---- decisions ---- */

struct decided {
	const char *stream; /* of what is made; NULL: nothing is */
	size_t calls, counts[64];
	size_t conditions;
	uint64_t deleted; /* the number of leading events that it must not see */
};

static void note(void *arg, const struct annal_event *events, size_t count,
		 struct annal_append *append)
{
	static const struct annal_new_event event = {.type = "T"};
	static const struct annal_query_item item = {.stream_prefix = "Other"};
	static const struct annal_condition own = {.fail_if = {&item, 1}};
	static struct annal_write write = {.events = &event, .events_count = 1};
	struct decided *decided = arg;

	for (size_t i = 0; i < count; i++)
		assert_int_equal(events[i].version, decided->deleted + i + 1);
	if (decided->calls < COUNT_OF(decided->counts))
		decided->counts[decided->calls] = count;
	decided->calls++;
	write.stream = decided->stream;
	append->writes = &write;
	append->writes_count = decided->stream != NULL;
	append->conditions = &own;
	append->conditions_count = decided->conditions;
}

static enum annal_code run(struct script *script, bool of_stream, struct decided *decided,
			   uint32_t timeout_ms, struct annal_append_result *result)
{
	struct peers peers;

	peers_begin(&peers, handle, script, "");
	struct annal_client *client = peers_client(&peers);
	enum annal_code code =
		of_stream ? annal_update(client, "S", note, decided, timeout_ms, result)
			  : annal_decide(client, NULL, note, decided, timeout_ms, result);

	annal_client_free(client);
	peers_end(&peers);
	return code;
}

static void it_decides_again_with_what_was_first(void **state)
{
	(void)state;
	for (int of_stream = 0; of_stream < 2; of_stream++) {
		struct script script = {.stored = of_stream ? 0 : 3, .refusals = 2};
		struct decided decided = {.stream = "S"};
		struct annal_append_result result;
		uint64_t stored = script.stored;

		assert_int_equal(run(&script, of_stream, &decided, 0, &result), ANNAL_OK);
		assert_int_equal(result.position, 1000);
		assert_int_equal(decided.calls, 3);
		for (size_t i = 0; i < 3; i++)
			assert_int_equal(decided.counts[i], stored + i);
		assert_int_equal(script.after, of_stream ? stored + 2 : (stored + 2) * 10);
	}
}

static void another_stream_is_written_if_this_one_has_not_changed(void **state)
{
	struct script script = {.stored = 2};
	struct decided decided = {.stream = "Elsewhere"};

	(void)state;
	assert_int_equal(run(&script, true, &decided, 0, NULL), ANNAL_OK);
	assert_int_equal(script.after, 2);
}

static void events_deleted_between_two_pages_are_dropped(void **state)
{
	struct script script = {.stored = 3, .first_version = 3};
	struct decided decided = {.stream = "S", .deleted = 2};

	(void)state;
	assert_int_equal(run(&script, true, &decided, 0, NULL), ANNAL_OK);
	assert_int_equal(decided.counts[0], 1);
	assert_int_equal(script.after, 3);
}

static void nothing_may_be_the_decision(void **state)
{
	struct script script = {.stored = 1};
	struct decided decided = {0};
	struct annal_append_result result = {.position = 7};

	(void)state;
	assert_int_equal(run(&script, false, &decided, 0, &result), ANNAL_OK);
	assert_int_equal(result.position, 0);
	assert_int_equal(script.appends, 0);
}

struct changing {
	struct script *script;
	uint64_t stored; /* what the node has after the first call */
	size_t calls;
};

static void change_the_node(void *arg, const struct annal_event *events, size_t count,
			    struct annal_append *append)
{
	struct changing *changing = arg;

	(void)events, (void)count, (void)append;
	changing->calls++;
	changing->script->stored = changing->stored;
}

static void a_refusal_is_repeated_if_it_has_missed_an_event_or_a_removal(void **state)
{
	(void)state;
	for (uint64_t stored = 1; stored <= 3; stored++) {
		struct script script = {.stored = 2};
		struct changing changing = {.script = &script, .stored = stored};
		struct peers peers;

		peers_begin(&peers, handle, &script, "");
		struct annal_client *client = peers_client(&peers);

		assert_int_equal(annal_decide(client, NULL, change_the_node, &changing, 0, NULL),
				 ANNAL_OK);
		annal_client_free(client);
		peers_end(&peers);
		assert_int_equal(changing.calls, stored == 2 ? 1 : 2);
	}
}

static void options_without_a_size_are_rejected(void **state)
{
	struct script script = {.stored = 1};
	struct decided decided = {.stream = "S"};
	struct peers peers;

	(void)state;
	peers_begin(&peers, handle, &script, "");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(annal_update_with(client, "S", note, &decided,
					   &(struct annal_decide_options){.partial = true}, NULL),
			 ANNAL_INVALID_ARGUMENT);
	annal_client_free(client);
	peers_end(&peers);
	assert_int_equal(decided.calls, 0);
}

static void it_gives_up_when_the_time_is_over(void **state)
{
	(void)state;
	for (int of_stream = 0; of_stream < 2; of_stream++) {
		struct script script = {.refusals = INT32_MAX};
		struct decided decided = {.stream = "S"};
		int64_t begun = clock_monotonic_ms();

		assert_int_equal(run(&script, of_stream, &decided, 300, NULL),
				 of_stream ? ANNAL_WRONG_EXPECTED_VERSION : ANNAL_CONDITION_FAILED);
		assert_in_range(clock_monotonic_ms() - begun, 250, 3000);
		assert_true(decided.calls > 1);
	}
}

/* That one fails for good: nothing that was read says otherwise. */
static void a_condition_of_the_decision_ends_it(void **state)
{
	struct script script = {.refusals = 1, .index = 0};
	struct decided decided = {.stream = "S", .conditions = 1};

	(void)state;
	assert_int_equal(run(&script, false, &decided, 0, NULL), ANNAL_CONDITION_FAILED);
	assert_int_equal(decided.calls, 1);
	script = (struct script){.refusals = 1, .index = 1};
	decided.calls = 0;
	assert_int_equal(run(&script, false, &decided, 0, NULL), ANNAL_OK);
	assert_int_equal(decided.calls, 2);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(it_decides_again_with_what_was_first),
		cmocka_unit_test(another_stream_is_written_if_this_one_has_not_changed),
		cmocka_unit_test(events_deleted_between_two_pages_are_dropped),
		cmocka_unit_test(nothing_may_be_the_decision),
		cmocka_unit_test(a_refusal_is_repeated_if_it_has_missed_an_event_or_a_removal),
		cmocka_unit_test(options_without_a_size_are_rejected),
		cmocka_unit_test(it_gives_up_when_the_time_is_over),
		cmocka_unit_test(a_condition_of_the_decision_ends_it),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
