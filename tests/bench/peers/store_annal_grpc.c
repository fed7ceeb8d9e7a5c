/*
 * annal through KurrentDB's gRPC API, for the rows append, fill and read-all. Each append is an
 * Append call. With --mode batch, all appends share one BatchAppend call.
 *
 * Event IDs are ordered by time, like those of libannal, so that only the protocol differs.
 */
#include "tests/bench/peers/grpc.h"
#include "tests/bench/peers/payload.h"
#include "tests/bench/peers/protobuf.h"
#include "tests/bench/peers/store.h"

#include "base/clock.h"

#include <stdio.h>
#include <string.h>

#define STREAMS      "/event_store.client.streams.Streams/"
#define STREAM_BYTES 32u
#define READ_MS      300000

const char store_name[] = "annal_grpc";
const uint32_t store_open_loop_max = WORK_OPERATIONS_MAX;

/* Field numbers, from node/kurrent/kurrent.proto. */
enum { UUID_HALVES = 1, HALF_HIGH = 1, HALF_LOW = 2, PAIR_KEY = 1, PAIR_VALUE = 2 };
enum { WRITE_STREAM = 1, WRITE_REVISION = 2, WRITE_NO_STREAM = 3, STREAM_NAME = 3 };
enum { PROPOSED_ID = 1, PROPOSED_METADATA = 2, PROPOSED_CUSTOM = 3, PROPOSED_DATA = 4 };
enum { APPEND_OPTIONS = 1, APPEND_EVENT = 2, APPEND_SUCCESS = 1 };
enum { BATCH_ID = 1, BATCH_OPTIONS = 2, BATCH_EVENT = 3, BATCH_FINAL = 4, BATCH_SUCCESS = 3 };
enum { READ_OPTIONS = 1, READ_ALL = 2, READ_COUNT = 5, READ_NO_FILTER = 8, READ_UUID = 9 };
enum { ALL_START = 2, READ_EVENT = 1, RESOLVED_EVENT = 1, RECORDED_DATA = 8 };

static struct grpc_channel appender, reader;
static struct grpc_call *batch_call;
static bool batching, read_over;
static struct buffer message, part;

/* ---- protobuf ---- */

/* Returns the first field with that number, or an empty one whose number is 0. */
static struct protobuf_field find(struct span bytes, uint32_t number)
{
	struct protobuf_field field;

	while (protobuf_next(&bytes, &field))
		if (field.number == number)
			return field;
	return (struct protobuf_field){0};
}

static size_t field_bytes(size_t size)
{
	return 1 + protobuf_number_bytes(size) + size;
}

/* Moves `part` into a field of `out`. */
static void put_part(struct buffer *out, uint32_t field)
{
	protobuf_put_bytes(out, field, part.data, part.size);
	buffer_clear(&part);
}

static void put_uuid(struct buffer *out, uint32_t field, uint64_t high, uint64_t low)
{
	size_t halves = 2 + protobuf_number_bytes(high) + protobuf_number_bytes(low);

	protobuf_put_head(out, field, field_bytes(halves));
	protobuf_put_head(out, UUID_HALVES, halves);
	protobuf_put_number(out, HALF_HIGH, high);
	protobuf_put_number(out, HALF_LOW, low);
}

static void put_pair(struct buffer *out, uint32_t field, const char *key, const char *value)
{
	protobuf_put_head(out, field, field_bytes(strlen(key)) + field_bytes(strlen(value)));
	protobuf_put_bytes(out, PAIR_KEY, key, strlen(key));
	protobuf_put_bytes(out, PAIR_VALUE, value, strlen(value));
}

/* ---- appends ---- */

static void put_options(struct buffer *out, uint32_t field, const struct operation *operation)
{
	char name[STREAM_BYTES];
	size_t size = (size_t)snprintf(name, sizeof name, "order-%08u", operation->stream);

	protobuf_put_head(&part, WRITE_STREAM, field_bytes(size));
	protobuf_put_bytes(&part, STREAM_NAME, name, size);
	if (operation->version == 0)
		protobuf_put_head(&part, WRITE_NO_STREAM, 0);
	else
		protobuf_put_number(&part, WRITE_REVISION, operation->version - 1);
	put_part(out, field);
}

static void put_event(struct buffer *out, uint32_t field, const struct operation *operation,
		      uint32_t index)
{
	static const char metadata[] = "{\"user\":\"u1\"}";
	static uint64_t sequence;
	const struct payload payload = {operation->stream, operation->version + index,
					operation->begin_ns};
	uint64_t now_ms = (uint64_t)clock_realtime_ns() / 1000000;
	size_t size = work.options.size;

	put_uuid(&part, PROPOSED_ID, now_ms << 16 | 0x7000, UINT64_C(1) << 63 | ++sequence);
	put_pair(&part, PROPOSED_METADATA, "type", "OrderPlaced");
	put_pair(&part, PROPOSED_METADATA, "content-type", "application/json");
	protobuf_put_bytes(&part, PROPOSED_CUSTOM, metadata, sizeof metadata - 1);
	protobuf_put_head(&part, PROPOSED_DATA, size);
	payload_write((char *)buffer_reserve(&part, size), size, &payload);
	part.size += size;
	put_part(out, field);
}

static void on_appended(struct grpc_call *call, struct span response)
{
	if (find(response, APPEND_SUCCESS).number == 0)
		call->outcome = WORK_CONFLICT;
}

static void append_alone(const struct operation *operation)
{
	struct grpc_call *call = grpc_call_new(on_appended);

	call->token = operation_token(operation);
	put_options(&call->out, APPEND_OPTIONS, operation);
	grpc_submit(&appender, STREAMS "Append", call);
	for (uint32_t i = 0; i < operation->events; i++) {
		buffer_clear(&message);
		put_event(&message, APPEND_EVENT, operation, i);
		grpc_write(&appender, call, buffer_span(&message));
	}
}

/* The correlation ID holds the operation's token. */
static void on_batch_appended(struct grpc_call *call, struct span response)
{
	struct span halves = find(find(response, BATCH_ID).bytes, UUID_HALVES).bytes;

	(void)call;
	work_end(find(halves, HALF_LOW).value,
		 find(response, BATCH_SUCCESS).number != 0 ? WORK_DONE : WORK_FAILED);
}

static void on_batch_ended(struct grpc_call *call)
{
	(void)call;
	work_fail("BatchAppend ended: %s", work.complaint);
}

static void append_in_batch(const struct operation *operation)
{
	buffer_clear(&message);
	put_uuid(&message, BATCH_ID, 1, operation_token(operation));
	put_options(&message, BATCH_OPTIONS, operation);
	for (uint32_t i = 0; i < operation->events; i++)
		put_event(&message, BATCH_EVENT, operation, i);
	protobuf_put_number(&message, BATCH_FINAL, 1);
	if (batch_call != NULL) {
		grpc_write(&appender, batch_call, buffer_span(&message));
		return;
	}
	batch_call = grpc_call_new(on_batch_appended);
	batch_call->stays_open = true;
	batch_call->ended = on_batch_ended;
	buffer_append(&batch_call->out, message.data, message.size);
	grpc_submit(&appender, STREAMS "BatchAppend", batch_call);
}

void store_append(const struct operation *operation)
{
	if (batching)
		append_in_batch(operation);
	else
		append_alone(operation);
}

void store_open(const struct work_options *options)
{
	batching = strcmp(options->mode, "batch") == 0;
	grpc_open(&appender, options->servers[0]);
}

void store_poll(uint32_t timeout_us)
{
	grpc_flush(&appender);
	connections_poll(timeout_us);
}

/* ---- reads ---- */

static void on_event(struct grpc_call *call, struct span response)
{
	struct span event = find(find(response, READ_EVENT).bytes, RESOLVED_EVENT).bytes;
	struct span data = find(event, RECORDED_DATA).bytes;

	(void)call;
	if (data.size != work.options.size)
		return;
	struct payload payload = payload_read((const char *)data.data);

	work_saw(payload.stream, payload.version, data.size);
}

static void on_read_ended(struct grpc_call *call)
{
	read_over = true;
	if (call->outcome != WORK_DONE)
		work_fail("the read failed: %s", work.complaint);
}

void store_read_all(enum store_place place)
{
	struct grpc_call *call = grpc_call_new(on_event);
	int64_t deadline_ms = clock_monotonic_ms() + READ_MS;

	grpc_open(&reader, work.options.servers[place == STORE_LEADER ? 0 : 1]);
	protobuf_put_head(&part, READ_ALL, field_bytes(0));
	protobuf_put_head(&part, ALL_START, 0);
	protobuf_put_number(&part, READ_COUNT, INT64_MAX);
	protobuf_put_head(&part, READ_NO_FILTER, 0);
	protobuf_put_head(&part, READ_UUID, field_bytes(0));
	protobuf_put_head(&part, UUID_HALVES, 0);
	put_part(&call->out, READ_OPTIONS);
	call->ended = on_read_ended;
	read_over = false;
	grpc_submit(&reader, STREAMS "Read", call);
	grpc_flush(&reader);
	while (!read_over && clock_monotonic_ms() < deadline_ms)
		connections_poll(1000);
	if (!read_over)
		work_fail("the read did not end within %d ms", READ_MS);
	grpc_close(&reader);
}

/* Nothing is acknowledged before it is synced. */
void store_flush(void)
{
}

/* ---- the other rows ---- */

static _Noreturn void reject_row(void)
{
	work_fail("%s has only the rows append, fill and read-all", store_name);
}

void store_read(const struct operation *operation)
{
	(void)operation;
	reject_row();
}

void store_follow(void)
{
	reject_row();
}

void store_lost_leader(void)
{
	reject_row();
}
