#include "storage/tables/id_filter_rows.h"

#include "base/bytes.h"
#include "base/checksum.h"
#include "base/format/feature_level.h"
#include "storage/tables/waiting_rows.h"

#include <errno.h>

#define SUMMARY        ID_FILTER_SLICES
#define SUMMARY_BYTES  40u
#define CHECKSUM_BYTES 8u
#define NEW_SLICES     128u /* that one flush adds to an incomplete copy */
#define ID_ROW_BYTES   32u  /* the least that a row of table event_id takes */

struct summary {
	uint64_t slices, parts, ids;
};

/* Counts the slices that the cursor has reached in all rounds. */
static uint64_t slices_reached(const struct waiting_hand *hand)
{
	return hand->round * ID_FILTER_SLICES + hand->key / (UINT64_MAX / ID_FILTER_SLICES + 1);
}

static bool open_row(struct span *value, uint64_t number)
{
	if (value->size < CHECKSUM_BYTES)
		return false;
	value->size -= CHECKSUM_BYTES;
	return bytes_le64(value->data + value->size) ==
	       checksum64_seeded(value->data, value->size, number);
}

static int put_row(struct kv_txn *txn, uint64_t number, struct buffer *value, struct error *error)
{
	struct tables_key key;

	buffer_append_le64(value, checksum64_seeded(value->data, value->size, number));
	tables_filter_key(number, &key);
	int rc = kv_put(txn, KV_META, tables_key_span(&key), buffer_span(value), false, error);

	buffer_clear(value);
	return rc;
}

/* Leaves *summary as it is unless the stored one belongs to this state. */
static int get_summary(struct kv_txn *txn, const struct tables_state *state,
		       struct summary *summary, bool *is_corrupt, struct error *error)
{
	struct tables_key key;
	struct span value;

	tables_filter_key(SUMMARY, &key);
	int rc = kv_get(txn, KV_META, tables_key_span(&key), &value, error);

	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	*is_corrupt = !open_row(&value, SUMMARY) || value.size != SUMMARY_BYTES ||
		      bytes_le64(value.data + 16) > ID_FILTER_SLICES ||
		      bytes_le64(value.data + 24) - 1 >= ID_FILTER_PARTS;
	if (!*is_corrupt && bytes_le64(value.data) == state->hand.round &&
	    bytes_le64(value.data + 8) == state->hand.key)
		*summary = (struct summary){.slices = bytes_le64(value.data + 16),
					    .parts = bytes_le64(value.data + 24),
					    .ids = bytes_le64(value.data + 32)};
	return 0;
}

static bool has_copy(const struct tables_state *state, const struct waiting_hand *hand)
{
	return state->level >= LEVEL_REVISED && (hand->round > 1 || hand->key > 0);
}

int id_filter_save(const struct id_filter *filter, struct kv_txn *txn,
		   const struct tables_state *state, const struct waiting_hand *hand,
		   struct error *error)
{
	uint64_t first = slices_reached(&state->hand) + 1, count = slices_reached(hand) + 1 - first;
	struct summary before = {0};
	struct buffer value = {0};
	bool is_corrupt;

	if (!has_copy(state, hand))
		return 0;
	int rc = get_summary(txn, state, &before, &is_corrupt, error);
	uint64_t slices = before.slices + NEW_SLICES < ID_FILTER_SLICES ? before.slices + NEW_SLICES
									: ID_FILTER_SLICES;

	for (uint32_t slice = 0; rc == 0 && slice < slices; slice++) {
		if (slice < before.slices && (slice - first) % ID_FILTER_SLICES >= count)
			continue;
		id_filter_encode_slice(filter, slice, &value);
		rc = put_row(txn, slice, &value, error);
	}
	const uint64_t summary[] = {hand->round, hand->key, slices, filter->count, filter->ids};

	for (size_t i = 0; i < sizeof summary / sizeof summary[0]; i++)
		buffer_append_le64(&value, summary[i]);
	if (rc == 0)
		rc = put_row(txn, SUMMARY, &value, error);
	buffer_close(&value);
	return rc;
}

static int reject(const struct kv_txn *txn, struct error *error)
{
	return error_set(error, -EBADMSG, "the stored ID filter of store %s is corrupt",
			 txn->kv->name);
}

static int load_slices(struct id_filter *filter, struct kv_txn *txn, struct error *error)
{
	struct tables_key key;
	struct kv_scan scan;

	tables_filter_key(0, &key);
	int rc = kv_scan_open(&scan, txn, KV_META, tables_key_span(&key), error);

	for (uint32_t slice = 0; rc == 0 && slice < ID_FILTER_SLICES; slice++) {
		struct span value = scan.pair.value;

		rc = open_row(&value, slice) && id_filter_decode_slice(filter, slice, value)
			     ? kv_scan_next(&scan)
			     : -ENOENT;
	}
	return kv_scan_close(&scan, rc == -ENOENT ? reject(txn, error) : rc);
}

static void restore_id(void *filter, const uint8_t id[UUID_BYTES])
{
	id_filter_restore(filter, id);
}

/* A filter never forgets an ID. If it is overfull and most of its IDs have been collected, a rebuilt one is better. */
static bool is_worn_out(const struct summary *summary, struct kv *kv,
			const struct tables_state *state)
{
	uint64_t stored = kv_table_bytes(kv, KV_EVENT_ID) / ID_ROW_BYTES + state->waiting;

	return summary->ids > ID_FILTER_IDS && summary->ids > 2 * stored;
}

int id_filter_load(struct id_filter *filter, struct kv_txn *txn, const struct tables_state *state,
		   struct error *error)
{
	struct summary summary = {0};
	bool is_corrupt = false;
	int rc = has_copy(state, &state->hand)
			 ? get_summary(txn, state, &summary, &is_corrupt, error)
			 : 0;

	if (is_corrupt)
		return reject(txn, error);
	if (rc != 0 || summary.slices < ID_FILTER_SLICES || is_worn_out(&summary, txn->kv, state))
		return rc;
	id_filter_open_parts(filter, (uint32_t)summary.parts);
	rc = load_slices(filter, txn, error);
	if (rc == 0)
		rc = waiting_rows_visit(txn, restore_id, filter, error);
	filter->ids = summary.ids;
	if (rc != 0)
		id_filter_close(filter);
	return rc;
}
