/*
 * Kafka: its protocol by hand, one topic with one partition, since only that keeps all events in one order.
 * An idempotent producer, acks=all: what waits when a request can be sent goes into one batch of records,
 * and as many requests are on their way as Kafka allows. Nothing can be expected of a stream, whose name is
 * only the key of its records. With --mode packed one record carries all events of an append. The batches of
 * a replayed history are compressed.
 */
#include "tests/bench/peers/connection.h"
#include "tests/bench/peers/payload.h"
#include "tests/bench/peers/record_batch.h"
#include "tests/bench/peers/store.h"

#include "base/assert.h"
#include "base/clock.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define TOPIC         "events"
#define CLIENT        "bench"
#define REQUESTS_MAX  5u      /* on their way for an idempotent producer */
#define BATCH_BYTES   900000u /* the store takes 1 MiB */
#define PAGE_BYTES    (4u << 20)
#define ANSWER_MS     30000
#define FOLLOW_MS     500
#define KEY_BYTES_MAX 32u
#define ACKS_ALL      UINT16_MAX /* -1 */
#define ERROR_LOADING 14

const char store_name[] = "kafka";
const uint32_t store_open_loop_max = WORK_OPERATIONS_MAX;

enum api { API_PRODUCE = 0, API_FETCH = 1, API_LIST_OFFSETS = 2, API_INIT_PRODUCER = 22 };
/* The last versions whose fields have fixed places. */
enum { VERSION_PRODUCE = 7, VERSION_FETCH = 11, VERSION_LIST_OFFSETS = 1, VERSION_INIT = 1 };

/* Appends that went out in one request. */
struct batch {
	uint64_t tokens[WORK_OPERATIONS_MAX];
	uint32_t count;
};

static struct connection appender, reader;
static struct record_batch_writer writer;
static struct batch sent[REQUESTS_MAX]; /* a ring: answers come in the order of requests */
static uint32_t sent_first, sent_count;
static struct batch waiting;
static struct buffer records; /* of those that wait */
static uint32_t records_count;
static bool packed;

static uint64_t next_offset; /* of a read */
static void (*on_event)(const char *data);

/* ---- requests ---- */

static void put_16(struct buffer *out, uint16_t value)
{
	bytes_set_be16(buffer_reserve(out, sizeof value), value);
	out->size += sizeof value;
}

static void put_32(struct buffer *out, uint32_t value)
{
	bytes_set_be32(buffer_reserve(out, sizeof value), value);
	out->size += sizeof value;
}

static void put_64(struct buffer *out, uint64_t value)
{
	bytes_set_be64(buffer_reserve(out, sizeof value), value);
	out->size += sizeof value;
}

static void put_text(struct buffer *out, const char *text)
{
	put_16(out, (uint16_t)strlen(text));
	buffer_append(out, text, strlen(text));
}

/* Returns where the request begins, for end_request(). */
static size_t begin_request(struct buffer *out, enum api api, uint16_t version)
{
	size_t begin = out->size;

	put_32(out, 0);
	put_16(out, (uint16_t)api);
	put_16(out, version);
	put_32(out, 0);
	put_text(out, CLIENT);
	return begin;
}

static void end_request(struct buffer *out, size_t begin)
{
	bytes_set_be32(out->data + begin, (uint32_t)(out->size - begin - sizeof(uint32_t)));
}

/* One topic, one partition: number 0. */
static void put_partition(struct buffer *out)
{
	put_32(out, 1);
	put_text(out, TOPIC);
	put_32(out, 1);
	put_32(out, 0);
}

static void send_batch(void)
{
	struct buffer *out = &appender.out;
	struct batch *batch = &sent[(sent_first + sent_count++) % REQUESTS_MAX];

	if (work.options.history != NULL)
		record_batch_compress(&records);
	record_batch_end(&records, records_count, &writer);
	size_t begin = begin_request(out, API_PRODUCE, VERSION_PRODUCE);

	put_16(out, UINT16_MAX); /* no transaction */
	put_16(out, ACKS_ALL);
	put_32(out, ANSWER_MS);
	put_partition(out);
	put_32(out, (uint32_t)records.size);
	buffer_append(out, records.data, records.size);
	end_request(out, begin);
	batch->count = waiting.count;
	memcpy(batch->tokens, waiting.tokens, waiting.count * sizeof waiting.tokens[0]);
	waiting.count = records_count = 0;
}

/* ---- answers ---- */

struct answer {
	const uint8_t *at, *end;
};

static const uint8_t *take(struct answer *answer, size_t size)
{
	const uint8_t *at = answer->at;

	if ((size_t)(answer->end - at) < size)
		work_fail("an answer is cut");
	answer->at += size;
	return at;
}

static uint32_t take_32(struct answer *answer)
{
	return bytes_be32(take(answer, sizeof(uint32_t)));
}

/* The error of the one partition. */
static uint16_t take_partition(struct answer *answer)
{
	take_32(answer);
	take(answer, bytes_be16(take(answer, sizeof(uint16_t))));
	take_32(answer);
	take_32(answer);
	return bytes_be16(take(answer, sizeof(uint16_t)));
}

static void check(uint16_t error)
{
	if (error != 0)
		work_fail("error %u of Kafka's protocol", error);
}

/* The answer at the front, whole, behind its length and number; false when it has not come. */
static bool next_answer(struct connection *connection, struct answer *answer)
{
	const uint8_t *data = (const uint8_t *)connection_data(connection);
	size_t size = connection_size(connection);

	if (size < sizeof(uint32_t) || size - sizeof(uint32_t) < bytes_be32(data))
		return false;
	size = sizeof(uint32_t) + bytes_be32(data);
	*answer = (struct answer){data + 2 * sizeof(uint32_t), data + size};
	connection->in_used += size;
	return true;
}

static void take_produced(struct answer *answer)
{
	struct batch *batch = &sent[sent_first];
	uint16_t error = take_partition(answer);
	char text[64];

	ASSERT(sent_count > 0);
	sent_first = (sent_first + 1) % REQUESTS_MAX;
	sent_count--;
	if (error != 0)
		work_complain(text, (size_t)snprintf(text, sizeof text,
						     "error %u of Kafka's protocol", error));
	for (uint32_t i = 0; i < batch->count; i++)
		work_end(batch->tokens[i], error == 0 ? WORK_DONE : WORK_FAILED);
}

static void heard_appender(struct connection *connection)
{
	struct answer answer;

	while (next_answer(connection, &answer))
		take_produced(&answer);
	if (connection->lost)
		work_fail("the connection to the leader was lost");
}

static void heard_nothing(struct connection *connection)
{
	(void)connection; /* ask() looks */
}

static void open_connection(struct connection *connection, const char *server)
{
	if (!connection_open(connection, server, heard_nothing))
		work_fail("%s does not answer", server);
}

/* Send what was put, and wait for its answer. */
static struct answer ask(struct connection *connection, size_t begin)
{
	int64_t end = clock_monotonic_ms() + ANSWER_MS;
	struct answer answer;

	end_request(&connection->out, begin);
	connection_flush(connection);
	while (!next_answer(connection, &answer)) {
		if (connection->lost || clock_monotonic_ms() > end)
			work_fail("no answer came");
		connections_poll(1000);
	}
	return answer;
}

/* ---- operations ---- */

/* False while the store has no numbers for producers yet. */
static bool init_writer(void)
{
	size_t begin = begin_request(&appender.out, API_INIT_PRODUCER, VERSION_INIT);

	put_16(&appender.out, UINT16_MAX); /* no transaction */
	put_32(&appender.out, ANSWER_MS);
	struct answer answer = ask(&appender, begin);

	take_32(&answer);
	uint16_t error = bytes_be16(take(&answer, sizeof(uint16_t)));

	if (error == ERROR_LOADING)
		return false;
	check(error);
	writer.producer = bytes_be64(take(&answer, sizeof(uint64_t)));
	writer.epoch = bytes_be16(take(&answer, sizeof(uint16_t)));
	return true;
}

void store_open(const struct work_options *options)
{
	packed = strcmp(options->mode, "packed") == 0;
	open_connection(&appender, options->servers[0]);
	int64_t end = clock_monotonic_ms() + ANSWER_MS;

	while (!init_writer() && clock_monotonic_ms() < end)
		usleep(100000);
	appender.heard = heard_appender;
}

void store_append(const struct operation *operation)
{
	size_t size = operation_event_size(operation);
	uint32_t each = packed ? operation->events : 1; /* events of a record */
	char key[KEY_BYTES_MAX];
	uint8_t *value = NULL;

	if (records_count == 0)
		record_batch_begin(&records);
	snprintf(key, sizeof key, "order-%08u", operation->stream);
	for (uint32_t i = 0; i < operation->events; i++) {
		if (i % each == 0)
			value = record_batch_add(&records, records_count++, key, each * size);
		operation_event_write(operation, i, value + i % each * size);
	}
	waiting.tokens[waiting.count++] = operation_token(operation);
	if (sent_count < REQUESTS_MAX && records.size > BATCH_BYTES / 2)
		send_batch();
	if (records.size > BATCH_BYTES)
		work_fail("more than %u bytes wait", BATCH_BYTES);
}

void store_read(const struct operation *operation)
{
	(void)operation;
	work_fail("Kafka cannot read one stream");
}

void store_poll(uint32_t timeout_us)
{
	if (waiting.count > 0 && sent_count < REQUESTS_MAX)
		send_batch();
	if (appender.out.size > 0)
		connection_flush(&appender);
	connections_poll(timeout_us);
}

/* ---- all events ---- */

/* Where the next event will be, as the leader knows it. */
static uint64_t end_offset(void)
{
	struct connection leader = {0};

	open_connection(&leader, work.options.servers[0]);
	size_t begin = begin_request(&leader.out, API_LIST_OFFSETS, VERSION_LIST_OFFSETS);

	put_32(&leader.out, UINT32_MAX); /* no replica */
	put_partition(&leader.out);
	put_64(&leader.out, UINT64_MAX); /* the latest */
	struct answer answer = ask(&leader, begin);

	/* There is no time to wait in front of it. */
	check(take_partition(&answer));
	take(&answer, sizeof(uint64_t));
	uint64_t offset = bytes_be64(take(&answer, sizeof(uint64_t)));

	connection_close(&leader);
	return offset;
}

static void take_record(const struct record_batch_record *record)
{
	size_t size = work.options.size;

	if (record->offset < next_offset)
		return; /* a batch is sent whole */
	next_offset = record->offset + 1;
	for (size_t from = 0; from + size <= record->value.size; from += size)
		on_event((const char *)record->value.data + from);
}

/* The records from next_offset on; the store waits for some. */
static void fetch(void)
{
	struct buffer *out = &reader.out;
	size_t begin = begin_request(out, API_FETCH, VERSION_FETCH);

	put_32(out, UINT32_MAX); /* no replica */
	put_32(out, FOLLOW_MS);
	put_32(out, 1); /* byte at least */
	put_32(out, PAGE_BYTES);
	buffer_append(out, "", 1); /* uncommitted ones, too: there are no transactions */
	put_32(out, 0);            /* no session */
	put_32(out, UINT32_MAX);
	put_partition(out);
	put_32(out, UINT32_MAX); /* any leader */
	put_64(out, next_offset);
	put_64(out, UINT64_MAX);
	put_32(out, PAGE_BYTES);
	put_32(out, 0); /* nothing forgotten */
	put_text(out, "");
	struct answer answer = ask(&reader, begin);

	take(&answer, sizeof(uint32_t));
	check(bytes_be16(take(&answer, sizeof(uint16_t))));
	take_32(&answer);
	check(take_partition(&answer));
	take(&answer, 3 * sizeof(uint64_t)); /* ends and beginning of the log */
	uint32_t aborted = take_32(&answer);

	if (aborted != 0 && aborted != UINT32_MAX)
		work_fail("there were transactions");
	take_32(&answer);
	uint32_t size = take_32(&answer);
	struct span rest = span_of(answer.at, size == UINT32_MAX ? 0 : size);

	take(&answer, rest.size);
	while (record_batch_read(&rest, take_record))
		;
}

static void saw(const char *data)
{
	struct payload payload = payload_read(data);

	work_saw(payload.stream, payload.version, work.options.size);
}

void store_read_all(enum store_place place)
{
	uint64_t end = end_offset();

	open_connection(&reader, work.options.servers[place == STORE_LEADER ? 0 : 1]);
	on_event = saw;
	for (next_offset = 0; next_offset < end;)
		fetch();
	connection_close(&reader);
}

static void delivered(const char *data)
{
	work_delivered(payload_read(data).sent_ns);
}

void store_follow(void)
{
	next_offset = end_offset();
	open_connection(&reader, work.options.servers[1]);
	on_event = delivered;
	work_following();
	while (!work_follow_is_over())
		fetch();
	connection_close(&reader);
}

/* The row of a killed leader is not measured. */
void store_lost_leader(void)
{
}

/* What is written to its files reaches the disk when the kernel wants. */
void store_flush(void)
{
}
