/*
 * Finds the streams that a query may select and that have a system stream with a given prefix, such as snapshots or metadata.
 * The query's own search cannot lead to these streams if they have no events, or none that still exist. One thread at a time.
 */
#ifndef NODE_LIFECYCLE_ERASURE_SCAN_H
#define NODE_LIFECYCLE_ERASURE_SCAN_H

#include "storage/store/store.h"

/* Set the first three fields and zero the others. The owner closes `after`. */
struct erasure_scan {
	const struct query *query;
	const char *prefix;
	bool whole_streams; /* skip the items that have types or tags */

	uint32_t item, name; /* the next ones to look at */
	struct buffer after; /* the last system stream of the previous step */
	uint64_t listed;     /* system streams so far */
};

/* Receives a stream, possibly again, and whether the item selects all its events. A named stream may lack the system stream. */
typedef int erasure_visit(void *arg, struct store *store, struct span stream, bool is_whole,
			  struct error *error);

static inline bool erasure_scan_is_done(const struct erasure_scan *scan)
{
	return scan->query == NULL || scan->item >= query_item_count(scan->query);
}
/* Visits a bounded number of streams. Returns 0, or a negative errno with a message. */
int erasure_scan_step(struct erasure_scan *scan, struct store *store, erasure_visit *visit,
		      void *arg, struct error *error);
/* Returns whether `item`, `name` and `after`, which may come from a client, are a place in an unfinished scan. */
bool erasure_scan_can_resume(const struct erasure_scan *scan);
/* Returns whether the query can match events of the stream, whatever their types and tags. */
bool erasure_scan_selects(const struct query *query, struct span stream);

#endif
