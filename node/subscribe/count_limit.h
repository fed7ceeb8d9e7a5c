/*
 * Lifecycle notifications for count limits. A count limit writes no record of its own, so the notification is derived from the
 * record that causes the expiry: the stream's newest event, or its retention policy. It is sent before that record, with the
 * position that the subscription has already reached, so a subscriber that resumes can receive it twice but never misses it.
 */
#ifndef NODE_SUBSCRIBE_COUNT_LIMIT_H
#define NODE_SUBSCRIBE_COUNT_LIMIT_H

#include "storage/store/store.h"

struct subscription;

/* A notification that waits in a buffer. The stream's name follows it. */
struct count_limit_expiry {
	uint64_t before;
	size_t stream_size;
};

/* Returns the stream whose events the record can expire, or an empty span. */
struct span count_limit_stream(const uint8_t *record);
/* Sets *before to the first remaining version of that stream, or to 0 if the record needs no notification. Any thread. */
int count_limit_find(struct store *store, const uint8_t *record, uint64_t *before,
		     struct error *error);
/* Sends the notification, on the node's loop. The subscription's position stays. */
void count_limit_notify(struct subscription *subscription, struct span stream, uint64_t before);
/* Sends the notifications that have waited in a buffer. */
void count_limit_notify_all(struct subscription *subscription, struct span expiries);

#endif
