/*
 * The write rate of an account: a leaky bucket for events, another for bytes, and one queue of waiting writes.
 *
 * A bucket holds one second of its rate. A write may start while neither bucket is full, and then adds its entire cost. A batch of
 * any size therefore gets its turn, and the writes after it wait until the excess has drained.
 *
 * A write waits only if its turn comes within half of its timeout. Otherwise, under sustained overload, every write would start
 * just before its deadline and end with an unknown outcome.
 */
#include "node/access/access_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"

/* The queue must not be able to stall a session: that happens at twice this many requests, or at twice max_message bytes. */
#define WAITING_MAX        (LIMIT_REQUESTS_IN_FLIGHT / 2)
#define RETRY_AFTER_MS_MIN 100
#define RETRY_AFTER_MS_MAX 1000 /* the limit may be raised meanwhile */

enum { EVENTS, BYTES, BUCKETS };

static const enum account_limit limits[BUCKETS] = {ACCOUNT_EVENTS_PER_SECOND,
						   ACCOUNT_BYTES_PER_SECOND};

struct bucket {
	uint64_t rate; /* per second; 0: unlimited */
	double level;
	uint64_t waiting; /* the cost of the queue */
};

struct delayed {
	struct throttle *throttle;
	struct request *request; /* one reference */
	void (*then)(struct request *request);
	uint64_t cost[BUCKETS];
	TAILQ_ENTRY(delayed) in_queue;
};

/* Belongs to the account, so that reconnecting does not empty the buckets. */
struct throttle {
	struct access *access;
	struct account_entry *entry;
	struct bucket buckets[BUCKETS];
	int64_t drained_ms;
	TAILQ_HEAD(, delayed) queue;
	uint32_t count;
	enum account_limit cause; /* the limit that last made a write wait */
	struct deadline turn;     /* on the wheel while a write waits */
};

/* ---- cost ---- */

/* A malformed request costs no more than the largest valid one. */
static uint64_t count_events(const struct request *request)
{
	if (request->method->handle != method_append)
		return 1;
	struct argument_maps writes = arguments_maps(&request->arguments, "writes");
	uint64_t events = arguments_maps(&request->arguments, "events").left;
	struct arguments write;

	while (arguments_next_map(&writes, &write))
		events += arguments_maps(&write, "events").left;
	if (events > LIMIT_APPEND_EVENTS)
		return LIMIT_APPEND_EVENTS;
	return events > 0 ? events : 1;
}

/* ---- buckets ---- */

/* A bucket is emptied when its rate changes, because one second at a high rate could take hours to drain at a low one. */
static void drain(struct throttle *throttle, int64_t now_ms)
{
	for (int i = 0; i < BUCKETS; i++) {
		struct bucket *bucket = &throttle->buckets[i];
		uint64_t rate = throttle->entry->account.limits[limits[i]];
		double drained = (double)rate * (double)(now_ms - throttle->drained_ms) / 1000;
		bool keeps = rate != 0 && rate == bucket->rate && bucket->level > drained;

		bucket->level = keeps ? bucket->level - drained : 0;
		bucket->rate = rate;
	}
	throttle->drained_ms = now_ms;
}

static void charge(struct throttle *throttle, const uint64_t cost[BUCKETS])
{
	for (int i = 0; i < BUCKETS; i++)
		if (throttle->buckets[i].rate != 0)
			throttle->buckets[i].level += (double)cost[i];
}

/* Returns how long the first write of the queue must wait, or a write that joins its end. */
static int64_t time_until_turn_ms(struct throttle *throttle, bool after_queue)
{
	int64_t longest_ms = 0;

	for (int i = 0; i < BUCKETS; i++) {
		const struct bucket *bucket = &throttle->buckets[i];
		double rate = (double)bucket->rate;
		double excess =
			bucket->level + (after_queue ? (double)bucket->waiting : 0) + 1 - rate;
		int64_t wait_ms = rate > 0 && excess > 0 ? (int64_t)(excess * 1000 / rate) + 1 : 0;

		if (wait_ms > longest_ms) {
			longest_ms = wait_ms;
			throttle->cause = limits[i];
		}
	}
	return longest_ms;
}

/* ---- the queue ---- */

static void reject(struct throttle *throttle, struct request *request, int64_t retry_after_ms)
{
	char message[QUOTA_MESSAGE_BYTES];

	if (retry_after_ms < RETRY_AFTER_MS_MIN)
		retry_after_ms = RETRY_AFTER_MS_MIN;
	if (retry_after_ms > RETRY_AFTER_MS_MAX)
		retry_after_ms = RETRY_AFTER_MS_MAX;
	quota_note_rejection(throttle->access, throttle->entry, request->session, throttle->cause,
			     message);
	quota_answer(request, throttle->cause, message, (uint64_t)retry_after_ms);
}

static void schedule_turn(struct throttle *throttle, int64_t at_ms)
{
	struct deadlines *deadlines = throttle->access->node->deadlines;

	deadlines_remove(deadlines, &throttle->turn);
	throttle->turn.at_ms = at_ms;
	if (throttle->count > 0)
		deadlines_add(deadlines, &throttle->turn);
}

/* Frees the entry and returns the reference to its request. */
static struct request *dequeue(struct delayed *delayed)
{
	struct throttle *throttle = delayed->throttle;
	struct request *request = delayed->request;

	TAILQ_REMOVE(&throttle->queue, delayed, in_queue);
	for (int i = 0; i < BUCKETS; i++)
		throttle->buckets[i].waiting -= delayed->cost[i];
	if (--throttle->count == 0)
		deadlines_remove(request->node->deadlines, &throttle->turn);
	request->ended = NULL;
	request->handler = NULL;
	memory_free(delayed);
	return request;
}

/* Runs at the deadline, when the session has gone, or when the node stops. */
static void on_request_ended(struct request *request)
{
	struct delayed *delayed = request->handler;

	if (!request->answered)
		reject(delayed->throttle, request, 0);
	request_release(dequeue(delayed));
}

static void start(struct throttle *throttle, struct delayed *delayed)
{
	const struct principal *principal = session_principal(delayed->request->session);
	void (*then)(struct request *) = delayed->then;

	/* A write must not run under an identity that its session has taken since. Authorization rejects one that has ended. */
	if (principal->entry != throttle->entry && !principal_has_ended(principal)) {
		on_request_ended(delayed->request);
		return;
	}
	charge(throttle, delayed->cost);
	then(dequeue(delayed));
}

static void on_turn(struct deadline *turn)
{
	struct throttle *throttle = CONTAINER_OF(turn, struct throttle, turn);
	int64_t now_ms = clock_monotonic_ms(), wait_ms = 0;

	drain(throttle, now_ms);
	while (throttle->count > 0 && (wait_ms = time_until_turn_ms(throttle, false)) == 0)
		start(throttle, TAILQ_FIRST(&throttle->queue));
	schedule_turn(throttle, now_ms + wait_ms);
}

static void enqueue(struct throttle *throttle, const struct delayed *wanted)
{
	struct delayed *delayed = memory_zeroed(1, sizeof *delayed);
	struct request *request = wanted->request;

	*delayed = *wanted;
	TAILQ_INSERT_TAIL(&throttle->queue, delayed, in_queue);
	for (int i = 0; i < BUCKETS; i++)
		throttle->buckets[i].waiting += delayed->cost[i];
	if (++throttle->count == 1)
		schedule_turn(throttle, throttle->drained_ms + time_until_turn_ms(throttle, false));
	request->handler = delayed;
	request->ended = on_request_ended;
	request->node->counters->limit_delays++;
	quota_report(throttle->access, throttle->entry, request->session, throttle->cause);
}

static bool has_room(const struct throttle *throttle, const struct request *request)
{
	return throttle->count == 0 || (throttle->count < WAITING_MAX &&
					throttle->buckets[BYTES].waiting + request->params.size <=
						request->node->settings.max_message);
}

/* ---- entry points ---- */

bool quota_delays(struct request *request, void (*then)(struct request *request))
{
	const struct principal *principal = session_principal(request->session);

	if (principal == NULL || principal->entry == NULL || principal->entry->throttle == NULL ||
	    (request->method->flags & METHOD_RATE_LIMITED) == 0)
		return false;
	struct throttle *throttle = principal->entry->throttle;
	const struct delayed delayed = {.throttle = throttle,
					.request = request,
					.then = then,
					.cost = {count_events(request), request->params.size}};

	drain(throttle, clock_monotonic_ms());
	int64_t wait_ms = time_until_turn_ms(throttle, true);
	int64_t patience_ms = request_left_ms(request) / 2;

	if (wait_ms == 0 && throttle->count == 0) {
		charge(throttle, delayed.cost);
		return false;
	}
	if (wait_ms <= patience_ms && has_room(throttle, request)) {
		enqueue(throttle, &delayed);
		return true;
	}
	reject(throttle, request, wait_ms - patience_ms);
	request_release(request);
	return true;
}

void throttle_update(struct access *access, struct account_entry *entry)
{
	const uint64_t *rates = entry->account.limits;
	struct throttle *throttle = entry->throttle;

	if (throttle != NULL) {
		drain(throttle, clock_monotonic_ms());
		schedule_turn(throttle, throttle->drained_ms);
	} else if (rates[limits[EVENTS]] != 0 || rates[limits[BYTES]] != 0) {
		throttle = entry->throttle = memory_zeroed(1, sizeof *throttle);
		throttle->access = access;
		throttle->entry = entry;
		throttle->cause = limits[EVENTS];
		throttle->turn.expired = on_turn;
		TAILQ_INIT(&throttle->queue);
	}
}
