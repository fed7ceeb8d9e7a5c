/*
 * Live subscriptions that want the same records, because they follow one stream or one query. While records are
 * handed out they share a chain of those that they want. See subscription.h.
 */
#ifndef NODE_SUBSCRIBERS_H
#define NODE_SUBSCRIBERS_H

#include "base/list.h"

#include <stdint.h>

struct subscription;

TAILQ_HEAD(subscription_list, subscription);

struct subscribers {
	struct subscription_list live;
	uint32_t chain_first, chain_last; /* of the feed's links: index + 1; 0: none */
	struct subscribers *touched_next;
};

#endif
