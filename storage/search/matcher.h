/*
 * Finding what matches a query, by combining lists, on one side of the store: in the tables, or in
 * the tail.
 *
 *   item     all its groups hold          leapfrog: seek in each, the rarest first, until all agree
 *   group    one of its lists holds it    a heap of list cursors (one tag: a group of one list)
 *   query    one of its items matches     the lowest of the items
 *
 * Streams, categories and a prefix of one item restrict each other, and only the narrowest lists are used. The names of
 * the item's streams are checked against its categories and its prefix, and the names of its categories against the
 * prefix. If only a prefix is left, the records themselves are checked: with "Order-4" those of category Order, with "Ord"
 * all that match the item's other parts.
 *
 * Which records are looked at for a prefix depends on the query and the log alone, not on where the tail begins: by
 * position, every candidate of every item until one matches. Conditions need that, since all nodes must decide alike; see
 * condition.c.
 *
 * Keys and directions are those of list_cursor.h. Memory is kept from one query to the next.
 *
 * Threads: one at a time; in the tail under its lock, or the store's apply lock.
 */
#ifndef STORAGE_MATCHER_H
#define STORAGE_MATCHER_H

#include "storage/format/query.h"
#include "storage/search/lost_tags.h"
#include "storage/search/prefix_list.h"
#include "storage/tables/block_reader.h"
#include "storage/tables/erasures.h"
#include "storage/tables/hidden.h"

/* A matcher of zeros is ready for use. */
struct matcher {
	const struct query *query;
	const struct hidden
		*hidden;   /* set before it is opened: what it must not find; NULL: nothing */
	bool finds_hidden; /* it does find it, as long as it was not removed */
	struct erasures *erasures;   /* tell which events have lost a tag; NULL: none has */
	struct lost_tags *lost_tags; /* spares reading such events again; may be NULL */
	const struct prefix_list *
		listed; /* stands for the prefix, where prefix_list_serves; NULL: records are looked at */
	const struct tail *tail; /* NULL: the matcher is open on the tables */
	struct list_tables tables;
	struct block_reader blocks;
	bool blocks_open;
	bool backward;
	uint64_t last_key; /* matches behind this key are not wanted */
	uint64_t looks;    /* how many more records may be looked at for a prefix */
	uint64_t steps;    /* how many more seeks in lists may be made */
	uint64_t rounds;   /* how many more rounds through an item's groups */
	bool decides;      /* the query is a condition: groups without lists stay */
	bool counts_all;   /* a condition below LEVEL_ENDS: machine.h, struct match_budget */
	bool events_only;  /* a condition from LEVEL_SCOPES on: see the same */

	struct buffer items;   /* struct matcher_item */
	struct buffer groups;  /* struct matcher_group, by item */
	struct buffer cursors; /* struct list_cursor, by group */
	struct buffer order;   /* uint32_t: the cursors of each group, as a heap by key */
};

enum matcher_result {
	MATCHER_FOUND,
	MATCHER_END,      /* no more matches up to last_key */
	MATCHER_NO_LOOKS, /* no looks are left; nothing before the key matches that can be seen */
	MATCHER_NO_STEPS, /* the same with steps, or rounds */
};

/*
 * Open the matcher for a query, which must not be "all" and must stay until the matcher is closed.
 * When this fails the matcher is closed. There are no bounds at first: the caller lowers last_key,
 * looks, steps and rounds.
 */
void matcher_open_tail(struct matcher *matcher, const struct query *query, const struct tail *tail,
		       bool backward);
int matcher_open_tables(struct matcher *matcher, const struct query *query, struct kv_txn *txn,
			bool backward, struct error *error);
void matcher_close(struct matcher *matcher); /* keeps its memory */
void matcher_free(struct matcher *matcher);  /* the memory, closed */

/* Find the first match whose key is not below *key, and put its key there. *key never goes back from call to call. */
int matcher_next(struct matcher *matcher, uint64_t *key, enum matcher_result *result,
		 struct error *error);
/*
 * The record at a position that matcher_next found, valid until the next call. -ENODATA, without a message: it was removed
 * since the list for the prefix was made.
 */
int matcher_record(struct matcher *matcher, uint64_t position, struct span *record,
		   struct error *error);
/* Like matcher_record, for any position on the matcher's side. Returns -ENODATA if it lies in a hole. */
int matcher_any_record(struct matcher *matcher, uint64_t position, struct span *record,
		       struct error *error);
/* Returns whether matcher_next reads records, to check them for a prefix. */
bool matcher_reads_records(const struct matcher *matcher);
/* The only list, when a single one answers the query; else NULL. */
struct list_cursor *matcher_single(struct matcher *matcher);

/* ---- the groups of a condition's item, in an order that is the same on both sides ---- */

uint32_t matcher_group_count(const struct matcher *matcher);
/*
 * Add to `counts` how many positions each group has on this side: all, or only those behind `after`
 * and up to `last`. Of those, hidden ones do not count unless the matcher counts all, and more than `enough` need not be
 * counted.
 */
void matcher_add_sizes(const struct matcher *matcher, uint64_t *counts);
int matcher_add_between(struct matcher *matcher, uint64_t after, uint64_t last, uint64_t enough,
			uint64_t *counts, struct error *error);

#endif
