/*
 * Finds the positions of a large stream before the command that deletes it is applied, because all appends wait during apply.
 *
 *   worker: the stream's list ─► a bitmap of its own ─► store->prepared ─► apply: merges the bitmap, page by page
 *
 * The position of a version never changes, so apply gets the same result with a preparation or without one.
 */
#include "base/checksum.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/text.h"
#include "storage/store/store_inside.h"

struct prepared {
	struct prepared *next;
	uint64_t request;     /* a hash of the arguments */
	uint64_t list;        /* the number of the stream's list */
	uint64_t first, last; /* versions */
	int64_t made_ms;
	struct hidden positions;
};

static void free_prepared(struct prepared *prepared)
{
	hidden_close(&prepared->positions);
	memory_free(prepared);
}

static void unlink_and_free(struct prepared **link)
{
	struct prepared *prepared = *link;

	*link = prepared->next;
	free_prepared(prepared);
}

static int find_positions(struct prepared *prepared, struct list_reader *list, struct error *error)
{
	for (uint64_t version = prepared->first; version <= prepared->last;) {
		uint64_t position;
		int rc = list_reader_get(list, version, &position, error);

		if (rc != 0)
			return rc;
		uint32_t from = (uint32_t)(version - list->first_ordinal);

		hidden_change(&prepared->positions, list->positions + from, list->count - from,
			      true);
		version += list->count - from;
	}
	return 0;
}

/* Returns the last version that the command may change, or 0 if they are few. */
static uint64_t last_if_large(const struct stream_facts *facts, uint64_t before, uint64_t keep)
{
	uint64_t first = stream_first_kept(facts);
	uint64_t end = keep < facts->version ? facts->version + 1 - keep : 0;

	if (before < end)
		end = before;
	return facts->state == STREAM_TOMBSTONED || first == 0 || end < first + STORE_LARGE_CHANGE
		       ? 0
		       : end - 1;
}

/* Requires the apply lock. The list is ordered by age, newest first. */
static void keep_prepared(struct store *store, struct prepared *prepared)
{
	prepared->made_ms = clock_monotonic_ms();
	prepared->next = store->prepared;
	store->prepared = prepared;
	store_drop_prepared(store, STORE_PREPARED_MAX);
}

/* Renews the request's preparation, so that a retry does not start over. Returns false if there is none. */
static bool renew_prepared(struct store *store, uint64_t request)
{
	pthread_mutex_lock(&store->apply_lock);
	store_drop_prepared(store, STORE_PREPARED_MAX);
	struct prepared **link = &store->prepared;

	while (*link != NULL && (*link)->request != request)
		link = &(*link)->next;
	struct prepared *found = *link;

	if (found != NULL) {
		*link = found->next;
		keep_prepared(store, found);
	}
	pthread_mutex_unlock(&store->apply_lock);
	return found != NULL;
}

static struct prepared *prepare(struct list_reader *list, uint64_t before, uint64_t keep)
{
	struct prepared *prepared = memory_zeroed(1, sizeof *prepared);
	struct error ignored;

	prepared->list = list->row.number;
	prepared->first = stream_first_kept(&list->row.facts);
	prepared->last = last_if_large(&list->row.facts, before, keep);
	if (prepared->last > 0 && find_positions(prepared, list, &ignored) == 0)
		return prepared;
	free_prepared(prepared);
	return NULL;
}

bool store_prepare_deletion(struct store *store, struct span stream, uint64_t before, uint64_t keep)
{
	uint64_t request = checksum64_seeded(stream.data, stream.size, before ^ keep << 32);
	struct prepared *prepared = NULL;
	struct list_reader list;
	struct error ignored;
	struct kv_txn *txn;

	if (renew_prepared(store, request))
		return true;
	if (kv_begin(store->contents.kv, KV_READ, &txn, &ignored) != 0)
		return false;
	if (list_reader_open(&list, txn, TABLES_STREAMS, stream, &ignored) == 0) {
		prepared = prepare(&list, before, keep);
		list_reader_close(&list);
	}
	kv_abort(txn);
	if (prepared == NULL)
		return false;
	log_info("store", "prepared a large deletion or undelete", "events=%llu",
		 (unsigned long long)(prepared->last - prepared->first + 1));
	prepared->request = request;
	pthread_mutex_lock(&store->apply_lock);
	keep_prepared(store, prepared);
	pthread_mutex_unlock(&store->apply_lock);
	return true;
}

/* The category's own name and those that continue it with '-' come before the names of nearly all longer categories. */
static bool may_be_of(struct span key, struct span category)
{
	if (category.size >= TABLES_NAME_BYTES_MAX) /* a hash replaces the rest of a long name */
		return span_begins_with(key, span_of(category.data, TABLES_NAME_BYTES_MAX));
	return span_begins_with(key, category) &&
	       (key.size == category.size || key.data[category.size] <= '-');
}

uint64_t store_own_count(struct store *store, enum retention_kind kind, struct span name)
{
	pthread_mutex_lock(&store->retentions_lock);
	struct retention_setting own = retentions_get(&store->retentions, kind, name);

	pthread_mutex_unlock(&store->retentions_lock);
	return own.retention.max_count;
}

void store_find_overlong(struct store *store, struct span category, uint64_t keep, uint32_t rows,
			 struct buffer *from, struct map *names)
{
	struct tables_row row;
	struct error ignored;
	struct kv_scan scan;
	struct kv_txn *txn;

	if (category.size > TABLES_NAME_BYTES_MAX && span_equal(buffer_span(from), category))
		from->size = TABLES_NAME_BYTES_MAX;
	if (kv_begin(store->contents.kv, KV_READ, &txn, &ignored) != 0) {
		buffer_clear(from);
		return;
	}
	int rc = kv_scan_open(&scan, txn, KV_STREAM, buffer_span(from), &ignored);

	for (; rc == 0 && rows > 0 && may_be_of(scan.pair.key, category) &&
	       tables_row_decode(scan.pair.key, scan.pair.value, &row) == 0;
	     rows--, rc = kv_scan_next(&scan)) {
		struct span name = row.name.size > 0 ? row.name : scan.pair.key;

		if (last_if_large(&row.facts, UINT64_MAX, keep) > 0 &&
		    span_equal(text_category(name), category) &&
		    store_own_count(store, RETENTION_STREAM, name) == 0)
			(void)map_put(names, name, 0);
	}
	buffer_clear(from);
	if (rc == 0 && rows == 0)
		buffer_append_span(from, scan.pair.key);
	(void)kv_scan_close(&scan, rc);
	kv_abort(txn);
}

void store_drop_prepared(struct store *store, uint32_t most)
{
	struct prepared **link = &store->prepared;

	for (; *link != NULL && most > 0 &&
	       clock_monotonic_ms() - (*link)->made_ms < STORE_PREPARED_MS;
	     most--)
		link = &(*link)->next;
	while (*link != NULL)
		unlink_and_free(link);
}

int store_change_prepared(struct store *store, struct list_reader *list, uint64_t *next,
			  uint64_t last, bool hide, struct error *error)
{
	struct prepared **link = &store->prepared;
	uint64_t from, to;

	while (*link != NULL && (*link)->list != list->row.number)
		link = &(*link)->next;
	if (*link == NULL || store->ingesting || *next < (*link)->first)
		return 0;
	if (last > (*link)->last)
		last = (*link)->last;
	if (last < *next + POSTING_COUNT_MAX) /* another, small change came first */
		return 0;
	int rc = list_reader_get(list, *next, &from, error);

	if (rc == 0)
		rc = list_reader_get(list, last, &to, error);
	if (rc != 0)
		return rc;
	hidden_merge(&store->contents.hidden, &(*link)->positions, from, to, hide);
	*next = last + 1;
	unlink_and_free(link);
	return 0;
}
