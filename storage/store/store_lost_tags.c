/*
 * Finds the events that have lost a tag to a mask before a condition on that tag is applied, because all appends wait during apply.
 *
 *   worker: counts the tag's events, with a cache of its own ─► store->lost_tags ─► apply: skips those events without reading them
 *
 * Apply gets the same result without a preparation, and then fills the cache itself. So a follower reads each event only once.
 */
#include "base/log.h"
#include "storage/store/store_inside.h"

#include <inttypes.h>

/* A condition may meet so many masked events that no worker has looked at. */
#define UNPREPARED_MAX ERASURE_POSITIONS_MAX
/* A search is repeated while the records of a large mask keep arriving, but not endlessly. */
#define SEARCHES_MAX 8U

/* ---- changes ---- */

void store_note_masked(struct store *store, const struct erasure_record *erasure)
{
	if (erasure_removes_derived_tags(erasure->fields))
		store->masked_events += erasure->count;
}

void store_forget_lost_tags(struct store *store)
{
	lost_tags_clear(&store->lost_tags);
	store->lost_tags_forgotten++;
}

void store_note_tags_scrubbed(struct store *store)
{
	/* A scrub may have begun before the latest erasures, but not before the previous scrub ended. */
	const bool covers_all = store->durable.scrubbed >= store->contents.erasures.last;

	store->masked_events_scrubbed =
		covers_all ? store->masked_events : store->masked_events_at_scrub;
	store->masked_events_at_scrub = store->masked_events;
	store_forget_lost_tags(store);
}

/* ---- the tags of a condition ---- */

bool store_has_lost_tags(const struct store *store)
{
	return store->masked_events > store->masked_events_scrubbed + UNPREPARED_MAX;
}

/* Returns about how many positions the tag's list has. Errors are left for apply to report. */
static uint64_t list_length(struct contents *contents, struct span tag)
{
	struct list_cursor cursor;
	struct tables_key key;
	struct tables_row row;
	struct error ignored;
	struct kv_txn *txn;

	pthread_rwlock_rdlock(&contents->tail.lock);
	(void)list_cursor_open_tail(&cursor, &contents->tail, TABLES_TAGS, tag, false);
	pthread_rwlock_unlock(&contents->tail.lock);
	uint64_t length = cursor.count;

	if (kv_begin(contents->kv, KV_READ, &txn, &ignored) != 0)
		return length;
	if (tables_get_row(txn, TABLES_TAGS, tag, &key, &row, &ignored) == 0)
		length += row.facts.version + 1 - row.facts.first_version;
	kv_abort(txn);
	return length;
}

/* Appends a struct span for each tag of the condition that many events may have lost. */
static void find_costly_tags(struct store *store, const struct condition *condition,
			     struct buffer *tags)
{
	const struct erasures *erasures = &store->contents.erasures;
	struct error ignored;
	struct query query;

	if (condition->after >= store_head(store) ||
	    hidden_next(&erasures->retagged, condition->after + 1) == UINT64_MAX)
		return;
	query_init(&query);
	const int rc = query_parse(condition->query, &query, &ignored);

	for (uint32_t i = 0; rc == 0 && i < query_item_count(&query); i++) {
		const struct query_item *item = query_item(&query, i);

		for (uint32_t k = 0; k < item->count[QUERY_TAGS]; k++) {
			const struct span tag = query_item_names(&query, item, QUERY_TAGS)[k];

			if (erasures_may_mask_tag(erasures, tag) &&
			    list_length(&store->contents, tag) >= LOST_TAGS_LIST_MIN)
				buffer_append(tags, &tag, sizeof tag);
		}
	}
	query_close(&query);
}

bool store_must_prepare_condition(struct store *store, const struct condition *condition)
{
	struct buffer tags = {0};

	find_costly_tags(store, condition, &tags);
	const bool has_any = tags.size > 0;

	buffer_close(&tags);
	return has_any;
}

/* ---- the search ---- */

struct search {
	struct store *store;
	struct span tag;
	struct lost_tags found;
	uint64_t forgotten; /* store->lost_tags_forgotten when it began */
};

/* Begins with what the store knows. Returns false if that is enough. */
static bool begin_search(struct search *search)
{
	struct store *store = search->store;

	pthread_mutex_lock(&store->apply_lock);
	const struct lost_tag *known = lost_tags_open(&store->lost_tags, search->tag, false);
	const bool is_needed =
		known == NULL || store->masked_events > known->complete_at + UNPREPARED_MAX;

	if (is_needed) {
		struct lost_tag *found = lost_tags_open(&search->found, search->tag, true);

		if (known != NULL)
			lost_tag_copy(found, known);
		found->complete_at = store->masked_events;
		search->forgotten = store->lost_tags_forgotten;
	}
	pthread_mutex_unlock(&store->apply_lock);
	return is_needed;
}

static int run_search(struct search *search)
{
	struct query_tally tally = {.lost_tags = &search->found};
	struct error ignored;
	struct query query;
	int rc = 0;

	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, QUERY_TAGS, search->tag);
	while (rc == 0 && !tally.end)
		rc = store_count(search->store, &query, &tally, &ignored);
	query_close(&query);
	return rc;
}

static void keep_search(struct search *search)
{
	struct store *store = search->store;
	const struct lost_tag *found = lost_tags_open(&search->found, search->tag, false);

	pthread_mutex_lock(&store->apply_lock);
	if (store->lost_tags.tags.count >= LOST_TAGS_MAX)
		lost_tags_clear(&store->lost_tags);
	if (search->forgotten == store->lost_tags_forgotten)
		lost_tag_copy(lost_tags_open(&store->lost_tags, search->tag, true), found);
	pthread_mutex_unlock(&store->apply_lock);
	if (found->sorted > UNPREPARED_MAX)
		log_info("store", "prepared a condition on a tag that a mask has removed",
			 "events=%" PRIu64, (uint64_t)found->sorted);
}

static void prepare_tag(struct store *store, struct span tag)
{
	struct search search = {.store = store, .tag = tag};
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < SEARCHES_MAX && begin_search(&search); i++) {
		rc = run_search(&search);
		if (rc == 0)
			keep_search(&search);
		lost_tags_clear(&search.found);
	}
}

void store_prepare_condition(struct store *store, const struct condition *condition)
{
	struct buffer tags = {0};

	find_costly_tags(store, condition, &tags);
	for (size_t i = 0; i < tags.size / sizeof(struct span); i++)
		prepare_tag(store, ((const struct span *)(const void *)tags.data)[i]);
	buffer_close(&tags);
}
