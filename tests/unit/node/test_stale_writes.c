/* A write that has waited for a leader must not start once its client has given up, because it could undo a later one. */
#include "tests/unit/node/notation.h"
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

#include "base/mp_tree.h"

/* Lets the request wait while no timer runs, as in a paused process, and then makes this node the leader. */
static void wait_for_leader(struct whole_node *whole, struct fake_client *client,
			    const char *request, unsigned wait_ms, bool closes)
{
	struct buffer in = {0};

	whole->status.role = REPLICA_FOLLOWER;
	whole->status.leader_id = 0;
	notation_append(&in, request);
	session_receive(client->session, in.data, in.size);
	buffer_close(&in);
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

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_write_does_not_start_after_its_deadline),
		cmocka_unit_test(a_write_does_not_start_long_after_its_client_has_closed),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
