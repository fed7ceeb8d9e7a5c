/*
 * A write that has waited for a leader or a worker must not start once its client has given up, because it could undo a later
 * one.
 */
#include "tests/unit/node/notation.h"
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

#include "base/mp_tree.h"
#include "node/client_state/claim.h"

/* Lets the request wait while no timer runs, as in a paused process, and then makes this node the leader. */
static void wait_for_leader(struct whole_node *whole, struct fake_client *client,
			    const char *request, unsigned wait_ms, bool closes)
{
	whole->status.role = REPLICA_FOLLOWER;
	whole->status.leader_id = 0;
	fake_client_send(client, request);
	if (closes)
		requests_end_input(client->session);
	usleep(wait_ms * 1000);
	whole->status.role = REPLICA_LEADER;
	whole->status.leader_id = 1;
	router_changed(whole->node.router);
	assert_true(fake_client_settle(client, whole));
}

static void check_outcome(const char *request, unsigned wait_ms, bool closes, bool starts)
{
	static struct whole_node whole;
	struct fake_client client;

	whole_node_init(&whole);
	fake_client_open(&client, &whole);
	wait_for_leader(&whole, &client, request, wait_ms, closes);
	MP_UNPACK(response, buffer_span(&client.out));
	const msgpack_object *error = mp_at(response, 2);

	if (starts) {
		assert_null(mp_get(error, "code"));
	} else {
		assert_true(mp_equals(mp_get(error, "code"), "TIMEOUT"));
		assert_true(mp_equals(mp_get(error, "outcome"), "none"));
		assert_int_equal(whole.proposal_count, 0);
	}
	fake_client_close_session(&client);
	whole_node_close(&whole);
}

static void a_write_does_not_start_after_its_deadline(void **state)
{
	(void)state;
	check_outcome(
		"[0, 1, 'append', [{stream: 's', events: [{type: 'T', data: ''}], timeout_ms: 5}]]",
		10, false, false);
}

static void a_write_does_not_start_long_after_its_client_has_closed(void **state)
{
	static const char request[] =
		"[0, 1, 'cluster_assign', [{id: 4, role: 'standby', timeout_ms: 3600000}]]";

	(void)state;
	check_outcome(request, REQUEST_CLOSED_GRACE_MS, false, true);
	check_outcome(request, REQUEST_CLOSED_GRACE_MS, true, false);
}

/* Stores so many events in the stream 's' that its deletion needs a worker, and a snapshot. */
static void fill(struct whole_node *whole, struct fake_client *client)
{
	struct buffer in = {0};

	mp_write_array(&in, 4);
	notation_append(&in, "0");
	notation_append(&in, "1");
	notation_append(&in, "'append'");
	mp_write_array(&in, 1);
	mp_write_map(&in, 2);
	mp_put_string(&in, "stream", "s");
	mp_write_string(&in, "events");
	mp_write_array(&in, LIMIT_APPEND_EVENTS);
	for (unsigned i = 0; i < LIMIT_APPEND_EVENTS; i++)
		notation_append(&in, "{type: 'T', data: ''}");
	for (unsigned i = 0; i < STORE_LARGE_CHANGE; i += LIMIT_APPEND_EVENTS) {
		session_receive(client->session, in.data, in.size);
		assert_true(fake_client_settle(client, whole));
	}
	buffer_close(&in);
	fake_client_send(client, "[0, 1, 'snapshot_put', [{stream: 's', version: 1, data: ''}]]");
	assert_true(fake_client_settle(client, whole));
	assert_int_equal(store_head(whole->node.store), STORE_LARGE_CHANGE + 1);
	buffer_clear(&client->out);
	whole->proposal_count = 0;
}

static void a_write_that_has_waited_for_a_worker_does_not_start_either(void **state)
{
	static const char *const requests[] = {
		"[0, 1, 'snapshot_delete', [{stream: 's'}]]",
		"[0, 2, 'claim', [{consumer: 'c', holder: 'h', ttl_ms: 9}]]",
		"[0, 3, 'erase', [{positions: [1]}]]",
		"[0, 4, 'stream_delete', [{stream: 's'}]]",
		/* This one waits for the deletion. */
		"[0, 5, 'append', [{stream: 's', events: [{type: 'T', data: ''}]}]]",
	};
	const struct store_identity identity = {.node_id = 1, .cluster_id = {1}};
	static struct whole_node whole;
	struct fake_client client;
	struct error error;
	struct span raw;

	(void)state;
	whole_node_init(&whole);
	assert_int_equal(store_set_identity(whole.node.store, &identity, &error), 0);
	whole.has_barriers = true;
	whole.node.claims = claims_new();
	whole.node.settings.timeout_ms = LIMIT_TIMEOUT_MS_MAX;
	fake_client_open(&client, &whole);
	fill(&whole, &client);
	for (size_t i = 0; i < sizeof requests / sizeof requests[0]; i++)
		fake_client_send(&client, requests[i]);
	requests_end_input(client.session);
	usleep(REQUEST_CLOSED_GRACE_MS * 1000);
	assert_true(fake_client_settle(&client, &whole));
	assert_int_equal(whole.proposal_count, 0);
	struct mp_reader reader = mp_reader_of(buffer_span(&client.out));

	for (size_t i = 0; i < sizeof requests / sizeof requests[0]; i++) {
		assert_true(mp_read_raw(&reader, &raw));
		MP_UNPACK(response, raw);

		assert_true(mp_equals(mp_get(mp_at(response, 2), "code"), "TIMEOUT"));
		assert_true(mp_equals(mp_get(mp_at(response, 2), "outcome"), "none"));
	}
	fake_client_close_session(&client);
	claims_free(whole.node.claims);
	whole_node_close(&whole);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_write_does_not_start_after_its_deadline),
		cmocka_unit_test(a_write_does_not_start_long_after_its_client_has_closed),
		cmocka_unit_test(a_write_that_has_waited_for_a_worker_does_not_start_either),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
