/*
 * Rights, through real sessions: each method for each role; what is told of events that a user may not read; what becomes of
 * subscriptions when rights change.
 */
#include "tests/unit/node/secure_node.h"

#include "node/request/methods.h"

/* ---- the table ---- */

/*
 * Who may call a method with these arguments: nobody in particular, who has not logged in; `reader:Order-*`;
 * `writer:Order-*`; `operator`; `admin`; another node.
 */
enum { STRANGER, READER, WRITER, OPERATOR, ADMIN, NODE, ROLES };
static const char *const grants_of[ROLES] = {
	[READER] = "['reader:Order-*']",
	[WRITER] = "['writer:Order-*']",
	[OPERATOR] = "['operator']",
	[ADMIN] = "['admin']",
};

static const struct {
	const char *method, *arguments;
	const char *may; /* + or - for each role, in their order */
} table[] = {
	/*                                                                           s r w o a n */
	{"hello", "{}", "++++++"},
	{"ping", "{}", "++++++"},
	{"append", "{stream: 'Order-1'}", "--+-++"},
	{"append", "{stream: 'Account-1'}", "----++"},
	{"append", "{writes: [{stream: 'Order-1'}, {stream: 'Account-1'}]}", "----++"},
	{"append", "{stream: 'Order-1', checks: [{stream: 'Account-1'}]}", "----++"},
	{"append", "{stream: 'Order-1', checkpoint: {consumer: 'billing'}}", "----++"},
	{"append", "{stream: 'Order-1', checkpoint: {consumer: 'Order-x'}}", "--+-++"},
	{"append", "{checks: [{stream: 'annal-ready'}]}", "---+++"},
	{"append", "{checks: [{stream: 'annal-ready'}, {stream: 'Order-1'}]}", "----++"},
	{"append", "{stream: 'annal-ready', checks: [{stream: 'annal-ready'}]}", "----++"},
	{"append", "{checks: [{stream: 'annal-ready'}], condition: {}}", "----++"},
	{"read_stream", "{stream: 'Order-1'}", "-++-++"},
	{"read_stream", "{stream: b'Account-1'}", "----++"},
	{"read_stream", "{stream: '$user-anna'}", "----++"},
	{"read_all", "{}", "-++-++"},
	{"read_all", "{system: true}", "----++"},
	{"read_all", "{raw: true}", "----++"},
	{"read_event", "{position: 1}", "-++-++"},
	{"read_event", "{stream: 'Account-1', version: 1}", "----++"},
	{"load", "{stream: 'Order-1'}", "-++-++"},
	{"load", "{stream: 'Account-1'}", "----++"},
	{"stream_info", "{stream: 'Order-1'}", "-++-++"},
	{"stream_info", "{stream: 'Account-1'}", "----++"},
	{"stream_list", "{}", "----++"},
	{"stream_list", "{prefix: 'Order-'}", "-++-++"},
	{"stream_list", "{category: 'Order'}", "-++-++"},
	{"stream_list", "{category: 'Order', prefix: '$'}", "----++"},
	{"stream_list", "{prefix: 'annal-ready'}", "-+++++"},
	{"stream_list", "{prefix: 'annal-ready', category: 'Bill'}", "----++"},
	{"category_list", "{}", "----++"},
	{"type_list", "{prefix: 'Order-'}", "----++"},
	{"timer_list", "{}", "----++"},
	{"timer_list", "{category: 'Order'}", "-++-++"},
	{"timer_list", "{category: 'Account'}", "----++"},
	{"timer_list", "{prefix: 'Order-'}", "----++"},
	{"count", "{}", "-++-++"},
	{"position_at", "{time: 1}", "-++-++"},
	{"subscribe", "{stream: 'Order-1'}", "-++-++"},
	{"subscribe", "{stream: 'Account-1'}", "----++"},
	{"subscribe", "{query: 'all', system: true}", "----++"},
	{"unsubscribe", "{subscription: 1}", "-++-++"},
	{"checkpoint_put", "{consumer: 'Order-x'}", "--+-++"},
	{"checkpoint_put", "{consumer: 'billing'}", "----++"},
	{"checkpoint_get", "{consumer: 'Order-x'}", "--+-++"},
	{"checkpoint_wait", "{consumer: 'Order-x'}", "--+-++"},
	{"checkpoint_delete", "{consumer: 'Order-x'}", "--+-++"},
	{"checkpoint_list", "{}", "----++"},
	{"checkpoint_list", "{prefix: 'Order-'}", "--+-++"},
	{"claim", "{consumer: 'Order-x'}", "--+-++"},
	{"claim_fail", "{consumer: 'Order-x'}", "--+-++"},
	{"claim_get", "{consumer: 'Order-x'}", "--+-++"},
	{"claim_get", "{consumer: 'billing'}", "----++"},
	{"release", "{consumer: 'Order-x'}", "--+-++"},
	{"group_put", "{group: 'Order-x'}", "--+-++"},
	{"group_put", "{group: 'billing'}", "----++"},
	{"group_fetch", "{group: 'Order-x'}", "--+-++"},
	{"group_fetch", "{group: 'billing'}", "----++"},
	{"group_ack", "{group: 'Order-x'}", "--+-++"},
	{"group_ack", "{group: 'billing'}", "----++"},
	{"group_unpark", "{group: 'Order-x'}", "--+-++"},
	{"group_unpark", "{group: 'billing'}", "----++"},
	{"group_get", "{group: 'Order-x'}", "--+-++"},
	{"group_get", "{group: 'billing'}", "----++"},
	{"group_delete", "{group: 'Order-x'}", "--+-++"},
	{"group_delete", "{group: 'billing'}", "----++"},
	{"group_list", "{}", "----++"},
	{"group_list", "{prefix: 'Order-'}", "--+-++"},
	{"append", "{stream: 'Order-1', ack: {group: 'billing'}}", "----++"},
	{"append", "{stream: 'Order-1', ack: {group: 'Order-x'}}", "--+-++"},
	{"snapshot_put", "{stream: 'Order-1'}", "--+-++"},
	{"snapshot_put", "{stream: 'Account-1'}", "----++"},
	{"snapshot_get", "{stream: 'Order-1'}", "-++-++"},
	{"snapshot_delete", "{stream: 'Order-1'}", "--+-++"},
	{"stream_truncate", "{stream: 'Order-1'}", "----++"},
	{"stream_delete", "{stream: 'Order-1'}", "----++"},
	{"stream_undelete", "{stream: 'Order-1'}", "----++"},
	{"stream_tombstone", "{stream: 'Order-1'}", "----++"},
	{"retention_put", "{stream: 'Order-1'}", "----++"},
	{"retention_put", "{category: 'Order'}", "----++"},
	{"metadata_put", "{stream: 'Order-1'}", "----++"},
	{"read_stream", "{stream: '$$Order-1'}", "-++-++"},
	{"read_stream", "{stream: '$$Account-1'}", "----++"},
	{"read_stream", "{stream: '$$$user-anna'}", "----++"},
	{"retention_get", "{stream: 'Order-1'}", "-++-++"},
	{"retention_get", "{category: 'Order'}", "-++-++"},
	{"retention_get", "{category: 'Account'}", "----++"},
	{"erase", "{stream: 'Order-1'}", "----++"},
	{"erase", "{}", "----++"},
	{"erasure_status", "{}", "----++"},
	{"erasure_list", "{}", "----++"},
	{"tag_add", "{}", "----++"},
	{"tag_digest", "{}", "----++"},
	{"tag_keep", "{}", "----++"},
	{"tag_stop", "{}", "----++"},
	{"tag_list", "{}", "-++-++"},
	{"$erased", "{}", "-----+"},
	{"$diverged", "{}", "-----+"},
	{"$confirm", "{}", "-----+"},
	{"$follows", "{}", "-----+"},
	{"user_put", "{}", "----++"},
	{"user_list", "{}", "----++"},
	{"user_delete", "{}", "----++"},
	{"token_make", "{}", "----++"},
	{"token_list", "{}", "----++"},
	{"token_revoke", "{}", "----++"},
	{"limit_put", "{}", "----++"},
	{"stats", "{}", "---+++"},
	{"account_stats", "{}", "---+++"},
	{"digest", "{}", "---+++"},
	{"cluster_status", "{}", "---+++"},
	{"cluster_add", "{}", "---+++"},
	{"cluster_move", "{}", "---+++"},
	{"cluster_assign", "{}", "---+++"},
	{"cluster_remove", "{}", "---+++"},
	{"cluster_transfer", "{}", "---+++"},
	{"compact", "{cancel: true}", "---+++"},
	{"compact_status", "{}", "---+++"},
	{"backup", "{}", "---+++"},
	{"backup_read", "{}", "----++"},
	{"$read_barrier", "{}", "-----+"},
	{"$audit", "{}", "-----+"},
};

/* ---- tests ---- */

static void give_grants(struct world *world, struct session *session, const char *notation)
{
	struct buffer grants = {0};

	notation_append(&grants, notation);
	principal_attach(principal_new(world->whole.node.access, "anna", buffer_span(&grants)),
			 session);
	buffer_close(&grants);
}

static void begin_role(struct world *world, struct session *session, int role)
{
	if (role == NODE)
		session_set_peer(session);
	if (grants_of[role] == NULL)
		return;
	give_grants(world, session, grants_of[role]);
}

static bool may_call(struct world *world, struct fake_client *client, const char *method,
		     const char *arguments)
{
	struct buffer params = {0};

	notation_append(&params, arguments);
	struct request *request =
		request_new(&world->whole.node, client->session, 1, buffer_span(&params));

	request->method = method_find(span_of_string(method));
	assert_non_null(request->method);
	bool refused = access_refuses(request);

	assert_int_equal(refused, request->answered);
	if (!refused)
		request_answer_error(request, STATUS_INTERNAL, "not called here");
	request_release(request);
	buffer_close(&params);
	return !refused;
}

static const char *refusal(struct world *world, const char *grants, const char *method,
			   const char *arguments)
{
	struct fake_client *client = connect_client(world);

	give_grants(world, client->session, grants);
	const char *text = call(world, client, method, arguments);

	disconnect(client);
	return text;
}

/* Who reads it can write the grant that is missing. */
static void a_refusal_names_the_grant_that_helps(void **state)
{
	static const struct {
		const char *grants, *method, *arguments, *says;
	} cases[] = {
		{"['operate']", "read_stream", "{stream: 'Order-1'}",
		 "'read' for the stream 'Order-1'"},
		{"['operate']", "read_stream", "{stream: '$audit'}", "the grant 'users'"},
		{"['read:Order-*']", "read_stream", "{stream: '$audit'}", "the grant 'users'"},
		{"['read:Order-*']", "stream_list", "{category: 'Bill'}",
		 "'read' for the stream 'Bill-*'"},
		{"['read:Order-*']", "stream_list", "{prefix: 'Bi'}",
		 "'read' for the stream 'Bi*'"},
		{"['read:Order-*']", "backup_read", "{}", "the grant 'users'"},
		{"['users']", "read_stream", "{stream: '$audit'}", "STREAM_NOT_FOUND"},
		{"['users']", "stream_list", "{prefix: '$'}", "streams"},
		{"['users']", "read_all", "{}", "the grant 'read'"},
		{"['read:Order-*']", "read_all", "{query: [{categories: ['Bill']}]}",
		 "'read' for the stream 'Bill-*'"},
		{"['read:Order-*']", "count", "{query: [{streams: ['Bill-1'], types: ['T']}]}",
		 "'read' for the stream 'Bill-1'"},
		{"['read:Order-*']", "subscribe", "{query: [{stream_prefix: 'Bi'}]}",
		 "'read' for the stream 'Bi*'"},
		{"['read:Order-*']", "count", "{query: [{categories: ['Bill', 'Cat']}]}",
		 "'read' for the stream '*'"},
		{"['users']", "unsubscribe", "{subscription: 1}", "NOT_FOUND"},
	};
	struct world *world = open_world();

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_says(refusal(world, cases[i].grants, cases[i].method, cases[i].arguments),
			    cases[i].says);
	close_world(world);
}

static void each_role_may_call_what_the_table_says(void **state)
{
	struct world *world = open_world();

	(void)state;
	for (int role = 0; role < ROLES; role++) {
		struct fake_client *client = connect_client(world);

		begin_role(world, client->session, role);
		for (size_t i = 0; i < COUNT_OF(table); i++)
			if (may_call(world, client, table[i].method, table[i].arguments) !=
			    (table[i].may[role] == '+'))
				fail_msg("role %d, %s %s", role, table[i].method,
					 table[i].arguments);
		session_flush(client->session);
		disconnect(client);
	}
	close_world(world);
}

static void a_backup_over_the_network_needs_users_and_all_streams(void **state)
{
	static const struct {
		const char *grants;
		bool may;
	} cases[] = {
		{"['users']", false},
		{"['read:*']", false},
		{"['operate', 'read:*']", false},
		{"['users', 'read:Order-*']", false},
		{"['users', 'read:*']", true},
	};
	struct world *world = open_world();

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct fake_client *client = connect_client(world);

		give_grants(world, client->session, cases[i].grants);
		if (may_call(world, client, "backup_read", "{}") != cases[i].may)
			fail_msg("%s", cases[i].grants);
		session_flush(client->session);
		disconnect(client);
	}
	close_world(world);
}

static void each_method_is_in_the_table(void **state)
{
	static const char *const methods[] = {
#define X(name, ...) name,
		METHOD_TABLE(X)
#undef X
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(methods); i++) {
		size_t at = 0;

		while (at < COUNT_OF(table) && strcmp(table[at].method, methods[i]) != 0)
			at++;
		if (at == COUNT_OF(table))
			fail_msg("%s: say in the table of this test who may call it", methods[i]);
	}
}

/* What a user who reads orders alone learns of the account that stands in the way. */
static void conditions_hold_for_all_events_and_tell_no_foreign_place(void **state)
{
	struct world *world = open_world();
	struct fake_client *admin = first_admin(world), *anna;

	(void)state;
	call(world, admin, "user_put",
	     "{user: 'anna', password: 'long enough', grants: ['writer:Order-*']}");
	call(world, admin, "append",
	     "{stream: 'Account-1', events: [{type: 'T', data: '', tags: ['x'], id: b'a' * 16}]}");
	anna = log_in(world, "{user: 'anna', password: 'long enough'}");
	call(world, anna, "append",
	     "{stream: 'Order-1', events: [{type: 'O', data: '', tags: ['y']}]}");

	const char *foreign =
		call(world, anna, "append",
		     "{stream: 'Order-2', events: [{type: 'T', data: ''}], condition: "
		     "{fail_if: [{tags: ['x']}]}, on_conflict: 'events'}");

	assert_says(foreign, "CONDITION_FAILED");
	assert_false(has(foreign, "Account") || has(foreign, "events") || has(foreign, "position"));
	const char *own = call(world, anna, "append",
			       "{stream: 'Order-2', events: [{type: 'T', data: ''}], condition: "
			       "{fail_if: [{categories: ['Order'], tags: ['y']}]}, on_conflict: "
			       "'events'}");

	assert_says(own, "CONDITION_FAILED");
	assert_says(own, "Order-1");
	const char *id =
		call(world, anna, "append",
		     "{stream: 'Order-2', events: [{type: 'T', data: '', id: b'a' * 16}]}");

	assert_says(id, "EVENT_ID_CONFLICT");
	assert_false(has(id, "Account"));
	assert_says(call(world, anna, "read_event", "{id: b'a' * 16}"), "NOT_FOUND");
	assert_says(call(world, anna, "read_all", "{}"), "narrowed");
	assert_false(has(call(world, anna, "read_all", "{}"), "Account"));
	assert_false(has(
		call(world, anna, "read_all", "{query: [{tags: ['y'], categories: ['Order']}]}"),
		"narrowed"));
	assert_says(call(world, anna, "read_all", "{query: [{categories: ['Account']}]}"),
		    "ACCESS_DENIED");
	disconnect(anna);
	disconnect(admin);
	close_world(world);
}

static void redaction_depends_on_the_failed_condition_and_the_missed_events(void **state)
{
	struct world *world = open_world();
	struct fake_client *admin = first_admin(world), *anna;

	(void)state;
	call(world, admin, "user_put",
	     "{user: 'anna', password: 'long enough', grants: ['writer:Order-*', 'append:Log-*']}");
	call(world, admin, "append", "{stream: 'Log-1', events: [{type: 'Secret', data: ''}]}");
	call(world, admin, "append", "{stream: 'Order-1', events: [{type: 'Placed', data: ''}]}");
	anna = log_in(world, "{user: 'anna', password: 'long enough'}");

	const char *error =
		call(world, anna, "append",
		     "{stream: 'Order-2', events: [{type: 'T', data: ''}], condition: "
		     "[{fail_if: [{streams: ['Order-9']}]}, {fail_if: [{types: ['Secret']}]}]}");

	assert_says(error, "CONDITION_FAILED");
	assert_true(has(error, "index") && !has(error, "position"));
	error = call(world, anna, "append",
		     "{stream: 'Order-2', events: [{type: 'T', data: ''}], condition: "
		     "[{fail_if: [{types: ['Unused']}]}, {fail_if: [{streams: ['Order-1']}]}]}");
	assert_says(error, "CONDITION_FAILED");
	assert_true(has(error, "position"));
	error = call(world, anna, "append",
		     "{stream: 'Log-1', expected_version: 0, events: [{type: 'T', data: ''}], "
		     "on_conflict: 'events'}");
	assert_says(error, "WRONG_EXPECTED_VERSION");
	assert_true(has(error, "violations") && !has(error, "Secret"));
	error = call(world, anna, "append",
		     "{stream: 'Order-1', expected_version: 0, events: [{type: 'T', data: ''}], "
		     "on_conflict: 'events'}");
	assert_says(error, "Placed");
	disconnect(anna);
	disconnect(admin);
	close_world(world);
}

static void subscriptions_end_with_their_rights(void **state)
{
	struct world *world = open_world();
	struct fake_client *admin = first_admin(world), *anna;

	(void)state;
	call(world, admin, "user_put",
	     "{user: 'anna', password: 'long enough', grants: ['read:Order-*', 'read:Bill-*']}");
	anna = log_in(world, "{user: 'anna', password: 'long enough'}");
	call(world, anna, "subscribe", "{query: [{categories: ['Order']}]}");
	call(world, anna, "subscribe", "{stream: 'Bill-1'}");
	call(world, admin, "user_put", "{user: 'anna', grants: ['read:Order-*']}");
	settle_for(world, anna, "dropped");
	assert_says(call(world, anna, "unsubscribe", "{subscription: 2}"), "NOT_FOUND");
	assert_says(call(world, anna, "unsubscribe", "{subscription: 1}"), "position");
	call(world, anna, "subscribe", "{query: 'all'}");
	call(world, admin, "user_put", "{user: 'anna', password: 'another one'}");
	settle_for(world, anna, "dropped");
	assert_says(call(world, anna, "read_all", "{}"), "a new secret");
	disconnect(anna);
	disconnect(admin);
	close_world(world);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_method_is_in_the_table),
		cmocka_unit_test(a_backup_over_the_network_needs_users_and_all_streams),
		cmocka_unit_test(each_role_may_call_what_the_table_says),
		cmocka_unit_test(a_refusal_names_the_grant_that_helps),
		cmocka_unit_test(conditions_hold_for_all_events_and_tell_no_foreign_place),
		cmocka_unit_test(redaction_depends_on_the_failed_condition_and_the_missed_events),
		cmocka_unit_test(subscriptions_end_with_their_rights),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
