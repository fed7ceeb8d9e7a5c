/*
 * Runs one workload of the cold-store benchmark. Usage: cold_driver URL WORKLOAD EVENTS SECONDS IN-FLIGHT RATE
 *
 * With a RATE of 0, it keeps IN-FLIGHT calls going. Otherwise, calls start on a schedule, unless IN-FLIGHT are waiting.
 * Each call prints a line: its start and its end in nanoseconds of the monotonic clock, and the error if it failed.
 */
#include "base/clock.h"
#include "client/c/annal.h"
#include "tests/bench/cold/orders.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct annal_client *client;
static const char *workload;
static uint64_t orders, next_number;

static bool is(const char *name)
{
	return strcmp(workload, name) == 0;
}

static void print_call(void *began_ns, const char *problem)
{
	printf("%" PRIdPTR " %" PRId64 " %s\n", (intptr_t)began_ns, clock_monotonic_ns(), problem);
}

static void on_appended(void *began_ns, enum annal_code code,
			const struct annal_append_result *result, const struct annal_error *error)
{
	(void)result;
	print_call(began_ns, code == ANNAL_OK ? "" : error->message);
}

static void on_read(void *began_ns, enum annal_code code, const struct annal_page *page,
		    const struct annal_error *error)
{
	if (code != ANNAL_OK)
		print_call(began_ns, error->message);
	else
		print_call(began_ns,
			   is("replay") || page->count == ORDER_EVENTS ? "" : "events are missing");
}

static enum annal_code start_append(uint64_t number, void *began_ns)
{
	struct order_event made;

	orders_make_event(&made, number, number, orders);
	const char *tags[] = {made.customer_tag, made.order_tag};
	const struct annal_new_event event = {.id = is("append-ids") ? made.id : NULL,
					      .type = made.type,
					      .data = {(void *)made.data, strlen(made.data)},
					      .tags = tags,
					      .tags_count = is("append") ? 0 : 2};
	const struct annal_write write = {
		.stream = made.stream, .events = &event, .events_count = 1};

	return annal_append_async(client,
				  &(struct annal_append){.writes = &write, .writes_count = 1},
				  on_appended, began_ns);
}

static enum annal_code start_read(uint64_t number, void *began_ns)
{
	const uint64_t order = is("cached") ? 0 : orders_hash(number) % orders;
	const char *type = "Refunded";
	const struct annal_query query = {&(struct annal_query_item){.types = {&type, 1}}, 1};
	struct order_event made;

	orders_make_event(&made, number, order, orders);
	const struct annal_read stream = {.stream = made.stream};
	const struct annal_read replay = {.query = &query, .from = 1 + order * 4, .limit = 1000};

	return annal_read_async(client, is("replay") ? &replay : &stream, on_read, began_ns);
}

static void start(void)
{
	void *began_ns = (void *)(intptr_t)clock_monotonic_ns();

	if ((strstr(workload, "append") != NULL ? start_append : start_read)(next_number++,
									     began_ns) != ANNAL_OK)
		print_call(began_ns, "the client rejected the call");
}

int main(int argc, char **argv)
{
	char problem[256] = "see tests/bench/cold/driver.c for the usage";
	struct annal_server server;

	client = argc == 7 ? annal_client_new(argv[1], problem, sizeof problem) : NULL;
	if (client == NULL) {
		fprintf(stderr, "cold_driver: %s\n", problem);
		return 2;
	}
	(void)annal_hello(client, &server); /* connects; the calls report a failure */
	const uint64_t in_flight = strtoull(argv[5], NULL, 10);
	const double seconds = strtod(argv[4], NULL), rate = strtod(argv[6], NULL);
	const int64_t began_ns = clock_monotonic_ns();
	uint64_t scheduled = 0;
	double elapsed = 0;

	workload = argv[2];
	orders = strtoull(argv[3], NULL, 10) / ORDER_EVENTS;
	next_number = orders_hash((uint64_t)began_ns);
	while (elapsed <= seconds) {
		const uint64_t due =
			rate > 0 ? 1 + (uint64_t)(elapsed * rate) : scheduled + in_flight;

		for (; scheduled < due; scheduled++)
			if (annal_in_flight(client) < in_flight)
				start();
		annal_poll(client, rate > 0 ? 2 : 100);
		elapsed = (double)(clock_monotonic_ns() - began_ns) / 1e9;
	}
	while (annal_in_flight(client) > 0)
		annal_poll(client, 100);
	annal_client_free(client);
	return 0;
}
