/*
 * Logins, through real sessions: who gets in by what, how long a password is known, what becomes of connections when a token or
 * key ends, and what the audit tells of all this.
 */
#include "tests/unit/node/secure_node.h"

#include "base/tls/openssl.h"

#include "base/container_of.h"

static void until_a_login_there_are_hello_and_ping(void **state)
{
	struct world *world = open_world();
	struct fake_client *client = connect_client(world);

	(void)state;
	assert_says(call(world, client, "ping", "{}"), "time");
	assert_says(call(world, client, "hello", "{}"), "server");
	assert_says(call(world, client, "read_all", "{}"), "UNAUTHENTICATED");
	assert_says(call(world, client, "hello", "{token: 'x'}"), "UNAUTHENTICATED");
	assert_says(call(world, client, "hello", "{user: 'anna'}"), "UNAUTHENTICATED");
	assert_says(call(world, client, "hello", "{user: 'a', token: 'b'}"), "INVALID_ARGUMENT");
	assert_says(call(world, client, "read_all", "{}"), "UNAUTHENTICATED");
	disconnect(client);
	close_world(world);
}

/* Some clients send hello and the first request together. */
static void what_follows_a_login_waits_for_it(void **state)
{
	struct world *world = open_world();
	struct fake_client *client = connect_client(world);
	struct buffer bytes = {0};
	char hello[160];

	(void)state;
	snprintf(hello, sizeof hello, "[0, 1, 'hello', [{token: '%s'}]]",
		 cluster_key_token(world->key));
	notation_append(&bytes, hello);
	notation_append(&bytes, "[0, 2, 'count', []]");
	session_receive(client->session, bytes.data, bytes.size);
	settle_for(world, client, "count");
	assert_null(memmem(client->out.data, client->out.size, "UNAUTH", 6));
	buffer_close(&bytes);
	disconnect(client);
	close_world(world);
}

static void the_first_token_ends_with_the_first_administrator(void **state)
{
	struct world *world = open_world();
	struct fake_client *first = first_admin(world);
	char arguments[160];

	(void)state;
	assert_says(call(world, first, "user_put",
			 "{user: 'bob', password: 'long enough', grants: ['reader:*']}"),
		    "log_position");
	assert_says(call(world, first, "user_list", "{}"), "the first token");
	assert_says(call(world, first, "user_put",
			 "{user: 'anna', password: 'long enough', grants: ['admin']}"),
		    "log_position");
	assert_says(call(world, first, "read_all", "{}"), "is disabled");
	snprintf(arguments, sizeof arguments, "{token: '%s'}", cluster_key_token(world->key));
	assert_says(call(world, first, "hello", arguments), "--reset-login");

	struct fake_client *anna = log_in(world, "{user: 'anna', password: 'long enough'}");

	assert_says(call(world, anna, "user_delete", "{user: 'anna'}"), "last administrator");
	assert_says(call(world, first, "hello", arguments), "is disabled");
	disconnect(anna);
	disconnect(first);
	close_world(world);
}

static void tokens_are_told_once_and_can_be_revoked(void **state)
{
	struct world *world = open_world();
	struct fake_client *admin = first_admin(world), *client;
	char arguments[256], token[160], cut[160];

	(void)state;
	const char *made =
		call(world, admin, "token_make", "{token: 'shop', grants: ['append:Order-*']}");
	const char *at = strstr(made, "shop.");

	assert_non_null(at);
	snprintf(token, sizeof token, "%.69s", at);
	assert_says(call(world, admin, "token_make", "{token: 'shop', grants: ['append:*']}"),
		    "revoke it first");
	assert_false(has(call(world, admin, "token_list", "{}"), token));
	snprintf(arguments, sizeof arguments, "{token: '%s'}", token);
	client = log_in(world, arguments);
	assert_says(call(world, admin, "hello", "{token: 'shop'}"), "this is not a token");
	snprintf(cut, sizeof cut, "{token: 'shop. %.64s'}", token + sizeof "shop." - 1);
	assert_says(call(world, admin, "hello", cut), "this is not a token");
	assert_says(call(world, client, "append",
			 "{stream: 'Order-1', events: [{type: 'T', data: ''}]}"),
		    "position");
	assert_says(call(world, client, "read_stream", "{stream: 'Order-1'}"), "ACCESS_DENIED");
	const char *conflict = call(world, client, "append",
				    "{stream: 'Order-1', events: [{type: 'T', data: ''}], "
				    "expected_version: 0, on_conflict: 'events'}");

	assert_says(conflict, "violations");
	assert_false(has(conflict, "events"));
	call(world, admin, "token_revoke", "{token: 'shop'}");
	assert_says(call(world, client, "count", "{}"), "UNAUTHENTICATED");
	arguments[sizeof "{token: 'shop.'" - 1] ^= 1;
	assert_says(call(world, client, "hello", arguments), "UNAUTHENTICATED");
	disconnect(client);
	disconnect(admin);
	close_world(world);
}

static void many_failed_logins_make_the_next_ones_late(void **state)
{
	struct world *world = open_world();
	struct fake_client *client = connect_client(world);
	int64_t begun;
	char arguments[160];

	(void)state;
	for (uint32_t i = 0; i < LIMIT_FAILED_LOGINS - 1; i++)
		call(world, client, "hello", "{token: 'a.b'}");
	begun = clock_monotonic_ms();
	call(world, client, "hello", "{token: 'a.b'}");
	assert_true(clock_monotonic_ms() - begun >= LIMIT_LOGIN_LATE_MS);
	snprintf(arguments, sizeof arguments, "{token: '%s'}", cluster_key_token(world->key));
	assert_says(call(world, client, "hello", arguments), "server"); /* nobody is locked out */
	disconnect(client);
	close_world(world);
}

static void logins_from_other_addresses_do_not_end_a_throttle(void **state)
{
	struct world *world = open_world();
	const struct access *access = world->whole.node.access;
	struct fake_client *client = connect_client(world);
	char arguments[160], address[32];
	uint32_t failures = 0;

	(void)state;
	call(world, client, "hello", "{token: 'a.b'}");
	snprintf(arguments, sizeof arguments, "{token: '%s'}", cluster_key_token(world->key));
	for (uint32_t i = 0; i < 8 * LIMIT_LOGIN_ADDRESSES; i++) {
		snprintf(address, sizeof address, "[2001:db8::%x]:0", i);
		session_set_peer_name(client->session, address);
		assert_says(call(world, client, "hello", arguments), "server");
	}
	for (uint32_t i = 0; i < LIMIT_LOGIN_ADDRESSES; i++)
		failures += access->failed[i].count;
	assert_int_equal(failures, 1);
	disconnect(client);
	close_world(world);
}

static void many_connections_do_not_guess_faster(void **state)
{
	enum { CONNECTIONS = 5 };
	struct world *world = open_world();
	struct fake_client *clients[CONNECTIONS], *client = connect_client(world);
	struct buffer hello = {0};

	(void)state;
	notation_append(&hello, "[0, 1, 'hello', [{user: 'anna', password: 'a guess'}]]");
	for (uint32_t i = 0; i < LIMIT_FAILED_LOGINS; i++)
		call(world, client, "hello", "{token: 'a.b'}");
	for (size_t i = 0; i < CONNECTIONS; i++) {
		clients[i] = connect_client(world);
		session_receive(clients[i]->session, hello.data, hello.size);
	}
	for (size_t i = 1; i < CONNECTIONS; i++)
		settle_for(world, clients[i], "OVERLOADED");
	settle_for(world, clients[0], "UNAUTHENTICATED");
	assert_says(call(world, clients[1], "hello", "{user: 'anna', password: 'a guess'}"),
		    "UNAUTHENTICATED");
	for (size_t i = 0; i < CONNECTIONS; i++)
		disconnect(clients[i]);
	disconnect(client);
	buffer_close(&hello);
	close_world(world);
}

/* Returns whether the password is accepted without scrypt, whose threads get no work while the queue counts as full. */
static bool is_known_at_once(struct world *world, const char *hello)
{
	struct access *access = world->whole.node.access;
	struct fake_client *client = connect_client(world);
	struct buffer bytes = {0};

	notation_append(&bytes, hello);
	access->passwords += LIMIT_LOGINS_WAITING;
	session_receive(client->session, bytes.data, bytes.size);
	assert_true(fake_client_settle(client, &world->whole));
	access->passwords -= LIMIT_LOGINS_WAITING;
	bool known = memmem(client->out.data, client->out.size, "server", 6) != NULL;

	disconnect(client);
	buffer_close(&bytes);
	return known;
}

static void a_password_is_known_for_a_while(void **state)
{
	static const char hello[] = "[0, 1, 'hello', [{user: 'anna', password: 'long enough'}]]";
	struct world *world = open_world();
	struct fake_client *admin = first_admin(world);

	(void)state;
	call(world, admin, "user_put", "{user: 'anna', password: 'long enough', grants: []}");
	disconnect(log_in(world, "{user: 'anna', password: 'long enough'}"));
	assert_true(is_known_at_once(world, hello));
	assert_false(
		is_known_at_once(world, "[0, 1, 'hello', [{user: 'anna', password: 'a guess'}]]"));
	assert_true(is_known_at_once(world, hello));
	call(world, admin, "user_put", "{user: 'anna', password: 'another one', grants: []}");
	assert_false(is_known_at_once(world, hello));
	disconnect(admin);
	close_world(world);
}

static void a_password_is_known_even_if_its_client_gave_up(void **state)
{
	static const char hello[] = "[0, 1, 'hello', [{user: 'anna', password: 'long enough'}]]";
	struct world *world = open_world();
	struct fake_client *admin = first_admin(world), *impatient = connect_client(world);
	struct buffer bytes = {0};

	(void)state;
	call(world, admin, "user_put", "{user: 'anna', password: 'long enough', grants: []}");
	notation_append(&bytes, hello);
	session_receive(impatient->session, bytes.data, bytes.size);
	while (world->whole.node.access->passwords == 0)
		whole_node_turn(&world->whole);
	disconnect(impatient);
	while (world->whole.node.access->passwords > 0)
		call(world, admin, "ping", "{}");
	assert_true(is_known_at_once(world, hello));
	buffer_close(&bytes);
	disconnect(admin);
	close_world(world);
}

/* Occupies a worker until it is released. */
struct blocker {
	struct work work;
	atomic_bool started, released;
};

static void wait_for_release(struct work *work)
{
	struct blocker *blocker = CONTAINER_OF(work, struct blocker, work);

	atomic_store(&blocker->started, true);
	while (!atomic_load(&blocker->released))
		usleep(1000);
}

static __typeof__(openssl.EVP_PBE_scrypt) real_scrypt;

/* Hashes at the lowest cost, so that a queue of checks does not outlast its timeout on a busy machine. */
static int cheap_scrypt(const char *password, size_t password_size, const unsigned char *salt,
			size_t salt_size, uint64_t n, uint64_t r, uint64_t p, uint64_t memory,
			unsigned char *key, size_t key_size)
{
	(void)n;
	return real_scrypt(password, password_size, salt, salt_size, 2, r, p, memory, key,
			   key_size);
}

static void a_repeated_password_shares_the_pending_check(void **state)
{
	static const struct {
		const char *hello, *response;
	} logins[] = {
		{"[0, 1, 'hello', [{user: 'anna', password: 'long enough'}]]", "server"},
		{"[0, 1, 'hello', [{user: 'anna', password: 'long enougH'}]]", "UNAUTHENTICATED"},
		{"[0, 1, 'hello', [{user: 'bob', password: 'long enough'}]]", "UNAUTHENTICATED"},
	};
	enum { KINDS = COUNT_OF(logins) };
	struct world *world = open_world();
	struct access *access = world->whole.node.access;
	struct fake_client *admin = first_admin(world), *clients[3 * KINDS];
	struct blocker blocker = {.work.run = wait_for_release};
	struct buffer bytes = {0};

	(void)state;
	real_scrypt = openssl.EVP_PBE_scrypt;
	openssl.EVP_PBE_scrypt = cheap_scrypt;
	call(world, admin, "user_put", "{user: 'anna', password: 'long enough', grants: []}");
	workers_free(access->workers);
	access->workers = workers_new(1, "test");
	workers_submit_shared(access->workers, &blocker.work);
	for (uint32_t i = 0; i < COUNT_OF(clients); i++) {
		clients[i] = connect_client(world);
		buffer_clear(&bytes);
		notation_append(&bytes, logins[i % KINDS].hello);
		session_receive(clients[i]->session, bytes.data, bytes.size);
	}
	while (access->passwords < COUNT_OF(clients) || !atomic_load(&blocker.started))
		whole_node_turn(&world->whole);
	assert_int_equal(workers_queued(access->workers), KINDS);
	for (uint32_t i = 0; i < KINDS; i++)
		disconnect(clients[i]);
	atomic_store(&blocker.released, true);
	for (uint32_t i = KINDS; i < COUNT_OF(clients); i++) {
		settle_for(world, clients[i], logins[i % KINDS].response);
		disconnect(clients[i]);
	}
	assert_int_equal(access->passwords, 0);
	buffer_close(&bytes);
	disconnect(admin);
	close_world(world);
	openssl.EVP_PBE_scrypt = real_scrypt;
}

/* What a node has done is read back from the stream, whoever asked for it. */
static void the_audit_tells_logins_changes_and_refusals(void **state)
{
	struct world *world = open_world();
	struct audit_writer *writer = audit_writer_new(&world->whole.node);
	struct fake_client *admin = first_admin(world), *anna;
	const char *audit = "";

	(void)state;
	call(world, admin, "user_put",
	     "{user: 'anna', password: 'long enough', grants: ['read:Order-*']}");
	anna = log_in(world, "{user: 'anna', password: 'long enough'}");
	assert_says(call(world, anna, "read_stream", "{stream: '$audit'}"), "ACCESS_DENIED");
	call(world, admin, "stream_delete", "{stream: 'Order-1', id: b'\x01\x9a' * 8}");
	call(world, anna, "stream_delete", "{stream: b'Order-\xff'}");
	for (uint32_t i = 0; i < LIMIT_AUDIT_REFUSALS + 5; i++)
		call(world, anna, "stats", "{}");
	for (int i = 0; i < 60000 && !has(audit, "further refusals"); i++) {
		usleep(2000);
		audit = call(world, admin, "read_stream", "{stream: '$audit'}");
	}
	assert_says(audit, "further refusals");
	assert_says(audit, "\"who\": \"the first token\"");
	assert_says(audit, "\"about\": {\"user\": \"anna\", \"grants\": [\"read:Order-*\"]}");
	assert_says(audit, "\"method\": \"stats\", \"outcome\": \"ACCESS_DENIED\"");
	assert_false(has(audit, "long enough"));
	assert_says(audit, "\"id\": \"019a019a-019a-019a-019a-019a019a019a\"}");
	assert_says(audit, "\"about\": {\"stream\": \"Order-?\"}");
	uint32_t refusals = 0;

	for (const char *at = audit; (at = strstr(at, "\"ACCESS_DENIED\"")) != NULL; at++)
		refusals++;
	assert_int_equal(refusals, LIMIT_AUDIT_REFUSALS);
	disconnect(anna);
	disconnect(admin);
	stop_writer(world, writer);
	close_world(world);
}

/* It would be kept behind a queue of passwords, when its client has long gone. */
static void a_login_is_small(void **state)
{
	struct world *world = open_world();
	struct fake_client *client = connect_client(world);
	char *arguments = memory_zeroed(1, LIMIT_LOGIN_BYTES + 100);

	(void)state;
	memset(arguments, 'x', LIMIT_LOGIN_BYTES + 50);
	memcpy(arguments, "{user: 'a', more: '", 19);
	memcpy(arguments + LIMIT_LOGIN_BYTES + 50, "'}", 3);
	assert_says(call(world, client, "hello", arguments), "must not exceed");
	memory_free(arguments);
	disconnect(client);
	close_world(world);
}

static void who_has_not_logged_in_fills_no_audit(void **state)
{
	struct world *world = open_world();
	struct fake_client *client = connect_client(world);

	(void)state;
	for (uint32_t i = 0; i < 3 * LIMIT_AUDIT_REFUSALS; i++)
		assert_says(call(world, client, "user_delete", "{user: 'anna'}"),
			    "UNAUTHENTICATED");
	assert_int_equal(world->whole.node.access->audit.count, LIMIT_AUDIT_REFUSALS);
	disconnect(client);
	close_world(world);
}

static void the_first_token_ends_with_its_key(void **state)
{
	struct world *world = open_world();
	struct fake_client *old = first_admin(world), *new;

	(void)state;
	assert_says(call(world, old, "subscribe", "{query: 'all'}"), "subscription");
	tls_identity_replace(world->whole.node.identity, make_identity());
	world->key = tls_identity_key(world->whole.node.identity);
	settle_for(world, old, "dropped");
	assert_says(call(world, old, "read_all", "{}"), "key that was replaced");
	new = first_admin(world);
	assert_says(call(world, new, "user_put",
			 "{user: 'bob', password: 'long enough', grants: ['reader:*']}"),
		    "log_position");
	for (int i = 0; i < 20; i++, usleep(5000)) /* the rights are read again meanwhile */
		assert_says(call(world, old, "read_all", "{}"), "key that was replaced");
	assert_says(call(world, new, "user_list", "{}"), "bob");
	disconnect(old);
	disconnect(new);
	close_world(world);
}

static void only_who_has_the_key_is_read_as_a_node(void **state)
{
	struct world *world = open_world();
	struct fake_client *stranger = connect_client(world), *node = connect_client(world);
	struct buffer says = {0};

	(void)state;
	notation_append(&says, "[2, '$node', []]");
	session_receive(stranger->session, says.data, says.size);
	assert_int_equal(world->whole.input.nodes, 0);
	session_set_peer(node->session);
	session_receive(node->session, says.data, says.size);
	assert_int_equal(world->whole.input.nodes, 1);
	buffer_close(&says);
	disconnect(stranger);
	disconnect(node);
	close_world(world);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(until_a_login_there_are_hello_and_ping),
		cmocka_unit_test(what_follows_a_login_waits_for_it),
		cmocka_unit_test(the_first_token_ends_with_the_first_administrator),
		cmocka_unit_test(tokens_are_told_once_and_can_be_revoked),
		cmocka_unit_test(the_audit_tells_logins_changes_and_refusals),
		cmocka_unit_test(many_failed_logins_make_the_next_ones_late),
		cmocka_unit_test(logins_from_other_addresses_do_not_end_a_throttle),
		cmocka_unit_test(many_connections_do_not_guess_faster),
		cmocka_unit_test(a_password_is_known_for_a_while),
		cmocka_unit_test(a_password_is_known_even_if_its_client_gave_up),
		cmocka_unit_test(a_repeated_password_shares_the_pending_check),
		cmocka_unit_test(a_login_is_small),
		cmocka_unit_test(who_has_not_logged_in_fills_no_audit),
		cmocka_unit_test(the_first_token_ends_with_its_key),
		cmocka_unit_test(only_who_has_the_key_is_read_as_a_node),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
