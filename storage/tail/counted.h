/*
 * The most recent events of streams with a max_count. Such an event can be hidden before anybody has seen it, even by its own
 * append. Live subscriptions and consumer groups still receive a hidden event while it is listed here. It leaves the list:
 *
 *   - when its stream is truncated, deleted or tombstoned beyond it
 *   - after COUNTED_EVENTS later ones
 *   - after COUNTED_NS of log time, which is long before garbage collection may remove it
 *
 * The list is local and is not stored; no decision depends on it. Changes require the store's apply lock. Any thread may look.
 */
#ifndef STORAGE_COUNTED_H
#define STORAGE_COUNTED_H

#include "base/limits.h"
#include "storage/tables/hidden.h"

#define COUNTED_EVENTS 65536u
#define COUNTED_NS     (LIMIT_ID_MEMORY_NS / 6)

struct counted_chain;
struct counted_event;

struct counted {
	pthread_mutex_t lock;
	struct counted_event *ring;   /* in order of position; NULL until the first event */
	struct counted_chain *chains; /* find the events of a stream */
	uint64_t first, end;          /* indexes, modulo COUNTED_EVENTS */
};

void counted_init(struct counted *counted);
void counted_close(struct counted *counted);

/* Adds a stamped record, before it can be hidden. */
void counted_add(struct counted *counted, const uint8_t *record);
/* Removes the stream's hidden events. Returns how many listed events it has visited. */
uint32_t counted_end_stream(struct counted *counted, struct span stream,
			    const struct hidden *hidden);
/* Removes the events that are too old at this log time. */
void counted_expire(struct counted *counted, int64_t now);

/* Returns the first listed position from `first` up to `last`, or 0. */
uint64_t counted_find(struct counted *counted, uint64_t first, uint64_t last);

#endif
