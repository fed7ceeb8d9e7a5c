/* Decisions that must not depend on what a node has removed or has received as a hole. */
#include "tests/unit/storage/replicas.h"

#include "storage/backup/backup.h"

static enum status_code append_unless_prefix(struct replicas *replicas, const char *prefix)
{
	struct buffer item = {0};
	size_t offset = replicas_begin_append(&item, "Invoice-1");
	struct query query;

	query_init(&query);
	query_add_item(&query);
	query_set_prefix(&query, span_of_string(prefix));
	command_item_add_condition(&item, 0, 0, &query);
	query_close(&query);
	replicas_add_event(replicas, &item, "Invoice-1", "Paid");
	command_item_end(&item, offset);
	return replicas_apply(replicas, &item);
}

static void fill_scan_limit(struct replicas *replicas)
{
	for (uint32_t done = 0; done < LIMIT_CONDITION_SCAN; done += 1024)
		replicas_append(replicas, "Order-1", "Placed", 1024);
}

static void only_readable_events_count_toward_the_scan_limit(void **state)
{
	struct replicas replicas;

	(void)state;
	replicas_open(&replicas, LEVEL_SCOPES);
	fill_scan_limit(&replicas);
	replicas_append(&replicas, "Trial-1", "Tried", 2);
	replicas_checkpoint(&replicas);
	replicas_keep_last(&replicas, "Sensor-1", 1);
	replicas_append(&replicas, "Trial-1", "Tried", 2);
	replicas_change_life(&replicas, "Trial-1", LIFE_TOMBSTONE, 0);
	replicas.now += 2 * HOUR_NS;
	replicas_checkpoint(&replicas);
	replicas_drift_apart(&replicas);
	assert_int_equal(append_unless_prefix(&replicas, "Invoice"), STATUS_OK);
	/* That append is one readable event too many. */
	assert_int_equal(append_unless_prefix(&replicas, "Invoice"), STATUS_INVALID_ARGUMENT);
	replicas_close(&replicas);
}

static void level_9_keeps_its_scan_limit(void **state)
{
	struct replicas replicas;

	(void)state;
	replicas_open(&replicas, LEVEL_FULL_PAGES);
	fill_scan_limit(&replicas);
	replicas_checkpoint(&replicas);
	replicas_append(&replicas, "Trial-1", "Tried", 1);
	replicas_change_life(&replicas, "Trial-1", LIFE_TOMBSTONE, 0);
	assert_int_equal(append_unless_prefix(&replicas, "Invoice"), STATUS_INVALID_ARGUMENT);
	replicas_close(&replicas);
}

static enum status_code append_with_check(struct replicas *replicas, enum expectation_kind kind,
					  uint64_t version)
{
	const struct expectation check = {
		.kind = kind, .version = version, .stream = span_of_string("Trial-1")};
	struct buffer item = {0};
	size_t offset = replicas_begin_append(&item, "Order-1");

	command_item_add_expectation(&item, &check);
	replicas_add_event(replicas, &item, "Order-1", "Placed");
	command_item_end(&item, offset);
	return replicas_apply(replicas, &item);
}

static void a_version_check_on_a_tombstoned_stream_fails_from_level_10(void **state)
{
	struct replicas replicas;

	(void)state;
	replicas_open(&replicas, LEVEL_FULL_PAGES);
	replicas_append(&replicas, "Trial-1", "Tried", 2);
	replicas_change_life(&replicas, "Trial-1", LIFE_TOMBSTONE, 0);
	assert_int_equal(append_with_check(&replicas, EXPECTATION_VERSION, 2), STATUS_OK);
	replicas.level = LEVEL_SCOPES;
	assert_int_equal(append_with_check(&replicas, EXPECTATION_VERSION, 2),
			 STATUS_WRONG_EXPECTED_VERSION);
	assert_int_equal(append_with_check(&replicas, EXPECTATION_NO_STREAM, 0), STATUS_OK);
	replicas_close(&replicas);
}

/* Imports an event that is `age` old and was accepted at `date`. Returns true if it was a duplicate. */
static bool import_event(struct replicas *replicas, uint64_t number, int64_t date, int64_t age)
{
	uint8_t id[UUID_BYTES];
	const struct record_fields fields = {.id = id,
					     .stream = span_of_string("Price-1"),
					     .type = span_of_string("Set"),
					     .data = span_of_string("payload")};
	struct buffer item = {0};
	size_t offset = replicas_begin_append(&item, "Price-1");
	int64_t created = date - age;

	replicas_id(1000 + number, id);
	command_item_add_created(&item, &created, 1);
	command_item_add_dated(&item, &fields, number, date);
	command_item_end(&item, offset);
	assert_int_equal(replicas_apply(replicas, &item), STATUS_OK);
	return replicas->outcome.duplicate;
}

static void an_imported_event_keeps_its_id_for_an_hour_after_its_import(void **state)
{
	struct replicas replicas;

	(void)state;
	replicas_open(&replicas, LEVEL_SCOPES);
	int64_t date = replicas.now;

	assert_false(import_event(&replicas, 1, date, 72 * HOUR_NS));
	assert_false(import_event(&replicas, 2, date, 48 * HOUR_NS));
	assert_false(import_event(&replicas, 3, date, 24 * HOUR_NS));
	replicas_erase(&replicas, 2);
	replicas_drift_apart(&replicas);
	replicas.now += HOUR_NS;
	replicas_change_life(&replicas, "Price-1", LIFE_TRUNCATE, 3);
	replicas_drift_apart(&replicas);
	assert_true(import_event(&replicas, 1, replicas.now, 73 * HOUR_NS));
	assert_true(import_event(&replicas, 2, replicas.now, 49 * HOUR_NS));
	replicas.now++;
	replicas_checkpoint(&replicas);
	replicas_drift_apart(&replicas);
	assert_false(import_event(&replicas, 1, replicas.now, 73 * HOUR_NS));
	replicas_close(&replicas);
}

static bool always_go_on(void *arg, const struct backup_progress *progress)
{
	(void)arg;
	(void)progress;
	return true;
}

static bool always_publish(void *arg)
{
	(void)arg;
	return true;
}

/* Rebuilds the receiver from a backup of the collector, as `annald restore --join` does. */
static void join_from_backup(struct replicas *replicas)
{
	const struct store_identity identity = {.cluster_id = "0123456789abcde", .node_id = 1};
	char directory[] = "/tmp/annal-join-XXXXXX", path[64];
	const struct backup_options options = {
		.path = path, .go_on = always_go_on, .publish = always_publish};
	struct backup_progress progress;
	struct backup_reader *reader;
	struct manifest manifest;
	struct error error;

	assert_non_null(mkdtemp(directory));
	snprintf(path, sizeof path, "%s/backup", directory);
	assert_ok(store_set_identity(replicas->stores[COLLECTOR], &identity, &error));
	replicas_collect(replicas->stores[COLLECTOR]);
	assert_ok(backup_write(replicas->stores[COLLECTOR], &options, &progress, &error));
	struct store *joined = replicas_renew_receiver(replicas);

	assert_ok(store_set_identity(joined, &identity, &error));
	assert_ok(backup_reader_open(&reader, path, &error));
	backup_manifest(backup_reader_header(reader), &manifest);
	assert_ok(backup_restore(joined, reader, &manifest, NULL, NULL, NULL, &error));
	backup_reader_close(reader);
	assert_int_equal(unlink(path), 0);
	assert_int_equal(rmdir(directory), 0);
}

static void a_node_that_joins_from_a_backup_remembers_the_same_imported_ids(void **state)
{
	struct replicas replicas;

	(void)state;
	replicas_open(&replicas, LEVEL_SCOPES);
	assert_false(import_event(&replicas, 1, replicas.now, 72 * HOUR_NS));
	assert_false(import_event(&replicas, 2, replicas.now, 48 * HOUR_NS));
	assert_false(import_event(&replicas, 3, replicas.now, 24 * HOUR_NS));
	replicas_erase(&replicas, 2);
	join_from_backup(&replicas);
	replicas_change_life(&replicas, "Price-1", LIFE_TRUNCATE, 3);
	assert_true(import_event(&replicas, 1, replicas.now, 72 * HOUR_NS));
	assert_true(import_event(&replicas, 2, replicas.now, 48 * HOUR_NS));
	replicas_close(&replicas);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_readable_events_count_toward_the_scan_limit),
		cmocka_unit_test(level_9_keeps_its_scan_limit),
		cmocka_unit_test(a_version_check_on_a_tombstoned_stream_fails_from_level_10),
		cmocka_unit_test(an_imported_event_keeps_its_id_for_an_hour_after_its_import),
		cmocka_unit_test(a_node_that_joins_from_a_backup_remembers_the_same_imported_ids),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
