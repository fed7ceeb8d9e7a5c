/*
 * The query that finds every event that a subscription with lifecycle notifications must look at. Besides its matches, these are
 * the events that can expire them through a count limit (count_limit.h), whatever their types and tags are.
 */
#ifndef NODE_SUBSCRIBE_LIFE_QUERY_H
#define NODE_SUBSCRIBE_LIFE_QUERY_H

#include "base/map.h"
#include "storage/store/store.h"

struct life_query {
	const struct query *asked;
	struct query query;    /* borrows from `asked` */
	struct map counted[2]; /* names of streams, and of categories */
	uint64_t retention;    /* store_last_retention() when the query was made */
};

/* Returns false if no query is narrower than the whole log. `asked` may be NULL. Close it in any case. Any thread. */
bool life_query_init(struct life_query *life, struct store *store, const struct query *asked);
void life_query_close(struct life_query *life);

#endif
