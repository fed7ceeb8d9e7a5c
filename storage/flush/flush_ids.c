#include "storage/flush/flush_ids.h"

#include "base/format/feature_level.h"
#include "storage/format/system_record.h"

static struct placed_id *all_of(const struct buffer *buffer, size_t *count)
{
	*count = buffer->size / sizeof(struct placed_id);
	return (struct placed_id *)(void *)buffer->data;
}

void flush_ids_init(struct flush_ids *ids, uint32_t waiting_max)
{
	*ids = (struct flush_ids){.waiting_max = waiting_max};
}

void flush_ids_close(struct flush_ids *ids)
{
	buffer_close(&ids->ordered);
	buffer_close(&ids->others);
	buffer_close(&ids->passed);
	buffer_close(&ids->passed_rows);
	waiting_rows_close(&ids->rows);
	warm_close(&ids->warm);
}

void flush_ids_clear(struct flush_ids *ids)
{
	buffer_clear(&ids->ordered);
	buffer_clear(&ids->others);
	ids->waiting = (struct waiting_ids){0}; /* the store has taken it */
}

void flush_ids_add(struct flush_ids *ids, const uint8_t *record)
{
	const struct placed_id id = placed_id_of(record_id(record), record_position(record));

	if (!system_is_checkpoint_record(record))
		buffer_append(uuid_is_v7(record_id(record)) ? &ids->ordered : &ids->others, &id,
			      sizeof id);
}

/* The format of lower levels, which a node can still be replaying, has all IDs in event_id. */
static bool may_wait(const struct tables_state *state)
{
	return state->level >= LEVEL_ENDS;
}

static void collect_ids(struct warm *warm, const void *arg)
{
	size_t count;
	const struct placed_id *ids = all_of(arg, &count);

	for (size_t i = 0; i < count; i++) {
		uint8_t id[UUID_BYTES];

		if (!warm_picks(warm))
			continue;
		bytes_set_be64(id, ids[i].high);
		bytes_set_be64(id + 8, ids[i].low);
		warm_add(warm, KV_EVENT_ID, span_of(id, UUID_BYTES));
	}
}

/* The others begin to wait. Those that are too many then leave. */
static int let_wait(struct flush_ids *ids, struct kv *kv, struct placed_id *others, size_t count,
		    struct error *error)
{
	uint64_t waiting = waiting_ids_count(&ids->waiting) + count;

	if (ids->waiting.hand.round == 0)
		ids->waiting.hand.round = 1;
	if (waiting > ids->waiting_max)
		waiting_ids_pass(&ids->waiting, waiting - ids->waiting_max, &ids->passed);
	waiting_rows_make(&ids->rows, &ids->waiting.hand, others, count);
	placed_ids_sort(others, count);
	waiting_ids_add(&ids->waiting, others, count);
	ids->others_count = count;
	return waiting_rows_find_passed(kv, &ids->waiting.hand, &ids->passed_rows, error);
}

int flush_ids_sort(struct flush_ids *ids, struct kv *kv, const struct waiting_ids *before,
		   const struct tables_state *state, struct error *error)
{
	size_t ordered_count, others_count;
	struct placed_id *ordered = all_of(&ids->ordered, &ordered_count);
	struct placed_id *others = all_of(&ids->others, &others_count);
	int rc = 0;

	ids->waiting = *before;
	ids->others_count = 0;
	buffer_clear(&ids->passed);
	buffer_clear(&ids->passed_rows);
	waiting_rows_make(&ids->rows, &before->hand, NULL, 0);
	placed_ids_sort(ordered, ordered_count);
	if (!may_wait(state)) {
		placed_ids_sort(others, others_count);
		buffer_append(&ids->passed, others, others_count * sizeof others[0]);
	} else if (others_count > 0) {
		rc = let_wait(ids, kv, others, others_count, error);
	}
	/* The previous merge wrote these pages in order. Version 7 IDs need old pages only if they are imported. */
	warm_run(&ids->warm, kv, WARM_SCAN, collect_ids, &ids->passed);
	warm_run(&ids->warm, kv, WARM_SCAN, collect_ids, &ids->ordered);
	return rc;
}

static struct span key_of(const struct placed_id *id, uint8_t key[UUID_BYTES])
{
	bytes_set_be64(key, id->high);
	bytes_set_be64(key + 8, id->low);
	return span_of(key, UUID_BYTES);
}

/* The IDs from index `first_appended` on are sorted, and follow every key in the table. */
static int put_all(struct kv_txn *txn, const struct buffer *buffer, size_t first_appended,
		   struct error *error)
{
	size_t count;
	const struct placed_id *ids = all_of(buffer, &count);
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < count; i++) {
		uint8_t id[UUID_BYTES], position[8];
		struct span key = key_of(&ids[i], id);
		/* An ID that was forgotten and used again replaces its earlier row. */
		bool repeats =
			i > 0 && ids[i].high == ids[i - 1].high && ids[i].low == ids[i - 1].low;

		tables_id_encode(id, ids[i].position, position);
		rc = kv_put(txn, KV_EVENT_ID, key, span_of(position, 8),
			    i >= first_appended && !repeats, error);
	}
	return rc;
}

/*
 * Finds the first version 7 ID that can be appended, which spares LMDB from copying each page that it splits. Sets *first to
 * SIZE_MAX if there is none, as is usual once the table has random IDs.
 */
static int find_first_appended(const struct flush_ids *ids, struct kv_txn *txn,
			       const struct tables_state *state, size_t *first, struct error *error)
{
	size_t count, at = 0;
	const struct placed_id *ordered = all_of(&ids->ordered, &count);
	uint8_t id[UUID_BYTES];
	struct kv_around around;

	*first = SIZE_MAX;
	if (ids->passed.size > 0) /* kv_find_around may miss the keys of this transaction */
		return 0;
	while (at < count &&
	       memcmp(key_of(&ordered[at], id).data, state->greatest_v7, UUID_BYTES) <= 0)
		at++;
	if (at == count)
		return 0;
	int rc = kv_find_around(txn, KV_EVENT_ID, key_of(&ordered[at], id), &around, error);

	if (rc == 0 && around.after.key.size == 0)
		*first = at;
	return rc;
}

static void note_greatest(const struct flush_ids *ids, struct tables_state *state)
{
	size_t count;
	const struct placed_id *ordered = all_of(&ids->ordered, &count);
	uint8_t last[UUID_BYTES];

	if (count == 0)
		return;
	bytes_set_be64(last, ordered[count - 1].high);
	bytes_set_be64(last + 8, ordered[count - 1].low);
	if (memcmp(last, state->greatest_v7, UUID_BYTES) > 0)
		memcpy(state->greatest_v7, last, UUID_BYTES);
}

int flush_ids_put(const struct flush_ids *ids, struct kv_txn *txn, struct tables_state *state,
		  struct error *error)
{
	size_t first_appended;
	int rc = find_first_appended(ids, txn, state, &first_appended, error);

	if (rc == 0)
		rc = put_all(txn, &ids->passed, SIZE_MAX, error);
	if (rc == 0)
		rc = put_all(txn, &ids->ordered, first_appended, error);
	if (rc == 0)
		rc = waiting_rows_delete(txn, buffer_span(&ids->passed_rows), error);
	if (rc == 0)
		rc = waiting_rows_put(&ids->rows, txn, error);
	if (rc == 0 && ids->filter != NULL && ids->others_count > 0)
		rc = id_filter_save(ids->filter, txn, state, &ids->waiting.hand, error);
	note_greatest(ids, state);
	state->hand = ids->waiting.hand;
	if (may_wait(state))
		state->waiting += ids->others_count - ids->passed.size / sizeof(struct placed_id);
	return rc;
}
