/* Iterates over the feed's entries that one subscription wants. The functions are inline because they run for every delivery. */
#ifndef NODE_FEED_CURSOR_H
#define NODE_FEED_CURSOR_H

#include "base/assert.h"
#include "node/subscribe/count_limit.h"
#include "node/subscribe/life.h"
#include "node/subscribe/subscription.h"
#include "storage/format/record.h"

/* A place in the feed is an index + 1: into the links of the subscribers, or for all records into the entries. */
static inline const struct feed_entry *entry_at(const struct subscription *subscription,
						uint32_t at)
{
	const struct feed *feed = &subscription->notifier->feed;
	uint32_t entry = subscribers_of(subscription) != NULL ? feed->links[at - 1].entry : at - 1;

	ASSERT(entry < feed->count);
	return &feed->entries[entry];
}

static inline uint32_t place_after(const struct subscription *subscription, uint32_t at)
{
	const struct feed *feed = &subscription->notifier->feed;

	if (subscribers_of(subscription) != NULL)
		return feed->links[at - 1].next;
	return at < feed->count ? at + 1 : 0;
}

static inline uint32_t first_place(const struct subscription *subscription)
{
	const struct subscribers *subscribers = subscribers_of(subscription);

	return subscribers != NULL ? subscribers->chain_first
				   : subscription->notifier->feed.count > 0;
}

static inline bool is_wanted(const struct subscription *subscription,
			     const struct feed_entry *entry)
{
	const uint8_t *record = subscription->notifier->feed.records.data + entry->offset;
	const struct live_query *live_query = subscription->live_query;

	if (record_position(record) <= subscription->position ||
	    (subscription->skip_erased &&
	     store_is_erased(subscription->notifier->node->store, record_position(record))))
		return false;
	if (subscription->life)
		return life_wants(live_query != NULL ? &live_query->query : NULL,
				  subscription->with_system, span_of(record, entry->size));
	if (subscription->live_stream != NULL)
		return record_version(record) > subscription->version;
	return live_query != NULL || subscription->with_system || !entry->system;
}

/* Returns whether a notification about a count limit must precede the entry. */
static inline bool has_expiry(const struct subscription *subscription,
			      const struct feed_entry *entry)
{
	const uint8_t *record = subscription->notifier->feed.records.data + entry->offset;
	const struct live_query *live_query = subscription->live_query;

	return entry->kept_from > 0 && subscription->life &&
	       record_position(record) > subscription->position &&
	       life_may_mean(live_query != NULL ? &live_query->query : NULL,
			     count_limit_stream(record));
}

/* The first place from `at` on with an entry that the subscription wants; 0: there is none. */
static inline uint32_t next_wanted(const struct subscription *subscription, uint32_t at)
{
	while (at != 0 && !is_wanted(subscription, entry_at(subscription, at)) &&
	       !has_expiry(subscription, entry_at(subscription, at)))
		at = place_after(subscription, at);
	return at;
}

static inline bool is_notice(const struct subscription *subscription, uint32_t at)
{
	const struct feed_entry *entry = entry_at(subscription, at);

	return subscription->life && entry->system &&
	       life_is_notice(subscription->notifier->feed.records.data + entry->offset);
}

/* Returns whether the wanted entries from `at` on have more than `limit` bytes. */
static inline bool wants_more_than(const struct subscription *subscription, uint32_t at,
				   size_t limit)
{
	size_t bytes = 0;

	if (subscription->notifier->feed.records.size <= limit)
		return false;
	for (; at != 0 && bytes <= limit;
	     at = next_wanted(subscription, place_after(subscription, at)))
		bytes += entry_at(subscription, at)->size;
	return bytes > limit;
}

#endif
