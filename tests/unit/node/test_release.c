/* A release that finds no claim reports success only if this node still leads. */
#include "tests/unit/node/notation.h"
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

#include "base/mp_tree.h"

/* `code` is the expected error, or NULL for success. */
static void check_release(bool has_quorum, const char *request, const char *code)
{
	static struct whole_node whole;
	struct fake_client client;
	struct buffer in = {0};

	whole_node_init(&whole);
	whole.has_barriers = true;
	whole.holds_barriers = !has_quorum;
	fake_client_open(&client, &whole);
	notation_append(&in, request);
	session_receive(client.session, in.data, in.size);
	buffer_close(&in);
	assert_true(fake_client_settle(&client, &whole));
	MP_UNPACK(response, buffer_span(&client.out));
	const msgpack_object *found = mp_get(mp_at(response, 2), "code");

	assert_true(code == NULL ? found == NULL : mp_equals(found, code));
	fake_client_close_session(&client);
	whole_node_close(&whole);
}

static void a_leader_with_a_quorum_confirms_that_there_is_no_claim(void **state)
{
	(void)state;
	check_release(true, "[0, 1, 'release', [{consumer: 'c', holder: 'h', timeout_ms: 60000}]]",
		      NULL);
}

static void a_leader_without_a_quorum_does_not(void **state)
{
	(void)state;
	check_release(false, "[0, 1, 'release', [{consumer: 'c', holder: 'h', timeout_ms: 500}]]",
		      "TIMEOUT");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_leader_with_a_quorum_confirms_that_there_is_no_claim),
		cmocka_unit_test(a_leader_without_a_quorum_does_not),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
