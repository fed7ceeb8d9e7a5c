/*
 * etcd: protobuf by hand, one connection. Event V of stream N is the key e/N/V, both with eight digits;
 * an append is a transaction that wants that key not to be there, and the one before it to be there.
 */
#include "tests/bench/peers/grpc.h"
#include "tests/bench/peers/payload.h"
#include "tests/bench/peers/protobuf.h"
#include "tests/bench/peers/store.h"

#include "base/assert.h"
#include "base/clock.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KEY_BYTES   19u
#define PAGE_EVENTS 1000u
#define ANSWER_MS   60000

const char store_name[] = "etcd";
const uint32_t store_open_loop_max = WORK_OPERATIONS_MAX;

/* Numbers of the fields, from etcd's rpc.proto and kv.proto. */
enum { COMPARE_RESULT = 1, COMPARE_KEY = 3, COMPARE_VERSION = 4, COMPARE_GREATER = 1 };
enum {
	TXN_COMPARE = 1,
	TXN_SUCCESS = 2,
	TXN_SUCCEEDED = 2,
	OP_PUT = 2,
	PUT_KEY = 1,
	PUT_VALUE = 2
};
enum { RANGE_KEY = 1, RANGE_END = 2, RANGE_LIMIT = 3, RANGE_SERIALIZABLE = 7 };
enum { RANGE_KVS = 2, RANGE_MORE = 3, KV_KEY = 1, KV_VALUE = 5 };
enum { WATCH_CREATE = 1, WATCH_KEY = 1, WATCH_RANGE_END = 2 };
enum { WATCH_CREATED = 3, WATCH_EVENTS = 11, EVENT_KV = 2 };

/* What the last page held. */
struct page {
	bool over; /* the whole answer is there */
	bool more;
	char last_key[KEY_BYTES + 1];
};

static struct grpc_channel appender, reader;
static struct page page;

/* ---- answers ---- */

static void take_key_value(const struct protobuf_field *field, char key[KEY_BYTES + 1],
			   struct span *value)
{
	struct span rest = field->bytes;
	struct protobuf_field part;

	key[0] = '\0';
	*value = (struct span){0};
	while (protobuf_next(&rest, &part)) {
		if (part.number == KV_KEY && part.bytes.size == KEY_BYTES)
			snprintf(key, KEY_BYTES + 1, "%.*s", (int)KEY_BYTES,
				 (const char *)part.bytes.data);
		else if (part.number == KV_VALUE)
			*value = part.bytes;
	}
}

static void take_append(struct grpc_call *call, struct span answer)
{
	struct protobuf_field field;
	bool succeeded = false;

	while (protobuf_next(&answer, &field))
		if (field.number == TXN_SUCCEEDED)
			succeeded = field.value != 0;
	if (!succeeded)
		call->outcome = WORK_CONFLICT;
}

static void take_read(struct grpc_call *call, struct span answer)
{
	const struct operation *operation = work_operation(call->token);
	struct protobuf_field field;
	uint32_t count = 0;
	struct span value;
	char key[KEY_BYTES + 1];

	while (protobuf_next(&answer, &field)) {
		if (field.number != RANGE_KVS)
			continue;
		take_key_value(&field, key, &value);
		count += value.size == work.options.size;
	}
	if (operation != NULL && count != operation->events)
		work_fail("stream %u has %u events, not %u", operation->stream, count,
			  operation->events);
}

static void take_page(struct grpc_call *call, struct span answer)
{
	struct protobuf_field field;
	struct span value;

	(void)call;
	page.more = false;
	while (protobuf_next(&answer, &field)) {
		if (field.number == RANGE_MORE)
			page.more = field.value != 0;
		if (field.number != RANGE_KVS)
			continue;
		take_key_value(&field, page.last_key, &value);
		if (value.size != work.options.size)
			continue;
		struct payload payload = payload_read((const char *)value.data);

		work_saw(payload.stream, payload.version, value.size);
	}
}

static void take_event(struct span event)
{
	struct protobuf_field field;
	struct span value;
	char key[KEY_BYTES + 1];

	while (protobuf_next(&event, &field)) {
		if (field.number != EVENT_KV)
			continue;
		take_key_value(&field, key, &value);
		if (value.size == work.options.size)
			work_delivered(payload_read((const char *)value.data).sent_ns);
	}
}

static void take_watch(struct grpc_call *call, struct span answer)
{
	struct protobuf_field field;

	(void)call;
	while (protobuf_next(&answer, &field)) {
		if (field.number == WATCH_CREATED)
			work_following();
		else if (field.number == WATCH_EVENTS)
			take_event(field.bytes);
	}
}

/* Of a page or a watch. */
static void read_ended(struct grpc_call *call)
{
	page.over = true;
	if (call->outcome != WORK_DONE)
		work_fail("a read was refused: %s", work.complaint);
}

/* ---- operations ---- */

static void event_key(uint32_t stream, uint64_t version, char key[KEY_BYTES + 1])
{
	int size = snprintf(key, KEY_BYTES + 1, "e/%08u/%08llu", stream % 100000000,
			    (unsigned long long)(version % 100000000));

	ASSERT(size == (int)KEY_BYTES);
}

/* A condition: the version of that key, as etcd counts its writes, is 0, or greater than 0. */
static void put_compare(struct buffer *out, const char *key, bool there)
{
	size_t size = (there ? 2u : 0u) + 2u + KEY_BYTES + 2u;

	protobuf_put_head(out, TXN_COMPARE, size);
	if (there)
		protobuf_put_number(out, COMPARE_RESULT, COMPARE_GREATER);
	protobuf_put_bytes(out, COMPARE_KEY, key, KEY_BYTES);
	protobuf_put_number(out, COMPARE_VERSION, 0);
}

static void put_event(struct buffer *out, const struct operation *operation, uint32_t index)
{
	size_t size = operation_event_size(operation);
	size_t put = 2 + KEY_BYTES + 1 + protobuf_number_bytes(size) + size;
	char key[KEY_BYTES + 1];

	event_key(operation->stream, operation->version + index, key);
	protobuf_put_head(out, TXN_SUCCESS, 1 + protobuf_number_bytes(put) + put);
	protobuf_put_head(out, OP_PUT, put);
	protobuf_put_bytes(out, PUT_KEY, key, KEY_BYTES);
	protobuf_put_head(out, PUT_VALUE, size);
	operation_event_write(operation, index, buffer_reserve(out, size));
	out->size += size;
}

void store_append(const struct operation *operation)
{
	struct grpc_call *call = grpc_call_new(take_append);
	char key[KEY_BYTES + 1];

	call->token = operation_token(operation);
	event_key(operation->stream, operation->version, key);
	put_compare(&call->out, key, false);
	if (operation->version > 0) {
		event_key(operation->stream, operation->version - 1, key);
		put_compare(&call->out, key, true);
	}
	for (uint32_t i = 0; i < operation->events; i++)
		put_event(&call->out, operation, i);
	grpc_submit(&appender, "/etcdserverpb.KV/Txn", call);
}

/* From a key up to those that begin with "e/N0", which is behind all of "e/N/". */
void store_read(const struct operation *operation)
{
	struct grpc_call *call = grpc_call_new(take_read);
	char from[KEY_BYTES + 1], to[KEY_BYTES + 1];
	const size_t prefix = sizeof "e/00000000/" - 1;

	call->token = operation_token(operation);
	event_key(operation->stream, 0, from);
	memcpy(to, from, sizeof to);
	to[prefix - 1] = '/' + 1;
	protobuf_put_bytes(&call->out, RANGE_KEY, from, prefix);
	protobuf_put_bytes(&call->out, RANGE_END, to, prefix);
	protobuf_put_number(&call->out, RANGE_SERIALIZABLE, 1);
	grpc_submit(&appender, "/etcdserverpb.KV/Range", call);
}

void store_open(const struct work_options *options)
{
	grpc_open(&appender, options->servers[strcmp(options->row, "read-stream") == 0 ? 1 : 0]);
}

void store_poll(uint32_t timeout_us)
{
	grpc_flush(&appender);
	connections_poll(timeout_us);
}

/* ---- all events ---- */

static void read_page(bool serializable)
{
	struct grpc_call *call = grpc_call_new(take_page);
	int64_t end = clock_monotonic_ms() + ANSWER_MS;

	call->ended = read_ended;
	page.over = false;
	/* With the zero at its end it is the next key there can be. */
	protobuf_put_bytes(&call->out, RANGE_KEY, page.last_key, strlen(page.last_key) + 1);
	protobuf_put_bytes(&call->out, RANGE_END, "e0", 2);
	protobuf_put_number(&call->out, RANGE_LIMIT, PAGE_EVENTS);
	protobuf_put_number(&call->out, RANGE_SERIALIZABLE, serializable ? 1 : 0);
	grpc_submit(&reader, "/etcdserverpb.KV/Range", call);
	grpc_flush(&reader);
	while (!page.over && clock_monotonic_ms() < end)
		connections_poll(1000);
	if (!page.over)
		work_fail("a page does not come");
}

void store_read_all(enum store_place place)
{
	page = (struct page){.last_key = "e/"};
	grpc_open(&reader, work.options.servers[place == STORE_LEADER ? 0 : 1]);
	do
		read_page(place == STORE_FOLLOWER);
	while (page.more);
	grpc_close(&reader);
}

void store_follow(void)
{
	struct grpc_call *call = grpc_call_new(take_watch);
	struct buffer create = {0};

	call->ended = read_ended;
	call->stays_open = true;
	grpc_open(&reader, work.options.servers[1]);
	protobuf_put_bytes(&create, WATCH_KEY, "e/", 2);
	protobuf_put_bytes(&create, WATCH_RANGE_END, "e0", 2);
	protobuf_put_bytes(&call->out, WATCH_CREATE, create.data, create.size);
	buffer_close(&create);
	grpc_submit(&reader, "/etcdserverpb.Watch/Watch", call);
	grpc_flush(&reader);
	while (!work_follow_is_over())
		connections_poll(10000);
	grpc_close(&reader);
}

/* The first server of this row is one that stays, and it finds the leader. */
void store_lost_leader(void)
{
}

/* The pages are written by themselves, ten times a second. */
void store_flush(void)
{
}
