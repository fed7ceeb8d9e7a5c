/* One subscription: its states, what it sends, and its pages of history. */
#include "node/subscribe/subscription.h"
#include "base/assert.h"
#include "base/bytes.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "base/mp.h"
#include "node/access/access.h"
#include "node/access/quota.h"
#include "node/request/request.h"
#include "node/subscribe/count_limit.h"
#include "node/subscribe/events_message.h"
#include "node/subscribe/fan_out.h"
#include "node/subscribe/feed_cursor.h"
#include "node/subscribe/history_page.h"
#include "node/subscribe/life.h"
#include "node/subscribe/notify.h"
#include "node/subscribe/subscribe.h"
#include "storage/format/record.h"

#include <errno.h>

/* A deferred subscription that lags by more positions than this has fallen behind. */
#define DEFERRED_POSITIONS 262144u

static void drained(struct session_drain *drain);

/* ---- states ---- */

#define TO(state) (1u << SUBSCRIPTION_##state)
static const uint32_t moves[SUBSCRIPTION_STATES] = {
	[SUBSCRIPTION_NEW] = TO(LOCATING) | TO(QUEUED) | TO(LIVE) | TO(DRAINING) | TO(UNPAID),
	[SUBSCRIPTION_LOCATING] = TO(QUEUED) | TO(LIVE) | TO(DRAINING) | TO(UNPAID) | TO(ENDED),
	[SUBSCRIPTION_QUEUED] = TO(READING) | TO(DRAINING) | TO(UNCONFIRMED) | TO(ENDED),
	[SUBSCRIPTION_UNCONFIRMED] = TO(QUEUED) | TO(ENDED),
	[SUBSCRIPTION_READING] = TO(QUEUED) | TO(LIVE) | TO(DRAINING) | TO(UNPAID) | TO(ENDED),
	[SUBSCRIPTION_DRAINING] = TO(QUEUED) | TO(ENDED),
	[SUBSCRIPTION_UNPAID] = TO(QUEUED) | TO(ENDED),
	[SUBSCRIPTION_LIVE] = TO(QUEUED) | TO(DRAINING) | TO(UNPAID) | TO(ENDED),
};

static void leave_live(struct subscription *subscription)
{
	struct notifier *notifier = subscription->notifier;
	struct subscribers *subscribers = subscribers_of(subscription);

	ASSERT(notifier->live_count > 0);
	if (--notifier->live_count == 0)
		notifier->node->awaited_by.subscriptions = notifier->paused;
	subscription->cut_off = false;
	progress_leave(subscription);
	if (subscribers != NULL) {
		TAILQ_UNLINK(&subscribers->live, subscription, in_place);
		return;
	}
	TAILQ_UNLINK(&notifier->live, subscription, in_place);
	notifier->live_system_count -= subscription->with_system || subscription->life;
}

static void enter_live(struct subscription *subscription)
{
	struct notifier *notifier = subscription->notifier;
	struct subscribers *subscribers = subscribers_of(subscription);

	ASSERT(subscription->position >= notifier->seen);
	notifier->live_count++;
	notifier->node->awaited_by.subscriptions = true;
	progress_enter(subscription);
	if (subscribers != NULL) {
		TAILQ_INSERT_TAIL(&subscribers->live, subscription, in_place);
		return;
	}
	TAILQ_INSERT_TAIL(&notifier->live, subscription, in_place);
	notifier->live_system_count += subscription->with_system || subscription->life;
}

/* The subscription waits when its session has more unsent bytes than this. */
static size_t share_of(const struct subscription *subscription)
{
	size_t half = session_unsent_max(subscription->subscriber->session) / 2;

	return half < LIMIT_SUBSCRIPTION_UNSENT_BYTES ? half : LIMIT_SUBSCRIPTION_UNSENT_BYTES;
}

/* What one page or notification may come to, but for a large event. */
static size_t page_bytes(const struct subscription *subscription)
{
	size_t half = share_of(subscription) / 2;

	return half < LIMIT_SUBSCRIPTION_PAGE_BYTES ? half : LIMIT_SUBSCRIPTION_PAGE_BYTES;
}

static bool is_over_share(const struct subscription *subscription)
{
	return session_unsent(subscription->subscriber->session) > share_of(subscription);
}

/* Returns whether the subscription's next event is large, and the node has no memory for it. */
static bool awaits_room(const struct subscription *subscription)
{
	return subscription->needs_room && !session_has_room(subscription->subscriber->session);
}

static void set_seems_live(struct subscription *subscription, bool seems_live)
{
	subscription->notifier->seeming_live -= subscription->seems_live;
	subscription->notifier->seeming_live += seems_live;
	subscription->seems_live = seems_live;
}

static void notify_liveness(struct subscription *subscription, bool is_live);

/* Tells the client of a deferred subscription that it is no longer live, unless it knows. */
static void reveal_lag(struct subscription *subscription)
{
	if (!subscription->seems_live)
		return;
	set_seems_live(subscription, false);
	subscription->notifier->fell_behind++;
	notify_liveness(subscription, false);
}

/* The state says where a subscription stands; it follows a stream, a query, or all records. */
static void subscription_check(const struct subscription *subscription)
{
	enum subscription_state state = subscription->state;

	ASSERT(subscription->live_stream == NULL || subscription->live_query == NULL);
	ASSERT(TAILQ_IS_LINKED(subscription, in_place) ==
	       (state == SUBSCRIPTION_LIVE || state == SUBSCRIPTION_QUEUED ||
		state == SUBSCRIPTION_UNCONFIRMED));
	ASSERT((subscription->page != NULL) ==
	       (state == SUBSCRIPTION_READING || state == SUBSCRIPTION_LOCATING));
	ASSERT(LIST_IS_LINKED(&subscription->drain, entry) == (state == SUBSCRIPTION_DRAINING));
}

/* The one place where the state changes. */
static void move(struct subscription *subscription, enum subscription_state to)
{
	struct notifier *notifier = subscription->notifier;

	ASSERT(moves[subscription->state] & (1u << to));
	if (subscription->state == SUBSCRIPTION_LIVE)
		leave_live(subscription);
	else if (subscription->state == SUBSCRIPTION_QUEUED)
		fan_out_dequeue(subscription);
	else if (subscription->state == SUBSCRIPTION_UNCONFIRMED)
		TAILQ_UNLINK(&notifier->unconfirmed, subscription, in_place);
	subscription->state = (uint8_t)to;
	if (to == SUBSCRIPTION_LIVE) {
		enter_live(subscription);
	} else if (to == SUBSCRIPTION_QUEUED) {
		fan_out_enqueue(subscription);
	} else if (to == SUBSCRIPTION_UNCONFIRMED) {
		TAILQ_INSERT_TAIL(&notifier->unconfirmed, subscription, in_place);
	} else if (to == SUBSCRIPTION_UNPAID) {
		reveal_lag(subscription);
	} else if (to == SUBSCRIPTION_DRAINING) {
		subscription->drain.below = awaits_room(subscription)
						    ? SESSION_DRAIN_ROOM
						    : share_of(subscription) / 2 + 1;
		subscription->drain.drained = drained;
		session_await_drain(subscription->subscriber->session, &subscription->drain);
	}
}

/* LIVE: the subscription may send; else the state in which it waits until it may. */
static enum subscription_state halt_of(const struct subscription *subscription)
{
	if (subscription->windowed && subscription->allowed == 0)
		return SUBSCRIPTION_UNPAID;
	return is_over_share(subscription) ? SUBSCRIPTION_DRAINING : SUBSCRIPTION_LIVE;
}

/* ---- notifications ---- */

static void notify_place(struct subscription *subscription, const char *method)
{
	struct buffer *message = &subscription->notifier->message;

	buffer_clear(message);
	mp_write_array(message, 2);
	mp_write_u64(message, subscription->number);
	mp_write_u64(message, subscription->position);
	session_notify(subscription->subscriber->session, method, buffer_span(message));
	subscription->last_reported = subscription->position;
	subscription->owes_end = false;
	progress_reported(subscription);
}

static void notify_liveness(struct subscription *subscription, bool is_live)
{
	notify_place(subscription, is_live ? "caught_up" : "fell_behind");
}

/*
 * Sends the records that follow the room for the header in `message`. `last` is the position of the last record, and no
 * other record up to `reached` is for this subscription.
 */
static void notify_events(struct subscription *subscription, struct buffer *message, uint32_t count,
			  uint64_t last, uint64_t reached)
{
	struct notifier *notifier = subscription->notifier;

	ASSERT(count > 0 && last > subscription->position && reached >= last);
	count = events_message_finish(subscription, message, count, reached);
	if (count == 0) {
		subscription->position = reached;
		return;
	}
	session_notify(subscription->subscriber->session, "events", buffer_span(message));
	subscription->position = reached;
	subscription->last_reported = last;
	subscription->owes_end = reached > last;
	progress_reported(subscription);
	if (subscription->windowed) {
		ASSERT(subscription->allowed >= count);
		subscription->allowed -= count;
	}
	notifier->events += count;
	notifier->bytes += message->size;
	fan_out_charge(subscription, message->size);
}

/* What was done to a stream. It takes nothing of the window. */
static void notify_life(struct subscription *subscription, struct span record)
{
	struct buffer notice;

	buffer_init(&notice);
	life_write_notice(&notice, subscription->number, record);
	session_notify(subscription->subscriber->session, "life", buffer_span(&notice));
	subscription->position = record_position(record.data);
	subscription->last_reported = subscription->position;
	subscription->owes_end = false;
	progress_reported(subscription);
	buffer_close(&notice);
}

/*
 * A client that gets no events must still learn how far the log has gone, or it would begin from afar when it
 * resumes.
 */
static void notify_checkpoint_if_due(struct subscription *subscription)
{
	if (subscription->live_stream == NULL &&
	    subscription->position - subscription->last_reported >= LIMIT_CHECKPOINT_POSITIONS)
		notify_place(subscription, "checkpoint");
}

bool subscription_checkpoint(struct subscription *subscription)
{
	subscription_check(subscription);
	ASSERT(subscription->state == SUBSCRIPTION_LIVE && subscription->live_stream == NULL);
	if (is_over_share(subscription))
		return false;
	subscription->position = subscription_cursor(subscription);
	notify_place(subscription, "checkpoint");
	return true;
}

/* ---- what the feed has for one ---- */

static uint32_t events_limit(const struct subscription *subscription)
{
	if (subscription->windowed && subscription->allowed < subscription->batch)
		return (uint32_t)subscription->allowed;
	return subscription->batch;
}

/* Sends one notification from the place `at` on. Returns the next place with an entry that is wanted. */
static uint32_t send_batch(struct subscription *subscription, uint32_t at)
{
	const struct feed *feed = &subscription->notifier->feed;
	struct buffer *message = &subscription->notifier->message;
	uint32_t count = 0, limit = events_limit(subscription);
	const uint8_t *last = NULL;
	bool is_continued = false;
	const struct feed_entry *first = entry_at(subscription, at);

	if (has_expiry(subscription, first)) {
		count_limit_notify(subscription,
				   count_limit_stream(feed->records.data + first->offset),
				   first->kept_from);
		if (!is_wanted(subscription, first))
			return next_wanted(subscription, place_after(subscription, at));
	}
	if (is_notice(subscription, at)) {
		notify_life(subscription, span_of(feed->records.data + first->offset, first->size));
		return next_wanted(subscription, place_after(subscription, at));
	}
	message_begin(message);
	while (at != 0 && count < limit && !is_notice(subscription, at)) {
		const struct feed_entry *entry = entry_at(subscription, at);

		if (count > 0 && (message->size + entry->size > page_bytes(subscription) ||
				  has_expiry(subscription, entry)))
			break;
		last = feed->records.data + entry->offset;
		buffer_append(message, last, entry->size);
		is_continued = entry->is_continued;
		count++;
		at = next_wanted(subscription, place_after(subscription, at));
	}
	if (subscription->live_stream != NULL)
		subscription->version = record_version(last);
	/* A writer may wait for this consumer to reach the end of its append. A `checkpoint` would cost the consumer a second batch. */
	bool passes_rest = is_continued && at == 0 && subscription->live_stream == NULL;

	notify_events(subscription, message, count, record_position(last),
		      passes_rest ? feed->last : record_position(last));
	return at;
}

/* Returns LIVE if everything was sent, QUEUED if the node cannot send more now, or the state in which to wait for the client. */
static enum subscription_state send_feed(struct subscription *subscription)
{
	const struct feed *feed = &subscription->notifier->feed;

	ASSERT(feed->busy);
	for (uint32_t at = next_wanted(subscription, first_place(subscription)); at != 0;) {
		enum subscription_state halt = halt_of(subscription);

		if (halt != SUBSCRIPTION_LIVE)
			return halt;
		subscription->needs_room =
			entry_at(subscription, at)->size > LIMIT_SMALL_OUTPUT_BYTES;
		if (awaits_room(subscription) ||
		    wants_more_than(subscription, at, fan_out_allowance(subscription)))
			return SUBSCRIPTION_QUEUED;
		subscription->needs_room = false;
		at = send_batch(subscription, at);
	}
	if (feed->last > subscription->position)
		subscription->position = feed->last;
	return SUBSCRIPTION_LIVE;
}

void subscription_feed(struct subscription *subscription)
{
	struct notifier *notifier = subscription->notifier;

	subscription_check(subscription);
	ASSERT(subscription->state == SUBSCRIPTION_LIVE);
	if (subscription->position < notifier->seen)
		subscription->position = notifier->seen;
	enum subscription_state next = send_feed(subscription);
	if (next == SUBSCRIPTION_LIVE) {
		notify_checkpoint_if_due(subscription);
		return;
	}
	if (next == SUBSCRIPTION_QUEUED) {
		subscription->is_deferred = true;
		set_seems_live(subscription, !subscription->cut_off);
		move(subscription, next);
		fan_out_charge(subscription, 0); /* the next iteration starts its page */
		return;
	}
	notifier->fell_behind++;
	if (!subscription->cut_off)
		notify_place(subscription, "fell_behind");
	move(subscription, next);
}

/* ---- history ---- */

static void enqueue(struct subscription *subscription)
{
	move(subscription, SUBSCRIPTION_QUEUED);
	subscriptions_start_pages(subscription->notifier);
}

/*
 * The subscription has sent everything up to its position, as of a moment ago. It goes live from there, if what the
 * live ones have got since is still at hand.
 */
static void cross(struct subscription *subscription)
{
	struct notifier *notifier = subscription->notifier;

	if (notifier->live_count == 0)
		notifier_see_applied(notifier);
	/* The live subscriptions wait for a page. Nobody has caught up before they have. */
	if ((notifier->target > notifier->seen && notifier->target > subscription->position) ||
	    !store_is_complete(notifier->node->store)) {
		move(subscription, SUBSCRIPTION_QUEUED);
		return;
	}
	if (subscription->position < notifier->seen) {
		if (!feed_for_one(notifier, subscription)) {
			move(subscription, SUBSCRIPTION_QUEUED);
			return;
		}
		enum subscription_state next = send_feed(subscription);
		fan_out_charge(subscription, notifier->feed.records.size); /* copied for it alone */
		feed_end(notifier);
		if (next != SUBSCRIPTION_LIVE) {
			move(subscription, next);
			return;
		}
	}
	move(subscription, SUBSCRIPTION_LIVE);
	subscription->is_deferred = false;
	if (subscription->seems_live) {
		set_seems_live(subscription, false);
		if (subscription->live_stream == NULL &&
		    subscription->position > subscription->last_reported)
			notify_place(subscription, "checkpoint");
		return;
	}
	/* Otherwise, the next call of notifier_cut_off() ends the subscription. */
	if (!(notifier->cut_off && subscription->need_leader))
		notify_place(subscription, "caught_up");
}

/* Sends a page as one notification, as it lies there, or cut into several. */
static void send_pieces(struct subscription *subscription, struct history_page *page)
{
	struct buffer *message = &subscription->notifier->message;
	size_t begin = EVENTS_HEADER_BYTES;

	if (page->piece_count == 1 && !page->pieces[0].is_notice) {
		notify_events(subscription, &page->page.records, page->page.count,
			      page->pieces[0].last, page->pieces[0].last);
		return;
	}
	for (uint32_t i = 0; i < page->piece_count; i++) {
		const struct piece *piece = &page->pieces[i];
		struct span records = span_of(page->page.records.data + begin, piece->end - begin);

		begin = piece->end;
		if (piece->is_notice) {
			notify_life(subscription, records);
			continue;
		}
		message_begin(message);
		buffer_append_span(message, records);
		notify_events(subscription, message, piece->count, piece->last, piece->last);
	}
}

/* False: the page may not be sent now, and will be read again. */
static bool send_page(struct subscription *subscription, struct history_page *page)
{
	if (subscription->windowed && subscription->allowed < page->page.count) {
		move(subscription, SUBSCRIPTION_UNPAID);
		return false;
	}
	if ((page->page.count > 0 || page->expiries.size > 0) &&
	    session_unsent(subscription->subscriber->session) >= 2 * share_of(subscription)) {
		move(subscription, SUBSCRIPTION_DRAINING);
		return false;
	}
	subscription->needs_room = page->page.records.size > LIMIT_SMALL_OUTPUT_BYTES;
	if (awaits_room(subscription)) {
		/* Several small events are read again, in the smaller pages of a node that is short of memory. */
		subscription->needs_room = page->range.bytes_max <= page_bytes(subscription);
		move(subscription, SUBSCRIPTION_QUEUED);
		return false;
	}
	subscription->needs_room = false;
	count_limit_notify_all(subscription, buffer_span(&page->expiries));
	send_pieces(subscription, page);
	return true;
}

static void take_page(struct subscription *subscription, struct history_page *page)
{
	uint64_t passed = page->page.next - 1;

	if (!send_page(subscription, page))
		return;
	if (subscription->live_stream != NULL)
		subscription->version = passed;
	else if (passed > subscription->position)
		subscription->position = passed;
	if (page->page.end) {
		if (page->page.head > subscription->position)
			subscription->position = page->page.head;
		cross(subscription);
		return;
	}
	notify_checkpoint_if_due(subscription);
	enum subscription_state halt = halt_of(subscription);
	move(subscription, halt == SUBSCRIPTION_LIVE ? SUBSCRIPTION_QUEUED : halt);
}

/* Sends a deferred subscription what the live ones have got from these records. */
static void take_live_log(struct subscription *subscription, const struct history_page *page)
{
	feed_page_for_one(subscription, buffer_span(&page->page.records), page->page.next - 1);
	enum subscription_state next = send_feed(subscription);

	feed_end(subscription->notifier);
	notify_checkpoint_if_due(subscription);
	if (next == SUBSCRIPTION_LIVE && page->page.end)
		cross(subscription);
	else
		move(subscription, next == SUBSCRIPTION_LIVE ? SUBSCRIPTION_QUEUED : next);
}

void subscription_answer(const struct subscription *subscription, struct request *request,
			 uint64_t head)
{
	struct buffer *message = &subscription->notifier->message;

	buffer_clear(message);
	mp_write_map(message, 2u + subscription->narrowed + subscription->at_end);
	mp_put_u64(message, "subscription", subscription->number);
	mp_put_u64(message, "head", head);
	if (subscription->at_end) {
		mp_put_u64(message, "after",
			   subscription->live_stream != NULL ? subscription->version : head);
	}
	if (subscription->narrowed) {
		mp_put_bool(message, "narrowed", true);
	}
	request_answer_result(request, buffer_span(message));
}

/*
 * A worker has found the end of the stream. For a subscription that begins there, everything behind this head is
 * new.
 */
static void take_place(struct subscription *subscription, struct history_page *page)
{
	bool beyond = !subscription->at_end && subscription->version > page->stream.version;
	bool sure = subscription->sure;

	/* A catch-up has begun meanwhile, so the end may be inside an append. */
	if (subscription->at_end &&
	    store_complete_from(page->notifier->node->store) > page->head_before) {
		beyond = true;
		sure = false;
	}
	if (beyond || page->request->answered || page->request->session == NULL) {
		subscription_end(subscription);
		if (beyond)
			page->beyond(page->request, sure, true, page->stream.version);
		return;
	}
	if (subscription->at_end)
		subscription->version = page->stream.version;
	subscription_answer(subscription, page->request, page->stream.head);
	if (!subscription->at_end) {
		subscription_begin(subscription);
		return;
	}
	subscription->position = page->stream.head;
	subscription->last_reported = subscription->position;
	cross(subscription);
}

static void page_failed(struct subscription *subscription, struct history_page *page)
{
	log_error("subscribe", "cannot read events for a subscription",
		  "subscription=%llu reason=\"%s\"", (unsigned long long)subscription->number,
		  page->error.message);
	subscription_drop(subscription, STATUS_INTERNAL, page->error.message);
}

static void page_arrived(struct node_post *post)
{
	struct history_page *page = CONTAINER_OF(post, struct history_page, post);

	fan_out_add_page(page->notifier->fan_out, page);
}

void subscription_deliver_page(struct history_page *page)
{
	struct notifier *notifier = page->notifier;

	/* The page can contain records that follow a change of permissions, which ends the subscription. */
	access_applied(notifier->node->access);
	struct subscription *subscription = page->subscription;

	ASSERT(notifier->pages > 0);
	notifier->pages--;
	if (subscription != NULL && page->status != 0) {
		page_failed(subscription, page);
	} else if (subscription != NULL) {
		subscription->page = NULL;
		if (page->request != NULL)
			take_place(subscription, page);
		else if (store_complete_from(notifier->node->store) > page->head_before ||
			 page->range.is_live != history_needs_live_log(subscription))
			move(subscription, SUBSCRIPTION_QUEUED);
		else if (page->range.is_live)
			take_live_log(subscription, page);
		else
			take_page(subscription, page);
	}
	history_page_free(page);
	subscriptions_start_pages(notifier);
}

void subscriptions_start_pages(struct notifier *notifier)
{
	struct subscription *subscription;

	while (notifier->pages < memory_budgets.subscription_pages &&
	       (subscription = fan_out_first(notifier->fan_out)) != NULL) {
		if (!store_is_complete(notifier->node->store)) {
			notifier->paused = notifier->node->awaited_by.subscriptions = true;
			return;
		}
		if (subscription->is_deferred &&
		    store_head(notifier->node->store) - subscription->position >
			    DEFERRED_POSITIONS) {
			subscription->is_deferred = false;
			reveal_lag(subscription);
		}
		if (is_over_share(subscription) || awaits_room(subscription)) {
			move(subscription, SUBSCRIPTION_DRAINING);
			continue;
		}
		if (!subscription->seems_live &&
		    access_is_revocable(subscription->subscriber->session) &&
		    !notifier->node->holds_lease(notifier->node->admission)) {
			move(subscription, SUBSCRIPTION_UNCONFIRMED);
			continue;
		}
		move(subscription, SUBSCRIPTION_READING);
		history_page_start(subscription, NULL, page_bytes(subscription), page_arrived);
	}
}

void subscriptions_confirm(struct notifier *notifier, bool is_renewed)
{
	struct subscription *subscription;

	while ((subscription = TAILQ_FIRST(&notifier->unconfirmed)) != NULL)
		if (is_renewed)
			move(subscription, SUBSCRIPTION_QUEUED);
		else
			subscription_drop(subscription, STATUS_NO_LEADER,
					  "this node cannot confirm credentials and permissions "
					  "with a leader; use another node");
	subscriptions_start_pages(notifier);
}

void subscriptions_resume(struct notifier *notifier)
{
	notifier->paused = false;
	notifier->node->awaited_by.subscriptions = notifier->live_count > 0;
	subscriptions_start_pages(notifier);
}

static void drained(struct session_drain *drain)
{
	enqueue(CONTAINER_OF(drain, struct subscription, drain));
}

void subscription_credit(struct subscription *subscription, uint64_t count)
{
	subscription_check(subscription);
	if (!subscription->windowed || count == 0)
		return;
	if (count > UINT64_MAX - subscription->allowed)
		count = UINT64_MAX - subscription->allowed;
	subscription->allowed += count;
	if (subscription->state == SUBSCRIPTION_UNPAID)
		enqueue(subscription);
}

/* ---- beginning and end ---- */

struct subscription *subscription_new(struct notifier *notifier, struct session *session,
				      struct span stream, const struct query *query, bool life)
{
	struct live_query *live_query = NULL;

	if (stream.size == 0 && !query_is_all(query)) {
		live_query = (life ? live_query_hold_with_life
				   : live_query_hold)(&notifier->live_queries, query);
		if (live_query == NULL)
			return NULL;
	}
	struct subscription *subscription = memory_zeroed(1, sizeof *subscription);

	subscription->notifier = notifier;
	subscription->subscriber = subscriber_hold(session);
	subscription->live_query = live_query;
	subscription->life = life;
	if (stream.size > 0)
		subscription->live_stream = live_stream_hold(notifier, stream);
	subscription->number = ++notifier->next_number;
	hash_table_put(&notifier->numbers, &subscription->link,
		       hash_table_hash_number(subscription->number));
	LIST_INSERT_HEAD(session_subscriptions(session), subscription, in_session);
	quota_add_subscription(session);
	return subscription;
}

void subscription_begin(struct subscription *subscription)
{
	subscription->last_reported = subscription->position;
	enqueue(subscription);
}

void subscription_begin_at_end(struct subscription *subscription)
{
	subscription->last_reported = subscription->position;
	cross(subscription);
	subscriptions_start_pages(subscription->notifier);
}

void subscription_locate(struct subscription *subscription, struct request *request,
			 subscription_beyond *beyond)
{
	ASSERT(subscription->live_stream != NULL);
	move(subscription, SUBSCRIPTION_LOCATING);
	history_page_start(subscription, request_hold(request), 0, page_arrived);
	subscription->page->beyond = beyond;
}

void subscription_end(struct subscription *subscription)
{
	struct notifier *notifier = subscription->notifier;

	if (subscription->state == SUBSCRIPTION_DRAINING)
		session_cancel_drain(&subscription->drain);
	move(subscription, SUBSCRIPTION_ENDED);
	set_seems_live(subscription, false);
	if (subscription->page != NULL) {
		subscription->page->subscription = NULL;
		atomic_store(&subscription->page->given_up, true);
	}
	LIST_REMOVE(subscription, in_session);
	quota_remove_subscription(subscription->subscriber->session);
	hash_table_remove(&notifier->numbers, &subscription->link);
	if (subscription->live_stream != NULL)
		live_stream_release(notifier, subscription->live_stream);
	if (subscription->live_query != NULL)
		live_query_release(&notifier->live_queries, subscription->live_query);
	subscriber_release(subscription->subscriber);
	memory_free(subscription);
}

void subscription_drop(struct subscription *subscription, enum status_code code,
		       const char *message)
{
	struct buffer params;

	if (subscription->state ==
	    SUBSCRIPTION_LOCATING) { /* its client does not have its number yet */
		request_answer_error(subscription->page->request, code, "%s", message);
		subscription_end(subscription);
		return;
	}
	buffer_init(&params);
	mp_write_array(&params, 3);
	mp_write_u64(&params, subscription->number);
	mp_write_map(&params, 2);
	mp_put_string(&params, "code", status_name(code));
	mp_put_string(&params, "message", message);
	mp_write_u64(&params, subscription_cursor(subscription));
	session_notify(subscription->subscriber->session, "dropped", buffer_span(&params));
	buffer_close(&params);
	subscription_end(subscription);
}

void subscription_cut_off(struct subscription *subscription, bool cut_off)
{
	subscription_check(subscription);
	if (cut_off)
		reveal_lag(subscription);
	if (subscription->state != SUBSCRIPTION_LIVE || subscription->cut_off == cut_off)
		return;
	subscription->cut_off = cut_off;
	subscription->position = subscription_cursor(subscription);
	notify_liveness(subscription, !cut_off);
}
