#include "storage/tail/counted.h"

#include "base/hash.h"
#include "base/memory.h"
#include "storage/format/record.h"

static_assert(COUNTED_EVENTS >= LIMIT_APPEND_EVENTS, "the largest append must fit");

struct counted_event {
	uint64_t position;
	int64_t created;
	uint64_t stream; /* the hash of the name, or 0 once the event is removed */
	struct counted_event *next;
};

/* Links the events that are not removed and whose streams hash to the same bucket, oldest first. */
struct counted_chain {
	struct counted_event *first, *last;
};

#define CHAINS 4096u

static struct counted_chain *chain_of(const struct counted *counted, uint64_t hash)
{
	return &counted->chains[(hash >> 1) % CHAINS];
}

static struct counted_event *event_at(const struct counted *counted, uint64_t index)
{
	return &counted->ring[index % COUNTED_EVENTS];
}

static uint64_t hash_of(struct span stream)
{
	return hash64(stream.data, stream.size) | 1;
}

void counted_init(struct counted *counted)
{
	*counted = (struct counted){0};
	pthread_mutex_init(&counted->lock, NULL);
}

void counted_close(struct counted *counted)
{
	memory_free(counted->ring);
	memory_free(counted->chains);
	pthread_mutex_destroy(&counted->lock);
}

static void drop_first(struct counted *counted)
{
	const struct counted_event *event = event_at(counted, counted->first++);

	if (event->stream != 0)
		chain_of(counted, event->stream)->first = event->next;
}

void counted_add(struct counted *counted, const uint8_t *record)
{
	pthread_mutex_lock(&counted->lock);
	if (counted->ring == NULL) {
		counted->ring = memory_alloc(COUNTED_EVENTS * sizeof *counted->ring);
		counted->chains = memory_zeroed(CHAINS, sizeof *counted->chains);
	}
	if (counted->end - counted->first == COUNTED_EVENTS)
		drop_first(counted);
	struct counted_event *event = event_at(counted, counted->end++);

	*event = (struct counted_event){.position = record_position(record),
					.created = record_created(record),
					.stream = hash_of(record_stream(record))};
	struct counted_chain *chain = chain_of(counted, event->stream);

	*(chain->first == NULL ? &chain->first : &chain->last->next) = event;
	chain->last = event;
	pthread_mutex_unlock(&counted->lock);
}

/* A stream's hidden events precede its visible ones, so the walk ends at the first visible one. */
uint32_t counted_end_stream(struct counted *counted, struct span stream,
			    const struct hidden *hidden)
{
	uint64_t hash = hash_of(stream);
	struct counted_event *before = NULL;
	uint32_t visited = 0;

	if (counted->ring == NULL)
		return 0;
	struct counted_chain *chain = chain_of(counted, hash);

	pthread_mutex_lock(&counted->lock);
	for (struct counted_event *event = chain->first; event != NULL; event = event->next) {
		visited++;
		if (event->stream != hash) {
			before = event;
			continue;
		}
		if (!is_hidden(hidden, event->position))
			break;
		event->stream = 0;
		*(before == NULL ? &chain->first : &before->next) = event->next;
		if (chain->last == event)
			chain->last = before;
	}
	pthread_mutex_unlock(&counted->lock);
	return visited;
}

static bool is_first_too_old(const struct counted *counted, int64_t now)
{
	return counted->first < counted->end &&
	       event_at(counted, counted->first)->created <= now - COUNTED_NS;
}

void counted_expire(struct counted *counted, int64_t now)
{
	if (!is_first_too_old(counted, now))
		return;
	pthread_mutex_lock(&counted->lock);
	while (is_first_too_old(counted, now))
		drop_first(counted);
	pthread_mutex_unlock(&counted->lock);
}

uint64_t counted_find(struct counted *counted, uint64_t first, uint64_t last)
{
	uint64_t found = 0;

	pthread_mutex_lock(&counted->lock);
	uint64_t low = counted->first;

	for (uint64_t high = counted->end; low < high;) {
		uint64_t middle = low + (high - low) / 2;

		if (event_at(counted, middle)->position < first)
			low = middle + 1;
		else
			high = middle;
	}
	for (; found == 0 && low < counted->end && event_at(counted, low)->position <= last; low++)
		if (event_at(counted, low)->stream != 0)
			found = event_at(counted, low)->position;
	pthread_mutex_unlock(&counted->lock);
	return found;
}
