/* snapshot_delete reports NOT_FOUND only after this node has applied every write that was acknowledged before. */
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

#include "base/mp_tree.h"

static struct whole_node whole;
static struct fake_client client;

static int begin(void **state)
{
	(void)state;
	whole_node_init(&whole);
	whole.has_barriers = true;
	whole.node.settings.timeout_ms = LIMIT_TIMEOUT_MS_MAX;
	fake_client_open(&client, &whole);
	return 0;
}

static int end(void **state)
{
	(void)state;
	fake_client_close_session(&client);
	whole_node_close(&whole);
	return 0;
}

/* Waits for the response. `code` is the expected error, or NULL for success. */
static void expect(const char *code)
{
	assert_true(fake_client_settle(&client, &whole));
	MP_UNPACK(response, buffer_span(&client.out));
	const msgpack_object *found = mp_get(mp_at(response, 2), "code");

	assert_true(code == NULL ? found == NULL : mp_equals(found, code));
	buffer_clear(&client.out);
}

static void call(const char *request, const char *code)
{
	fake_client_send(&client, request);
	expect(code);
}

static void a_snapshot_that_an_unapplied_undelete_restores_is_deleted(void **state)
{
	struct fake_client other;

	(void)state;
	call("[0, 1, 'append', [{stream: 's', events: [{type: 'T', data: ''}]}]]", NULL);
	call("[0, 2, 'snapshot_put', [{stream: 's', version: 1, data: ''}]]", NULL);
	call("[0, 3, 'stream_delete', [{stream: 's'}]]", NULL);
	fake_client_open(&other, &whole);
	fake_client_send(&other, "[0, 1, 'stream_undelete', [{stream: 's'}]]");
	fake_client_send(&client, "[0, 4, 'snapshot_delete', [{stream: 's'}]]");
	/* Nothing is applied until the worker has looked. */
	while (whole.barriers.size == 0 && session_requests_in_flight(client.session) > 0)
		uv_run(&whole.loop, UV_RUN_ONCE);
	expect(NULL);
	call("[0, 5, 'snapshot_get', [{stream: 's'}]]", "NOT_FOUND");
	fake_client_close_session(&other);
}

static void a_missing_snapshot_needs_no_proposal(void **state)
{
	(void)state;
	call("[0, 1, 'snapshot_delete', [{stream: 's'}]]", "NOT_FOUND");
	assert_int_equal(whole.proposal_count, 0);
}

static void a_leader_without_a_quorum_does_not_report_a_missing_snapshot(void **state)
{
	(void)state;
	whole.holds_barriers = true;
	call("[0, 1, 'snapshot_delete', [{stream: 's', timeout_ms: 200}]]", "TIMEOUT");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			a_snapshot_that_an_unapplied_undelete_restores_is_deleted, begin, end),
		cmocka_unit_test_setup_teardown(a_missing_snapshot_needs_no_proposal, begin, end),
		cmocka_unit_test_setup_teardown(
			a_leader_without_a_quorum_does_not_report_a_missing_snapshot, begin, end),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
