/*
 * The client of the large-store benchmark (main.py). It runs one workload and prints one line of JSON.
 *
 *   large_driver URL ordered IN-FLIGHT SECONDS      appends single events with version 7 IDs
 *   large_driver URL random IN-FLIGHT SECONDS       the same with random IDs
 *   large_driver URL active IN-FLIGHT SECONDS       like `ordered`, but it creates no further streams
 *   large_driver URL stream IN-FLIGHT SECONDS SIZE  loads random streams of a history of SIZE events
 *   large_driver URL tag IN-FLIGHT SECONDS SIZE     queries random tags from random positions
 *   large_driver URL subscribe AFTER SECONDS        subscribes to the whole log after a position
 *   large_driver URL replay LIFE                    replays ten tags; LIFE is 1 with lifecycle notifications, else 0
 *   large_driver URL grow EVENTS                    appends to the stream `large-1`
 *   large_driver URL ping SECONDS                   measures how long the event loop takes to respond
 */
#include "client/c/annal.h"

#include "base/clock.h"
#include "client/tool/bench/histogram.h"
#include "tests/bench/large/history.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define ACTIVE_STREAMS 50u  /* streams that take turns in appends */
#define TAG_EVENTS     100u /* the limit of a tag query */
#define REPLAY_TAGS    10u
#define GROW_EVENTS    2000u /* of one append */
#define PING_PAUSE_US  1000u

static struct {
	struct annal_client *client;
	const char *workload;
	uint64_t seed; /* differs between runs */
	uint64_t next, size, events;
	struct histogram latencies;
} run;

static void check(enum annal_code code, const struct annal_error *error)
{
	if (code == ANNAL_OK)
		return;
	fprintf(stderr, "large_driver: %s: %s\n", run.workload, error->message);
	exit(1);
}

static void check_call(enum annal_code code)
{
	check(code, annal_client_error(run.client));
}

static bool is(const char *workload)
{
	return strcmp(run.workload, workload) == 0;
}

/* ---- operations: the callback's argument is the start time ---- */

static void *now_as_argument(void)
{
	return (void *)(uintptr_t)clock_monotonic_ns();
}

static void note_latency(void *start)
{
	histogram_add(&run.latencies, (uint64_t)clock_monotonic_ns() - (uintptr_t)start);
}

static void appended(void *arg, enum annal_code code, const struct annal_append_result *result,
		     const struct annal_error *error)
{
	(void)result;
	check(code, error);
	note_latency(arg);
}

static void start_append(void)
{
	uint64_t number = run.events++;
	uint64_t round = is("active") ? 0 : number / ACTIVE_STREAMS / HISTORY_STREAM_EVENTS;
	uint64_t stream = run.seed + round * ACTIVE_STREAMS + number % ACTIVE_STREAMS;
	struct history_event parts;

	history_make_event(&parts, run.seed + number, stream, true);
	const char *const tags[] = {parts.tag};
	/* Without an ID, the library generates one of version 7. */
	const struct annal_new_event event = {.id = is("random") ? parts.id : NULL,
					      .type = parts.type,
					      .data = {parts.data, sizeof parts.data},
					      .tags = tags,
					      .tags_count = 1};
	const struct annal_write write = {
		.stream = parts.stream, .events = &event, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};

	check_call(annal_append_async(run.client, &append, appended, now_as_argument()));
}

static void was_read(void *arg, enum annal_code code, const struct annal_page *page,
		     const struct annal_error *error)
{
	check(code, error);
	if (is("stream") && page->count != HISTORY_STREAM_EVENTS) {
		fprintf(stderr, "large_driver: a stream has %zu events, expected %u\n", page->count,
			HISTORY_STREAM_EVENTS);
		exit(1);
	}
	run.events += page->count;
	note_latency(arg);
}

static void start_stream_read(void)
{
	char name[HISTORY_NAME_BYTES];
	const struct annal_read read = {.stream = name};

	history_name_stream(history_mix(run.seed + run.next++) % (run.size / HISTORY_STREAM_EVENTS),
			    name);
	check_call(annal_read_async(run.client, &read, was_read, now_as_argument()));
}

static void start_tag_query(void)
{
	char name[HISTORY_NAME_BYTES];
	const char *const tags[] = {name};
	const struct annal_query_item item = {.tags = {tags, 1}};
	const struct annal_query query = {&item, 1};
	const struct annal_read read = {.query = &query,
					.from = 1 +
						history_mix(run.seed - run.next) % (run.size / 2),
					.limit = TAG_EVENTS};

	history_name_tag(run.seed + run.next++, name);
	check_call(annal_read_async(run.client, &read, was_read, now_as_argument()));
}

/* ---- workloads ---- */

static int64_t deadline_after(uint64_t seconds)
{
	return clock_monotonic_ms() + (int64_t)seconds * 1000;
}

static void drain(void)
{
	while (annal_in_flight(run.client) > 0)
		annal_poll(run.client, 100);
}

static void repeat(void (*start)(void), uint64_t in_flight, uint64_t seconds)
{
	for (int64_t end = deadline_after(seconds); clock_monotonic_ms() < end;
	     annal_poll(run.client, 100))
		while (annal_in_flight(run.client) < in_flight)
			start();
	drain();
}

/* Stops when the subscription has caught up, or when the time is over. */
static void subscribe(uint64_t after, uint64_t seconds)
{
	const struct annal_subscribe options = {.after = after, .window = 10000};
	struct annal_subscription *subscription;
	struct annal_item item = {0};
	int64_t end = deadline_after(seconds);

	check_call(annal_subscribe(run.client, &options, &subscription));
	while (item.kind != ANNAL_ITEM_CAUGHT_UP && clock_monotonic_ms() < end) {
		check_call(annal_subscription_next(subscription, 100, &item));
		run.events += item.kind == ANNAL_ITEM_EVENT;
	}
	annal_subscription_free(subscription);
}

static void replay(bool life)
{
	char names[REPLAY_TAGS][HISTORY_NAME_BYTES];
	struct annal_query_item items[REPLAY_TAGS];
	const char *tags[REPLAY_TAGS];
	const struct annal_query query = {items, REPLAY_TAGS};
	const struct annal_subscribe_options options = {.size = sizeof options, .life = life};
	struct annal_subscription *subscription;
	struct annal_item item = {0};

	for (uint32_t i = 0; i < REPLAY_TAGS; i++) {
		history_name_tag(i, names[i]);
		tags[i] = names[i];
		items[i] = (struct annal_query_item){.tags = {&tags[i], 1}};
	}
	check_call(annal_subscribe_with(run.client, &(struct annal_subscribe){.query = &query},
					&options, &subscription));
	while (item.kind != ANNAL_ITEM_CAUGHT_UP) {
		check_call(annal_subscription_next(subscription, 100, &item));
		run.events += item.kind == ANNAL_ITEM_EVENT;
	}
	annal_subscription_free(subscription);
}

static void grow(uint64_t count)
{
	static struct annal_new_event events[GROW_EVENTS];
	const struct annal_write write = {
		.stream = "large-1", .events = events, .events_count = GROW_EVENTS};
	const struct annal_append append = {.writes = &write, .writes_count = 1};

	for (uint32_t i = 0; i < GROW_EVENTS; i++)
		events[i].type = "grown";
	for (; run.events < count; run.events += GROW_EVENTS) {
		check_call(annal_append_async(run.client, &append, appended, now_as_argument()));
		drain();
	}
}

static void ping(uint64_t seconds)
{
	for (int64_t end = deadline_after(seconds); clock_monotonic_ms() < end;
	     usleep(PING_PAUSE_US)) {
		struct annal_bytes result;
		void *start = now_as_argument();

		check_call(annal_call(run.client, ANNAL_TARGET_READ, "ping",
				      (struct annal_bytes){0}, &result));
		note_latency(start);
	}
}

static bool run_workload(const uint64_t *numbers, int count)
{
	run.size = numbers[2];
	if ((is("ordered") || is("random") || is("active")) && count == 2)
		repeat(start_append, numbers[0], numbers[1]);
	else if ((is("stream") || is("tag")) && run.size >= HISTORY_STREAM_EVENTS)
		repeat(is("tag") ? start_tag_query : start_stream_read, numbers[0], numbers[1]);
	else if (is("subscribe") && count == 2)
		subscribe(numbers[0], numbers[1]);
	else if (is("replay") && count == 1)
		replay(numbers[0] != 0);
	else if (is("grow") && count == 1)
		grow(numbers[0]);
	else if (is("ping") && count == 1)
		ping(numbers[0]);
	else
		return false;
	return true;
}

static int usage(void)
{
	fprintf(stderr,
		"usage: large_driver URL WORKLOAD NUMBER... (see tests/bench/large/driver.c)\n");
	return 2;
}

int main(int argc, char **argv)
{
	uint64_t numbers[3] = {0};
	struct annal_server server;
	char problem[256];

	if (argc < 4 || argc > 6)
		return usage();
	for (int i = 3; i < argc; i++)
		numbers[i - 3] = strtoull(argv[i], NULL, 10);
	run.workload = argv[2];
	run.seed = history_mix((uint64_t)clock_realtime_ns());
	run.client = annal_client_new(argv[1], problem, sizeof problem);
	if (run.client == NULL) {
		fprintf(stderr, "large_driver: %s\n", problem);
		return 2;
	}
	check_call(annal_hello(run.client, &server));
	int64_t start = clock_monotonic_ns();

	if (!run_workload(numbers, argc - 3))
		return usage();
	printf("{\"seconds\": %.6f, \"operations\": %" PRIu64 ", \"events\": %" PRIu64
	       ", \"p50_ms\": %.3f, \"p99_ms\": %.3f, \"max_ms\": %.3f}\n",
	       (double)(clock_monotonic_ns() - start) / 1e9, run.latencies.count, run.events,
	       (double)histogram_quantile(&run.latencies, 0.5) / 1e6,
	       (double)histogram_quantile(&run.latencies, 0.99) / 1e6,
	       (double)run.latencies.max / 1e6);
	annal_client_free(run.client);
	return 0;
}
