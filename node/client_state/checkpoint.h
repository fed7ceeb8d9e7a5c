/* What the files about checkpoints share: a consumer and what is stored of it. */
#ifndef NODE_CHECKPOINT_H
#define NODE_CHECKPOINT_H

#include "base/error.h"
#include "node/request/request.h"

struct store;

/* The argument `consumer`. False: it is missing or wrong, and the request has been answered. */
bool checkpoint_get_consumer(struct request *request, struct span *consumer);

/* Returns whether a consumer's name is a category and this suffix, which begins with '-'. */
bool checkpoint_has_suffix(struct span consumer, const char *suffix);

/* What this node has applied. On a worker. */
struct checkpoint_found {
	bool stored;
	uint64_t position, epoch, head;
};
int checkpoint_find(struct store *store, struct span consumer, struct checkpoint_found *found,
		    struct error *error);

#endif
