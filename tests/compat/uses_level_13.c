/*
 * Calls every function that annal.h gained from feature level 10 to 13. Exits with 0 if each behaves as it did then.
 *
 * usage: uses_level_13 URL
 */
#include "tests/compat/uses.h"

#define EVENTS 4

static char name[80]; /* of the stream and of its group */
static uint64_t positions[EVENTS];

static void append_events(void)
{
	const struct annal_new_event event = {.type = "T"};
	const struct annal_write write = {.stream = name, .events = &event, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};
	struct annal_append_result result;

	for (size_t i = 0; i < EVENTS; i++) {
		OK(annal_append(client, &append, &result));
		positions[i] = result.position;
	}
}

static void decide_nothing(void *arg, const struct annal_event *events, size_t count,
			   struct annal_append *append)
{
	MUST(arg == name && count == EVENTS && append->writes_count == 0);
	MUST(!annal_decision_is_erased(client, events[0].position));
	called_back++;
}

static void read_marks(const struct annal_query *query)
{
	const struct annal_read read = {.stream = name};
	const struct annal_subscribe wanted = {.query = query};
	struct annal_iterator *iterator = annal_iterate_with(client, &read, NULL);
	struct annal_subscription *subscription;
	struct annal_append_result result;
	const struct annal_event *event;
	struct annal_item item;

	OK(annal_iterator_next(iterator, &event));
	MUST(event->position == positions[0] && !annal_iterator_is_narrowed(iterator));
	annal_iterator_free(iterator);
	OK(annal_subscribe(client, &wanted, &subscription));
	do
		OK(annal_subscription_next(subscription, 20000, &item));
	while (item.kind != ANNAL_ITEM_EVENT && item.kind != ANNAL_ITEM_NONE);
	MUST(item.kind == ANNAL_ITEM_EVENT && item.event.position == positions[0]);
	MUST(!annal_subscription_is_erased(subscription, positions[0]));
	MUST(!annal_subscription_is_narrowed(subscription));
	annal_subscription_free(subscription);
	OK(annal_update(client, name, decide_nothing, name, 0, &result));
	MUST(called_back == 1);
}

static void create_group(const struct annal_query *query)
{
	uint64_t revision = 0;
	MARKED(annal_group)
	group = {{.name = name, .query = query, .lease_ms = 600000, .revision = &revision}, {0}};

	MARK_BEHIND(group);
	OK(annal_group_put(client, &group.it));
	MUST(revision == 1);
}

/* Leases all events that are left, acknowledges `done` of them, and parks the next one. */
static void park_after(size_t first, size_t done)
{
	MARKED(annal_group_fetch) fetch = {{.group = name, .wait_ms = 10000}, {0}};
	MARKED(annal_group_failure)
	failure = {{.position = positions[first + done], .reason = "why", .park = true}, {0}};
	MARKED(annal_group_ack)
	ack = {{.group = name, .positions = &positions[first], .positions_count = done}, {0}};
	MARKED(annal_group_ack_result) result;
	struct annal_group_batch *batch;

	MARK_BEHIND(fetch);
	MARK_BEHIND(failure);
	MARK_BEHIND(ack);
	OK(annal_group_fetch(client, &fetch.it, &batch));
	MUST(batch->count == EVENTS - first && batch->lease_ms == 600000);
	MUST(batch->deliveries[1].event.position == positions[first + 1]);
	MUST(batch->deliveries[1].attempt == 1 && !batch->deliveries[1].erased);
	ack.it.lease = batch->lease;
	ack.it.failed = &failure.it;
	ack.it.failed_count = 1;
	WRITES(result, annal_group_ack(client, &ack.it, &result.it));
	MUST(result.it.stale_count == 0 && result.it.held == 0);
	annal_group_batch_free(batch);
}

static void inspect_group(void)
{
	const struct annal_list list = {.prefix = name, .limit = 10};
	struct annal_groups *groups;

	OK(annal_group_get(client, name, 0, 0, &groups));
	MUST(groups->count == 1 && groups->items[0].parked == 1);
	MUST(groups->items[0].parked_events[0].position == positions[1]);
	MUST(is_text(groups->items[0].parked_events[0].reason, "why"));
	annal_groups_free(groups);
	OK(annal_group_list(client, &list, &groups));
	MUST(groups->count == 1 && groups->end && is_text(groups->items[0].name, name));
	annal_groups_free(groups);
}

/* Stops the worker at the event whose position is in `arg`, and acknowledges the others. */
static enum annal_verdict stop_at(void *arg, const struct annal_event *event,
				  struct annal_append *out)
{
	MUST(annal_delivery_of(event)->attempt == 1 && out->writes_count == 0);
	called_back++;
	return event->position == *(uint64_t *)arg ? ANNAL_STOP : ANNAL_ACK;
}

int main(int argc, char **argv)
{
	const char *const streams[] = {name};
	const struct annal_query_item item = {.streams = {streams, 1}};
	const struct annal_query query = {&item, 1};
	MARKED(annal_group_options) options = {{.size = sizeof options.it, .member = "uses"}, {0}};
	uint8_t id[ANNAL_ID_BYTES];
	uint64_t count;

	MUST(argc == 2);
	client = annal_client_new(argv[1], NULL, 0);
	MUST(client != NULL);
	annal_new_id(id);
	annal_id_format(id, name);
	append_events();
	read_marks(&query);
	create_group(&query);
	park_after(0, 1);
	inspect_group();
	OK(annal_group_skip(client, name, &positions[1], 1, &count));
	MUST(count == 1);
	park_after(2, 0);
	OK(annal_group_unpark(client, name, NULL, 0, &count));
	MUST(count == 1);
	called_back = 0;
	MARK_BEHIND(options);
	OK(annal_group_run(client, name, stop_at, &positions[2]));
	OK(annal_group_run_with(client, name, stop_at, &positions[3], &options.it));
	MUST(called_back == 3);
	OK(annal_group_delete(client, name));
	annal_client_free(client);
	return 0;
}
