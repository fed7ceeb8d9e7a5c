/*
 * Prepares the data directories of the cold-store benchmark.
 *
 *   cold_fill DIR events COUNT              creates the store
 *   cold_fill DIR bootstrap PEER CLIENT     makes DIR node 1 of a new cluster
 *   cold_fill DIR join ID FIRST-DIR         makes DIR a node that can be added to the cluster of FIRST-DIR
 */
#include "base/checksum.h"
#include "base/clock.h"
#include "base/format/feature_level.h"
#include "base/memory.h"
#include "raft/offline.h"
#include "storage/format/command.h"
#include "storage/store/store.h"
#include "storage/tables/id_filter.h"
#include "storage/tables/tables.h"
#include "tests/bench/cold/orders.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define COMMAND_EVENTS    500u
#define FLUSH_EVENTS      100000u
#define LAST_FLUSH_EVENTS 1000u /* small flushes scatter the pages, as in a store that is in use */
#define LEVEL             18u   /* that of release 1.0, so that it can be measured too */

static struct error error;

static void check(int status)
{
	if (status == 0)
		return;
	fprintf(stderr, "cold_fill: %s\n", error.message);
	exit(1);
}

static struct kv *open_database(const char *directory)
{
	char path[4096];
	struct kv *kv;

	snprintf(path, sizeof path, "%s/store", directory);
	check(kv_lmdb_open(&kv,
			   &(struct kv_lmdb_options){.path = path, .create = true, .late = true},
			   &error));
	return kv;
}

static struct store *open_store(const char *directory)
{
	const struct store_options options = {
		.kv = open_database(directory),
		.tail_bytes_max = 64 * MIB,
		.packing = {.is_on = true, .uncompressed_bytes = 64 * MIB}};
	struct store *store;

	check(store_open(&store, &options, &error));
	return store;
}

static void add_append(struct buffer *command, uint64_t number, uint64_t events)
{
	const uint64_t order =
		number / ORDERS_OPEN / ORDER_EVENTS * ORDERS_OPEN + number % ORDERS_OPEN;
	const size_t item = command_item_begin(command);
	struct order_event event;

	orders_make_event(&event, number, order, events / ORDER_EVENTS);
	const struct record_fields fields = {
		.id = event.id,
		.stream = span_of_string(event.stream),
		.type = span_of_string(event.type),
		.data = span_of_string(event.data),
		.tags = {span_of_string(event.customer_tag), span_of_string(event.order_tag)},
		.tag_count = 2};

	command_item_add_expectation(
		command, &(struct expectation){.written = true, .stream = fields.stream});
	command_item_add_salted(command, &fields, orders_hash(number));
	command_item_end(command, item);
}

/* Sets every bit of the ID filter, as about 500 million random IDs would. */
static int saturate_filter(struct kv_txn *txn, void *arg, struct error *failure)
{
	int status = 0;

	(void)arg;
	for (uint32_t slice = 0; status == 0 && slice < ID_FILTER_SLICES; slice++) {
		struct buffer value = {0};
		struct tables_key key;

		while (value.size < LIMIT_ID_FILTER_BYTES / ID_FILTER_SLICES)
			buffer_append_le64(&value, UINT64_MAX);
		buffer_append_le64(&value, checksum64_seeded(value.data, value.size, slice));
		tables_filter_key(slice, &key);
		status = kv_put(txn, KV_META, tables_key_span(&key), buffer_span(&value), false,
				failure);
		buffer_close(&value);
	}
	return status;
}

static void fill(const char *directory, uint64_t events)
{
	struct store *store = open_store(directory);
	struct buffer command = {0};

	for (uint64_t head = 0; head < events;) {
		uint8_t header[COMMAND_HEADER_BYTES];
		struct apply_result result;

		command_header_write(header, COMMAND_BATCH, COMMAND_EVENTS, clock_realtime_ns());
		command_header_set_level(header, LEVEL);
		buffer_clear(&command);
		buffer_append(&command, header, sizeof header);
		for (unsigned i = 0; i < COMMAND_EVENTS; i++)
			add_append(&command, head++, events);
		check(store_apply(store, head / COMMAND_EVENTS,
				  memory_copy(command.data, command.size), command.size, NULL,
				  &result, &error));
		if (result.last_position != head)
			check(error_set(&error, -1, "an append before position %" PRIu64 " failed",
					head));
		if (head % (head + FLUSH_EVENTS > events ? LAST_FLUSH_EVENTS : FLUSH_EVENTS) != 0)
			continue;
		check(store_flush(store, &error));
		while (store_wants_pack(store))
			check(store_pack(store, &error));
		if (head % 1000000 == 0)
			fprintf(stderr, "  %" PRIu64 " of %" PRIu64 " events\n", head, events);
	}
	buffer_close(&command);
	store_close(store);
	struct kv *kv = open_database(directory);

	check(kv_write(kv, saturate_filter, NULL, &error));
	kv_close(kv);
}

static void bootstrap(const struct offline_options *log, const char *peer, const char *client)
{
	struct store_identity identity = {.node_id = log->node_id};
	struct kv *kv = open_database(log->data_dir);
	struct manifest manifest;
	struct offline *offline;

	check(offline_open(&offline, log, &error));
	check(offline_new_cluster(offline, peer, client, identity.cluster_id, &error));
	check(tables_write_identity(kv, &identity, &error));
	kv_close(kv);
	struct store *store = open_store(log->data_dir);

	store_get_manifest(store, &manifest);
	check(offline_begin(offline, &manifest, manifest.applied_index, &error));
	store_close(store);
	offline_close(offline);
}

static void join(struct offline_options *log, uint64_t node_id, const char *first_directory)
{
	struct kv *kv = open_database(first_directory);
	struct store_identity identity;
	struct tables_state state;
	struct kv_txn *txn;

	check(kv_begin(kv, KV_READ, &txn, &error));
	check(tables_get_identity(txn, &identity, &error));
	check(tables_get_state(txn, &state, &error));
	kv_abort(txn);
	kv_close(kv);
	log->node_id = identity.node_id = node_id;
	log->store_applied_index = state.applied_index;
	kv = open_database(log->data_dir);
	check(tables_write_identity(kv, &identity, &error));
	kv_close(kv);
	check(offline_make_joining(log, identity.cluster_id, &error));
}

int main(int argc, char **argv)
{
	struct offline_options log = {.data_dir = argv[1],
				      .cluster_name = "annal",
				      .node_id = 1,
				      .segment_bytes = LIMIT_SEGMENT_BYTES};

	if (argc == 4 && strcmp(argv[2], "events") == 0)
		fill(argv[1], strtoull(argv[3], NULL, 10));
	else if (argc == 5 && strcmp(argv[2], "bootstrap") == 0)
		bootstrap(&log, argv[3], argv[4]);
	else if (argc == 5 && strcmp(argv[2], "join") == 0)
		join(&log, strtoull(argv[3], NULL, 10), argv[4]);
	else
		check(error_set(&error, -1, "see tests/bench/cold/fill.c for the usage"));
	return 0;
}
