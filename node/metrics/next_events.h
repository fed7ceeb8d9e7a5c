/*
 * Finds the first readable event after each of many checkpoints. An abandoned checkpoint can lie before years of expired events, so
 * the gaps without events are remembered, within a round and for the next one. Only an undelete can put an event into a gap.
 * A zeroed struct is ready for use. One worker at a time.
 */
#ifndef NODE_METRICS_NEXT_EVENTS_H
#define NODE_METRICS_NEXT_EVENTS_H

#include "base/buffer.h"

struct store;

struct next_events {
	struct store *store;
	uint64_t head;                /* when the round began */
	struct buffer gaps, previous; /* of this round and the one before, in ascending order */
	size_t passed;                /* gaps of the previous round */
};

void next_events_begin(struct next_events *next, struct store *store);
/* Sets *created to the event's time, or to 0 if there is none. Positions must not decrease within a round. Returns 0 or -errno. */
int next_events_find(struct next_events *next, uint64_t position, int64_t *created);
void next_events_close(struct next_events *next);

#endif
