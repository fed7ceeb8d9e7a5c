#include "storage/tail/counted.h"

#include "base/hash.h"
#include "base/memory.h"
#include "storage/format/record.h"

static_assert(COUNTED_EVENTS >= LIMIT_APPEND_EVENTS, "the largest append must fit");

struct counted_event {
	uint64_t position;
	int64_t created;
	uint64_t stream; /* the hash of the name, or 0 once the event is removed */
};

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
	pthread_mutex_destroy(&counted->lock);
}

void counted_add(struct counted *counted, const uint8_t *record)
{
	pthread_mutex_lock(&counted->lock);
	if (counted->ring == NULL)
		counted->ring = memory_alloc(COUNTED_EVENTS * sizeof *counted->ring);
	if (counted->end - counted->first == COUNTED_EVENTS)
		counted->first++;
	*event_at(counted, counted->end++) =
		(struct counted_event){.position = record_position(record),
				       .created = record_created(record),
				       .stream = hash_of(record_stream(record))};
	pthread_mutex_unlock(&counted->lock);
}

void counted_end_stream(struct counted *counted, struct span stream, const struct hidden *hidden)
{
	uint64_t hash = hash_of(stream);

	pthread_mutex_lock(&counted->lock);
	for (uint64_t i = counted->first; i < counted->end; i++) {
		struct counted_event *event = event_at(counted, i);

		if (event->stream == hash && is_hidden(hidden, event->position))
			event->stream = 0;
	}
	pthread_mutex_unlock(&counted->lock);
}

void counted_expire(struct counted *counted, int64_t now)
{
	uint64_t first = counted->first;

	while (first < counted->end && event_at(counted, first)->created <= now - COUNTED_NS)
		first++;
	if (first == counted->first)
		return;
	pthread_mutex_lock(&counted->lock);
	counted->first = first;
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
