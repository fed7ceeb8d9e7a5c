/*
 * Matches acknowledgments, nacks and timeouts to the events that members have been sent.
 *
 * Clients name an event by its ID, which is not unique, and they may respond long after a timeout. A delivery is therefore
 * remembered until its member has responded, and a member never has open deliveries of two different events under one ID.
 * If the member never responds to the first, the second is sent under another ID. Some applications acknowledge it by the original
 * ID all the same, so from then on that ID settles nothing for this member.
 */
#include "node/kurrent/dealer.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"

#define OVERDUE_MAX LIMIT_GROUP_ENTRIES
/* How long after its timeout a delivery is still expected to be retried or responded to. */
#define ID_WAIT_MS         3000
#define ID_WAIT_UNTIMED_MS 30000

struct delivery {
	uint8_t id[UUID_BYTES];
	uint64_t position, attempt;
	int64_t sent_ms;
	bool is_void;                 /* its ID has become ambiguous */
	struct dealer_member *member; /* NULL: it was acknowledged late, and a retry is not sent */
	struct held_event *event; /* NULL: it is overdue, or was settled through another delivery */
	struct hash_table_link by_id;
	TAILQ_ENTRY(delivery) in_queue; /* member->sent, or without an event dealer->overdue */
};

/* ---- deliveries ---- */

/* Returns the next delivery with the ID, or the first one if `after` is NULL. */
static struct delivery *find(const struct dealer *dealer, const uint8_t id[UUID_BYTES],
			     struct delivery *after)
{
	struct hash_table_link *link =
		after != NULL ? hash_table_next(&after->by_id)
			      : hash_table_first(&dealer->deliveries,
						 hash_table_hash(span_of(id, UUID_BYTES)));

	for (; link != NULL; link = hash_table_next(link))
		if (memcmp(CONTAINER_OF(link, struct delivery, by_id)->id, id, UUID_BYTES) == 0)
			return CONTAINER_OF(link, struct delivery, by_id);
	return NULL;
}

static void enqueue(struct delivery_queue *queue, struct delivery *delivery)
{
	TAILQ_INSERT_TAIL(&queue->deliveries, delivery, in_queue);
	queue->count++;
}

static void dequeue(struct dealer *dealer, struct delivery *delivery)
{
	struct delivery_queue *queue =
		delivery->event != NULL ? &delivery->member->sent : &dealer->overdue;

	TAILQ_REMOVE(&queue->deliveries, delivery, in_queue);
	queue->count--;
	if (delivery->event != NULL)
		delivery->event->delivery = NULL;
}

/* Frees the delivery, and returns its event or NULL. */
static struct held_event *forget(struct dealer *dealer, struct delivery *delivery)
{
	struct held_event *event = delivery->event;

	dequeue(dealer, delivery);
	hash_table_remove(&dealer->deliveries, &delivery->by_id);
	memory_free(delivery);
	return event;
}

/* Takes the event from a member that has not responded yet. */
static struct held_event *withdraw(struct dealer *dealer, struct delivery *delivery)
{
	struct held_event *event = delivery->event;

	if (dealer->overdue.count == OVERDUE_MAX)
		(void)forget(dealer, TAILQ_FIRST(&dealer->overdue.deliveries));
	dequeue(dealer, delivery);
	delivery->event = NULL;
	enqueue(&dealer->overdue, delivery);
	return event;
}

/* Returns whether a member has acknowledged an earlier attempt. The replay of a parked event begins with the first attempt again. */
static bool take_late_ack(struct dealer *dealer, const struct held_event *event,
			  const uint8_t id[UUID_BYTES])
{
	for (struct delivery *at = find(dealer, id, NULL); at != NULL; at = find(dealer, id, at)) {
		if (at->member != NULL || at->position != event->position)
			continue;
		bool is_retry = event->attempt > at->attempt;

		(void)forget(dealer, at);
		return is_retry;
	}
	return false;
}

enum delivery_verdict delivery_check(struct dealer_member *member, const struct held_event *event,
				     const uint8_t id[UUID_BYTES])
{
	struct dealer *dealer = member->dealer;
	int64_t timeout_ms = dealer->group.settings.message_timeout_ms;
	int64_t wait_ms = timeout_ms > 0 ? timeout_ms + ID_WAIT_MS : ID_WAIT_UNTIMED_MS;
	bool has_old = false, has_recent = false;

	if (take_late_ack(dealer, event, id))
		return DELIVERY_DONE;
	for (struct delivery *at = find(dealer, id, NULL); at != NULL; at = find(dealer, id, at)) {
		if (at->member == member && at->is_void)
			return DELIVERY_RENAME;
		if (at->member != member || at->position == event->position)
			continue;
		bool is_old = clock_monotonic_ms() - at->sent_ms >= wait_ms;

		has_old |= is_old;
		has_recent |= !is_old || at->event != NULL;
	}
	if (!has_old)
		return has_recent ? DELIVERY_WAIT : DELIVERY_SEND;
	if (has_recent)
		return DELIVERY_DEFER;
	for (struct delivery *at = find(dealer, id, NULL); at != NULL; at = find(dealer, id, at))
		at->is_void |= at->member == member;
	return DELIVERY_RENAME;
}

void delivery_add(struct dealer_member *member, struct held_event *event,
		  const uint8_t id[UUID_BYTES])
{
	struct delivery *delivery = memory_alloc(sizeof *delivery);

	*delivery = (struct delivery){.position = event->position,
				      .attempt = event->attempt,
				      .sent_ms = clock_monotonic_ms(),
				      .member = member,
				      .event = event};
	memcpy(delivery->id, id, UUID_BYTES);
	event->delivery = delivery;
	enqueue(&member->sent, delivery);
	hash_table_put(&member->dealer->deliveries, &delivery->by_id,
		       hash_table_hash(span_of(id, UUID_BYTES)));
}

/* ---- outcomes ---- */

static bool is_last_attempt(const struct dealer *dealer, const struct held_event *event)
{
	return (int64_t)event->attempt > dealer->group.settings.max_retry_count;
}

static void apply(struct dealer *dealer, struct held_event *event, enum delivery_outcome outcome,
		  const char *reason)
{
	if (outcome == OUTCOME_DONE)
		holdings_ack(&dealer->holdings, event);
	else
		holdings_fail(&dealer->holdings, event,
			      outcome == OUTCOME_PARK || is_last_attempt(dealer, event), reason);
}

/* The timeout has already counted as a failure, so a late request for a retry changes nothing. */
static void settle_late(struct dealer *dealer, struct delivery *delivery,
			enum delivery_outcome outcome, const char *reason)
{
	struct held_event *event = holdings_find(&dealer->holdings, delivery->position);
	bool is_with_another = event != NULL && event->delivery != NULL;

	if (outcome == OUTCOME_DONE && !is_with_another) {
		delivery->member = NULL;
		return;
	}
	(void)forget(dealer, delivery);
	if (is_with_another && outcome != OUTCOME_RETRY)
		apply(dealer, withdraw(dealer, event->delivery), outcome, reason);
}

const struct dealer_member *delivery_member(const struct held_event *event)
{
	return event->delivery != NULL ? event->delivery->member : NULL;
}

void deliveries_settle(struct dealer_member *member, const uint8_t id[UUID_BYTES],
		       enum delivery_outcome outcome, const char *reason)
{
	struct dealer *dealer = member->dealer;
	struct delivery *overdue = NULL;

	for (struct delivery *at = find(dealer, id, NULL); at != NULL; at = find(dealer, id, at)) {
		if (at->member != member || at->is_void)
			continue;
		if (at->event != NULL) {
			apply(dealer, forget(dealer, at), outcome, reason);
			return;
		}
		overdue = at;
	}
	if (overdue != NULL)
		settle_late(dealer, overdue, outcome, reason);
}

/* A frozen client has failed no event, so a timeout parks only once the client has shown that it is running. */
void deliveries_expire(struct dealer_member *member, int64_t now_ms)
{
	struct dealer *dealer = member->dealer;
	int32_t timeout_ms = dealer->group.settings.message_timeout_ms;
	struct delivery *delivery;

	while (timeout_ms > 0 && (delivery = TAILQ_FIRST(&member->sent.deliveries)) != NULL &&
	       now_ms - delivery->sent_ms >= timeout_ms) {
		if (is_last_attempt(dealer, delivery->event) &&
		    !grpc_probe(member->call, delivery->sent_ms + timeout_ms))
			return;
		apply(dealer, withdraw(dealer, delivery), OUTCOME_RETRY, "the message timed out");
	}
}

/*
 * As in KurrentDB, a disconnect raises the retry count but never parks. While other members remain, the events stay with the dealer,
 * so that they precede the later events that it holds.
 */
void deliveries_clear(struct dealer_member *member, bool is_lost)
{
	struct dealer *dealer = member->dealer;
	bool is_alone =
		TAILQ_FIRST(&dealer->members) == member && TAILQ_NEXT(member, in_dealer) == NULL;
	struct delivery *delivery, *next;

	for (delivery = TAILQ_FIRST(&member->sent.deliveries); delivery != NULL; delivery = next) {
		next = TAILQ_NEXT(delivery, in_queue);
		struct held_event *event = forget(dealer, delivery);

		if (is_lost && is_alone) {
			holdings_fail(&dealer->holdings, event, false,
				      "the subscriber disconnected");
		} else {
			event->attempt++;
			event_queue_insert(&dealer->unassigned, event);
		}
	}
	for (delivery = TAILQ_FIRST(&dealer->overdue.deliveries); delivery != NULL;
	     delivery = next) {
		next = TAILQ_NEXT(delivery, in_queue);
		if (is_alone || delivery->member == member)
			(void)forget(dealer, delivery);
	}
}
