#include "node/subscribe/history_page.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/request/request.h"
#include "node/subscribe/life.h"
#include "node/subscribe/life_query.h"
#include "storage/format/record.h"

#include <string.h>

/* Whether a record begins another notification than the one before it was in. */
static bool begins_piece(const struct history_page *page, bool is_notice)
{
	if (page->piece_count == 0 || is_notice)
		return true;
	const struct piece *last = &page->pieces[page->piece_count - 1];

	return last->count == page->batch || last->is_notice;
}

static int find_pieces(struct history_page *page)
{
	const struct buffer *records = &page->page.records;
	uint32_t pieces =
		page->life ? page->page.count : (page->page.count + page->batch - 1) / page->batch;
	size_t at = EVENTS_HEADER_BYTES;
	struct record record;

	ASSERT(page->piece_count == 0);
	page->pieces = memory_alloc(pieces * sizeof *page->pieces);
	for (uint32_t i = 0; i < page->page.count; i++) {
		int rc = record_parse(span_of(records->data + at, records->size - at), &record);

		if (rc != 0)
			return error_set(
				&page->error, rc,
				"internal error: a record in a page of events is truncated");
		bool is_notice = page->life && life_is_notice(record.bytes.data);

		at += record.bytes.size;
		if (begins_piece(page, is_notice))
			page->pieces[page->piece_count++] = (struct piece){.is_notice = is_notice};
		struct piece *piece = &page->pieces[page->piece_count - 1];

		piece->end = at;
		piece->count++;
		piece->last = record.position;
	}
	return 0;
}

/*
 * A stream is read by version, but a live subscription advances only its position past deleted events. If they have been
 * undeleted since, the page begins with them. They are left out, because a subscription never goes back.
 */
static int read_stream(struct history_page *page, struct store *store)
{
	struct buffer *records = &page->page.records;
	size_t at = EVENTS_HEADER_BYTES;
	struct record record;
	int rc = store_read_stream(store, page->live_stream->name, &page->range, &page->page,
				   &page->stream, &page->error);

	while (rc == 0 && page->page.count > 0 &&
	       record_parse(span_of(records->data + at, records->size - at), &record) == 0 &&
	       record.position <= page->passed) {
		at += record.bytes.size;
		page->page.count--;
	}
	if (at > EVENTS_HEADER_BYTES) {
		memmove(records->data + EVENTS_HEADER_BYTES, records->data + at,
			records->size - at);
		records->size -= at - EVENTS_HEADER_BYTES;
	}
	return rc;
}

static int read_records(struct history_page *page, struct store *store)
{
	if (page->life)
		return life_read_page(store,
				      page->live_query != NULL ? &page->live_query->query : NULL,
				      page->with_system, page->skips_undone, &page->range,
				      &page->page, &page->expiries, &page->error);
	if (page->live_stream != NULL)
		return read_stream(page, store);
	if (page->live_query != NULL)
		return store_read_query(store, &page->live_query->query, &page->range, &page->page,
					&page->error);
	return store_read_all(store, &page->range, page->with_system, &page->page, &page->error);
}

/* Reads the matches of a query, hidden or not, or without a query the live log. */
static int read_candidates(struct history_page *page, struct store *store,
			   const struct query *query)
{
	struct read_range range = page->range;

	if (query == NULL)
		return store_read_all(store, &range, true, &page->page, &page->error);
	range.with_hidden = true;
	range.with_notices = page->life;
	return store_read_query(store, query, &range, &page->page, &page->error);
}

static int read_life_candidates(struct history_page *page, struct store *store)
{
	struct life_query life;
	bool is_indexed = life_query_init(&life, store, &page->live_query->query);
	int rc = read_candidates(page, store, is_indexed ? &life.query : NULL);

	/* A policy that was set meanwhile may need more candidates. */
	if (rc == 0 && is_indexed && store_last_retention(store) != life.retention) {
		buffer_clear(&page->page.records);
		rc = read_candidates(page, store, NULL);
	}
	life_query_close(&life);
	return rc;
}

/* Reads what a deferred subscription may be owed. Thousands can be deferred at once, so they must not each scan the log. */
static int read_live(struct history_page *page, struct store *store)
{
	struct query query = {0};

	if (page->live_query != NULL)
		return page->life ? read_life_candidates(page, store)
				  : read_candidates(page, store, &page->live_query->query);
	/* Queries match no system records. */
	if (page->live_stream == NULL || page->live_stream->name.data[0] == '$')
		return read_candidates(page, store, NULL);
	query_add_item(&query);
	query_add_name(&query, QUERY_STREAMS, page->live_stream->name);
	int rc = read_candidates(page, store, &query);

	query_close(&query);
	return rc;
}

static int read_page(struct history_page *page, struct store *store)
{
	if (page->request != NULL)
		return store_stream_status(store, page->live_stream->name, &page->stream,
					   &page->error);
	if (page->range.is_live)
		return read_live(page, store);
	message_begin(&page->page.records);
	int rc = read_records(page, store);

	return rc == 0 ? find_pieces(page) : rc;
}

static void history_page_run(struct work *work)
{
	struct history_page *page = CONTAINER_OF(work, struct history_page, work);
	struct node *node = page->notifier->node;
	int64_t begun_ns = clock_monotonic_ns();

	if (!atomic_load(&page->given_up))
		page->status = read_page(page, node->store);
	page->busy_ns = clock_monotonic_ns() - begun_ns;
	node_post(node, &page->post);
}

/* Small batches are read together. No more is read than may be sent, but one event to see whether there is any. */
static uint32_t page_limit(const struct subscription *subscription)
{
	uint64_t limit = subscription->batch;

	if (limit < LIMIT_SUBSCRIPTION_BATCH_DEFAULT)
		limit = LIMIT_SUBSCRIPTION_BATCH_DEFAULT;
	if (subscription->windowed && limit > subscription->allowed)
		limit = subscription->allowed;
	return limit > 0 ? (uint32_t)limit : 1;
}

bool history_needs_live_log(const struct subscription *subscription)
{
	struct store *store = subscription->notifier->node->store;

	return subscription->is_deferred && store_has_retention(store) &&
	       (subscription->live_stream == NULL ||
		store_may_have_counted(store, subscription->live_stream->name));
}

void history_page_start(struct subscription *subscription, struct request *request,
			size_t bytes_max, void (*arrived)(struct node_post *post))
{
	struct history_page *page = memory_zeroed(1, sizeof *page);
	struct notifier *notifier = subscription->notifier;

	page->work.run = history_page_run;
	page->post.run = arrived;
	page->activity = activity_hold(subscription->subscriber->activity);
	page->notifier = notifier;
	page->subscription = subscription;
	page->request = request;
	page->head_before = store_head(notifier->node->store);
	if (subscription->live_stream != NULL)
		page->live_stream = live_stream_hold(notifier, subscription->live_stream->name);
	else if (subscription->live_query != NULL)
		page->live_query = live_query_again(subscription->live_query);
	page->passed = subscription->position;
	page->with_system = subscription->with_system;
	page->life = subscription->life;
	page->skips_undone = session_is_grpc(subscription->subscriber->session);
	page->batch = subscription->batch;
	page->range = (struct read_range){
		.from = (page->live_stream != NULL ? subscription->version
						   : subscription->position) +
			1,
		.limit = page_limit(subscription),
		.bytes_max = bytes_max,
		.skip_erased = subscription->skip_erased,
	};
	if (history_needs_live_log(subscription))
		page->range = (struct read_range){.from = subscription->position + 1,
						  .limit = LIMIT_READ_EVENTS,
						  .bytes_max = LIMIT_SUBSCRIPTION_PAGE_BYTES,
						  .is_live = true};
	buffer_init(&page->page.records);
	subscription->page = page;
	notifier->pages++;
	workers_submit(notifier->node->workers, &page->activity->lanes[LANE_READS], &page->work);
}

void history_page_free(struct history_page *page)
{
	page->activity->used.read_ns += (uint64_t)page->busy_ns;
	activity_release(page->activity);
	if (page->live_stream != NULL)
		live_stream_release(page->notifier, page->live_stream);
	if (page->live_query != NULL)
		live_query_release(&page->notifier->live_queries, page->live_query);
	if (page->request != NULL)
		request_release(page->request);
	buffer_close(&page->page.records);
	buffer_close(&page->expiries);
	memory_free(page->pieces);
	memory_free(page);
}
