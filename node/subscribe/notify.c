/*
 * Hands new records to the live subscriptions: from the tail, or from pages of a worker when the tail has them no
 * more.
 */
#include "node/subscribe/notify.h"
#include "base/assert.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/access/access.h"
#include "node/access/quota.h"
#include "node/access/session_expiry.h"
#include "node/subscribe/fan_out.h"
#include "node/subscribe/subscription.h"

#include <errno.h>

/* A page that a worker reads for the live subscriptions. */
struct feed_page {
	struct work work;
	struct node_post post;
	struct notifier *notifier;
	struct read_range range;
	uint64_t head_before; /* the store's head when the page was requested */
	struct page page;
	int status;
	struct error error;
};

static void pump(struct notifier *notifier);

/* ---- handing out ---- */

/* A subscription may leave the list while it is fed, but no other one does. */
static void feed_list(const struct subscription_list *list)
{
	struct subscription *next;

	for (struct subscription *at = TAILQ_FIRST(list); at != NULL; at = next) {
		next = TAILQ_NEXT(at, in_place);
		at->notifier->feeds++;
		subscription_feed(at);
	}
}

/* All records up to `last` have been visited. */
static void hand_out(struct notifier *notifier, uint64_t last)
{
	ASSERT(last > notifier->seen);
	last = feed_join(notifier, last);
	for (struct subscribers *subscribers = notifier->feed.touched; subscribers != NULL;
	     subscribers = subscribers->touched_next)
		feed_list(&subscribers->live);
	feed_list(&notifier->live);
	feed_end(notifier);
	notifier->seen = last;
	progress_moved(notifier->progress);
}

/* ---- what the tail does not have any more ---- */

static void page_arrived(struct node_post *post)
{
	struct feed_page *page = CONTAINER_OF(post, struct feed_page, post);
	struct notifier *notifier = page->notifier;
	int rc = page->status;

	/* The page can reach beyond what on_applied has reported. */
	access_applied(notifier->node->access);
	notifier->page = NULL;
	if (rc == 0 && store_complete_from(notifier->node->store) <= page->head_before) {
		feed_begin(notifier);
		rc = feed_records(notifier, buffer_span(&page->page.records));
		if (rc == 0)
			hand_out(notifier, page->page.next - 1);
		else
			feed_end(notifier);
	}
	if (rc != 0)
		node_fail(notifier->node, &page->error);
	else
		pump(notifier);
	buffer_close(&page->page.records);
	memory_free(page);
}

static void page_run(struct work *work)
{
	struct feed_page *page = CONTAINER_OF(work, struct feed_page, work);
	struct node *node = page->notifier->node;

	page->status = store_read_all(node->store, &page->range, true, &page->page, &page->error);
	node_post(node, &page->post);
}

static void page_start(struct notifier *notifier)
{
	struct feed_page *page = memory_zeroed(1, sizeof *page);

	ASSERT(notifier->page == NULL);
	page->notifier = notifier;
	page->head_before = store_head(notifier->node->store);
	page->work.run = page_run;
	page->post.run = page_arrived;
	page->range = (struct read_range){.from = notifier->seen + 1,
					  .limit = LIMIT_READ_EVENTS,
					  .bytes_max = FEED_BYTES,
					  .is_live = true};
	buffer_init(&page->page.records);
	error_set(&page->error, -EBADMSG,
		  "cannot deliver events to a subscriber: the records after position %llu cannot "
		  "be parsed",
		  (unsigned long long)notifier->seen);
	notifier->page = page;
	workers_submit_shared(notifier->node->workers, &page->work);
}

/* ---- the pump ---- */

static uint64_t piece_end(const struct notifier *notifier)
{
	uint64_t left = notifier->target - notifier->seen;

	return notifier->seen + (left < FEED_RECORDS ? left : FEED_RECORDS);
}

static void pump(struct notifier *notifier)
{
	while (notifier->page == NULL && notifier->seen < notifier->target) {
		if (notifier->live_count == 0) {
			notifier->seen = notifier->target;
			return;
		}
		if (!store_is_complete(notifier->node->store))
			return;
		uint64_t last = piece_end(notifier);

		feed_begin(notifier);
		if (store_visit_tail(notifier->node->store, notifier->seen + 1, last, feed_visit,
				     notifier) != 0) {
			feed_end(notifier);
			page_start(notifier);
			return;
		}
		hand_out(notifier, last);
	}
}

/* ---- public ---- */

static void hurry_consumer(struct notifier *notifier, uint64_t position)
{
	progress_hurry(notifier->progress, position);
}

struct notifier *notifier_new(struct node *node)
{
	struct notifier *notifier = memory_zeroed(1, sizeof *notifier);

	ASSERT(node->store != NULL);
	notifier->node = node;
	node->hurry_consumer = hurry_consumer;
	notifier->seen = store_head(node->store);
	notifier->target = notifier->seen;
	hash_table_init(&notifier->numbers);
	hash_table_init(&notifier->live_streams);
	live_queries_init(&notifier->live_queries);
	notifier->progress = progress_new(notifier, subscription_checkpoint);
	TAILQ_INIT(&notifier->live);
	notifier->fan_out =
		fan_out_new(notifier, subscription_deliver_page, subscriptions_start_pages);
	TAILQ_INIT(&notifier->unconfirmed);
	buffer_init(&notifier->feed.records);
	buffer_init(&notifier->message);
	return notifier;
}

void notifier_applied(struct notifier *notifier, uint64_t first, uint64_t last)
{
	ASSERT(first >= 1 && first <= last);
	ASSERT(last <= store_head(notifier->node->store));
	if (last > notifier->target)
		notifier->target = last;
	pump(notifier);
	if (notifier->paused)
		subscriptions_resume(notifier);
}

void notifier_see_applied(struct notifier *notifier)
{
	uint64_t applied = notifier->node->applied_position;

	ASSERT(notifier->live_count == 0);
	if (applied > notifier->target)
		notifier_applied(notifier, notifier->target + 1, applied);
}

static void drop_all(struct notifier *notifier, enum status_code code, const char *message)
{
	for (size_t i = 0; i < notifier->numbers.slots_count; i++)
		while (notifier->numbers.slots[i] != NULL)
			subscription_drop(
				CONTAINER_OF(notifier->numbers.slots[i], struct subscription, link),
				code, message);
	ASSERT(notifier->numbers.count == 0);
}

void notifier_role_changed(struct notifier *notifier)
{
	if (notifier->numbers.count > 0 && node_replica_status(notifier->node)->removed)
		drop_all(notifier, STATUS_NOT_READY, NODE_REMOVED_MESSAGE);
}

/* A subscription that is still reading history may continue, unless a catch-up has paused it. */
static void cut_off(struct subscription *subscription, const char *problem)
{
	bool is_waiting = subscription->state == SUBSCRIPTION_LIVE ||
			  (subscription->state == SUBSCRIPTION_QUEUED &&
			   !store_is_complete(subscription->notifier->node->store));

	if (problem != NULL && subscription->need_leader && is_waiting)
		subscription_drop(subscription, STATUS_NO_LEADER, problem);
	else
		subscription_cut_off(subscription, problem != NULL);
}

void notifier_cut_off(struct notifier *notifier, const char *problem)
{
	struct hash_table_link *next;

	if (problem == NULL && !notifier->cut_off)
		return;
	notifier->cut_off = problem != NULL;
	for (size_t i = 0; i < notifier->numbers.slots_count; i++)
		for (struct hash_table_link *at = notifier->numbers.slots[i]; at != NULL;
		     at = next) {
			next = at->next;
			cut_off(CONTAINER_OF(at, struct subscription, link), problem);
		}
}

/* Returns why the subscription's session may no longer follow it, or NULL. */
static const char *access_problem_of(const struct subscription *subscription)
{
	const struct session *session = subscription->subscriber->session;
	const struct live_stream *live_stream = subscription->live_stream;
	const struct live_query *live_query = subscription->live_query;
	struct query all;

	if (!access_has_changed(session))
		return NULL;
	query_init(&all);
	return access_follow_problem(
		session, live_stream != NULL ? live_stream->name : span_of(NULL, 0),
		live_query != NULL ? &live_query->query : &all, subscription->with_system);
}

void notifier_rights_changed(struct notifier *notifier)
{
	struct hash_table_link *next;

	for (size_t i = 0; i < notifier->numbers.slots_count; i++)
		for (struct hash_table_link *at = notifier->numbers.slots[i]; at != NULL;
		     at = next) {
			struct subscription *subscription =
				CONTAINER_OF(at, struct subscription, link);
			const char *problem = access_problem_of(subscription);
			char message[QUOTA_MESSAGE_BYTES];

			next = at->next;
			if (problem != NULL)
				subscription_drop(subscription, STATUS_ACCESS_DENIED, problem);
			else if (expiry_has_passed(subscription->subscriber->session))
				subscription_drop(subscription, STATUS_OVERLOADED, EXPIRY_MESSAGE);
			else if (quota_has_excess_subscription(subscription->subscriber->session,
							       message))
				subscription_drop(subscription, STATUS_OVERLOADED, message);
		}
}

void notifier_stop(struct notifier *notifier)
{
	drop_all(notifier, STATUS_SHUTTING_DOWN, "the node is stopping");
}

void notifier_free(struct notifier *notifier)
{
	if (notifier == NULL)
		return;
	for (size_t i = 0; i < notifier->numbers.slots_count; i++)
		while (notifier->numbers.slots[i] != NULL)
			subscription_end(CONTAINER_OF(notifier->numbers.slots[i],
						      struct subscription, link));
	fan_out_free(notifier->fan_out);
	ASSERT(notifier->pages == 0 && notifier->page == NULL);
	hash_table_close(&notifier->numbers);
	hash_table_close(&notifier->live_streams);
	live_queries_close(&notifier->live_queries);
	progress_free(notifier->progress);
	buffer_close(&notifier->feed.records);
	memory_free(notifier->feed.entries);
	memory_free(notifier->feed.links);
	buffer_close(&notifier->message);
	memory_free(notifier);
}

void notifier_get_status(const struct notifier *notifier, struct notifier_status *status)
{
	*status = (struct notifier_status){
		.subscriptions = notifier->numbers.count,
		.live = notifier->live_count + notifier->seeming_live,
		.seen = notifier->seen,
		.events = notifier->events,
		.bytes = notifier->bytes,
		.fell_behind = notifier->fell_behind,
		.checks = notifier->feeds + notifier->live_queries.checks,
		.queries = notifier->live_queries.queries.count,
		.query_bytes = notifier->live_queries.bytes,
	};
}
