/* A local read on a node that lags never misses a write that its connection has made. */
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

static void a_read_waits_for_its_connections_write_or_fails(void **state)
{
	static struct whole_node whole;
	struct fake_client reader, writer;

	(void)state;
	whole_node_init(&whole);
	whole.node.settings.timeout_ms = LIMIT_TIMEOUT_MS_MAX;
	fake_client_open(&reader, &whole);
	fake_client_open(&writer, &whole);
	session_note_own_position(reader.session, 1);
	fake_client_send(&reader, "[0, 1, 'read_all', [{}]]");
	fake_client_send(&reader, "[0, 2, 'read_all', [{timeout_ms: 200}]]");
	while (session_requests_in_flight(reader.session) == 2)
		whole_node_turn(&whole);
	session_flush(reader.session);
	MP_UNPACK(failed, buffer_span(&reader.out));

	assert_true(mp_equals(mp_get(mp_at(failed, 2), "code"), "NOT_READY"));
	buffer_clear(&reader.out);
	fake_client_call(&writer,
			 "[0, 1, 'append', [{stream: 's', events: [{type: 'T', data: ''}]}]]");
	assert_true(fake_client_settle(&reader, &whole));
	MP_UNPACK(page, buffer_span(&reader.out));

	assert_non_null(mp_at(mp_get(mp_at(page, 3), "events"), 0));
	fake_client_close_session(&reader);
	fake_client_close_session(&writer);
	whole_node_close(&whole);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_read_waits_for_its_connections_write_or_fails),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
