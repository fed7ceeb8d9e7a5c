/* The worker of a consumer group against scripted nodes: what it sends, and when. */
#include "tests/unit/client/peer.h"

#include "base/mp_tree.h"
#include "client/c/group.h"

#define POSITIONS 8
#define LONG_MS   600000

/*
 * The group has the events 1 to 4. Fetches get event 1 until it is acknowledged, because a worker starts with one event, and then
 * the rest. Once the handler has seen that batch, the group is gone.
 */
struct script {
	struct peers peers;
	struct annal_client *client;
	uint64_t lease_ms;
	/* The handler for the events after the first. */
	enum annal_verdict (*handle)(struct script *script, const struct annal_event *event,
				     struct annal_append *out);
	const char *_Atomic ack_error; /* the response to the next group_ack */
	atomic_bool lease_is_lost, loss_is_told;

	atomic_int fetches, renewals, releases, rejected_acks;
	atomic_bool acked[POSITIONS], acked_by_append[POSITIONS];
	char reason[256];
	atomic_int calls[POSITIONS];
	int warnings;
};

/* ---- the node ---- */

static void answer_fetch(struct script *script, struct peer_request *request)
{
	static const uint64_t keys[] = {0, 0, 0, 1, 0}; /* by position */
	int fetch = script->acked[1] ? 2 + (script->calls[2] > 0) : 1;
	uint32_t first = fetch == 1 ? 1 : 2, count = fetch == 1 ? 1 : 3;

	script->fetches++;
	if (fetch > 2) {
		peer_error(request, "NOT_FOUND", "what", "group", 0);
		return;
	}
	peer_result(request);
	mp_write_map(request->out, 4);
	mp_put_array(request->out, "events", count);
	for (uint32_t i = 0; i < count; i++)
		peer_event(request->out, first + i, first + i);
	mp_put_array(request->out, "attempts", count);
	for (uint32_t i = 0; i < count; i++)
		mp_write_u64(request->out, 1);
	mp_put_array(request->out, "keys", count);
	for (uint32_t i = 0; i < count; i++)
		mp_write_u64(request->out, keys[first + i]);
	mp_put_u64(request->out, "lease_ms", fetch == 1 ? LONG_MS : script->lease_ms);
}

static void mark(const msgpack_object *positions, atomic_bool marks[POSITIONS])
{
	uint64_t position = 0;

	for (uint32_t i = 0; i < mp_count(positions); i++)
		if (mp_u64(mp_at(positions, i), &position) && position < POSITIONS)
			marks[position] = true;
}

static void answer_ack(struct script *script, struct peer_request *request)
{
	MP_UNPACK(params, request->params);
	const char *error = atomic_exchange(&script->ack_error, NULL);
	bool renews = false, releases = false, is_lost = script->lease_is_lost;
	struct span reason;

	if (error != NULL) {
		script->rejected_acks++;
		peer_error(request, error, "outcome", "unknown", 0);
		return;
	}
	if (mp_str(mp_get(mp_at(mp_get(params, "failed"), 0), "reason"), &reason))
		snprintf(script->reason, sizeof script->reason, "%.*s", (int)reason.size,
			 (const char *)reason.data);
	mark(mp_get(params, "positions"), script->acked);
	script->renewals += mp_bool(mp_get(params, "renew"), &renews) && renews;
	script->releases += mp_bool(mp_get(params, "release"), &releases) && releases;
	script->loss_is_told = is_lost;
	peer_result(request);
	mp_write_map(request->out, 2);
	mp_put_array(request->out, "stale", 0);
	mp_put_u64(request->out, "held", releases || is_lost ? 0 : 3);
}

static void answer(struct peer_request *request)
{
	struct script *script = request->arg;
	MP_UNPACK(params, request->params);

	if (peer_is(request, "group_fetch")) {
		answer_fetch(script, request);
	} else if (peer_is(request, "group_ack")) {
		answer_ack(script, request);
	} else if (peer_is(request, "append") && script->lease_is_lost) {
		peer_error(request, "LEASE_LOST", "group", "g", 0);
	} else { /* an append or a ping */
		mark(mp_get(mp_get(params, "ack"), "positions"), script->acked_by_append);
		peer_appended(request, 9);
	}
}

/* ---- the worker ---- */

static enum annal_verdict handle(void *arg, const struct annal_event *event,
				 struct annal_append *out)
{
	struct script *script = arg;

	script->calls[event->position]++;
	return event->position > 1 ? script->handle(script, event, out) : ANNAL_ACK;
}

static void count_warning(void *script, const char *message)
{
	(void)message;
	((struct script *)script)->warnings++;
}

static void begin(struct script *script)
{
	peers_begin(&script->peers, answer, script, "timeout_ms=60000");
	script->client = peers_client(&script->peers);
}

static void end(struct script *script)
{
	annal_client_free(script->client);
	peers_end(&script->peers);
}

static enum annal_code run(struct script *script)
{
	const struct annal_group_options options = {.size = sizeof options, .warn = count_warning};

	if (script->lease_ms == 0)
		script->lease_ms = LONG_MS;
	begin(script);
	enum annal_code code = annal_group_run_with(script->client, "g", handle, script, &options);

	end(script);
	return code;
}

#define AWAIT(condition)                                                                           \
	for (int waited_ms = 0; !(condition); usleep(1000))                                        \
	assert_true(++waited_ms < 60000)

static enum annal_verdict ack_with_output(struct annal_append *out)
{
	static const struct annal_new_event event = {.type = "T"};
	static const struct annal_write write = {
		.stream = "S", .events = &event, .events_count = 1};

	*out = (struct annal_append){.writes = &write, .writes_count = 1};
	return ANNAL_ACK;
}

/* ---- tests ---- */

static enum annal_verdict await_renewals(struct script *script, const struct annal_event *event,
					 struct annal_append *out)
{
	int before = script->renewals;

	(void)event;
	(void)out;
	AWAIT(script->renewals >= before + 2);
	annal_client_interrupt(script->client);
	return ANNAL_ACK;
}

static void a_blocked_handler_keeps_its_lease(void **state)
{
	struct script script = {.lease_ms = 100, .handle = await_renewals};

	(void)state;
	assert_int_equal(run(&script), ANNAL_OK);
	assert_true(script.acked[2]);
}

static void answer_with_an_append_result(struct peer_request *request)
{
	peer_appended(request, 1);
}

static void responses_of_the_wrong_shape_are_errors(void **state)
{
	const struct annal_group_ack ack = {.group = "g", .lease = "lease"};
	struct annal_group_batch *batch;
	struct annal_groups *groups;
	struct peers peers;

	(void)state;
	peers_begin(&peers, answer_with_an_append_result, NULL, "timeout_ms=60000");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(annal_group_put(client, &(struct annal_group){.name = "g"}),
			 ANNAL_BAD_ANSWER);
	assert_int_equal(annal_group_get(client, "g", 0, 0, &groups), ANNAL_BAD_ANSWER);
	assert_int_equal(annal_group_list(client, &(struct annal_list){0}, &groups),
			 ANNAL_BAD_ANSWER);
	assert_int_equal(annal_group_ack(client, &ack, NULL), ANNAL_BAD_ANSWER);
	assert_int_not_equal(
		annal_group_fetch(client, &(struct annal_group_fetch){.group = "g"}, &batch),
		ANNAL_OK);
	assert_true(annal_client_error(client)->outcome_unknown);
	annal_client_free(client);
	peers_end(&peers);
}

static enum annal_verdict await_earlier_ack(struct script *script, const struct annal_event *event,
					    struct annal_append *out)
{
	(void)out;
	AWAIT(script->acked[event->position - 1]);
	return ANNAL_ACK;
}

static void an_ack_does_not_wait_for_the_next_handler(void **state)
{
	struct script script = {.handle = await_earlier_ack};

	(void)state;
	assert_int_equal(run(&script), ANNAL_NOT_FOUND);
	for (size_t position = 1; position < POSITIONS; position++)
		assert_int_equal(script.acked[position], script.calls[position]);
}

static enum annal_verdict append_after_lost_ack(struct script *script,
						const struct annal_event *event,
						struct annal_append *out)
{
	if (event->position == 2) {
		script->ack_error = "INTERNAL";
		return ANNAL_ACK;
	}
	AWAIT(script->rejected_acks == 1);
	return ack_with_output(out);
}

static void an_unconfirmed_ack_is_not_repeated_in_an_append(void **state)
{
	struct script script = {.handle = append_after_lost_ack};
	enum annal_code code = run(&script);

	(void)state;
	/* After a stall, the worker sends the ack itself, and may end before event 3. */
	assert_true(script.calls[3] == 0 || (code == ANNAL_NOT_FOUND && script.acked[2]));
	assert_false(script.acked_by_append[2]);
	assert_int_equal(script.acked_by_append[3], script.calls[3]);
}

static enum annal_verdict lose_by_renewal(struct script *script, const struct annal_event *event,
					  struct annal_append *out)
{
	(void)event;
	(void)out;
	script->lease_is_lost = true;
	AWAIT(script->loss_is_told);
	return ANNAL_ACK;
}

static enum annal_verdict lose_by_append(struct script *script, const struct annal_event *event,
					 struct annal_append *out)
{
	(void)event;
	script->lease_is_lost = true;
	return ack_with_output(out);
}

static void a_lost_lease_abandons_the_batch(void **state)
{
	struct script scripts[] = {{.lease_ms = 100, .handle = lose_by_renewal},
				   {.handle = lose_by_append}};

	(void)state;
	for (size_t i = 0; i < 2; i++) {
		assert_int_equal(run(&scripts[i]), ANNAL_NOT_FOUND);
		assert_int_equal(scripts[i].calls[3] + scripts[i].calls[4], 0);
		assert_true(scripts[i].warnings > 0);
	}
}

static enum annal_verdict fail_at_length(struct script *script, const struct annal_event *event,
					 struct annal_append *out)
{
	static char reason[256];

	(void)script;
	(void)out;
	memset(reason, 'x', 199);
	snprintf(reason + 199, sizeof reason - 199, "é is cut in the middle");
	annal_delivery_of(event)->reason = reason;
	return event->position == 2 ? ANNAL_RETRY : ANNAL_ACK;
}

static void a_failure_skips_its_key_and_cuts_its_reason(void **state)
{
	struct script script = {.handle = fail_at_length};

	(void)state;
	assert_int_equal(run(&script), ANNAL_NOT_FOUND);
	assert_int_equal(script.calls[4], 0);
	assert_false(script.acked[2] || script.acked[4]);
	assert_int_equal(strlen(script.reason), 199);
}

static enum annal_verdict interrupt_and_call(struct script *script, const struct annal_event *event,
					     struct annal_append *out)
{
	struct annal_append append;

	(void)event;
	annal_client_interrupt(script->client);
	ack_with_output(&append);
	annal_poll(script->client, 0);
	assert_int_equal(annal_append(script->client, &append, NULL), ANNAL_OK);
	assert_int_equal(annal_group_run(script->client, "g", handle, script), ANNAL_MISUSE);
	return ack_with_output(out);
}

static void an_interrupt_lets_the_current_event_finish(void **state)
{
	struct script script = {.handle = interrupt_and_call};

	(void)state;
	assert_int_equal(run(&script), ANNAL_OK);
	assert_true(script.acked_by_append[2]);
	assert_int_equal(script.calls[3], 0);
	assert_true(script.releases >= 2);
}

#define CAUSE "30313233-3435-3637-3839-616263646566"

static void output_is_linked_to_its_cause(void **state)
{
	static const struct {
		const char *of_cause, *given, *wanted;
	} cases[] = {
		{"", "", "{\"correlation_id\":\"" CAUSE "\",\"causation_id\":\"" CAUSE "\"}"},
		{" {\"a\": {}, \"correlation_id\": \"c\"}", " {\"n\": 1}",
		 "{\"correlation_id\":\"c\",\"causation_id\":\"" CAUSE "\",\"n\": 1}"},
		{"{\"correlation_id\": null}", "{\"causation_id\":1}",
		 "{\"correlation_id\":\"" CAUSE "\",\"causation_id\":1}"},
		{"{broken", "{ }",
		 "{\"correlation_id\":\"" CAUSE "\",\"causation_id\":\"" CAUSE "\" }"},
		{"", "[1]", "[1]"},
		{"", "{text", "{text"},
	};
	struct annal_event cause = {0};
	uint8_t own[ANNAL_ID_BYTES] = {1}, derived[ANNAL_ID_BYTES];

	(void)state;
	assert_true(annal_id_parse(CAUSE, cause.id));
	annal_id_from_name(cause.id, "g/1", derived);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const struct annal_new_event events[] = {
			{.id = own, .type = "T"},
			{.type = "T", .metadata = annal_text(cases[i].given)}};
		const struct annal_write writes[] = {{"A", {0}, &events[0], 1},
						     {"B", {0}, &events[1], 1}};
		struct group_output output;

		cause.metadata = annal_text(cases[i].of_cause);
		group_output_init(&output,
				  &(struct annal_append){.writes = writes, .writes_count = 2}, "g",
				  &cause);
		const struct annal_new_event *second = output.append.writes[1].events;

		assert_memory_equal(output.append.writes[0].events->id, own, ANNAL_ID_BYTES);
		assert_memory_equal(second->id, derived, ANNAL_ID_BYTES);
		assert_true(span_equal_string(decode_span(second->metadata), cases[i].wanted));
		group_output_close(&output);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_blocked_handler_keeps_its_lease),
		cmocka_unit_test(responses_of_the_wrong_shape_are_errors),
		cmocka_unit_test(an_ack_does_not_wait_for_the_next_handler),
		cmocka_unit_test(an_unconfirmed_ack_is_not_repeated_in_an_append),
		cmocka_unit_test(a_lost_lease_abandons_the_batch),
		cmocka_unit_test(a_failure_skips_its_key_and_cuts_its_reason),
		cmocka_unit_test(an_interrupt_lets_the_current_event_finish),
		cmocka_unit_test(output_is_linked_to_its_cause),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
