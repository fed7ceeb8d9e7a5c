/* Rewrites the items of a restore as the survey has decided. Every replacement keeps the running hash. */
#include "storage/backup/backup_undo.h"

#include "base/format/seal.h"
#include "storage/format/erasure.h"
#include "storage/format/hole.h"
#include "storage/format/system_record.h"
#include "storage/store/store_inside.h"

static bool is_affected(const struct map *firsts, const struct record *record)
{
	const uint64_t *first = map_get(firsts, record->stream);

	return first != NULL && record->position >= *first;
}

bool backup_undo_selects(const struct backup_undo *undo, const struct record *record)
{
	return is_affected(&undo->left_out, record);
}

static bool is_emptied(const struct backup_undo *undo, const struct record *record)
{
	return is_affected(&undo->emptied, record) &&
	       erasure_takes(&(struct erased_place){record->position, 1}, record->bytes);
}

/* Sets *position to that of the record that still owns this record's ID, or to 0. */
static int find_owner(struct store *store, const struct record *record, uint64_t *position,
		      struct error *error)
{
	bool is_forgotten = false;

	pthread_mutex_lock(&store->apply_lock);
	int rc = store_find_id(store, record->id, position, error);

	if (rc == 0 && *position != 0)
		rc = store_is_forgotten(store, *position, record->created, &is_forgotten, error);
	store_end_lookup(store);
	pthread_mutex_unlock(&store->apply_lock);
	if (is_forgotten)
		*position = 0;
	return rc;
}

static void append_hole(const struct backup_item *item, uint64_t hash_before, struct buffer *into)
{
	hole_encode(&(struct hole){item->last, item->last, hash_before, item->hash},
		    buffer_reserve(into, HOLE_BYTES));
	into->size += HOLE_BYTES;
}

static void append_emptied(const struct backup_item *item, struct buffer *into)
{
	struct buffer emptied = {0};

	erasure_empty(&item->record, ERASE_ALL, span_of(NULL, 0), &emptied);
	seal_write_emptied(into, buffer_span(&emptied), item->hash, seal_date(item->bytes));
	buffer_close(&emptied);
}

static void append_with_new_id(const struct backup_item *item, uint64_t hash_before,
			       struct buffer *into)
{
	const struct record *record = &item->record;
	struct buffer copy = {0};

	buffer_append_span(&copy, record->bytes);
	uuid7_generate(copy.data + (record->id - record->bytes.data));
	backup_item_replace(item, hash_before, buffer_span(&copy), into);
	buffer_close(&copy);
}

/* Adds the record, or what replaces it, to the items that are waiting to be ingested. */
static int add_record(struct backup_undo *undo, struct store *store, const struct backup_item *item,
		      struct buffer *waiting, struct error *error)
{
	const struct record *record = &item->record;
	uint64_t owner = 0;
	int rc = 0;

	if (backup_undo_selects(undo, record)) {
		append_hole(item, undo->hash, waiting);
		return 0;
	}
	if (is_emptied(undo, record)) {
		append_emptied(item, waiting);
		return 0;
	}
	if (record->position >= undo->reused_from && !system_is_checkpoint_stream(record->stream)) {
		rc = store_ingest(store, buffer_span(waiting), error);
		buffer_clear(waiting);
		if (rc == 0)
			rc = find_owner(store, record, &owner, error);
	}
	if (rc == 0 && owner != 0) {
		undo->reporter->reused(owner, record->position);
		append_with_new_id(item, undo->hash, waiting);
	} else {
		buffer_append_span(waiting, item->bytes);
	}
	return rc;
}

int backup_undo_ingest(struct backup_undo *undo, struct store *store, struct span items,
		       struct error *error)
{
	struct backup_item item = {.hash = undo->hash};
	struct buffer waiting = {0};
	int rc = 0;

	for (; rc == 0 && backup_item_next(&items, &item); undo->hash = item.hash)
		if (item.is_hole)
			buffer_append_span(&waiting, item.bytes);
		else
			rc = add_record(undo, store, &item, &waiting, error);
	if (rc == 0)
		rc = store_ingest(store, buffer_span(&waiting), error);
	buffer_close(&waiting);
	return rc;
}
