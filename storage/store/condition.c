/*
 * Conditions of appends: does an event behind a position match a query? Under the apply lock.
 *
 * All other appends wait for the answer, so the work is bounded (machine.h, struct match_budget).
 * The bound must give the same answer on every node, although the tail begins at another position
 * on each. So the items of a query are searched one after the other, each in the tables first and
 * then in the tail.
 *
 * The bound for an item with several parts is on the events that each part has. A search ends after
 * so many rounds through the lists that every part has more events than that. A search that ends
 * earlier counts the events exactly, unless whole lists are within the bound.
 */
#include "base/assert.h"
#include "storage/store/store_inside.h"

#include <errno.h>

struct deciding {
	struct store *store;
	struct query item; /* a query with the one item that is being searched */
	uint64_t first;    /* the first position of the tail */
	uint64_t after, last;
	struct match_budget *budget;
	uint64_t found;        /* 0: nothing */
	struct buffer *counts; /* uint64_t for each part of the item */
};

static int refuse(struct error *error)
{
	return error_set(
		error, -E2BIG,
		"the append condition would scan too many events; use a more selective query");
}

static bool has_tables(const struct deciding *deciding)
{
	return deciding->after + 1 < deciding->first;
}

static bool has_tail(const struct deciding *deciding, uint64_t last)
{
	return last >= deciding->first;
}

/* ---- the two sides ---- */

static int open_tables(struct deciding *deciding, struct error *error)
{
	struct store *store = deciding->store;
	struct kv_txn *txn;
	int rc = store_lookup_txn(store, &txn, error);

	return rc == 0 ? matcher_open_tables(&store->matcher, &deciding->item, txn, false, error)
		       : rc;
}

static void open_tail(struct deciding *deciding)
{
	struct store *store = deciding->store;

	matcher_open_tail(&store->matcher, &deciding->item, &store->contents.tail, false);
}

static uint64_t *counts_of(struct deciding *deciding)
{
	uint32_t count = matcher_group_count(&deciding->store->matcher);
	size_t size = count * sizeof(uint64_t);

	if (deciding->counts->size < size) {
		buffer_clear(deciding->counts);
		memset(buffer_reserve(deciding->counts, size), 0, size);
		deciding->counts->size = size;
	}
	return (uint64_t *)(void *)deciding->counts->data;
}

/* Search from `from` to `last` in the tables or the tail, whichever the matcher was opened on, and close it. */
static int search(struct deciding *deciding, uint64_t from, uint64_t last, struct error *error)
{
	struct matcher *matcher = &deciding->store->matcher;
	enum matcher_result result;

	matcher->last_key = last;
	matcher->looks = deciding->budget->looks;
	/*
	 * In every round but the last each part passes an event. So all rounds together pass more
	 * than the budget allows.
	 */
	matcher->rounds = deciding->budget->depth + 2;
	matcher_add_sizes(matcher, counts_of(deciding));
	int rc = matcher_next(matcher, &from, &result, error);
	deciding->budget->looks = matcher->looks;
	matcher_close(matcher);
	if (rc != 0)
		return rc;
	if (result == MATCHER_NO_LOOKS || result == MATCHER_NO_STEPS)
		return refuse(error);
	if (result == MATCHER_FOUND)
		deciding->found = from;
	return 0;
}

static int search_sides(struct deciding *deciding, struct error *error)
{
	uint64_t after = deciding->after, first = deciding->first, last = deciding->last;
	int rc = 0;

	if (has_tables(deciding)) {
		rc = open_tables(deciding, error);
		if (rc == 0)
			rc = search(deciding, after + 1, last < first ? last : first - 1, error);
	}
	if (rc != 0 || deciding->found != 0 || !has_tail(deciding, last))
		return rc;
	open_tail(deciding);
	return search(deciding, after + 1 > first ? after + 1 : first, last, error);
}

/* ---- the bound on items with several parts ---- */

static bool is_within(struct deciding *deciding)
{
	const uint64_t *counts = (const uint64_t *)(const void *)deciding->counts->data;
	size_t count = deciding->counts->size / sizeof counts[0];
	bool within = count < 2;

	for (size_t i = 0; i < count; i++)
		within = within || counts[i] <= deciding->budget->depth;
	return within;
}

/* Count the events that each part has behind `after` and up to `last`. */
static int count_exactly(struct deciding *deciding, uint64_t last, struct error *error)
{
	struct matcher *matcher = &deciding->store->matcher;
	uint64_t after = deciding->after, first = deciding->first;
	int rc = 0;

	memset(deciding->counts->data, 0, deciding->counts->size);
	if (has_tables(deciding)) {
		rc = open_tables(deciding, error);
		if (rc != 0)
			return rc;
		rc = matcher_add_between(matcher, after, last < first ? last : first - 1,
					 deciding->budget->depth, counts_of(deciding), error);
		matcher_close(matcher);
	}
	if (rc != 0 || !has_tail(deciding, last))
		return rc;
	open_tail(deciding);
	rc = matcher_add_between(matcher, after + 1 > first ? after : first - 1, last,
				 deciding->budget->depth, counts_of(deciding), error);
	matcher_close(matcher);
	return rc;
}

static int decide_item(struct deciding *deciding, struct error *error)
{
	buffer_clear(deciding->counts);
	deciding->found = 0;
	int rc = search_sides(deciding, error);

	if (rc != 0 || is_within(deciding))
		return rc;
	rc = count_exactly(deciding, deciding->found != 0 ? deciding->found : deciding->last,
			   error);
	return rc != 0 || is_within(deciding) ? rc : refuse(error);
}

static int decide_items(struct deciding *deciding, const struct query *query, uint64_t *position,
			struct error *error)
{
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < query_item_count(query); i++) {
		deciding->item = *query;
		deciding->item.items.data += i * sizeof(struct query_item);
		deciding->item.items.size = sizeof(struct query_item);
		rc = decide_item(deciding, error);
		if (rc != 0 || deciding->found == 0)
			continue;
		*position = deciding->found;
		deciding->last = deciding->found - 1;
		if (deciding->last == deciding->after)
			break;
	}
	return rc;
}

/* ---- "all" ---- */

/* An event that can be seen. */
static bool is_event(const struct deciding *deciding, uint64_t position, const uint8_t *record)
{
	return !record_is_system(record) && !is_hidden(&deciding->store->contents.hidden, position);
}

/* Skip positions that hold no event: a system record, a hidden one, or a part of a hole. False: the budget is used up. */
static bool skip(struct deciding *deciding, uint64_t *at, uint64_t count)
{
	uint64_t *looks = &deciding->budget->looks;

	if (!deciding->budget->counts_all) {
		*at = hidden_skip(&deciding->store->contents.hidden, *at + count, false);
		return true;
	}
	if (*looks < count)
		return false;
	*looks -= count;
	*at += count;
	return true;
}

/* Move *at to the next event, to the first position of the tail, or behind the last event. */
static int skip_in_tables(struct deciding *deciding, uint64_t *at, struct error *error)
{
	struct block_reader blocks;
	struct kv_txn *txn;
	int rc = store_lookup_txn(deciding->store, &txn, error);

	if (rc == 0)
		rc = block_reader_open(&blocks, txn, error);
	if (rc != 0)
		return rc;
	while (rc == 0 && *at < deciding->first && *at <= deciding->last) {
		struct span record;
		uint64_t hash, count = 1;

		rc = block_reader_get(&blocks, *at, &record, &hash, error);
		if (rc == 0 && is_event(deciding, *at, record.data))
			break;
		if (rc == -ENODATA)
			count = blocks.hole.last - *at + 1;
		if (rc == 0 || rc == -ENODATA)
			rc = skip(deciding, at, count) ? 0 : refuse(error);
	}
	block_reader_close(&blocks);
	return rc == -ENOENT ? tables_damage(txn->kv, error, "position %llu in the 'block' table",
					     (unsigned long long)*at)
			     : rc;
}

static int skip_in_tail(struct deciding *deciding, uint64_t *at, struct error *error)
{
	while (*at >= deciding->first && *at <= deciding->last) {
		const struct tail_record *record = tail_find(&deciding->store->contents.tail, *at);

		if (record != NULL && is_event(deciding, *at, record->bytes))
			break;
		if (!skip(deciding, at, 1))
			return refuse(error);
	}
	return 0;
}

/* Find the first event behind `after`. The caller knows that there is one, at `last` or before it, unless it is hidden. */
static int find_first_event(struct deciding *deciding, uint64_t *position, struct error *error)
{
	uint64_t at = deciding->after + 1;
	int rc = skip_in_tables(deciding, &at, error);

	if (rc == 0)
		rc = skip_in_tail(deciding, &at, error);
	if (rc == 0 && at <= deciding->last)
		*position = at;
	return rc;
}

/* ---- door ---- */

int store_find_match(struct store *store, const struct query *query, uint64_t after,
		     struct match_budget *budget, uint64_t *position, struct error *error)
{
	struct deciding deciding = {.store = store,
				    .first = tail_first_position(&store->contents.tail),
				    .after = after,
				    .last = store->last_event,
				    .budget = budget,
				    .counts = &store->counts};
	uint64_t found = 0;
	int rc = 0;

	store->matcher.decides = true;
	store->matcher.counts_all = budget->counts_all;
	store->matcher.events_only = budget->events_only;
	store->matcher.hidden = &store->contents.hidden;
	store->matcher.erasures = &store->contents.erasures;
	store->matcher.lost_tags = &store->lost_tags;
	if (after < store->last_event)
		rc = query_is_all(query) ? find_first_event(&deciding, &found, error)
					 : decide_items(&deciding, query, &found, error);
	if (rc == 0)
		*position = found;
	return rc;
}
