/*
 * The driver for annal (driver.py describes the commands). Each worker is a thread with its own client, which alternates between
 * group_fetch and group_ack. The driver fails if a worker receives an event before its predecessor in the stream was handled.
 */
#include "client/c/annal.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/mp.h"
#include "tests/bench/peers/payload.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define STREAMS        10000u
#define HOT_STREAM     STREAMS
#define EVENT_BYTES    256u
#define IN_FLIGHT_MAX  1024u
#define WAIT_MS        500u
#define NAME_BYTES     64u
#define WORDS_MAX      8u
#define AWAIT_STALL_MS 60000

struct delivery {
	uint64_t position, version;
	struct payload payload; /* its `version` is the event's number */
};

struct worker {
	pthread_t thread;
	struct annal_client *client;
	uint32_t number;
	uint64_t fetches;
	char group[2 * NAME_BYTES], lease[NAME_BYTES];
	struct buffer params;
};

static struct {
	char url[1024], name[NAME_BYTES];
	struct annal_client *client;
	uint32_t groups, idle_groups, worker_count, batch;
	bool has_hot_stream, writes_output;
	atomic_bool parks, stops;
	struct worker *workers;
	uint64_t appended;
	atomic_int_fast64_t plain_left;
	pthread_mutex_t lock; /* for the rest, and for payload_write */
	uint32_t *versions;   /* the last handled, by group and stream */
	struct buffer trace;
	uint64_t handled, unconfirmed;
	int64_t last_ack_ns;
} run = {.lock = PTHREAD_MUTEX_INITIALIZER};

__attribute__((format(printf, 1, 2))) static _Noreturn void fail(const char *format, ...)
{
	va_list arguments;

	va_start(arguments, format);
	(void)vfprintf(stderr, format, arguments);
	va_end(arguments);
	(void)fputc('\n', stderr);
	_exit(1);
}

/* ---- calls ---- */

static struct annal_client *connect_client(void)
{
	char problem[256];
	struct annal_client *client = annal_client_new(run.url, problem, sizeof problem);
	struct annal_server server;

	if (client == NULL)
		fail("%s: %s", run.url, problem);
	if (annal_hello(client, &server) != ANNAL_OK)
		fail("%s: %s", run.url, annal_client_error(client)->message);
	return client;
}

/* Clears `params`. Returns false if the outcome is unknown, and ends the program on any other error. */
static bool try_call(struct annal_client *client, const char *method, struct buffer *params,
		     struct mp_reader *result)
{
	struct annal_bytes bytes = {0};
	enum annal_code code = annal_call(client, ANNAL_TARGET_LEADER, method,
					  (struct annal_bytes){params->data, params->size}, &bytes);

	buffer_clear(params);
	if (code != ANNAL_OK && !annal_client_error(client)->outcome_unknown)
		fail("%s: %s", method, annal_client_error(client)->message);
	*result = mp_reader_of(span_of(bytes.data, bytes.size));
	return code == ANNAL_OK;
}

static struct mp_reader call(struct annal_client *client, const char *method, struct buffer *params)
{
	struct mp_reader result;

	if (!try_call(client, method, params, &result))
		fail("%s: %s", method, annal_client_error(client)->message);
	return result;
}

/* Returns a reader at the value of a key. */
static struct mp_reader find(struct mp_reader map, const char *key)
{
	uint32_t pairs = 0;
	struct span name;

	for ((void)mp_read_map(&map, &pairs); pairs > 0 && mp_read_str(&map, &name); pairs--) {
		if (span_equal(name, span_of_string(key)))
			return map;
		(void)mp_read_skip(&map);
	}
	fail("the response has no %s", key);
}

static uint64_t find_number(struct mp_reader map, const char *key)
{
	struct mp_reader value = find(map, key);
	uint64_t number;

	if (!mp_read_u64(&value, &number))
		fail("%s is not a number", key);
	return number;
}

static void put_category_query(struct buffer *params, const char *category)
{
	mp_put_array(params, "query", 1);
	mp_write_map(params, 1);
	mp_put_array(params, "categories", 1);
	mp_write_string(params, category);
}

/* Begins the parameters of a call on the group NAME_KIND_NUMBER, with `pairs` more pairs. */
static void begin_group(struct buffer *params, const char *kind, uint32_t number, uint32_t pairs)
{
	char group[2 * NAME_BYTES];

	(void)snprintf(group, sizeof group, "%s_%s_%u", run.name, kind, number);
	mp_write_map(params, pairs + 1);
	mp_put_str(params, "group", span_of_string(group));
}

static void put_group(const char *kind, uint32_t number, const char *category, uint64_t lease_ms)
{
	struct buffer params = {0};

	begin_group(&params, kind, number, 3);
	put_category_query(&params, category);
	mp_put_str(&params, "after", span_of_string("end"));
	mp_put_u64(&params, "lease_ms", lease_ms);
	(void)call(run.client, "group_put", &params);
	buffer_close(&params);
}

static struct mp_reader call_on_group(const char *method, const char *kind, uint32_t number)
{
	struct buffer params = {0};

	begin_group(&params, kind, number, 0);
	struct mp_reader result = call(run.client, method, &params);

	buffer_close(&params);
	return result;
}

/* ---- workers ---- */

static void begin_lease(struct worker *worker, uint32_t pairs)
{
	mp_write_map(&worker->params, pairs + 2);
	mp_put_str(&worker->params, "group", span_of_string(worker->group));
	mp_put_str(&worker->params, "lease", span_of_string(worker->lease));
}

static void read_delivery(struct mp_reader *events, struct delivery *delivery)
{
	struct span data = {0};
	uint32_t fields = 0;
	bool valid = mp_read_array(events, &fields) && mp_read_u64(events, &delivery->position) &&
		     mp_read_u64(events, &delivery->version);

	for (uint32_t i = 2; valid && i < fields; i++)
		valid = i == 6 ? mp_read_bin(events, &data) : mp_read_skip(events);
	if (!valid || data.size != EVENT_BYTES)
		fail("group_fetch returned a malformed event");
	delivery->payload = payload_read((const char *)data.data);
}

static uint32_t fetch(struct worker *worker, struct delivery *deliveries)
{
	struct mp_reader result;
	uint32_t count = 0;

	(void)snprintf(worker->lease, sizeof worker->lease, "%u-%" PRIu64, worker->number,
		       ++worker->fetches);
	begin_lease(worker, 2);
	mp_put_u64(&worker->params, "limit", run.batch);
	mp_put_u64(&worker->params, "wait_ms", WAIT_MS);
	if (!try_call(worker->client, "group_fetch", &worker->params, &result)) {
		begin_lease(worker, 1);
		mp_put_bool(&worker->params, "release", true);
		(void)try_call(worker->client, "group_ack", &worker->params, &result);
		return 0;
	}
	result = find(result, "events");
	if (!mp_read_array(&result, &count) || count > run.batch)
		fail("group_fetch returned more events than requested");
	for (uint32_t i = 0; i < count; i++)
		read_delivery(&result, &deliveries[i]);
	return count;
}

/* Removes the hot stream's events from a batch. Returns the position of the first, or 0. */
static uint64_t remove_hot(struct delivery *deliveries, uint32_t *count)
{
	uint64_t first = 0;
	uint32_t kept = 0;

	for (uint32_t i = 0; i < *count; i++)
		if (deliveries[i].payload.stream != HOT_STREAM)
			deliveries[kept++] = deliveries[i];
		else if (first == 0)
			first = deliveries[i].position;
	*count = kept;
	return first;
}

static void handle(const struct worker *worker, const struct delivery *deliveries, uint32_t count)
{
	uint32_t group = worker->number % run.groups;
	int64_t now_ns = clock_realtime_ns();

	pthread_mutex_lock(&run.lock);
	for (const struct delivery *event = deliveries; event < deliveries + count; event++) {
		uint32_t *version = &run.versions[group * (STREAMS + 1) + event->payload.stream];
		const int64_t record[] = {(int64_t)(event->payload.version * run.groups + group),
					  event->payload.sent_ns, now_ns};

		if (event->version > *version + 1)
			fail("the event at position %" PRIu64 " is out of order", event->position);
		if (event->version > *version) {
			++*version;
			run.handled++;
		}
		buffer_append(&run.trace, record, sizeof record);
	}
	pthread_mutex_unlock(&run.lock);
}

static void note_ack(bool is_confirmed)
{
	pthread_mutex_lock(&run.lock);
	run.last_ack_ns = clock_realtime_ns();
	run.unconfirmed += !is_confirmed;
	pthread_mutex_unlock(&run.lock);
}

/* An ack can be repeated after an unknown outcome, because the node ignores positions that the lease no longer holds. */
static void acknowledge(struct worker *worker, const struct delivery *deliveries, uint32_t count,
			uint64_t to_park)
{
	struct buffer *params = &worker->params;
	struct mp_reader result;
	uint32_t stale = 0;

	do {
		begin_lease(worker, to_park != 0 ? 2 : 1);
		mp_put_array(params, "positions", count);
		for (uint32_t i = 0; i < count; i++)
			mp_write_u64(params, deliveries[i].position);
		if (to_park != 0) {
			mp_put_array(params, "failed", 1);
			mp_write_map(params, 2);
			mp_put_u64(params, "position", to_park);
			mp_put_bool(params, "park", true);
		}
	} while (!try_call(worker->client, "group_ack", params, &result));
	result = find(result, "stale");
	note_ack(mp_read_array(&result, &stale) && stale == 0);
}

/* Appends one event, which acknowledges `position` unless that is 0. */
static void append_output(struct worker *worker, const struct payload *payload, uint64_t position)
{
	struct buffer *params = &worker->params;
	char stream[2 * NAME_BYTES], data[EVENT_BYTES];
	uint8_t id[ANNAL_ID_BYTES];

	(void)snprintf(stream, sizeof stream, "%s_%s-%u", run.name,
		       position != 0 ? "output" : "plain", payload->stream);
	pthread_mutex_lock(&run.lock);
	payload_write(data, sizeof data, payload);
	pthread_mutex_unlock(&run.lock);
	annal_new_id(id);
	mp_write_map(params, position != 0 ? 3 : 2);
	mp_put_str(params, "stream", span_of_string(stream));
	mp_put_array(params, "events", 1);
	mp_write_map(params, 3);
	mp_put_str(params, "type", span_of_string("Billed"));
	mp_put_bin(params, "id", span_of(id, sizeof id));
	mp_put_bin(params, "data", span_of(data, sizeof data));
	if (position != 0) {
		mp_write_string(params, "ack");
		begin_lease(worker, 1);
		mp_put_array(params, "positions", 1);
		mp_write_u64(params, position);
	}
	(void)call(worker->client, "append", params);
	note_ack(true);
}

static void *consume(void *arg)
{
	struct worker *worker = arg;
	struct delivery *deliveries = memory_zeroed(run.batch, sizeof *deliveries);

	while (!run.stops) {
		uint32_t count = fetch(worker, deliveries);

		if (count == 0)
			continue;
		uint64_t to_park = run.parks ? remove_hot(deliveries, &count) : 0;

		handle(worker, deliveries, count);
		if (!run.writes_output)
			acknowledge(worker, deliveries, count, to_park);
		for (uint32_t i = 0; run.writes_output && i < count; i++)
			append_output(worker, &deliveries[i].payload, deliveries[i].position);
	}
	memory_free(deliveries);
	return NULL;
}

static void *append_plain(void *worker)
{
	for (int64_t left; (left = run.plain_left--) > 0;)
		append_output(worker, &(struct payload){.stream = (uint32_t)(left % STREAMS)}, 0);
	return NULL;
}

static void start_workers(void *(*work)(void *worker))
{
	run.stops = false;
	for (uint32_t i = 0; i < run.worker_count; i++)
		if (pthread_create(&run.workers[i].thread, NULL, work, &run.workers[i]) != 0)
			fail("cannot start worker %u", i);
}

static void join_workers(void)
{
	for (uint32_t i = 0; i < run.worker_count; i++)
		pthread_join(run.workers[i].thread, NULL);
}

/* ---- the producer ---- */

static void on_appended(void *arg, enum annal_code code, const struct annal_append_result *result,
			const struct annal_error *error)
{
	(void)arg;
	(void)result;
	if (code != ANNAL_OK)
		fail("append: %s", error->message);
}

static void append_next(void)
{
	uint64_t number = run.appended++;
	struct payload payload = {(uint32_t)(number % STREAMS), number, clock_realtime_ns()};
	char stream[2 * NAME_BYTES], data[EVENT_BYTES];

	if (run.has_hot_stream)
		payload.stream = number % 2 == 1 ? HOT_STREAM : (uint32_t)(number / 2 % STREAMS);
	(void)snprintf(stream, sizeof stream, "%s-%u", run.name, payload.stream);
	payload_write(data, sizeof data, &payload);
	const struct annal_new_event event = {.type = "OrderPlaced", .data = {data, sizeof data}};
	const struct annal_write write = {.stream = stream, .events = &event, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};

	if (annal_append_async(run.client, &append, on_appended, NULL) != ANNAL_OK)
		fail("append: %s", annal_client_error(run.client)->message);
}

/* ---- commands ---- */

static uint32_t number_of(const char *word)
{
	return (uint32_t)strtoul(word, NULL, 10);
}

static void command_open(char **words)
{
	(void)snprintf(run.name, sizeof run.name, "%s", words[0]);
	run.groups = number_of(words[1]);
	run.worker_count = number_of(words[2]);
	run.batch = number_of(words[3]);
	run.parks = strcmp(words[5], "park") == 0;
	run.has_hot_stream = run.parks || strcmp(words[5], "hot") == 0;
	run.writes_output = strcmp(words[5], "output") == 0;
	run.appended = run.handled = 0;
	run.versions = memory_zeroed(run.groups * (STREAMS + 1) + 1, sizeof *run.versions);
	run.workers = memory_zeroed(run.worker_count + 1, sizeof *run.workers);
	for (uint32_t i = 0; i < run.groups; i++)
		put_group("active", i, run.name, number_of(words[4]));
	for (uint32_t i = 0; run.groups > 0 && i < run.worker_count; i++) {
		struct worker *worker = &run.workers[i];

		worker->client = connect_client();
		worker->number = i;
		(void)snprintf(worker->group, sizeof worker->group, "%s_active_%u", run.name,
			       i % run.groups);
	}
}

static void command_start(char **words)
{
	(void)words;
	start_workers(consume);
}

static void command_append(char **words)
{
	int64_t count = number_of(words[0]), rate = number_of(words[1]);
	int64_t begun_ns = clock_monotonic_ns();

	for (int64_t i = 0; i < count; i++) {
		int64_t early_ns =
			rate > 0 ? begun_ns + i * 1000000000 / rate - clock_monotonic_ns() : 0;

		if (early_ns > 0)
			(void)usleep((useconds_t)(early_ns / 1000));
		while (annal_in_flight(run.client) >= IN_FLIGHT_MAX)
			(void)annal_poll(run.client, 100);
		append_next();
		if (rate > 0)
			(void)annal_poll(run.client, 0);
	}
	while (annal_in_flight(run.client) > 0)
		(void)annal_poll(run.client, 100);
}

static void command_await(char **words)
{
	int64_t progress_ms = clock_monotonic_ms();

	for (uint64_t before = 0;; (void)usleep(5000)) {
		pthread_mutex_lock(&run.lock);
		uint64_t handled = run.handled;

		pthread_mutex_unlock(&run.lock);
		if (handled > before)
			progress_ms = clock_monotonic_ms();
		if (handled >= number_of(words[0]) ||
		    clock_monotonic_ms() - progress_ms > AWAIT_STALL_MS)
			return;
		before = handled;
	}
}

static void command_stop(char **words)
{
	run.stops = true;
	join_workers();
	FILE *file = fopen(words[0], "wb");

	if (file == NULL || fwrite(run.trace.data, 1, run.trace.size, file) != run.trace.size ||
	    fclose(file) != 0)
		fail("cannot write %s", words[0]);
	printf("%" PRId64 " %" PRIu64, run.last_ack_ns, run.unconfirmed);
	buffer_clear(&run.trace);
	run.unconfirmed = 0;
}

static void command_pending(char **words)
{
	uint64_t pending = 0;

	(void)words;
	for (uint32_t i = 0; i < run.groups; i++) {
		struct mp_reader group = call_on_group("group_get", "active", i);

		pending += find_number(group, "waiting") + find_number(group, "leased") +
			   find_number(group, "parked");
	}
	printf("%" PRIu64, pending);
}

static void command_idle(char **words)
{
	char category[NAME_BYTES];

	while (run.idle_groups > number_of(words[0]))
		(void)call_on_group("group_delete", "idle", --run.idle_groups);
	for (; run.idle_groups < number_of(words[0]); run.idle_groups++) {
		(void)snprintf(category, sizeof category, "idle_%u", run.idle_groups);
		put_group("idle", run.idle_groups, category, 30000);
	}
}

static void put_delay(const char *kind, uint32_t delay_ms)
{
	struct buffer params = {0};

	begin_group(&params, kind, 0, 2);
	put_category_query(&params, run.name);
	mp_put_u64(&params, "delay_ms", delay_ms);
	(void)call(run.client, "group_put", &params);
	buffer_close(&params);
}

static void command_delay(char **words)
{
	put_delay("active", number_of(words[0]));
}

static void command_hold(char **words)
{
	if (number_of(words[0]) > 0)
		put_delay("held", number_of(words[0]));
	else
		(void)call_on_group("group_delete", "held", 0);
}

static void command_close(char **words)
{
	(void)words;
	for (uint32_t i = 0; i < run.groups; i++)
		(void)call_on_group("group_delete", "active", i);
	for (uint32_t i = 0; i < run.worker_count; i++) {
		annal_client_free(run.workers[i].client);
		buffer_close(&run.workers[i].params);
	}
	memory_free(run.workers);
	memory_free(run.versions);
}

static void command_plain(char **words)
{
	run.plain_left = number_of(words[0]);
	start_workers(append_plain);
	join_workers();
}

static void command_outputs(char **words)
{
	char category[2 * NAME_BYTES];
	struct buffer params = {0};

	(void)words;
	(void)snprintf(category, sizeof category, "%s_output", run.name);
	mp_write_map(&params, 1);
	put_category_query(&params, category);
	printf("%" PRIu64, find_number(call(run.client, "count", &params), "count"));
	buffer_close(&params);
}

static void command_unpark(char **words)
{
	(void)words;
	run.parks = false;
	printf("%" PRIu64, find_number(call_on_group("group_unpark", "active", 0), "count"));
}

static void execute(char *line)
{
	static const struct {
		const char *name;
		uint32_t arguments;
		void (*run)(char **words);
	} commands[] = {
		{"open", 6, command_open},     {"start", 0, command_start},
		{"append", 2, command_append}, {"await", 1, command_await},
		{"stop", 1, command_stop},     {"pending", 0, command_pending},
		{"idle", 1, command_idle},     {"close", 0, command_close},
		{"plain", 1, command_plain},   {"outputs", 0, command_outputs},
		{"unpark", 0, command_unpark}, {"delay", 1, command_delay},
		{"hold", 1, command_hold},
	};
	char *words[WORDS_MAX], *rest;
	uint32_t count = 0;

	for (char *word = strtok_r(line, "\t\n", &rest); word != NULL && count < WORDS_MAX;
	     word = strtok_r(NULL, "\t\n", &rest))
		words[count++] = word;
	for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++)
		if (count == commands[i].arguments + 1 && strcmp(words[0], commands[i].name) == 0) {
			commands[i].run(words + 1);
			return;
		}
	fail("unknown command: %s", line);
}

int main(int count, char **arguments)
{
	char line[4096];

	if (count != 2)
		fail("usage: %s HOST:PORT,HOST:PORT,HOST:PORT", arguments[0]);
	(void)snprintf(run.url, sizeof run.url, "annal://%s?timeout_ms=30000&read_from=leader",
		       arguments[1]);
	payload_init();
	run.client = connect_client();
	while (fgets(line, sizeof line, stdin) != NULL) {
		execute(line);
		printf("\n");
		(void)fflush(stdout);
	}
	return 0;
}
