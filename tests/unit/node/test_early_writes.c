/* A write is encoded according to all entries that precede it in the log, even if the leader has not applied them yet. */
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

#define APPEND(data, more)                                                                         \
	"[0, 1, 'append', [{stream: 's', " more "events: [{type: 'T', data: '" data "', "          \
	"id: '00000000-0000-4000-8000-" data "'}]}]]"
#define SECRET "aaaaaaaaaaaa"
#define OTHER  "bbbbbbbbbbbb"

static struct whole_node whole;
static struct fake_client client;

static int start(void **state)
{
	const struct store_identity identity = {.node_id = 1, .cluster_id = {1}};
	struct error error;

	(void)state;
	whole_node_init(&whole);
	whole.has_barriers = true;
	whole.node.settings.timeout_ms = LIMIT_TIMEOUT_MS_MAX;
	fake_client_open(&client, &whole);
	return store_set_identity(whole.node.store, &identity, &error);
}

static int stop(void **state)
{
	(void)state;
	fake_client_close_session(&client);
	whole_node_close(&whole);
	return 0;
}

static bool contains(struct span bytes, const char *text)
{
	return bytes.size > 0 && memmem(bytes.data, bytes.size, text, strlen(text)) != NULL;
}

static void propose_erasure(void)
{
	fake_client_call(&client, APPEND(SECRET, ""));
	fake_client_send(&client, "[0, 2, 'erase', [{positions: [1]}]]");
	while (whole.proposals == NULL && session_requests_in_flight(client.session) > 0)
		whole_node_turn(&whole);
	assert_int_equal(whole.proposal_count, 2);
}

static void a_retry_behind_a_proposed_erasure_has_no_data(void **state)
{
	(void)state;
	propose_erasure();
	fake_client_send(&client, APPEND(SECRET, ""));
	fake_client_send(&client, APPEND(OTHER, ""));
	assert_int_equal(whole.proposal_count, 4);
	assert_false(contains(whole.proposals->next->item, SECRET));
	assert_true(contains(whole.proposals->next->next->item, OTHER));
	assert_true(fake_client_settle(&client, &whole));
	assert_false(contains(buffer_span(&client.out), "code"));
	assert_int_equal(store_head(whole.node.store), 3);
}

static void check_order_on_new_leader(const char *first, const char *second)
{
	whole.status.ready = false;
	fake_client_send(&client, first);
	router_changed(whole.node.router);
	assert_null(whole.proposals);
	whole.status.ready = true;
	fake_client_send(&client, second);
	router_changed(whole.node.router);
	assert_true(contains(whole.proposals->item, SECRET));
	assert_true(contains(whole.proposals->next->item, OTHER));
	assert_true(fake_client_settle(&client, &whole));
}

static void a_new_leader_holds_writes_in_order_until_it_is_ready(void **state)
{
	(void)state;
	check_order_on_new_leader(APPEND(SECRET, ""), APPEND(OTHER, ""));
	check_order_on_new_leader(APPEND(SECRET, "forward: false, "),
				  APPEND(OTHER, "forward: false, "));
}

static void a_membership_request_does_not_wait_for_held_writes(void **state)
{
	(void)state;
	whole.status.ready = false;
	fake_client_send(&client, APPEND(SECRET, ""));
	fake_client_send(&client, "[0, 2, 'cluster_remove', [{id: 1}]]");
	assert_int_equal(session_requests_in_flight(client.session), 1);
}

static void a_held_write_that_must_not_be_forwarded_fails_with_the_leadership(void **state)
{
	(void)state;
	whole.status.ready = false;
	fake_client_send(&client, APPEND(SECRET, ""));
	fake_client_send(&client, APPEND(OTHER, "forward: false, "));
	whole.status.role = REPLICA_FOLLOWER;
	whole.status.leader_id = 0;
	router_changed(whole.node.router);
	session_flush(client.session);
	assert_true(contains(buffer_span(&client.out), "NO_LEADER"));
	assert_int_equal(session_requests_in_flight(client.session), 1);
	assert_int_equal(whole.proposal_count, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(a_retry_behind_a_proposed_erasure_has_no_data),
		TEST(a_new_leader_holds_writes_in_order_until_it_is_ready),
		TEST(a_membership_request_does_not_wait_for_held_writes),
		TEST(a_held_write_that_must_not_be_forwarded_fails_with_the_leadership),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
