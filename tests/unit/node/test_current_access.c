/* Authorization uses current accounts, errors and the audit log reveal no secrets, and the audit log loses nothing. */
#include "tests/unit/node/secure_node.h"
#include "tests/unit/virtual_clock.h"

#include "base/tls/openssl.h"

#include <limits.h>
#include <sys/stat.h>

#define APPEND "stream: 'Order-1', events: [{type: 'T', data: ''}]"

struct fixture {
	struct world *world;
	struct fake_client *admin, *client; /* `client` uses the token `shop` */
	char token[80];
};

static void make_token(struct fixture *fixture, const char *grants)
{
	char arguments[256];

	snprintf(arguments, sizeof arguments, "{token: 'shop', %s}", grants);
	const char *token =
		strstr(call(fixture->world, fixture->admin, "token_make", arguments), "shop.");

	assert_non_null(token);
	snprintf(fixture->token, sizeof fixture->token, "%.69s", token);
}

static void open_fixture(struct fixture *fixture, const char *grants)
{
	char arguments[160];

	fixture->world = open_world();
	fixture->admin = first_admin(fixture->world);
	make_token(fixture, grants);
	snprintf(arguments, sizeof arguments, "{token: '%s'}", fixture->token);
	fixture->client = log_in(fixture->world, arguments);
}

static void close_fixture(struct fixture *fixture)
{
	disconnect(fixture->client);
	disconnect(fixture->admin);
	close_world(fixture->world);
}

static void send_message(struct fake_client *client, const char *notation)
{
	struct buffer bytes = {0};

	notation_append(&bytes, notation);
	session_receive(client->session, bytes.data, bytes.size);
	buffer_close(&bytes);
}

static bool contains(const struct buffer *bytes, const char *text)
{
	return bytes->size > 0 && memmem(bytes->data, bytes->size, text, strlen(text)) != NULL;
}

/* Sends an append as a follower would forward it for the fixture's client. */
static const char *forward(struct fixture *fixture, uint64_t fingerprint, const char *arguments)
{
	struct fake_client *peer = connect_client(fixture->world);
	char text[256];

	session_set_peer(peer->session);
	snprintf(text, sizeof text, "{%s, forward: false, forward_by: ['token shop', %llu]}",
		 arguments, (unsigned long long)fingerprint);
	const char *response = call(fixture->world, peer, "append", text);

	disconnect(peer);
	return response;
}

static void the_leader_authorizes_forwarded_requests(void **state)
{
	struct fixture fixture;

	(void)state;
	open_fixture(&fixture, "grants: ['append:Order-*']");
	uint64_t fingerprint = bytes_le64(session_principal(fixture.client->session)->secret);

	assert_says(forward(&fixture, fingerprint, APPEND), "position");
	assert_says(
		forward(&fixture, fingerprint, "stream: 'Bill-1', events: [{type: 'T', data: ''}]"),
		"ACCESS_DENIED");
	call(fixture.world, fixture.admin, "token_revoke", "{token: 'shop'}");
	assert_says(forward(&fixture, fingerprint, APPEND), "UNAUTHENTICATED");
	make_token(&fixture, "grants: ['append:Order-*']");
	assert_says(forward(&fixture, fingerprint, APPEND), "UNAUTHENTICATED");
	close_fixture(&fixture);
}

/* Ignoring the name would let the request pass with a node's own permissions. */
static void a_forwarded_request_with_only_a_name_is_rejected(void **)
{
	struct fixture fixture;

	open_fixture(&fixture, "grants: ['append:Order-*']");
	struct fake_client *peer = connect_client(fixture.world);

	session_set_peer(peer->session);
	assert_says(call(fixture.world, peer, "append",
			 "{" APPEND ", forward: false, forward_by: 'token shop'}"),
		    "did not identify its client");
	disconnect(peer);
	close_fixture(&fixture);
}

static void a_new_leader_writes_only_after_applying_its_log(void **state)
{
	struct fixture fixture;

	(void)state;
	open_fixture(&fixture, "grants: ['append:Order-*']");
	fixture.world->whole.status.ready = false;
	assert_says(call(fixture.world, fixture.client, "append", "{" APPEND ", timeout_ms: 50}"),
		    "NO_LEADER");
	fixture.world->whole.status.ready = true;
	assert_says(call(fixture.world, fixture.admin, "stream_info", "{stream: 'Order-1'}"),
		    "STREAM_NOT_FOUND");
	close_fixture(&fixture);
}

static void a_waiting_read_is_checked_against_narrowed_grants(void **state)
{
	static const char *const reads[] = {"'read_all', [{", "'count', [{",
					    "'read_stream', [{stream: 'Order-1', "};
	struct fixture fixture;
	char text[160];

	(void)state;
	open_fixture(&fixture, "grants: []");
	struct world *world = fixture.world;

	call(world, fixture.admin, "user_put",
	     "{user: 'anna', password: 'long enough', grants: []}");
	struct fake_client *anna = log_in(world, "{user: 'anna', password: 'long enough'}");

	for (size_t i = 0; i < COUNT_OF(reads); i++) {
		call(world, fixture.admin, "user_put", "{user: 'anna', grants: ['read:*']}");
		call(world, anna, "count", "{}");
		buffer_clear(&anna->out);
		snprintf(text, sizeof text, "[0, 7, %sconsistency: {at_least: %llu}}]]", reads[i],
			 (unsigned long long)store_head(world->whole.node.store) + 2);
		send_message(anna, text);
		call(world, fixture.admin, "user_put", "{user: 'anna', grants: ['read:Bill-*']}");
		call(world, fixture.admin, "append", "{" APPEND "}");
		assert_true(fake_client_settle(anna, &world->whole));
		assert_true(contains(&anna->out, "ACCESS_DENIED"));
	}
	disconnect(anna);
	close_fixture(&fixture);
}

static void a_subscription_is_told_that_its_token_has_expired(void **state)
{
	struct fixture fixture;

	(void)state;
	open_fixture(&fixture, "grants: ['read:*']");
	call(fixture.world, fixture.client, "subscribe", "{query: 'all'}");
	session_principal(fixture.client->session)->expires = 1;
	settle_for(fixture.world, fixture.client, "has expired");
	close_fixture(&fixture);
}

static void no_error_reveals_a_foreign_event(void **state)
{
	static const char *const calls[][2] = {
		{"stream_truncate", "before: 1"},
		{"retention_put", "max_count: 9"},
		{"erase", "versions: [1]"},
		{"stream_delete", "forward: true"},
		{"stream_tombstone", "forward: true"},
	};
	struct fixture fixture;
	char arguments[128];

	(void)state;
	open_fixture(&fixture, "grants: ['writer:Order-*', 'delete:Order-*', 'erase:Order-*']");
	struct world *world = fixture.world;

	call(world, fixture.admin, "append", "{" APPEND "}");
	call(world, fixture.admin, "append",
	     "{stream: 'Salary-1', events: [{type: 'T', data: '', id: b'a' * 16}]}");
	for (size_t i = 0; i < COUNT_OF(calls); i++) {
		snprintf(arguments, sizeof arguments, "{stream: 'Order-1', id: b'a' * 16, %s}",
			 calls[i][1]);
		const char *error = call(world, fixture.client, calls[i][0], arguments);

		assert_says(error, "EVENT_ID_CONFLICT");
		assert_false(has(error, "Salary"));
	}
	call(world, fixture.admin, "stream_delete", "{stream: 'Salary-1'}");
	assert_says(call(world, fixture.admin, "read_event", "{id: b'a' * 16}"), "gone");
	assert_false(has(call(world, fixture.client, "read_event", "{id: b'a' * 16}"), "gone"));
	close_fixture(&fixture);
}

static void a_misplaced_secret_is_neither_recorded_nor_quoted(void **state)
{
	static const char *const calls[][3] = {
		{"token_revoke", "token: '", "'"},   {"user_delete", "user: '", "'"},
		{"stream_delete", "stream: '", "'"}, {"token_make", "token: 'a', grants: ['", "']"},
		{"hello", "token: '", "0'"},
	};
	struct fixture fixture;
	char arguments[256], secret[33];

	(void)state;
	open_fixture(&fixture, "grants: []");
	snprintf(secret, sizeof secret, "%.32s", fixture.token + strlen("shop."));
	for (size_t i = 0; i < COUNT_OF(calls); i++) {
		snprintf(arguments, sizeof arguments, "{%s%s%s}", calls[i][1], fixture.token,
			 calls[i][2]);
		const char *error = call(fixture.world, fixture.admin, calls[i][0], arguments);
		const char *quoted = strstr(error, secret), *field = strstr(error, "stream");

		assert_says(error, "message");
		/* The field `stream` returns the argument to its sender; the message must not. */
		assert_true(quoted == NULL ||
			    (field != NULL && strstr(quoted + 1, secret) == NULL));
	}
	call(fixture.world, fixture.admin, "user_put", "{user: 'anna', grants: ['a password']}");
	call(fixture.world, fixture.admin, "user_put", "{user: 'newcomer', grants: []}");
	const struct buffer *entries = &audit_get(fixture.world->whole.node.access)->entries;

	assert_true(contains(entries, "token_revoke"));
	assert_false(contains(entries, secret));
	assert_false(contains(entries, "a password"));
	assert_false(
		contains(entries, "newcomer")); /* the CLI's probe before its password prompt */
	close_fixture(&fixture);
}

static void the_entry_of_an_erasure_names_it_and_its_stream(void **state)
{
	struct fixture fixture;

	(void)state;
	open_fixture(&fixture, "grants: []");
	call(fixture.world, fixture.admin, "append",
	     "{stream: 'Order-1', events: [{type: 'T', data: 'x', tags: ['name:anna']}]}");
	assert_says(call(fixture.world, fixture.admin, "erase",
			 "{query: [{tags: ['name:anna']}], until: 2}"),
		    "remains");
	const struct buffer *entries = &audit_get(fixture.world->whole.node.access)->entries;

	assert_true(contains(entries, ACCOUNT_BOOTSTRAP_WHO
			     "\", \"from\": \"test\", \"about\": {\"erasure\": 1"));
	assert_true(contains(entries, "\"streams\": [\"Order-1\"]"));
	assert_false(contains(entries, "name:anna"));
	close_fixture(&fixture);
}

static void wait_for_stored_entries(struct world *world, uint64_t expected)
{
	struct stream_status stored = {0};
	struct error error;

	for (int i = 0; i < 60000 && stored.version < expected; i++, usleep(1000)) {
		whole_node_turn(&world->whole);
		assert_int_equal(store_stream_status(world->whole.node.store,
						     span_of_string("$audit"), &stored, &error),
				 0);
	}
	assert_int_equal(stored.version, expected);
}

static void audited_requests_wait_for_room_in_the_audit_log(void **state)
{
	enum { REQUESTS = 2500 };
	struct fixture fixture;

	(void)state;
	open_fixture(&fixture, "grants: ['delete:*']");
	struct node *node = &fixture.world->whole.node;
	const struct audit_window *audit = audit_get(node->access);
	uint64_t expected = audit->noted + REQUESTS;

	node->settings.max_message = 128 * KIB; /* less than the entries that wait */
	for (int i = 0; i < REQUESTS; i++)
		send_message(fixture.client, "[0, 7, 'stream_delete', [{stream: 'Cart-1'}]]");
	assert_says(call(fixture.world, fixture.admin, "stream_delete",
			 "{stream: 'Cart-1', timeout_ms: 50}"),
		    "OVERLOADED");
	struct audit_writer *writer = audit_writer_new(node);

	assert_true(fake_client_settle(fixture.client, &fixture.world->whole));
	wait_for_stored_entries(fixture.world, expected);
	stop_writer(fixture.world, writer);
	close_fixture(&fixture);
}

static void a_clean_stop_saves_the_entries_that_wait(void **state)
{
	struct fixture fixture;

	(void)state;
	open_fixture(&fixture, "grants: ['delete:*']");
	struct node *node = &fixture.world->whole.node;
	struct buffer taken = {0};

	call(fixture.world, fixture.client, "stream_delete", "{stream: 'Cart-1'}");
	uint64_t expected = audit_get(node->access)->noted;

	stop_writer(fixture.world, audit_writer_new(node));
	audit_take(node->access, &taken); /* a restarted node has only the file */
	assert_true(contains(&taken, "Cart-1"));
	assert_int_equal(audit_get(node->access)->count, 0);
	assert_says(call(fixture.world, fixture.admin, "stream_info", "{stream: '$audit'}"),
		    "STREAM_NOT_FOUND");
	struct audit_writer *writer = audit_writer_new(node);

	wait_for_stored_entries(fixture.world, expected);
	assert_says(call(fixture.world, fixture.admin, "read_stream", "{stream: '$audit'}"),
		    "Cart-1");
	stop_writer(fixture.world, writer);
	buffer_close(&taken);
	close_fixture(&fixture);
}

static void data_path(const struct fixture *fixture, const char *name, char path[PATH_MAX])
{
	snprintf(path, PATH_MAX, "%s/%s", fixture->world->whole.node.settings.data_dir, name);
}

/* Starts a writer that has nothing to send. */
static struct audit_writer *start_idle_writer(struct fixture *fixture)
{
	struct buffer earlier = {0};

	audit_take(fixture->world->whole.node.access, &earlier);
	buffer_close(&earlier);
	return audit_writer_new(&fixture->world->whole.node);
}

/* Restarts a writer with the file as it was when the first of two pipelined actions was proposed. */
static void check_restart(bool has_committed)
{
	struct fixture fixture;
	char file[PATH_MAX], copy[PATH_MAX];

	open_fixture(&fixture, "grants: ['delete:*']");
	struct world *world = fixture.world;

	data_path(&fixture, "audit", file);
	data_path(&fixture, "copy", copy);
	call(world, fixture.admin, "append", "{" APPEND "}");
	struct audit_writer *writer = start_idle_writer(&fixture);

	send_message(fixture.client, "[0, 7, 'stream_delete', [{stream: 'Order-1'}]]");
	send_message(fixture.client, "[0, 8, 'stream_tombstone', [{stream: 'Order-1'}]]");
	for (int i = 0; i < 60000 && world->whole.proposals == NULL; i++, usleep(1000))
		whole_node_turn(&world->whole);
	assert_int_equal(link(file, copy), 0);
	if (has_committed)
		wait_for_stored_entries(world, 2);
	stop_writer(world, writer);
	assert_true(fake_client_settle(fixture.client, &world->whole));
	assert_int_equal(rename(copy, file), 0);
	writer = start_idle_writer(&fixture);
	call(world, fixture.client, "stats", "{}"); /* its denial follows the saved entries */
	wait_for_stored_entries(world, 3);
	const char *audit = call(world, fixture.admin, "read_stream", "{stream: '$audit'}");

	assert_says(audit, "stream_delete");
	assert_says(audit, "stream_tombstone");
	assert_says(audit, "ACCESS_DENIED");
	assert_int_equal(has(audit, "\"Order-1\"}, \"outcome\": \"UNKNOWN\""), !has_committed);
	stop_writer(world, writer);
	close_fixture(&fixture);
}

static void an_action_has_exactly_one_entry_after_a_kill(void **state)
{
	(void)state;
	check_restart(false);
	check_restart(true);
}

static void a_failed_save_blocks_nothing_and_keeps_the_order(void **state)
{
	struct fixture fixture;
	char obstacle[PATH_MAX];

	(void)state;
	open_fixture(&fixture, "grants: []");
	data_path(&fixture, "audit.new", obstacle);
	assert_int_equal(mkdir(obstacle, 0700), 0);
	struct audit_writer *writer = start_idle_writer(&fixture);

	call(fixture.world, fixture.admin, "append", "{" APPEND "}");
	send_message(fixture.admin, "[0, 7, 'stream_tombstone', [{stream: 'Order-1'}]]");
	assert_says(call(fixture.world, fixture.admin, "append", "{" APPEND "}"),
		    "STREAM_TOMBSTONED");
	stop_writer(fixture.world, writer);
	assert_int_equal(rmdir(obstacle), 0);
	close_fixture(&fixture);
}

static void a_denied_action_has_no_provisional_entry(void **state)
{
	struct fixture fixture;

	(void)state;
	open_fixture(&fixture, "grants: []");
	struct audit_writer *writer = start_idle_writer(&fixture);
	const struct audit_window *audit = audit_get(fixture.world->whole.node.access);
	uint64_t begun = audit->begun;

	assert_says(call(fixture.world, fixture.client, "stream_delete", "{stream: 'Order-1'}"),
		    "ACCESS_DENIED");
	assert_int_equal(audit->begun, begun);
	stop_writer(fixture.world, writer);
	close_fixture(&fixture);
}

/* Makes the node the first of so many voters. The others are unreachable, and no entry can be committed. */
static void set_voters(struct world *world, uint32_t count)
{
	world->whole.holds_barriers = true;
	world->whole.status.member_count = count;
	for (uint32_t i = 0; i < count; i++)
		world->whole.status.members[i] = (struct member){
			.id = world->whole.node.settings.node_id + i, .role = MEMBER_VOTER};
}

static void a_leader_confirms_its_accounts_only_with_a_majority(void **state)
{
	struct fixture fixture;
	char hello[160];

	(void)state;
	open_fixture(&fixture, "grants: ['read:*']");
	struct world *world = fixture.world;

	snprintf(hello, sizeof hello, "{token: '%s', timeout_ms: 100}", fixture.token);
	set_voters(world, 1);
	assert_says(call(world, fixture.client, "hello", hello), "server");
	world->whole.status.ready = false;
	assert_says(call(world, fixture.client, "hello", hello), "NO_LEADER");
	world->whole.status.ready = true;
	set_voters(world, 2);
	snprintf(hello, sizeof hello, "{token: '%s', timeout_ms: 1500}", fixture.token);
	assert_says(call(world, fixture.client, "hello", hello), "NO_LEADER");
	set_voters(world, 1);
	snprintf(hello, sizeof hello, "{token: '%s'}", fixture.token);
	assert_says(call(world, fixture.client, "hello", hello), "server");
	close_fixture(&fixture);
}

/* Lets a subscription ask for its second event on a node that has neither a lease nor a majority. */
static void continue_without_lease(struct fixture *fixture, uint64_t election_timeout_ms)
{
	open_fixture(fixture, "grants: ['read:*']");
	struct world *world = fixture->world;
	struct node *node = &world->whole.node;

	call(world, fixture->admin, "append",
	     "{stream: 'A-1', events: [{type: 'First', data: ''}, {type: 'Second', data: ''}]}");
	call(world, fixture->client, "subscribe", "{query: 'all', window: 1}");
	settle_for(world, fixture->client, "First");
	admission_free(node->admission);
	node->settings.election_timeout_ms = election_timeout_ms;
	node->admission = admission_new(node, dispatch_admitted);
	set_voters(world, 2);
	send_message(fixture->client, "[2, 'credit', [1, 1]]");
}

static void a_subscription_reads_no_history_without_a_lease(void **state)
{
	struct fixture fixture;

	(void)state;
	continue_without_lease(&fixture, 100);
	settle_for(fixture.world, fixture.client, "NO_LEADER");
	assert_false(contains(&fixture.client->out, "Second"));
	assert_true(LIST_EMPTY(session_subscriptions(fixture.client->session)));
	close_fixture(&fixture);
}

static void a_subscription_renews_the_lease_and_continues(void **state)
{
	struct fixture fixture;

	(void)state;
	continue_without_lease(&fixture, 60000);
	fixture.world->whole.holds_barriers = false;
	settle_for(fixture.world, fixture.client, "Second");
	close_fixture(&fixture);
}

static void an_entry_names_who_sent_the_request(void **state)
{
	struct fixture fixture;
	struct buffer earlier = {0};
	char hello[160];

	(void)state;
	open_fixture(&fixture, "grants: []");
	struct access *access = fixture.world->whole.node.access;

	set_voters(fixture.world, 1); /* hello is confirmed at once */
	audit_take(access, &earlier);
	send_message(fixture.admin, "[0, 7, 'stream_delete', [{stream: 'Cart-1'}]]");
	snprintf(hello, sizeof hello, "[0, 8, 'hello', [{token: '%s'}]]", fixture.token);
	send_message(fixture.admin, hello);
	assert_string_equal(access_who(fixture.admin->session), "token shop");
	assert_true(fake_client_settle(fixture.admin, &fixture.world->whole));
	assert_true(contains(&audit_get(access)->entries, "Cart-1"));
	assert_true(contains(&audit_get(access)->entries, ACCOUNT_BOOTSTRAP_WHO));
	assert_false(contains(&audit_get(access)->entries, "token shop"));
	buffer_close(&earlier);
	close_fixture(&fixture);
}

static int no_scrypt(const char *password, size_t password_size, const unsigned char *salt,
		     size_t salt_size, uint64_t n, uint64_t r, uint64_t p, uint64_t memory_max,
		     unsigned char *key, size_t key_size)
{
	(void)password, (void)password_size, (void)salt, (void)salt_size;
	(void)n, (void)r, (void)p, (void)memory_max;
	memset(key, 0, key_size);
	return 0;
}

static void without_scrypt_passwords_fail_and_tokens_work(void **state)
{
	struct fixture fixture;
	char hello[160];

	(void)state;
	open_fixture(&fixture, "grants: ['read:*']");
	struct world *world = fixture.world;
	const struct openssl real = openssl;

	assert_says(call(world, fixture.admin, "user_put",
			 "{user: 'anna', password: 'long enough', grants: []}"),
		    "log_position");
	openssl.EVP_PBE_scrypt = no_scrypt;
	const char *error =
		call(world, fixture.client, "hello", "{user: 'anna', password: 'long enough'}");

	assert_says(error, "UNAUTHENTICATED");
	assert_says(error, "scrypt");
	assert_says(call(world, fixture.admin, "user_put",
			 "{user: 'bob', password: 'long enough', grants: []}"),
		    "scrypt");
	assert_false(has(call(world, fixture.admin, "user_list", "{}"), "bob"));
	snprintf(hello, sizeof hello, "{token: '%s'}", fixture.token);
	assert_says(call(world, fixture.client, "hello", hello), "server");
	openssl = real;
	close_fixture(&fixture);
}

enum { TOKENS = 100, SUBSCRIPTIONS_EACH = 10 };

static struct {
	struct fake_client *clients[TOKENS];
	uint32_t passes, sessions_checked;
} crowd;

static void count_checks(struct node *node)
{
	crowd.passes++;
	for (int i = 0; i < TOKENS; i++)
		crowd.sessions_checked += access_has_changed(crowd.clients[i]->session);
	on_changed(node);
}

static void a_token_change_checks_only_its_own_subscriptions(void **state)
{
	struct fixture fixture;
	char text[160];

	(void)state;
	open_fixture(&fixture, "grants: []");
	struct world *world = fixture.world;

	set_voters(world, 1);
	for (int i = 0; i < TOKENS; i++) {
		snprintf(text, sizeof text, "{token: 'app%03d', grants: ['read:*']}", i);
		const char *token = strstr(call(world, fixture.admin, "token_make", text), ".");

		assert_non_null(token);
		snprintf(text, sizeof text, "{token: 'app%03d%.65s'}", i, token);
		crowd.clients[i] = log_in(world, text);
		for (int j = 0; j < SUBSCRIPTIONS_EACH; j++)
			send_message(crowd.clients[i],
				     "[0, 7, 'subscribe', [{after: 'end', query: 'all'}]]");
		assert_true(fake_client_settle(crowd.clients[i], &world->whole));
	}
	access_applied(world->whole.node.access);
	world->whole.node.access->options.changed = count_checks;
	assert_says(call(world, fixture.admin, "token_make", "{token: 'new', grants: []}"), "new.");
	assert_int_equal(crowd.passes, 0);
	call(world, fixture.admin, "token_revoke", "{token: 'app007'}");
	assert_int_equal(crowd.passes, 1);
	assert_int_equal(crowd.sessions_checked, 1);
	world->whole.node.access->options.changed = on_changed;
	for (int i = 0; i < TOKENS; i++) {
		assert_int_equal(LIST_EMPTY(session_subscriptions(crowd.clients[i]->session)),
				 i == 7);
		disconnect(crowd.clients[i]);
	}
	close_fixture(&fixture);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_leader_authorizes_forwarded_requests),
		cmocka_unit_test(a_forwarded_request_with_only_a_name_is_rejected),
		cmocka_unit_test(a_new_leader_writes_only_after_applying_its_log),
		cmocka_unit_test(a_waiting_read_is_checked_against_narrowed_grants),
		cmocka_unit_test(a_subscription_is_told_that_its_token_has_expired),
		cmocka_unit_test(no_error_reveals_a_foreign_event),
		cmocka_unit_test(a_misplaced_secret_is_neither_recorded_nor_quoted),
		cmocka_unit_test(the_entry_of_an_erasure_names_it_and_its_stream),
		cmocka_unit_test(audited_requests_wait_for_room_in_the_audit_log),
		cmocka_unit_test(a_clean_stop_saves_the_entries_that_wait),
		cmocka_unit_test(an_action_has_exactly_one_entry_after_a_kill),
		cmocka_unit_test(a_failed_save_blocks_nothing_and_keeps_the_order),
		cmocka_unit_test(a_denied_action_has_no_provisional_entry),
		cmocka_unit_test(a_leader_confirms_its_accounts_only_with_a_majority),
		cmocka_unit_test(a_subscription_reads_no_history_without_a_lease),
		cmocka_unit_test(a_subscription_renews_the_lease_and_continues),
		cmocka_unit_test(an_entry_names_who_sent_the_request),
		cmocka_unit_test(without_scrypt_passwords_fail_and_tokens_work),
		cmocka_unit_test(a_token_change_checks_only_its_own_subscriptions),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
