/* What the user of a subscription calls: to begin one, to wait for its next item, to end it. */
#include "client/c/client.h"

#include "base/clock.h"
#include "base/memory.h"
#include "client/c/require.h"

#include <stdio.h>

#define WINDOW_DEFAULT 1024u

static enum annal_code report_end(struct annal_subscription *subscription)
{
	const struct annal_error *end = &subscription->end.public;

	return client_fail(subscription->client, end->code, "the subscription has ended: %.450s",
			   end->message);
}

enum annal_code annal_subscription_next(struct annal_subscription *subscription,
					uint32_t timeout_ms, struct annal_item *item)
{
	if (subscription == NULL)
		return ANNAL_INVALID_ARGUMENT;
	REQUIRE(subscription->client, item);
	struct annal_client *client = subscription->client;
	int64_t end = clock_monotonic_ms() + timeout_ms;
	bool over = false;

	*item = (struct annal_item){.kind = ANNAL_ITEM_NONE, .position = subscription->position};
	if (!call_may_block(client))
		return ANNAL_MISUSE;
	/* The last turn may have brought an item, too. */
	while (!subscription_take(subscription, item) && !over)
		over = client_turn_or_wake(client, end - clock_monotonic_ms());
	subscription->has_news = false;
	return item->kind == ANNAL_ITEM_NONE && subscription->state == SUBSCRIPTION_ENDED
		       ? report_end(subscription)
		       : ANNAL_OK;
}

bool annal_subscription_is_erased(const struct annal_subscription *subscription, uint64_t position)
{
	return subscription != NULL && marks_has(&subscription->erased, position);
}

bool annal_subscription_is_narrowed(const struct annal_subscription *subscription)
{
	return subscription != NULL && subscription->narrowed;
}

const char *annal_subscription_node(const struct annal_subscription *subscription)
{
	if (subscription == NULL)
		return "";
	return subscription->state == SUBSCRIPTION_LIVE ? subscription->server->text : "";
}

const char *annal_subscription_problem(struct annal_subscription *subscription)
{
	if (subscription == NULL)
		return "the subscription is NULL";
	const struct server *server = subscription->server;
	const char *before = subscription->problem;

	if (subscription->state == SUBSCRIPTION_LIVE)
		return "";
	if (subscription->state != SUBSCRIPTION_ASKING)
		return before[0] != '\0' ? before : "no node has been contacted yet";
	/* What the same node did before adds nothing. */
	bool adds = before[0] != '\0' && strncmp(before, server->text, strlen(server->text)) != 0;

	snprintf(subscription->described, sizeof subscription->described, "%s%s%s: %s",
		 adds ? before : "", adds ? "; " : "", server->text,
		 subscription->link.state == LINK_OPEN ? "connected, but the node does not respond"
						       : "the connection is not established yet");
	return subscription->described;
}

/* ---- life ---- */

/*
 * Finds the present end. The read is linearizable, so that no acknowledged event is delivered as a
 * new one.
 */
static enum annal_code find_end(struct annal_client *client,
				const struct annal_subscribe *subscribe, uint64_t *after)
{
	const struct annal_read last = {.stream = subscribe->stream,
					.backward = true,
					.limit = 1,
					.query =
						subscribe->stream == NULL ? subscribe->query : NULL,
					.consistency = ANNAL_CONSISTENCY_LINEARIZABLE,
					.timeout_ms = subscribe->timeout_ms};
	struct annal_page *page;
	enum annal_code code = annal_read(client, &last, &page);

	if (code == ANNAL_STREAM_NOT_FOUND) {
		*after = 0;
		return ANNAL_OK;
	}
	if (code != ANNAL_OK)
		return code;
	*after = subscribe->stream != NULL ? page->version : page->head;
	annal_page_free(page);
	return ANNAL_OK;
}

/* A silent node must leave time for the others, in a call that is short. */
static int64_t share_of_each(const struct annal_client *client, uint32_t timeout_ms)
{
	int64_t share = timeout_ms / (client->servers_count > 0 ? client->servers_count : 1);

	share = share > 0 ? share : 1; /* 0 is no time limit that a node takes */
	return share < SUBSCRIPTION_ASKING_MS ? share : SUBSCRIPTION_ASKING_MS;
}

static struct annal_subscription *new_subscription(struct annal_client *client,
						   const struct annal_subscribe *subscribe,
						   uint64_t after)
{
	struct annal_subscription *subscription = memory_zeroed(1, sizeof *subscription);

	subscription->client = client;
	subscription->asking_ms = SUBSCRIPTION_ASKING_MS;
	if (subscribe->stream != NULL)
		subscription->stream = memory_copy_string(subscribe->stream);
	buffer_init(&subscription->query);
	wire_write_query(&subscription->query, subscribe->query);
	subscription->window = subscribe->window > 0 ? subscribe->window : WINDOW_DEFAULT;
	subscription->after = after;
	subscription->position = subscribe->stream == NULL ? after : 0;
	subscription->cursor = client->current;
	link_init(&subscription->link);
	decode_events_init(&subscription->batch);
	decode_error_init(&subscription->end);
	LIST_INSERT_HEAD(&client->subscriptions, subscription, entry);
	return subscription;
}

void annal_subscription_free(struct annal_subscription *subscription)
{
	if (subscription == NULL)
		return;
	LIST_REMOVE(subscription, entry);
	link_close(&subscription->link);
	buffer_close(&subscription->query);
	decode_events_close(&subscription->batch);
	marks_close(&subscription->erased);
	decode_error_close(&subscription->end);
	memory_free(subscription->stream);
	memory_free(subscription);
}

enum annal_code annal_subscribe_async(struct annal_client *client,
				      const struct annal_subscribe *subscribe,
				      struct annal_subscription **into)
{
	REQUIRE(client, subscribe, into);
	if (subscribe->from_end)
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "the from_end option is not supported for asynchronous "
				   "subscriptions; use the blocking subscribe function instead");
	*into = new_subscription(client, subscribe, subscribe->after);
	(*into)->has_news = true; /* the loop is to connect */
	return ANNAL_OK;
}

enum annal_code annal_subscribe(struct annal_client *client,
				const struct annal_subscribe *subscribe,
				struct annal_subscription **into)
{
	return annal_subscribe_with(client, subscribe, NULL, into);
}

enum annal_code annal_subscribe_with(struct annal_client *client,
				     const struct annal_subscribe *subscribe,
				     const struct annal_subscribe_options *options,
				     struct annal_subscription **into)
{
	REQUIRE(client, subscribe, into);
	bool life = options != NULL && options->life;
	bool skip_erased = options != NULL && options->skip_erased;
	uint32_t timeout_ms =
		subscribe->timeout_ms > 0 ? subscribe->timeout_ms : client->options.timeout_ms;
	int64_t deadline = clock_monotonic_ms() + timeout_ms;
	uint64_t after = subscribe->after;
	enum annal_code code = ANNAL_OK;

	if (!call_may_block(client))
		return ANNAL_MISUSE;
	if (options != NULL && options->size < sizeof *options)
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "invalid subscription options: set the size field to the size "
				   "of the options struct");
	if ((life || skip_erased) && subscribe->stream != NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "the %s option requires a query subscription and cannot be used "
				   "with a stream subscription",
				   life ? "life" : "skip_erased");
	if (subscribe->from_end)
		code = find_end(client, subscribe, &after);
	if (code != ANNAL_OK)
		return code;
	struct annal_subscription *subscription = new_subscription(client, subscribe, after);

	subscription->asking_ms = share_of_each(client, timeout_ms);
	subscription->life = life;
	subscription->partial = options != NULL && options->partial;
	subscription->skip_erased = skip_erased;
	while (subscription->state != SUBSCRIPTION_LIVE) {
		int64_t left = deadline - clock_monotonic_ms();

		if (subscription->state == SUBSCRIPTION_ENDED)
			code = client_fail(client, subscription->end.public.code, "%s",
					   subscription->end.public.message);
		else if (wake_take_interrupt(&client->wake))
			code = client_fail(
				client, ANNAL_INTERRUPTED,
				"cannot subscribe: the call was interrupted by "
				"annal_client_interrupt() before a node accepted the subscription");
		else if (left <= 0)
			code = client_fail(client, ANNAL_UNREACHABLE,
					   "no node accepted the subscription within %u ms: %s",
					   timeout_ms, annal_subscription_problem(subscription));
		if (code != ANNAL_OK) {
			annal_subscription_free(subscription);
			return code;
		}
		client_turn(client, left < 20 ? left : 20);
	}
	*into = subscription;
	return ANNAL_OK;
}
