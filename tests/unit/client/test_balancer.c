/* The second connection to a URL's only address, which a client tries while its node is stalled. */
#include "tests/unit/client/idle_clock.h"
#include "tests/unit/client/peer.h"

/* Where the balancer sends every connection after the first. */
enum target { WORKING_NODE, RESTORED_NODE, REJECTING_NODE };

static void serve(struct peer_request *request)
{
	const enum target target = *(const enum target *)request->arg;
	const bool is_first = request->connection == 1;

	if (!is_first && target == REJECTING_NODE) {
		peer_error(request, "UNAUTHENTICATED", "reason", "expired", 0);
		return;
	}
	/* This response fits hello, ping and the test's own call. */
	peer_result(request);
	mp_write_map(request->out, 8);
	wire_write_text(request->out, "server", "annal");
	wire_write_number(request->out, "protocol", 1);
	wire_write_number(request->out, "max_level", 21);
	wire_write_text(request->out, "echo", "");
	wire_write_text(request->out, "cluster", "orders");
	wire_write_text(request->out, "cluster_id",
			!is_first && target == RESTORED_NODE ? "restored" : "old");
	wire_write_number(request->out, "node_id", is_first ? 1 : 2);
	wire_write_text(request->out, "stalled", is_first ? "no_leader" : "");
}

/* Reads for a while, and returns the node that served the last read. No read may fail. */
static uint64_t last_node(enum target target)
{
	struct peers peers;
	struct annal_bytes result = {0};

	peers_begin(&peers, serve, &target, "");
	atomic_store(&peers.handles_hello, true);
	snprintf(peers.url, sizeof peers.url, "annal://%s?follow=off", peers.addresses[0]);
	struct annal_client *client = peers_client(&peers);

	for (int i = 0; i < 300; i++)
		assert_int_equal(
			annal_call(client, ANNAL_TARGET_READ, "read", annal_text("\x80"), &result),
			ANNAL_OK);
	const struct peer_request response = {.params = span_of(result.data, result.size)};
	const uint64_t node = peer_number(&response, "node_id");

	annal_client_free(client);
	peers_end(&peers);
	assert_true(peers.accepted > 1);
	return node;
}

static void reads_move_to_a_working_node(void **state)
{
	(void)state;
	assert_int_equal(last_node(WORKING_NODE), 2);
}

static void a_client_never_uses_two_stores_at_once(void **state)
{
	(void)state;
	assert_int_equal(last_node(RESTORED_NODE), 1);
}

static void a_rejection_fails_no_call(void **state)
{
	(void)state;
	assert_int_equal(last_node(REJECTING_NODE), 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(reads_move_to_a_working_node),
		cmocka_unit_test(a_client_never_uses_two_stores_at_once),
		cmocka_unit_test(a_rejection_fails_no_call),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
