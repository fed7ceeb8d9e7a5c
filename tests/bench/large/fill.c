/*
 * Fills the store of the large-store benchmark (main.py) with the events of history.h.
 *
 *   large_fill DATA-DIR EVENTS PEER-ADDRESS CLIENT-ADDRESS UNCOMPRESSED-BYTES
 *
 * The events go through the store's own apply and flush, but not through the network or the Raft log, which halves
 * the CPU time. DATA-DIR belongs to the stopped node 1, and must have no Raft state. At the end, the node
 * becomes a new single-node cluster, as after a restore.
 */
#include "base/clock.h"
#include "base/format/feature_level.h"
#include "base/memory.h"
#include "raft/offline.h"
#include "storage/flusher.h"
#include "storage/format/command.h"
#include "storage/store/store.h"
#include "storage/tables/kv.h"
#include "storage/tables/tables.h"
#include "tests/bench/large/history.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define TAIL_BYTES     (512 * MIB) /* large flushes rewrite fewer index pages per event */
#define COMMAND_EVENTS 500u
#define REPORT_EVENTS  1000000u
#define FLUSH_MS       3600000u

static struct error error;

static void flush_failed(void *arg, const struct error *failure)
{
	(void)arg;
	fprintf(stderr, "large_fill: %s\n", failure->message);
	exit(1);
}

static void check(int status)
{
	if (status != 0)
		flush_failed(NULL, &error);
}

static void add_event(struct buffer *command, const struct history_event *event, uint64_t salt)
{
	const struct record_fields fields = {.id = event->id,
					     .stream = span_of_string(event->stream),
					     .type = span_of_string(event->type),
					     .data = span_of(event->data, sizeof event->data),
					     .tags = {span_of_string(event->tag)},
					     .tag_count = 1};

	command_item_add_salted(command, &fields, salt);
}

static void add_append(struct buffer *command, uint64_t first)
{
	struct history_event event;
	size_t item = command_item_begin(command);

	for (uint64_t number = first; number < first + HISTORY_RUN_EVENTS; number++) {
		history_get(&event, number);
		const struct expectation expectation = {.written = true,
							.stream = span_of_string(event.stream)};

		if (number == first)
			command_item_add_expectation(command, &expectation);
		add_event(command, &event, history_mix(number + 2));
	}
	command_item_end(command, item);
}

static void apply(struct store *store, uint64_t index, uint64_t first, struct buffer *command)
{
	uint8_t header[COMMAND_HEADER_BYTES];
	struct apply_result result;

	command_header_write(header, COMMAND_BATCH, COMMAND_EVENTS / HISTORY_RUN_EVENTS,
			     clock_realtime_ns());
	command_header_set_level(header, LEVEL_HIGHEST);
	buffer_clear(command);
	buffer_append(command, header, sizeof header);
	for (uint32_t i = 0; i < COMMAND_EVENTS; i += HISTORY_RUN_EVENTS)
		add_append(command, first + i);
	check(store_apply(store, index, memory_copy(command->data, command->size), command->size,
			  NULL, &result, &error));
	if (result.last_position != first + COMMAND_EVENTS)
		check(error_set(&error, -1, "an append after position %" PRIu64 " failed", first));
}

static void fill(struct store *store, uint64_t events)
{
	const struct flusher_options options = {.store = store,
						.tail_bytes = TAIL_BYTES / 2,
						.age_ms = FLUSH_MS,
						.failed = flush_failed};
	struct flusher *flusher = flusher_new(&options);
	struct buffer command = {0};
	struct store_status status;

	store_get_status(store, &status);
	uint64_t index = status.applied_index;

	for (uint64_t head = status.head; head < events; head += COMMAND_EVENTS) {
		while (store_is_full(store))
			usleep(10000);
		apply(store, ++index, head, &command);
		flusher_notice(flusher);
		if (head % REPORT_EVENTS < COMMAND_EVENTS)
			fprintf(stderr, "  %" PRIu64 " of %" PRIu64 " events\n", head, events);
	}
	buffer_close(&command);
	flusher_free(flusher); /* flushes the rest */
	while (store_wants_pack(store))
		check(store_pack(store, &error));
}

int main(int argc, char **argv)
{
	struct store_options options = {.tail_bytes_max = TAIL_BYTES, .packing.is_on = true};
	struct store_identity identity = {.node_id = 1};
	struct manifest manifest;
	struct offline *offline;
	struct store *store;
	char path[4096];

	if (argc != 6) {
		fprintf(stderr, "usage: large_fill DATA-DIR EVENTS PEER-ADDRESS CLIENT-ADDRESS "
				"UNCOMPRESSED-BYTES\n");
		return 2;
	}
	const struct offline_options log = {.data_dir = argv[1],
					    .cluster_name = "annal",
					    .node_id = identity.node_id,
					    .segment_bytes = LIMIT_SEGMENT_BYTES};

	options.packing.uncompressed_bytes = strtoull(argv[5], NULL, 10);
	check(offline_open(&offline, &log, &error));
	check(offline_new_cluster(offline, argv[3], argv[4], identity.cluster_id, &error));
	snprintf(path, sizeof path, "%s/store", argv[1]);
	check(kv_lmdb_open(&options.kv, &(struct kv_lmdb_options){.path = path}, &error));
	check(tables_write_identity(options.kv, &identity, &error));
	check(store_open(&store, &options, &error));
	fill(store, strtoull(argv[2], NULL, 10));
	store_get_manifest(store, &manifest);
	check(offline_begin(offline, &manifest, manifest.applied_index, &error));
	store_close(store);
	offline_close(offline);
	return 0;
}
