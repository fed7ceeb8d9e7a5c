/*
 * Finds the queries of live subscriptions that a record matches. The cost is that of the queries that may match it,
 * however many others there are.
 *
 *   item of a query ─── watch ──► label (kind, name) ◄── looked up ─── record: stream, category, type,
 *                                                                     each tag, each prefix in use
 *
 * An item is watched by one of its parts: by its streams; else by one of its tags, of which a record needs all (the one by
 * which the fewest others are watched); else by its categories, or the one that its prefix names; else by its types; else
 * by its prefix. A query that is found by a label is then matched as a whole. Subscriptions with equal queries share one,
 * and all queries together have a bound. Loop thread.
 */
#ifndef NODE_LIVE_QUERIES_H
#define NODE_LIVE_QUERIES_H

#include "base/hash_table.h"
#include "node/subscribe/subscribers.h"
#include "storage/format/query.h"

enum label_kind { LABEL_STREAM, LABEL_TAG, LABEL_CATEGORY, LABEL_TYPE, LABEL_PREFIX, LABEL_KINDS };

struct live_queries {
	struct hash_table queries;
	struct hash_table labels;
	uint32_t label_counts[LABEL_KINDS];
	/* labels of prefixes, by their length */
	uint32_t prefix_counts[LIMIT_STREAM_NAME_BYTES + 1];
	size_t prefix_bytes_max;
	uint64_t bytes; /* of all queries and their watches */
};

struct watch;

struct live_query {
	struct hash_table_link link; /* by its encoding */
	struct subscribers subscribers;
	void *owner; /* for a user other than subscriptions, which gets every match while this is set */
	struct query query; /* constant; its names point into `encoded` */
	struct span encoded;
	uint32_t references;
	uint32_t watch_count;
	struct watch *watches;
	/* position of the last record that it was reported for: several items may find it */
	uint64_t matched;
	uint64_t bytes;
};

void live_queries_init(struct live_queries *set);
void live_queries_close(struct live_queries *set); /* it must be empty */
/*
 * Copies a query with items, or gives the equal one that is there. NULL: all queries together would come to more
 * than LIMIT_FOLLOWED_BYTES.
 */
struct live_query *live_query_hold(struct live_queries *set, const struct query *query);
struct live_query *live_query_again(struct live_query *live_query);
void live_query_release(struct live_queries *set, struct live_query *live_query);

/* Whether any name of the record is a label. Cheap. */
bool live_queries_concerns(const struct live_queries *set, const struct record *record);
/* Calls matched(arg, …) once for each query that the record matches and that has live subscriptions. */
void live_queries_match(const struct live_queries *set, const struct record *record,
			void (*matched)(void *arg, struct live_query *live_query), void *arg);

#endif
