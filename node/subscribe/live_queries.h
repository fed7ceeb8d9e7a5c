/*
 * Finds the queries of live subscriptions that a record matches. The cost is that of the queries that may match it,
 * however many others there are.
 *
 *   item of a query ─── watch ──► label (kind, name) ◄── looked up ─── record: stream, category, type,
 *                                                                     each tag, each prefix in use
 *
 * A record must satisfy every part of an item, so it is enough to watch the item by one part: its streams, one of its tags, its
 * prefix, its categories or its types. The part whose labels have the fewest watches is chosen, so that queries which differ in any
 * part do not pile up under one label. A query that is found by a label is then matched as a whole.
 *
 * A query with lifecycle notifications is also watched in a second index, by the streams that it covers, whatever their types and
 * tags are. Subscriptions with equal queries share one, and all queries together have a bound. Loop thread.
 */
#ifndef NODE_LIVE_QUERIES_H
#define NODE_LIVE_QUERIES_H

#include "base/hash_table.h"
#include "node/subscribe/subscribers.h"
#include "storage/format/query.h"

enum label_kind { LABEL_STREAM, LABEL_TAG, LABEL_CATEGORY, LABEL_TYPE, LABEL_PREFIX, LABEL_KINDS };

struct label_index {
	struct hash_table labels;
	uint32_t label_counts[LABEL_KINDS];
	/* labels of prefixes, by their length */
	uint32_t prefix_counts[LIMIT_STREAM_NAME_BYTES + 1];
	size_t prefix_bytes_max;
};

struct live_queries {
	struct hash_table queries;
	struct label_index events, covered;
	uint64_t checks; /* items that were compared with a record */
	uint64_t bytes;  /* of all queries and their watches */
};

struct watch;

struct live_query {
	struct hash_table_link link; /* by its encoding */
	struct subscribers subscribers;
	void *owner; /* for a user other than subscriptions, which gets every match while this is set */
	struct query query; /* constant; its names point into `encoded` */
	struct span encoded;
	bool life; /* it is also in the index `covered` */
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
struct live_query *live_query_hold_with_life(struct live_queries *set, const struct query *query);
struct live_query *live_query_again(struct live_query *live_query);
void live_query_release(struct live_queries *set, struct live_query *live_query);

/* Whether any name of the record is a label. Cheap. */
bool live_queries_concerns(const struct live_queries *set, const struct record *record);
typedef void live_query_visitor(void *arg, struct live_query *live_query);
/* Calls matched(arg, …) once for each query that the record matches and that has live subscriptions. */
void live_queries_match(struct live_queries *set, const struct record *record,
			live_query_visitor *matched, void *arg);
/* Returns whether a query with lifecycle notifications may cover the stream. Cheap. */
bool live_queries_may_cover(const struct live_queries *set, struct span stream);
/*
 * Calls matched(arg, …) for each such query that covers the stream, or for all of them if `stream` is empty. It omits those that
 * were already reported for the record at `position`.
 */
void live_queries_cover(struct live_queries *set, struct span stream, uint64_t position,
			live_query_visitor *matched, void *arg);

#endif
