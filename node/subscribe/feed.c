/*
 * The feed: records on their way to live subscriptions, and which subscribers want which. See notify.h.
 *
 *   visit   under the tail's lock: copies a record when a live stream, a name in a live query, or a subscription of all
 *           records may want it
 *   join    without the lock: links each record to the subscribers that want it; the links of a group of subscribers are
 *           a chain through `links`, in order
 */
#include "base/assert.h"
#include "base/memory.h"
#include "node/client_state/checkpoint_wait.h"
#include "node/subscribe/count_limit.h"
#include "node/subscribe/life.h"
#include "node/subscribe/subscription.h"
#include "storage/format/erasure.h"
#include "storage/format/life.h"
#include "storage/format/record.h"

#include <errno.h>

/*
 * More records than are applied while a page of history is read. With fewer, a subscription that is about to go
 * live would never get there under load.
 */
#define CROSSING_RECORDS 16384u
/* Beyond so many links a feed ends with the record at hand. */
#define LINKS_ENOUGH 65536u

void feed_begin(struct notifier *notifier)
{
	struct feed *feed = &notifier->feed;

	ASSERT(!feed->busy && feed->touched == NULL);
	feed->busy = true;
	feed->count = 0;
	feed->link_count = 0;
	buffer_clear(&feed->records);
}

/* The memory that one burst needs is not held for ever. */
static void give_back_memory(struct feed *feed)
{
	if (feed->records.capacity > 2 * FEED_BYTES)
		buffer_close(&feed->records);
	if (feed->link_capacity <= 2 * LINKS_ENOUGH)
		return;
	memory_free(feed->links);
	feed->links = NULL;
	feed->link_capacity = 0;
}

void feed_end(struct notifier *notifier)
{
	struct feed *feed = &notifier->feed;
	struct subscribers *next;

	ASSERT(feed->busy);
	for (struct subscribers *subscribers = feed->touched; subscribers != NULL;
	     subscribers = next) {
		next = subscribers->touched_next;
		subscribers->touched_next = NULL;
		subscribers->chain_first = 0;
		subscribers->chain_last = 0;
	}
	feed->touched = NULL;
	feed->busy = false;
	give_back_memory(feed);
}

static struct feed_entry *feed_add(struct feed *feed, struct span record)
{
	if (feed->count == feed->capacity) {
		feed->capacity = feed->capacity == 0 ? FEED_RECORDS : feed->capacity * 2;
		feed->entries =
			memory_resize(feed->entries, feed->capacity * sizeof *feed->entries);
	}
	struct feed_entry *entry = &feed->entries[feed->count++];

	*entry = (struct feed_entry){.offset = feed->records.size,
				     .size = (uint32_t)record.size,
				     .system = record_is_system(record.data)};
	buffer_append_span(&feed->records, record);
	return entry;
}

/* Adds the entry behind those that the subscribers have already. */
static void feed_link(struct feed *feed, struct subscribers *subscribers, uint32_t entry)
{
	if (feed->link_count == feed->link_capacity) {
		feed->link_capacity =
			feed->link_capacity == 0 ? FEED_RECORDS : feed->link_capacity * 2;
		feed->links = memory_resize(feed->links, feed->link_capacity * sizeof *feed->links);
	}
	feed->links[feed->link_count++] = (struct feed_link){.entry = entry};
	if (subscribers->chain_first == 0) {
		subscribers->chain_first = feed->link_count;
		subscribers->touched_next = feed->touched;
		feed->touched = subscribers;
	} else {
		feed->links[subscribers->chain_last - 1].next = feed->link_count;
	}
	subscribers->chain_last = feed->link_count;
}

/* Finds the entries that need a notification about a count limit. The tail's lock must not be held. */
static void find_expiries(struct notifier *notifier)
{
	struct feed *feed = &notifier->feed;
	struct store *store = notifier->node->store;
	struct error error;

	if (!store_has_retention(store))
		return;
	for (uint32_t i = 0; i < feed->count; i++) {
		struct feed_entry *entry = &feed->entries[i];

		if (count_limit_find(store, feed->records.data + entry->offset, &entry->kept_from,
				     &error) != 0) {
			node_fail(notifier->node, &error);
			return;
		}
	}
}

/* ---- for all live subscriptions ---- */

static bool concerns_queries(const struct notifier *notifier, struct span bytes)
{
	struct record record;

	return notifier->live_queries.events.labels.count > 0 && !record_is_system(bytes.data) &&
	       record_parse(bytes, &record) == 0 &&
	       live_queries_concerns(&notifier->live_queries, &record);
}

/* Returns whether the record may cause a lifecycle notification for a live query. */
static bool concerns_life(const struct notifier *notifier, const uint8_t *record)
{
	if (notifier->live_queries.covered.labels.count == 0)
		return false;
	if (life_is_notice(record))
		return true;
	struct span stream = count_limit_stream(record);

	return stream.size > 0 && store_has_retention(notifier->node->store) &&
	       live_queries_may_cover(&notifier->live_queries, stream);
}

/* Records do not say where an append ends, but all of its records have the same timestamp. */
static void note_continuation(struct feed *feed, const uint8_t *record)
{
	if (feed->count == 0)
		return;
	struct feed_entry *entry = &feed->entries[feed->count - 1];
	const uint8_t *before = feed->records.data + entry->offset;

	if (record_position(before) + 1 == record_position(record))
		entry->is_continued = record_created(before) == record_created(record);
}

void feed_visit(void *arg, struct span record)
{
	struct notifier *notifier = arg;
	struct live_stream *live_stream = live_stream_of(notifier, record);
	bool concerns = concerns_queries(notifier, record);
	bool is_event = !record_is_system(record.data);
	bool wanted =
		!TAILQ_EMPTY(&notifier->live) && (notifier->live_system_count > 0 || is_event);

	if (is_event || checkpoint_is_work(record.data)) {
		notifier->last_work = record_position(record.data);
		note_continuation(&notifier->feed, record.data);
	}
	if (live_stream == NULL && !concerns && !wanted && !concerns_life(notifier, record.data))
		return;
	struct feed_entry *entry = feed_add(&notifier->feed, record);

	entry->live_stream = live_stream;
	entry->concerns = concerns;
}

static int visit_records(struct span records, void (*visit)(void *arg, struct span record),
			 void *arg)
{
	while (records.size > 0) {
		struct record record;

		if (record_parse(records, &record) != 0)
			return -EBADMSG;
		visit(arg, record.bytes);
		records.data += record.bytes.size;
		records.size -= record.bytes.size;
	}
	return 0;
}

int feed_records(struct notifier *notifier, struct span records)
{
	return visit_records(records, feed_visit, notifier);
}

struct joining {
	struct feed *feed;
	uint32_t entry;
};

static void link_query(void *arg, struct live_query *live_query)
{
	const struct joining *joining = arg;

	feed_link(joining->feed, &live_query->subscribers, joining->entry);
}

static void join_queries(struct notifier *notifier, uint32_t index)
{
	struct feed *feed = &notifier->feed;
	const struct feed_entry *entry = &feed->entries[index];
	struct joining joining = {.feed = feed, .entry = index};
	struct record record;
	int rc = record_parse(span_of(feed->records.data + entry->offset, entry->size), &record);

	ASSERT(rc == 0);
	live_queries_match(&notifier->live_queries, &record, link_query, &joining);
}

/* Links a notice, or a record that expires events, to the queries that cover its stream. An erasure concerns all of them. */
static void join_life(struct notifier *notifier, uint32_t index)
{
	struct feed *feed = &notifier->feed;
	const uint8_t *record = feed->records.data + feed->entries[index].offset;
	struct joining joining = {.feed = feed, .entry = index};
	struct span stream = record_stream(record);

	if (feed->entries[index].kept_from > 0)
		stream = count_limit_stream(record);
	else if (life_is_notice(record))
		stream = erasure_is_stream(stream) ? span_of(NULL, 0) : life_stream(stream);
	else
		return;
	live_queries_cover(&notifier->live_queries, stream, record_position(record), link_query,
			   &joining);
}

uint64_t feed_join(struct notifier *notifier, uint64_t last)
{
	struct feed *feed = &notifier->feed;
	bool has_life = notifier->live_queries.covered.labels.count > 0;

	ASSERT(feed->busy && feed->link_count == 0);
	feed->last = last;
	if (notifier->live_system_count > 0 || has_life)
		find_expiries(notifier);
	for (uint32_t i = 0; i < feed->count; i++) {
		struct feed_entry *entry = &feed->entries[i];

		if (entry->live_stream != NULL)
			feed_link(feed, &entry->live_stream->subscribers, i);
		if (entry->concerns)
			join_queries(notifier, i);
		if (has_life)
			join_life(notifier, i);
		if (feed->link_count < LINKS_ENOUGH || i + 1 == feed->count)
			continue;
		feed->count = i + 1;
		feed->last = record_position(feed->records.data + entry->offset);
	}
	return feed->last;
}

/* ---- for one subscription that goes live ---- */

struct feed_one {
	struct notifier *notifier;
	const struct subscription *only;
};

static bool wants(const struct subscription *subscription, struct span bytes)
{
	struct record record;

	if (subscription->life)
		return true; /* it chooses itself, when it is fed */
	if (subscription->live_stream != NULL)
		return span_equal(record_stream(bytes.data), subscription->live_stream->name);
	if (subscription->live_query != NULL)
		return record_parse(bytes, &record) == 0 &&
		       query_matches(&subscription->live_query->query, &record);
	return true;
}

static void feed_visit_one(void *arg, struct span record)
{
	const struct feed_one *one = arg;
	struct feed *feed = &one->notifier->feed;
	struct subscribers *subscribers = subscribers_of(one->only);

	if (!wants(one->only, record))
		return;
	feed_add(feed, record);
	if (subscribers != NULL)
		feed_link(feed, subscribers, feed->count - 1);
}

static void feed_visit_unless_withheld(void *arg, struct span record)
{
	const struct feed_one *one = arg;

	if (!store_is_withheld(one->notifier->node->store, record_position(record.data)))
		feed_visit_one(arg, record);
}

void feed_page_for_one(const struct subscription *only, struct span records, uint64_t last)
{
	struct notifier *notifier = only->notifier;
	struct feed_one one = {.notifier = notifier, .only = only};
	struct error error;

	feed_begin(notifier);
	notifier->feed.last = last;
	if (visit_records(records, feed_visit_unless_withheld, &one) != 0) {
		error_set(&error, -EBADMSG,
			  "cannot deliver events to a subscriber: the records after position %llu "
			  "cannot be parsed",
			  (unsigned long long)only->position);
		node_fail(notifier->node, &error);
	}
	if (only->life)
		find_expiries(notifier);
}

bool feed_for_one(struct notifier *notifier, const struct subscription *only)
{
	struct feed_one one = {.notifier = notifier, .only = only};

	ASSERT(only->position < notifier->seen);
	feed_begin(notifier);
	notifier->feed.last = notifier->seen;
	if (notifier->seen - only->position <= CROSSING_RECORDS &&
	    store_visit_tail(notifier->node->store, only->position + 1, notifier->seen,
			     feed_visit_one, &one) == 0) {
		if (only->life)
			find_expiries(notifier);
		return true;
	}
	feed_end(notifier);
	return false;
}
