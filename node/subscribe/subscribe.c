/* The methods subscribe and unsubscribe, and `credit`: from their arguments to a subscription. */
#include "node/subscribe/subscribe.h"
#include "base/assert.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/access/access.h"
#include "node/access/quota.h"
#include "node/access/session_expiry.h"
#include "node/leader/read_point.h"
#include "node/request/query_decode.h"
#include "node/request/request.h"
#include "node/subscribe/subscription.h"

#include <stdio.h>

/* ---- subscribe ---- */

struct subscribe_arguments {
	struct span stream; /* empty: the query */
	struct query query;
	bool narrowed; /* the query was cut down to what the session may read */
	uint64_t after;
	bool end;
	bool sure; /* everything that was acknowledged before the request came is applied here */
	bool system;
	bool life;
	bool skip_erased;
	bool marks;
	bool need_leader;
	bool windowed;
	uint64_t window;
	uint64_t batch;
};

/* The position of a narrowed subscription passes the events that it leaves out, and server-sent events have no result to say so. */
static bool narrow(struct request *request, struct subscribe_arguments *arguments)
{
	bool partial = !session_is_http(request->session);

	if (!request_arg_bool(request, "partial", &partial) ||
	    !access_narrow(request, &arguments->query, &arguments->narrowed))
		return false;
	if (partial || !arguments->narrowed)
		return true;
	request_answer_error(request, STATUS_ACCESS_DENIED,
			     "this account may read only a part of the query, so the subscription "
			     "would pass over events; name the readable categories or streams in "
			     "the query, or set 'partial' to true");
	return false;
}

static bool get_what(struct request *request, struct subscribe_arguments *arguments)
{
	struct span stream = {0};
	bool query = false;

	if (!query_from_request(request, &arguments->query, &query) ||
	    !request_arg_raw(request, "stream", &stream) ||
	    !request_arg_bool(request, "system", &arguments->system) ||
	    !request_arg_bool(request, "life", &arguments->life) ||
	    !request_arg_bool(request, "marks", &arguments->marks) ||
	    !query_skips_erased(request, &arguments->skip_erased))
		return false;
	if (arguments->skip_erased && !query && stream.size > 0) {
		request_answer_invalid(
			request, "erased",
			"the 'erased' parameter can be used only with a query subscription; a "
			"stream subscription always delivers all events, including erased ones");
		return false;
	}
	if (arguments->life && !query && stream.size > 0) {
		request_answer_invalid(request, "life",
				       "the 'life' parameter (stream lifecycle notifications) can "
				       "be used only with a query subscription; to follow one "
				       "stream, use the query [{\"streams\": [NAME]}]");
		return false;
	}
	if (query && stream.size > 0) {
		request_answer_invalid(request, "query",
				       "the 'stream' and 'query' parameters cannot be combined");
		return false;
	}
	if (query)
		return narrow(request, arguments);
	if (stream.size == 0) {
		request_answer_invalid(request, "stream",
				       "missing parameter: either 'stream' or 'query' is required");
		return false;
	}
	return request_arg_stream(request, &arguments->stream);
}

/*
 * `from` is the first event wanted, as `next` of a read and `position_at` give it; `after` is the last one not
 * wanted.
 */
static bool get_from(struct request *request, struct subscribe_arguments *arguments, bool *given)
{
	uint64_t from = UINT64_MAX;
	struct span after = {0};

	if (!request_arg_u64(request, "from", 0, UINT64_MAX - 1, &from) ||
	    !request_arg_raw(request, "after", &after))
		return false;
	*given = from != UINT64_MAX;
	if (!*given)
		return true;
	if (after.size > 0) {
		request_answer_invalid(request, "from",
				       "the 'from' and 'after' parameters cannot be combined");
		return false;
	}
	arguments->after = from > 0 ? from - 1 : 0;
	return true;
}

static bool get_after(struct request *request, struct subscribe_arguments *arguments)
{
	struct span raw = {0};
	bool from;

	if (!get_from(request, arguments, &from))
		return false;
	if (from)
		return true;
	if (!request_arg_raw(request, "after", &raw))
		return false;
	MP_UNPACK(after, raw);

	if (raw.size == 0 || (mp_whole(after, &arguments->after) && arguments->after < UINT64_MAX))
		return true;
	arguments->end = mp_equals(after, "end");
	if (!arguments->end)
		request_answer_invalid(
			request, "after",
			"invalid parameter 'after': expected the last %s that the subscriber "
			"received, 0 to start from the beginning, or \"end\"",
			arguments->stream.size > 0 ? "version" : "position");
	return arguments->end;
}

static bool get_flow(struct request *request, struct subscribe_arguments *arguments)
{
	struct span window = {0};

	arguments->batch = LIMIT_SUBSCRIPTION_BATCH_DEFAULT;
	if (!request_arg_u64(request, "batch", 1, LIMIT_SUBSCRIPTION_BATCH, &arguments->batch) ||
	    !request_arg_bool(request, "need_leader", &arguments->need_leader) ||
	    !request_arg_raw(request, "window", &window))
		return false;
	if (window.size == 0)
		return true;
	arguments->windowed = true;
	return request_arg_u64(request, "window", 0, UINT64_MAX, &arguments->window);
}

static bool has_room(struct request *request)
{
	const struct subscription *other = LIST_FIRST(session_subscriptions(request->session));

	if (other == NULL || other->subscriber->count < LIMIT_SUBSCRIPTIONS)
		return true;
	request_answer_retry(
		request, STATUS_OVERLOADED, "subscriptions",
		"cannot subscribe: this connection has reached its subscription limit");
	return false;
}

/* ---- waiting for what this node has yet to apply ---- */

struct late_start {
	struct waiter waiter;
	struct request *request;
	bool sure;
};

static void start(struct request *request, bool sure);

static void late_ended(struct request *request)
{
	struct late_start *late = request->handler;

	read_points_give_up(request->node->read_points, &late->waiter);
	memory_free(late);
	request_release(request);
}

static void late_reached(struct waiter *waiter, bool reached)
{
	struct late_start *late = CONTAINER_OF(waiter, struct late_start, waiter);
	struct request *request = late->request;
	bool sure = late->sure;

	memory_free(late);
	request->handler = NULL;
	request->ended = NULL;
	if (reached)
		start(request, sure);
	else
		request_release(request);
}

/* Takes the reference to the request. */
static void start_after(struct request *request, struct consistency consistency)
{
	struct late_start *late = memory_zeroed(1, sizeof *late);

	late->request = request;
	late->sure = consistency.kind == CONSISTENCY_LINEARIZABLE;
	late->waiter = (struct waiter){.request = request, .done = late_reached};
	request->handler = late;
	request->ended = late_ended;
	if (read_points_add(request->node->read_points, &late->waiter, consistency))
		late_reached(&late->waiter, true);
}

/*
 * The place to begin at is behind `last`, the end of the log or of the stream. Another node may have told it and this
 * one is behind, or the store was restored or made anew. So the request waits until everything that was acknowledged
 * before it is applied here, and begins again; then the answer is certain, and it is refused.
 */
static void begin_beyond(struct request *request, bool sure, bool of_stream, uint64_t last)
{
	const struct consistency linearizable = {.kind = CONSISTENCY_LINEARIZABLE};
	struct span from = {0};

	if (request->answered || request->session == NULL)
		return;
	if (sure) {
		(void)request_arg_raw(request, "from", &from);
		const char *name = from.size > 0 ? "from" : "after";

		request_answer_invalid(
			request, name,
			"%s is beyond the end of the %s, which is at %s %llu: the store may have "
			"been restored or recreated since that value was read",
			name, of_stream ? "stream" : "log", of_stream ? "version" : "position",
			(unsigned long long)last);
		return;
	}
	start_after(request_hold(request), linearizable);
}

/* ---- beginning ---- */

/* The rights may have changed while the request waited. */
static bool may_follow(struct request *request, const struct subscribe_arguments *arguments)
{
	const char *problem = access_follow_problem(request->session, arguments->stream,
						    &arguments->query, arguments->system);

	if (problem == NULL)
		return !expiry_rejects(request);
	request_answer_error(request, STATUS_ACCESS_DENIED, "%s", problem);
	return false;
}

static void begin(struct request *request, const struct subscribe_arguments *arguments,
		  uint64_t head)
{
	struct notifier *notifier = request->node->notifier;
	struct subscription *subscription = subscription_new(
		notifier, request->session, arguments->stream, &arguments->query, arguments->life);
	bool at_end = arguments->end;

	if (subscription == NULL) {
		request_answer_retry(request, STATUS_OVERLOADED, "queries",
				     "cannot subscribe: this node has reached its memory limit for "
				     "subscription queries");
		return;
	}
	subscription->batch = (uint32_t)arguments->batch;
	subscription->windowed = arguments->windowed;
	subscription->allowed = arguments->window;
	subscription->with_system = arguments->system;
	subscription->skip_erased = arguments->skip_erased;
	subscription->marks = arguments->marks;
	subscription->need_leader = arguments->need_leader;
	subscription->narrowed = arguments->narrowed;
	subscription->at_end = at_end;
	if (subscription->live_stream != NULL && (at_end || arguments->after > 0)) {
		subscription->version = arguments->after;
		subscription->sure = arguments->sure;
		subscription_locate(subscription, request, begin_beyond);
		return;
	}
	subscription_answer(subscription, request, head);
	if (subscription->live_stream == NULL)
		subscription->position = at_end ? head : arguments->after;
	if (at_end)
		subscription_begin_at_end(subscription);
	else
		subscription_begin(subscription);
}

static void begin_or_wait(struct request *request, const struct subscribe_arguments *arguments)
{
	uint64_t head = store_head(request->node->store);

	if (arguments->stream.size == 0 && !arguments->end && arguments->after > head)
		begin_beyond(request, arguments->sure, false, head);
	else if (arguments->end && store_complete_from(request->node->store) > head)
		begin_beyond(request, false, false, head); /* the head may be inside an append */
	else
		begin(request, arguments, head);
}

/* Takes the reference to the request. */
static void start(struct request *request, bool sure)
{
	struct subscribe_arguments arguments = {.sure = sure};

	ASSERT(request->session != NULL);
	query_init(&arguments.query);
	if (!read_points_refuse_outside(request) && get_what(request, &arguments) &&
	    get_after(request, &arguments) && get_flow(request, &arguments) && has_room(request) &&
	    may_follow(request, &arguments) && !quota_rejects_subscription(request))
		begin_or_wait(request, &arguments);
	query_close(&arguments.query);
	request_release(request);
}

void method_subscribe(struct request *request)
{
	struct consistency consistency;

	if (!consistency_from_request(request, &consistency))
		request_release(request);
	else if (consistency.kind == CONSISTENCY_LOCAL)
		start(request, false);
	else
		start_after(request, consistency);
}

/* ---- unsubscribe, credit ---- */

static struct subscription *find(struct session *session, uint64_t number)
{
	struct subscription *any = LIST_FIRST(session_subscriptions(session));

	if (any == NULL)
		return NULL;
	const struct hash_table *numbers = &any->notifier->numbers;
	for (struct hash_table_link *link =
		     hash_table_first(numbers, hash_table_hash_number(number));
	     link != NULL; link = hash_table_next(link)) {
		struct subscription *found = CONTAINER_OF(link, struct subscription, link);

		if (found->number == number)
			return found->subscriber->session == session &&
					       found->state != SUBSCRIPTION_LOCATING
				       ? found
				       : NULL;
	}
	return NULL;
}

static void answer_not_found(struct request *request, uint64_t number)
{
	char message[96];

	snprintf(message, sizeof message, "subscription %llu does not exist on this connection",
		 (unsigned long long)number);
	request_answer_not_found(request, "subscription", message);
}

static void unsubscribe(struct request *request, uint64_t number)
{
	struct subscription *subscription = find(request->session, number);
	struct buffer result;

	if (subscription == NULL) {
		answer_not_found(request, number);
		return;
	}
	buffer_init(&result);
	mp_write_map(&result, 1);
	mp_put_u64(&result, "position", subscription_cursor(subscription));
	subscription_end(subscription);
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
}

void method_unsubscribe(struct request *request)
{
	uint64_t number = 0;

	ASSERT(request->session != NULL);
	if (request_arg_u64(request, "subscription", 1, UINT64_MAX, &number)) {
		if (number == 0)
			request_answer_invalid(request, "subscription",
					       "missing required parameter 'subscription'");
		else
			unsubscribe(request, number);
	}
	request_release(request);
}

void subscribe_credit(struct session *session, struct span params)
{
	MP_UNPACK(list, params);
	uint64_t number, count;

	if (!mp_whole(mp_at(list, 0), &number) || !mp_whole(mp_at(list, 1), &count))
		return;
	struct subscription *subscription = find(session, number);
	if (subscription != NULL)
		subscription_credit(subscription, count);
}

void subscriptions_end(struct session *session)
{
	struct session_subscriptions *list = session_subscriptions(session);

	while (!LIST_EMPTY(list))
		subscription_end(LIST_FIRST(list));
}
