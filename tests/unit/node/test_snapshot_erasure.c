/* A search for a snapshot is repeated if an erasure has overlapped it, so that its result holds at the head that it reports. */
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

#include "node/read/snapshot_find.h"

static struct whole_node whole;

static void search(struct snapshot_found *found)
{
	struct error error;
	uint64_t from = 0;

	do
		assert_int_equal(0, snapshot_find(whole.node.store, span_of_string("A-1"),
						  UINT64_MAX, &from, found, &error));
	while (from != 0);
}

static void a_search_from_before_an_erasure_is_repeated(void **state)
{
	const struct stream_status status = {.first_version = 1};
	const struct store_identity identity = {.cluster_id = {1}, .node_id = 1};
	struct snapshot_found found = {0};
	struct fake_client client;
	struct error error;

	(void)state;
	whole_node_init(&whole);
	assert_int_equal(0, store_set_identity(whole.node.store, &identity, &error));
	whole.has_barriers = true;
	whole.node.settings.timeout_ms = 60000;
	fake_client_open(&client, &whole);
	fake_client_call(&client,
			 "[0, 1, 'append', [{stream: 'A-1', events: [{type: 't', data: 'a'}]}]]");
	fake_client_call(&client,
			 "[0, 2, 'snapshot_put', [{stream: 'A-1', version: 1, data: 'a'}]]");
	search(&found);
	uint64_t head_before = found.head;

	assert_true(found.found);
	assert_false(snapshot_is_lost(whole.node.store, &found, &status));
	fake_client_call(&client, "[0, 3, 'erase', [{positions: [1]}]]");
	assert_true(snapshot_is_lost(whole.node.store, &found, &status));

	search(&found);
	assert_false(found.found);
	assert_false(snapshot_is_lost(whole.node.store, &found, &status));
	found.head = head_before; /* as if the search had run while the erasure was applied */
	assert_true(snapshot_is_lost(whole.node.store, &found, &status));
	buffer_close(&found.record);
	fake_client_close_session(&client);
	whole_node_close(&whole);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_search_from_before_an_erasure_is_repeated),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
