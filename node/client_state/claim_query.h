/*
 * A consumer's query and its former ones. They are the last record of `$selects-CONSUMER`, which a claim writes only when the query
 * changes. The record counts only while the checkpoint has `until` (storage/decide/checkpoint.h).
 *
 * Its data is an array: the query, and then each former query with the position up to which its events are done, the latest
 * first. No such position counts beyond the checkpoint's `until`.
 */
#ifndef NODE_CLAIM_QUERY_H
#define NODE_CLAIM_QUERY_H

#include "base/error.h"
#include "base/limits.h"
#include "storage/format/system_record.h"

struct store;

struct former_query {
	struct span query;
	uint64_t until;
};

/* Zero is the state of a consumer without a stored query. */
struct claim_query {
	struct buffer record; /* the spans point into it */
	struct span stored;   /* empty: none */
	struct former_query former[LIMIT_FORMER_QUERIES];
	uint32_t former_count;
	uint64_t done;      /* the position up to which the stored query's events are done */
	bool adds, drops;   /* what the requested query does to the stored one */
	bool is_unfinished; /* the checkpoint is not yet back where it was before the last change */
};

/* Reads the consumer's queries, and compares the stored one with `wanted`. It reads the store, so call it on a worker. */
int claim_query_load(struct claim_query *queries, struct store *store, struct span consumer,
		     const struct system_checkpoint *checkpoint, struct span wanted,
		     struct error *error);
/* Frees the record, and returns to the zero state. */
void claim_query_clear(struct claim_query *queries);

/* Returns a position up to which all events that match `wanted` are done. */
uint64_t claim_query_done_until(const struct claim_query *queries, struct span wanted);
/* Adds the record that makes `wanted` the consumer's query to a command's item. */
void claim_query_add_record(const struct claim_query *queries, struct span consumer,
			    struct span wanted, struct buffer *item);

/* Returns the number of former queries that have done events after `position`. */
uint32_t claim_query_count_passed(const struct claim_query *queries, uint64_t position);
/* Writes those queries, of which there must be one, as the pair `passed` of a claim's result. */
void claim_query_put_passed(const struct claim_query *queries, uint64_t position,
			    struct buffer *into);

#endif
