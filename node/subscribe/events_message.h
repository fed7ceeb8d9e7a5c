/* Completes the notification `events`. Internal to this directory. Loop thread. */
#ifndef NODE_EVENTS_MESSAGE_H
#define NODE_EVENTS_MESSAGE_H

#include "node/subscribe/subscription.h"

/*
 * `message` has room for the header, followed by `count` records. They were read a moment ago, so this removes what has been erased
 * since. It then adds the header, the position `reached`, and the erasure flags. Returns the number of events that remain.
 */
uint32_t events_message_finish(const struct subscription *subscription, struct buffer *message,
			       uint32_t count, uint64_t reached);

#endif
