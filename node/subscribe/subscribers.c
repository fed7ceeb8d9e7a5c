/* Where subscriptions are found: the streams that live ones follow. See subscription.h. */
#include "base/assert.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/subscribe/subscription.h"
#include "storage/format/record.h"

/* ---- live streams ---- */

static struct live_stream *live_stream_find(const struct notifier *notifier, struct span name,
					    uint64_t hash)
{
	for (struct hash_table_link *link = hash_table_first(&notifier->live_streams, hash);
	     link != NULL; link = hash_table_next(link)) {
		struct live_stream *live_stream = CONTAINER_OF(link, struct live_stream, link);

		if (span_equal(live_stream->name, name))
			return live_stream;
	}
	return NULL;
}

struct live_stream *live_stream_hold(struct notifier *notifier, struct span name)
{
	uint64_t hash = hash_table_hash(name);
	struct live_stream *live_stream = live_stream_find(notifier, name, hash);

	if (live_stream == NULL) {
		live_stream = memory_zeroed(1, sizeof *live_stream + name.size);
		memcpy(live_stream + 1, name.data, name.size);
		live_stream->name = span_of(live_stream + 1, name.size);
		TAILQ_INIT(&live_stream->subscribers.live);
		hash_table_put(&notifier->live_streams, &live_stream->link, hash);
	}
	live_stream->references++;
	return live_stream;
}

void live_stream_release(struct notifier *notifier, struct live_stream *live_stream)
{
	ASSERT(live_stream->references > 0);
	if (--live_stream->references > 0)
		return;
	ASSERT(live_stream->subscribers.chain_first == 0);
	ASSERT(TAILQ_EMPTY(&live_stream->subscribers.live));
	hash_table_remove(&notifier->live_streams, &live_stream->link);
	memory_free(live_stream);
}

struct live_stream *live_stream_of(const struct notifier *notifier, struct span record)
{
	if (notifier->live_streams.count == 0)
		return NULL;
	struct span name = record_stream(record.data);
	struct live_stream *live_stream = live_stream_find(notifier, name, hash_table_hash(name));

	return live_stream != NULL && !TAILQ_EMPTY(&live_stream->subscribers.live) ? live_stream
										   : NULL;
}

/* ---- of one subscription ---- */

struct subscribers *subscribers_of(const struct subscription *subscription)
{
	if (subscription->live_stream != NULL)
		return &subscription->live_stream->subscribers;
	return subscription->live_query != NULL ? &subscription->live_query->subscribers : NULL;
}

uint64_t subscription_cursor(const struct subscription *subscription)
{
	uint64_t seen = subscription->notifier->seen;

	if (subscription->state == SUBSCRIPTION_LIVE && seen > subscription->position)
		return seen;
	return subscription->position;
}

struct subscriber *subscriber_hold(struct session *session)
{
	struct subscription *other = LIST_FIRST(session_subscriptions(session));
	struct subscriber *subscriber = other != NULL ? other->subscriber : NULL;

	if (subscriber == NULL) {
		subscriber = memory_zeroed(1, sizeof *subscriber);
		subscriber->session = session;
		subscriber->activity = activity_hold(session_activity(session));
	}
	subscriber->count++;
	return subscriber;
}

void subscriber_release(struct subscriber *subscriber)
{
	if (--subscriber->count > 0)
		return;
	activity_release(subscriber->activity);
	memory_free(subscriber);
}
