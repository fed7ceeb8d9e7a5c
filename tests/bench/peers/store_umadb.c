/*
 * UmaDB: one node, gRPC, protobuf by hand. Events of stream N have the tag order-N; an append names the
 * position of the last one, and fails if there is a newer event with that tag.
 */
#include "tests/bench/peers/grpc.h"
#include "tests/bench/peers/payload.h"
#include "tests/bench/peers/protobuf.h"
#include "tests/bench/peers/store.h"

#include "base/clock.h"
#include "base/memory.h"

#include <stdio.h>
#include <string.h>

#define TAG_BYTES_MAX 32u
#define PAGE_EVENTS   4096u /* more are not given at once */
#define ANSWER_MS     300000

const char store_name[] = "umadb";
const uint32_t store_open_loop_max = WORK_OPERATIONS_MAX;

/* Numbers of the fields, from umadb.proto. */
enum { EVENT_TYPE = 1, EVENT_TAGS = 2, EVENT_DATA = 3 };
enum { SEQUENCED_EVENT = 2, QUERY_ITEMS = 1, ITEM_TAGS = 2 };
enum { APPEND_EVENTS = 1, APPEND_CONDITION = 2, APPENDED_POSITION = 1 };
enum { CONDITION_QUERY = 1, CONDITION_AFTER = 2 };
enum { READ_QUERY = 1, READ_BATCH_SIZE = 6, READ_EVENTS = 1 };
enum { HEAD_POSITION = 1, SUBSCRIBE_AFTER = 2, SUBSCRIBE_EVENTS = 1 };

static struct grpc_channel appender, reader;
static uint64_t *positions; /* of each stream: of its last event */
static uint64_t head;
static bool read_over;

static uint64_t *position_of(const struct operation *operation)
{
	return &positions[operation->stream - work.options.first_stream];
}

/* ---- answers ---- */

static void take_append(struct grpc_call *call, struct span answer)
{
	const struct operation *operation = work_operation(call->token);
	struct protobuf_field field;

	while (operation != NULL && protobuf_next(&answer, &field))
		if (field.number == APPENDED_POSITION)
			*position_of(operation) = field.value;
}

/* The data of a SequencedEvent. */
static struct span data_of(struct span sequenced)
{
	struct protobuf_field outer, inner;

	while (protobuf_next(&sequenced, &outer)) {
		if (outer.number != SEQUENCED_EVENT)
			continue;
		while (protobuf_next(&outer.bytes, &inner))
			if (inner.number == EVENT_DATA)
				return inner.bytes;
	}
	return (struct span){0};
}

static void take_read(struct grpc_call *call, struct span answer)
{
	struct protobuf_field field;

	while (protobuf_next(&answer, &field))
		if (field.number == READ_EVENTS && data_of(field.bytes).size == work.options.size)
			call->events++;
}

static void stream_ended(struct grpc_call *call)
{
	const struct operation *operation = work_operation(call->token);

	if (operation != NULL && call->outcome == WORK_DONE && call->events != operation->events)
		work_fail("stream %u has %u events, not %u", operation->stream, call->events,
			  operation->events);
	work_end(call->token, call->outcome);
}

static void take_all(struct grpc_call *call, struct span answer)
{
	struct protobuf_field field;

	(void)call;
	while (protobuf_next(&answer, &field)) {
		if (field.number != READ_EVENTS)
			continue;
		struct span data = data_of(field.bytes);

		if (data.size != work.options.size)
			continue;
		struct payload payload = payload_read((const char *)data.data);

		work_saw(payload.stream, payload.version, data.size);
	}
}

static void take_head(struct grpc_call *call, struct span answer)
{
	struct protobuf_field field;

	(void)call;
	while (protobuf_next(&answer, &field))
		if (field.number == HEAD_POSITION)
			head = field.value;
}

static void take_delivered(struct grpc_call *call, struct span answer)
{
	struct protobuf_field field;

	(void)call;
	while (protobuf_next(&answer, &field)) {
		if (field.number != SUBSCRIBE_EVENTS)
			continue;
		struct span data = data_of(field.bytes);

		if (data.size == work.options.size)
			work_delivered(payload_read((const char *)data.data).sent_ns);
	}
}

static void all_ended(struct grpc_call *call)
{
	read_over = true;
	if (call->outcome != WORK_DONE)
		work_fail("a read was refused: %s", work.complaint);
}

/* ---- operations ---- */

static size_t field_bytes(size_t size)
{
	return 1 + protobuf_number_bytes(size) + size;
}

static size_t write_tag(uint32_t stream, char tag[TAG_BYTES_MAX])
{
	return (size_t)snprintf(tag, TAG_BYTES_MAX, "order-%08u", stream);
}

static void put_query(struct buffer *out, uint32_t field, uint32_t stream)
{
	char tag[TAG_BYTES_MAX];
	size_t item = field_bytes(write_tag(stream, tag));

	protobuf_put_head(out, field, field_bytes(item));
	protobuf_put_head(out, QUERY_ITEMS, item);
	protobuf_put_bytes(out, ITEM_TAGS, tag, strlen(tag));
}

static void put_event(struct buffer *out, const struct operation *operation, uint32_t index)
{
	size_t size = operation_event_size(operation);
	char tag[TAG_BYTES_MAX];
	size_t tag_size = write_tag(operation->stream, tag);
	const char *type = operation->event != NULL ? operation->event->type : "OrderPlaced";

	protobuf_put_head(out, APPEND_EVENTS,
			  field_bytes(strlen(type)) + field_bytes(tag_size) + field_bytes(size));
	protobuf_put_bytes(out, EVENT_TYPE, type, strlen(type));
	protobuf_put_bytes(out, EVENT_TAGS, tag, tag_size);
	protobuf_put_head(out, EVENT_DATA, size);
	operation_event_write(operation, index, buffer_reserve(out, size));
	out->size += size;
}

void store_append(const struct operation *operation)
{
	struct grpc_call *call = grpc_call_new(take_append);
	struct buffer condition = {0};

	call->token = operation_token(operation);
	for (uint32_t i = 0; i < operation->events; i++)
		put_event(&call->out, operation, i);
	put_query(&condition, CONDITION_QUERY, operation->stream);
	if (operation->version > 0)
		protobuf_put_number(&condition, CONDITION_AFTER, *position_of(operation));
	protobuf_put_bytes(&call->out, APPEND_CONDITION, condition.data, condition.size);
	buffer_close(&condition);
	grpc_submit(&appender, "/umadb.v1.DCB/Append", call);
}

void store_read(const struct operation *operation)
{
	struct grpc_call *call = grpc_call_new(take_read);

	call->token = operation_token(operation);
	call->ended = stream_ended;
	put_query(&call->out, READ_QUERY, operation->stream);
	protobuf_put_number(&call->out, READ_BATCH_SIZE, PAGE_EVENTS);
	grpc_submit(&appender, "/umadb.v1.DCB/Read", call);
}

void store_open(const struct work_options *options)
{
	positions = memory_zeroed(options->streams, sizeof positions[0]);
	grpc_open(&appender, options->servers[0]);
}

void store_poll(uint32_t timeout_us)
{
	grpc_flush(&appender);
	connections_poll(timeout_us);
}

/* ---- all events ---- */

static void await_end(void)
{
	int64_t end = clock_monotonic_ms() + ANSWER_MS;

	grpc_flush(&reader);
	while (!read_over && clock_monotonic_ms() < end)
		connections_poll(1000);
	if (!read_over)
		work_fail("a read does not end");
	read_over = false;
}

void store_read_all(enum store_place place)
{
	struct grpc_call *call = grpc_call_new(take_all);

	(void)place; /* there is one node */
	grpc_open(&reader, work.options.servers[0]);
	call->ended = all_ended;
	protobuf_put_number(&call->out, READ_BATCH_SIZE, PAGE_EVENTS);
	grpc_submit(&reader, "/umadb.v1.DCB/Read", call);
	await_end();
	grpc_close(&reader);
}

void store_follow(void)
{
	struct grpc_call *call = grpc_call_new(take_head);

	grpc_open(&reader, work.options.servers[0]);
	call->ended = all_ended;
	grpc_submit(&reader, "/umadb.v1.DCB/Head", call);
	await_end();
	call = grpc_call_new(take_delivered);
	call->ended = all_ended;
	protobuf_put_number(&call->out, SUBSCRIBE_AFTER, head);
	grpc_submit(&reader, "/umadb.v1.DCB/Subscribe", call);
	grpc_flush(&reader);
	work_following();
	while (!work_follow_is_over())
		connections_poll(10000);
	grpc_close(&reader);
}

/* There is no other. */
void store_lost_leader(void)
{
}

/* Nothing is answered before it is synced to the file. */
void store_flush(void)
{
}
