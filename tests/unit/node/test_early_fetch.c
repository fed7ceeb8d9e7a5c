/* A fetch delivers no event whose deletion was committed, and may be visible on a follower, before the fetch arrived. */
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

#include "base/mp_tree.h"

static struct whole_node whole;

static void a_fetch_waits_until_the_leader_has_applied_a_deletion(void **state)
{
	struct fake_client writer, worker;

	(void)state;
	whole_node_init(&whole);
	whole.has_barriers = true;
	whole.node.settings.timeout_ms = 60000;
	whole.node.replica = (struct replica *)&whole; /* the fake ignores it, unless it is NULL */
	groups_role_changed(whole.node.groups);
	fake_client_open(&writer, &whole);
	fake_client_open(&worker, &whole);
	fake_client_call(&writer,
			 "[0, 1, 'append', [{stream: 'A-1', events: [{type: 't', data: ''}]}]]");
	fake_client_call(&writer,
			 "[0, 2, 'append', [{stream: 'A-2', events: [{type: 't', data: ''}]}]]");
	fake_client_call(&writer, "[0, 3, 'group_put', [{group: 'g', query: [{types: ['t']}]}]]");
	/* Both events are in the group's table after this. */
	fake_client_call(&writer, "[0, 4, 'group_fetch', [{group: 'g', lease: 'first'}]]");
	fake_client_call(&writer,
			 "[0, 5, 'group_ack', [{group: 'g', lease: 'first', release: true}]]");

	whole.is_applying = whole.holds_barriers = true;
	fake_client_send(&worker, "[0, 1, 'group_fetch', [{group: 'g', lease: 'second'}]]");
	whole_node_turn(&whole);
	fake_client_call(&writer, "[0, 6, 'stream_tombstone', [{stream: 'A-1'}]]");
	whole.is_applying = whole.holds_barriers = false;
	assert_true(fake_client_settle(&worker, &whole));
	MP_UNPACK(response, buffer_span(&worker.out));
	const msgpack_object *events = mp_get(mp_at(response, 3), "events");

	assert_true(mp_equals(mp_at(mp_at(events, 0), 4), "A-2"));
	assert_null(mp_at(events, 1));
	fake_client_close_session(&worker);
	fake_client_close_session(&writer);
	whole.status.role = REPLICA_FOLLOWER;
	groups_role_changed(whole.node.groups);
	whole_node_close(&whole);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_fetch_waits_until_the_leader_has_applied_a_deletion),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
