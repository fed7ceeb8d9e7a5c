/* The scope of an erasure must not depend on how far the leader's garbage collection has come. */
#include "tests/unit/storage/replicas.h"

#include "node/lifecycle/erasure_plan.h"
#include "storage/backup/scope_index.h"

#define STREAM "Person-1"

static void store_snapshot(struct replicas *replicas, uint64_t version)
{
	const struct system_snapshot snapshot = {.version = version,
						 .data = span_of_string("state")};
	struct expectation any = {.written = true};
	struct buffer text = {0}, item = {0};
	size_t offset = command_item_begin(&item);
	struct record_fields fields;
	uint8_t id[UUID_BYTES];

	replicas_id(++replicas->last_id, id);
	system_snapshot_fields(span_of_string(STREAM), &snapshot, id, &text, &fields);
	any.stream = fields.stream;
	command_item_add_expectation(&item, &any);
	command_item_add_record(&item, &fields);
	command_item_end(&item, offset);
	assert_int_equal(replicas_apply(replicas, &item), STATUS_OK);
	buffer_close(&text);
}

/* Plans the erasure of the stream. Returns the first version whose snapshots a restore erases without finding any event. */
static uint64_t first_snapshot_in_scope(struct store *leader)
{
	const struct store_identity identity = {.cluster_id = "0123456789abcde", .node_id = 1};
	struct erasure_plan plan;
	struct scope_index index;
	struct error error;

	assert_ok(store_set_identity(leader, &identity, &error));
	erasure_plan_init(&plan);
	plan.by = ERASE_BY_QUERY;
	plan.fields = ERASE_ALL;
	query_add_item(&plan.query);
	query_add_name(&plan.query, QUERY_STREAMS, span_of_string(STREAM));
	for (bool again = true; again;)
		assert_ok(erasure_plan_step(&plan, leader, &again, &error));
	plan.scope.terms = buffer_span(&plan.snapshot_terms);
	scope_index_init(&index);
	scope_index_add(&index, &plan.scope, 0, UINT64_MAX);
	uint64_t first = scope_index_snapshots_from(&index, span_of_string(STREAM), 0);

	scope_index_close(&index);
	erasure_plan_close(&plan);
	return first;
}

/* A backup of the collector has the snapshot, but none of the events that it includes. */
static void a_scope_names_the_snapshots_of_events_that_any_node_may_have_collected(void **state)
{
	struct replicas replicas;

	(void)state;
	replicas_open(&replicas, LEVEL_SCOPES);
	replicas_append(&replicas, STREAM, "Moved", 3);
	store_snapshot(&replicas, 2);
	replicas_change_life(&replicas, STREAM, LIFE_TRUNCATE, 3);
	replicas.now += 2 * HOUR_NS;
	replicas_checkpoint(&replicas);
	replicas_collect(replicas.stores[COLLECTOR]);
	assert_int_equal(first_snapshot_in_scope(replicas.stores[COLLECTOR]), 1);
	assert_int_equal(first_snapshot_in_scope(replicas.stores[KEEPER]), 1);
	replicas_close(&replicas);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			a_scope_names_the_snapshots_of_events_that_any_node_may_have_collected),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
