/*
 * A subscription has a connection of its own. It resumes behind the last event that the user has
 * got, so events that were received and not handed out may be lost with a connection. Input is read
 * only after all earlier input was handed out: a user who is slow stops the socket, and so the
 * node.
 */
#include "client/c/client.h"

#include "base/assert.h"
#include "base/random.h"
#include "client/c/hello.h"
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#define MSGID_SUBSCRIBE 1u
#define PING_MS         1000  /* of silence */
#define DEAD_MS         4000  /* of silence although it was pinged */
#define LEADERLESS_MS   10000 /* after which a node that hears a leader is looked for again */
#define OUTAGE_FAILURES 5u    /* beyond one per node; the rests between them add up to a second */
#define REST_MS_FIRST   20u
#define REST_MS_MAX     500u
#define REST_MS_JITTER                                                                             \
	1000u          /* at most this is added once the nodes have rejected many handshakes */
#define CONNECT_MS 500 /* for a TCP connection after a failure, until each node has been tried */

static void subscription_check(const struct annal_subscription *subscription)
{
	bool connected = subscription->state == SUBSCRIPTION_ASKING ||
			 subscription->state == SUBSCRIPTION_LIVE;

	ASSERT(connected == (subscription->link.state != LINK_CLOSED));
	ASSERT(!connected || subscription->server != NULL);
	ASSERT(subscription->batch_at <= subscription->batch.count);
}

static void move_to(struct annal_subscription *subscription, enum subscription_state next)
{
	static const bool allowed[][SUBSCRIPTION_ENDED + 1] = {
		[SUBSCRIPTION_RESTING] = {[SUBSCRIPTION_RESTING] = true,
					  [SUBSCRIPTION_ASKING] = true},
		[SUBSCRIPTION_ASKING] = {[SUBSCRIPTION_RESTING] = true,
					 [SUBSCRIPTION_LIVE] = true,
					 [SUBSCRIPTION_ENDED] = true},
		[SUBSCRIPTION_LIVE] = {[SUBSCRIPTION_RESTING] = true, [SUBSCRIPTION_ENDED] = true},
	};

	ASSERT(subscription->state < SUBSCRIPTION_ENDED && allowed[subscription->state][next]);
	subscription->state = next;
}

/* ---- connection ---- */

static void lose(struct annal_subscription *subscription, const char *problem)
{
	uint32_t doublings = subscription->failures < 5 ? subscription->failures : 5;
	uint32_t rest = REST_MS_FIRST << doublings;

	rest = rest < REST_MS_MAX ? rest : REST_MS_MAX;
	if (subscription->link.state == LINK_OPEN &&
	    subscription->failures >= SERVER_OUTAGE_FAILURES)
		rest += (uint32_t)(random_u64() % REST_MS_JITTER);
	ASSERT(problem != subscription->problem);
	snprintf(subscription->problem, sizeof subscription->problem, "%s: %.180s",
		 subscription->server == NULL ? "" : subscription->server->text, problem);
	link_close(&subscription->link);
	subscription->batch.count = 0;
	subscription->batch_at = 0;
	subscription->failures++;
	subscription->leaderless += subscription->leaderless > 0;
	subscription->retry_ms = subscription->client->now_ms + rest;
	subscription->cursor++;
	if (subscription->caught_up ||
	    (!subscription->outage_told &&
	     subscription->failures > subscription->client->servers_count + OUTAGE_FAILURES)) {
		subscription->caught_up = false;
		subscription->outage_told = true;
		subscription->tell_fell_behind = true;
		subscription->has_news = true;
	}
	if (subscription->server != NULL)
		server_try_next_address(subscription->server, &subscription->link);
	move_to(subscription, SUBSCRIPTION_RESTING);
}

/* Ends the subscription with the error in subscription->end. */
static void finish(struct annal_subscription *subscription)
{
	link_close(&subscription->link);
	subscription->batch.count = 0;
	subscription->batch_at = 0;
	move_to(subscription, SUBSCRIPTION_ENDED);
}

void subscription_lose(struct annal_subscription *subscription, const char *problem)
{
	subscription_check(subscription);
	if (subscription->state != SUBSCRIPTION_ENDED)
		lose(subscription, problem);
}

/* Whether another node, or the same one later, may accept the subscription. */
static bool may_resume(enum annal_code code)
{
	switch (code) {
	case ANNAL_NO_LEADER:
	case ANNAL_NOT_LEADER:
	case ANNAL_TIMEOUT:
	case ANNAL_OVERLOADED:
	case ANNAL_NOT_READY:
	case ANNAL_SHUTTING_DOWN:
	case ANNAL_INTERNAL:
		return true;
	default:
		return false;
	}
}

/*
 * A node that hears no leader may lack events that other nodes have, so a node with a leader is
 * preferred. If no node hears one, any node will do for a while.
 */
static bool needs_leader(const struct annal_subscription *subscription)
{
	const struct annal_client *client = subscription->client;

	return subscription->leaderless <= client->servers_count ||
	       client->now_ms - subscription->leaderless_ms > LEADERLESS_MS;
}

static void note_leaderless(struct annal_subscription *subscription)
{
	if (needs_leader(subscription) &&
	    subscription->leaderless > subscription->client->servers_count)
		subscription->leaderless = 0;
	if (subscription->leaderless == 0)
		subscription->leaderless = 1;
	subscription->leaderless_ms = subscription->client->now_ms;
}

/* Handles an error with which the node has rejected or ended the subscription. */
static void refused(struct annal_subscription *subscription, struct span body)
{
	struct decode_error *end = &subscription->end;

	if (!decode_error(body, end)) {
		lose(subscription, "the node sent an error response without an error code");
		return;
	}
	if (end->public.code == ANNAL_NO_LEADER)
		note_leaderless(subscription);
	const enum annal_code code = end->public.code;
	const bool was_denied = subscription->denial != ANNAL_OK;
	const bool is_denial = code == ANNAL_ACCESS_DENIED || code == ANNAL_UNAUTHENTICATED;

	if (may_resume(code) || hello_may_pass_later(subscription->client, body, was_denied)) {
		lose(subscription, end->public.message);
	} else if (is_denial && !was_denied &&
		   subscription->client->options.token_file[0] != '\0') {
		subscription->denial = code;
		lose(subscription, end->public.message);
	} else {
		if (is_denial && was_denied)
			end->public.code = subscription->denial;
		finish(subscription);
	}
}

static void write_request(struct annal_subscription *subscription)
{
	struct wire_request request;
	bool need_leader = needs_leader(subscription);
	/* "Caught up" means: with everything that this client has written or seen, too. */
	uint64_t at_least = need_leader ? client_session_position(subscription->client) : 0;
	uint32_t pairs = 4u + need_leader + subscription->life + subscription->skip_erased +
			 wire_consistency_pairs(ANNAL_CONSISTENCY_SESSION, at_least);

	subscription->takes_any = !need_leader;
	wire_request_init(&request);
	wire_request_begin(&request, "subscribe", pairs, false);
	wire_write_consistency(&request, ANNAL_CONSISTENCY_SESSION, at_least);
	if (subscription->stream != NULL) {
		wire_write_text(&request.bytes, "stream", subscription->stream);
	} else {
		mp_write_string(&request.bytes, "query");
		buffer_append_span(&request.bytes, buffer_span(&subscription->query));
	}
	wire_write_number(&request.bytes, "after", subscription->after);
	wire_write_number(&request.bytes, "window", subscription->window);
	if (subscription->life) {
		mp_put_bool(&request.bytes, "life", true);
	}
	mp_put_bool(&request.bytes, "marks", true);
	if (subscription->skip_erased)
		wire_write_text(&request.bytes, "erased", "skip");
	if (need_leader) {
		mp_put_bool(&request.bytes, "need_leader", true);
	}
	wire_request_patch(&request, MSGID_SUBSCRIBE, (uint32_t)subscription->asking_ms, false);
	link_write(&subscription->link, buffer_span(&request.bytes));
	wire_request_close(&request);
}

static void ask(struct annal_subscription *subscription)
{
	struct annal_client *client = subscription->client;
	struct server *server =
		choice_for_subscription(client, &subscription->cursor, subscription->failures);
	struct error error;

	if (server == NULL)
		return;
	subscription->server = server;
	int status = server_connect(client, server, &subscription->link, &error);

	if (status > 0) { /* its name is still being looked up: try the next server */
		subscription->cursor++;
		return;
	}
	move_to(subscription, SUBSCRIPTION_ASKING);
	subscription->asked_ms = subscription->starving_ms = client->now_ms;
	subscription->pinged_ms = 0;
	if (status < 0) {
		lose(subscription, error.message);
		return;
	}
	link_write(&subscription->link, buffer_span(&client->hello));
}

static void accepted(struct annal_subscription *subscription, struct span body)
{
	uint64_t id = UINT64_MAX;
	bool narrowed = false;
	const struct decode_field fields[] = {{"subscription", DECODE_U64, &id},
					      {"narrowed", DECODE_BOOL, &narrowed}};

	if (!DECODE_FIELDS(body, fields) || id == UINT64_MAX) {
		lose(subscription, "the response to subscribe is malformed");
		return;
	}
	subscription->denial = ANNAL_OK;
	/* A node ends a connected subscription in the same way. */
	if (narrowed && subscription->was_accepted && !subscription->narrowed) {
		decode_error_set(
			&subscription->end, ANNAL_ACCESS_DENIED,
			"your permissions have changed and no longer cover this subscription");
		finish(subscription);
		return;
	}
	if (narrowed && !subscription->partial) {
		decode_error_set(
			&subscription->end, ANNAL_ACCESS_DENIED,
			"the subscription needs all matching events, but this account is not "
			"allowed to read some of them; grant it read access, or restrict the "
			"query with categories, streams or stream_prefix");
		finish(subscription);
		return;
	}
	subscription->narrowed |= narrowed;
	subscription->was_accepted = true;
	subscription->outage_told = false;
	subscription->id = id;
	subscription->consumed = 0;
	subscription->failures = 0;
	subscription->setup_ms = subscription->client->now_ms - subscription->asked_ms;
	subscription->asking_ms = SUBSCRIPTION_ASKING_MS;
	move_to(subscription, SUBSCRIPTION_LIVE);
}

/* Returns true if the node is too old. A subscription that has never worked ends once it has tried every node. */
static bool refuse_outdated(struct annal_subscription *subscription, struct span hello)
{
	char problem[HELLO_PROBLEM_BYTES];

	if (!hello_is_outdated(hello, subscription->server->text, problem))
		return false;
	if (subscription->was_accepted ||
	    subscription->failures + 1 < subscription->client->servers_count) {
		lose(subscription, problem);
		return true;
	}
	decode_error_set(&subscription->end, ANNAL_UNKNOWN_METHOD, "%s", problem);
	finish(subscription);
	return true;
}

/* Sends the request, unless the node now serves another store, in which the subscription's position means nothing. */
static void take_hello(struct annal_subscription *subscription, struct span hello)
{
	char *known = subscription->cluster_id;
	struct annal_bytes id = {0}, cluster = {0};
	const struct decode_field fields[] = {{"cluster_id", DECODE_TEXT, &id},
					      {"cluster", DECODE_TEXT, &cluster}};
	bool has_id = DECODE_FIELDS(hello, fields) && id.size > 0 &&
		      id.size < sizeof subscription->cluster_id;

	if ((!server_is_of_cluster(subscription->client, cluster) && known[0] == '\0') ||
	    !server_accept_store(subscription->client, subscription->server, id)) {
		lose(subscription, "the node belongs to another cluster");
		return;
	}
	if (has_id && known[0] == '\0')
		memcpy(known, id.data, id.size);
	if (has_id && !span_equal_string(decode_span(id), known)) {
		decode_error_set(
			&subscription->end, ANNAL_OTHER_STORE,
			"the store was restored or recreated: its cluster ID is now %.*s instead "
			"of %s, so earlier positions are no longer valid",
			(int)id.size, (const char *)id.data, known);
		finish(subscription);
	} else {
		server_learn_members(subscription->client, hello);
		write_request(subscription);
	}
}

/* Takes the response to hello or to subscribe. Nothing else may arrive before the subscription is accepted. */
static void take_answer(struct annal_subscription *subscription, struct span bytes)
{
	struct decode_message message;

	subscription->distrusted = 0;
	if (!decode_message(bytes, &message) || message.kind != DECODE_RESPONSE)
		lose(subscription, "the node sent a message that is not a response");
	else if (message.failed)
		refused(subscription, message.body);
	else if (message.msgid == MSGID_SUBSCRIBE)
		accepted(subscription, message.body);
	else if (!refuse_outdated(subscription, message.body))
		take_hello(subscription, message.body);
}

static void receive(struct annal_subscription *subscription)
{
	struct error error;
	struct span bytes;
	int status = link_receive(&subscription->link, subscription->client->now_ms, &error);

	if (status == 0)
		subscription->starving_ms = 0;
	subscription->has_news = true;
	while (status == 0 && subscription->state == SUBSCRIPTION_ASKING) {
		status = link_next(&subscription->link, &bytes, &error);
		if (status == 0) {
			subscription->starving_ms = subscription->client->now_ms;
			return;
		}
		if (status == 1) {
			take_answer(subscription, bytes);
			status = 0;
		}
	}
	if (status >= 0)
		return;
	/* A wrong `ca` does not fix itself. A subscription that has worked outlasts a bad certificate. */
	subscription->distrusted = status == -EACCES ? subscription->distrusted + 1 : 0;
	if (subscription->was_accepted ||
	    subscription->distrusted < subscription->client->servers_count) {
		lose(subscription, error.message);
		return;
	}
	decode_error_set(&subscription->end, ANNAL_UNREACHABLE,
			 "no node could be verified: %s (%.400s)", subscription->server->text,
			 error.message);
	finish(subscription);
}

static int64_t patience_ms(const struct annal_subscription *subscription)
{
	/* The last success shows how far away the nodes are. */
	int64_t connect_ms =
		subscription->setup_ms > CONNECT_MS ? subscription->setup_ms : CONNECT_MS;

	if (subscription->link.state == LINK_CONNECTING && subscription->failures > 0 &&
	    subscription->failures < subscription->client->servers_count &&
	    subscription->asking_ms > connect_ms)
		return connect_ms;
	return subscription->state == SUBSCRIPTION_ASKING ? subscription->asking_ms : DEAD_MS;
}

static void check_silence(struct annal_subscription *subscription)
{
	struct annal_client *client = subscription->client;
	int64_t since = subscription->link.heard_ms;

	if (subscription->starving_ms == 0)
		return; /* input is left to be handed out: the user is slow, not the node */
	if (subscription->state == SUBSCRIPTION_LIVE && subscription->takes_any &&
	    !subscription->caught_up && needs_leader(subscription)) {
		lose(subscription, "the node has no contact with a leader");
		return;
	}
	if (subscription->starving_ms > since)
		since = subscription->starving_ms;
	int64_t silence = client->now_ms - since;

	if (silence > patience_ms(subscription) ||
	    server_address_is_slow(client, &subscription->link)) {
		lose(subscription, "the node does not respond");
	} else if (silence > PING_MS && subscription->pinged_ms <= since &&
		   subscription->state == SUBSCRIPTION_LIVE) {
		subscription->pinged_ms = client->now_ms;
		link_write(&subscription->link, buffer_span(&client->ping));
	}
}

void subscription_work(struct annal_subscription *subscription, short revents)
{
	struct error error;

	subscription_check(subscription);
	if (subscription->state == SUBSCRIPTION_ENDED)
		return;
	if (subscription->state == SUBSCRIPTION_RESTING) {
		if (subscription->retry_ms <= subscription->client->now_ms)
			ask(subscription);
		return;
	}
	bool was_open = subscription->link.state == LINK_OPEN;

	if (link_progress(&subscription->link, subscription->client->now_ms, &error) != 0)
		lose(subscription, error.message);
	else if (was_open && subscription->starving_ms != 0 &&
		 (revents & (POLLIN | POLLHUP | POLLERR)) != 0)
		receive(subscription);
	else
		check_silence(subscription);
}

/* ---- notifications ---- */

static void send_credit(struct annal_subscription *subscription)
{
	struct buffer bytes;

	if (subscription->consumed < (subscription->window + 1) / 2 ||
	    subscription->state != SUBSCRIPTION_LIVE)
		return;
	buffer_init(&bytes);
	mp_write_array(&bytes, 3);
	mp_write_u64(&bytes, 2);
	mp_write_string(&bytes, "credit");
	mp_write_array(&bytes, 2);
	mp_write_u64(&bytes, subscription->id);
	mp_write_u64(&bytes, subscription->consumed);
	link_write(&subscription->link, buffer_span(&bytes));
	buffer_close(&bytes);
	subscription->consumed = 0;
}

/* Reads [number, what, position], or [number, position] if `what` is NULL. */
static bool read_parameters(struct span body, uint64_t *id, struct span *what, uint64_t *position)
{
	struct mp_reader reader = mp_reader_of(body);
	uint32_t count, wanted = what == NULL ? 2 : 3;

	return mp_read_array(&reader, &count) && count >= wanted && mp_read_u64(&reader, id) &&
	       (what == NULL || mp_read_raw(&reader, what)) && mp_read_u64(&reader, position);
}

/* No event matched up to that position, so the subscription may resume behind it. */
static void advance(struct annal_subscription *subscription, uint64_t position)
{
	if (position > subscription->position)
		subscription->position = position;
	if (subscription->stream == NULL && position > subscription->after)
		subscription->after = position;
}

/* Takes [number, events, position, erased positions?]. */
static bool take_events(struct annal_subscription *subscription, struct span body)
{
	struct mp_reader reader = mp_reader_of(body);
	struct span events, erased = {0};
	uint32_t count;

	if (!mp_read_array(&reader, &count) || count < 3 || !mp_read_skip(&reader) ||
	    !mp_read_raw(&reader, &events) ||
	    !mp_read_u64(&reader, &subscription->batch_position) ||
	    (count > 3 && !mp_read_raw(&reader, &erased)) ||
	    !marks_decode(&subscription->erased, erased) ||
	    !decode_events(events, &subscription->batch))
		return false;
	subscription->batch_at = 0;
	return true;
}

/*
 * Takes a notification that has a position and no events. It becomes an item if it tells the user
 * anything new.
 */
static bool take_mark(struct annal_subscription *subscription, struct span body,
		      enum annal_item_kind kind, struct annal_item *item)
{
	uint64_t id, position;

	if (!read_parameters(body, &id, NULL, &position))
		return false;
	/*
	 * For a stream the position may be that of its last event, far behind the end of the store.
	 */
	advance(subscription, subscription->stream == NULL ? position : 0);
	if (kind == ANNAL_ITEM_FELL_BEHIND && !subscription->caught_up)
		return true;
	if (kind != ANNAL_ITEM_CHECKPOINT)
		subscription->caught_up = kind == ANNAL_ITEM_CAUGHT_UP;
	item->kind = kind;
	item->position = subscription->position;
	return true;
}

static bool take_life(struct annal_subscription *subscription, struct span body,
		      struct annal_item *item)
{
	struct annal_event *event = &item->event;
	uint64_t id, position;
	struct span what, positions = {0};
	bool count_limit = false;
	const struct decode_field fields[] = {
		{"what", DECODE_TEXT, &event->type},       {"erasure", DECODE_U64, &event->version},
		{"positions", DECODE_RAW, &positions},     {"stream", DECODE_TEXT, &event->stream},
		{"before", DECODE_U64, &event->version},   {"version", DECODE_U64, &event->version},
		{"count_limit", DECODE_BOOL, &count_limit}};

	if (!read_parameters(body, &id, &what, &position) || !DECODE_FIELDS(what, fields))
		return false;
	/* Drop what was delivered before a connection was lost. A count limit has no position of its own. */
	if (position <= subscription->after && !count_limit)
		return true;
	advance(subscription, position);
	event->position = position;
	event->data = decode_bytes(positions);
	if (event->stream.data == NULL) /* events of any stream were erased */
		event->stream = (struct annal_bytes){"", 0};
	item->kind = ANNAL_ITEM_LIFE;
	item->position = position;
	return true;
}

static bool take_dropped(struct annal_subscription *subscription, struct span body)
{
	struct span why;
	uint64_t id, position;

	if (!read_parameters(body, &id, &why, &position))
		return false;
	refused(subscription, why);
	return true;
}

static void take_farewell(struct annal_subscription *subscription, struct span body)
{
	char farewell[DECODE_FAREWELL_BYTES];

	decode_farewell(body, farewell);
	lose(subscription, farewell);
}

static void take_notification(struct annal_subscription *subscription, struct span bytes,
			      struct annal_item *item)
{
	struct decode_message message;
	bool good = decode_message(bytes, &message);

	if (!good || message.kind == DECODE_RESPONSE) { /* the answer to a ping */
		if (!good)
			lose(subscription,
			     "the node sent a message that is not part of the annal protocol");
		else
			server_learn_members(subscription->client, message.body);
		return;
	}
	server_ask_for_members(subscription->client, &subscription->link);
	if (span_equal_string(message.method, "events"))
		good = take_events(subscription, message.body);
	else if (span_equal_string(message.method, "caught_up"))
		good = take_mark(subscription, message.body, ANNAL_ITEM_CAUGHT_UP, item);
	else if (span_equal_string(message.method, "fell_behind"))
		good = take_mark(subscription, message.body, ANNAL_ITEM_FELL_BEHIND, item);
	else if (span_equal_string(message.method, "checkpoint"))
		good = take_mark(subscription, message.body, ANNAL_ITEM_CHECKPOINT, item);
	else if (span_equal_string(message.method, "life"))
		good = take_life(subscription, message.body, item);
	else if (span_equal_string(message.method, "dropped"))
		good = take_dropped(subscription, message.body);
	else if (span_equal_string(message.method, "error"))
		take_farewell(subscription, message.body);
	if (!good)
		lose(subscription, "a notification is malformed");
}

/* ---- items for the user ---- */

/*
 * Hands out the next event of the batch, without those that were delivered before a connection was
 * lost.
 */
static bool take_from_batch(struct annal_subscription *subscription, struct annal_item *item)
{
	while (subscription->batch_at < subscription->batch.count) {
		const struct annal_event *event =
			&subscription->batch.events[subscription->batch_at++];
		uint64_t place = subscription->stream != NULL ? event->version : event->position;

		subscription->consumed++;
		if (place <= subscription->after)
			continue;
		subscription->after = place;
		if (event->position > subscription->position)
			subscription->position = event->position;
		item->kind = ANNAL_ITEM_EVENT;
		item->event = *event;
		item->position = event->position;
		return true;
	}
	if (subscription->batch.count > 0) {
		subscription->batch.count = 0;
		subscription->batch_at = 0;
		/* The append ends with other events, and its writer may be waiting for this consumer. */
		if (subscription->stream == NULL &&
		    subscription->batch_position > subscription->after) {
			advance(subscription, subscription->batch_position);
			item->kind = ANNAL_ITEM_CHECKPOINT;
			item->position = subscription->position;
		}
		send_credit(subscription);
	}
	return false;
}

bool subscription_take(struct annal_subscription *subscription, struct annal_item *item)
{
	struct error error;
	struct span bytes;

	subscription_check(subscription);
	for (;;) {
		if (take_from_batch(subscription, item) || item->kind != ANNAL_ITEM_NONE)
			return true;
		if (subscription->state == SUBSCRIPTION_ENDED)
			return true;
		if (subscription->tell_fell_behind) {
			subscription->tell_fell_behind = false;
			item->kind = ANNAL_ITEM_FELL_BEHIND;
			item->position = subscription->position;
			return true;
		}
		if (subscription->state != SUBSCRIPTION_LIVE || subscription->starving_ms != 0)
			return false;
		int status = link_next(&subscription->link, &bytes, &error);

		if (status == 1)
			take_notification(subscription, bytes, item);
		else if (status == 0)
			subscription->starving_ms = subscription->client->now_ms;
		else
			lose(subscription, error.message);
	}
}
