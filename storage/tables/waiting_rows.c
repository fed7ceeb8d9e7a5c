#include "storage/tables/waiting_rows.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"

#include <errno.h>

#define HEAD_BYTES     16
#define ID_BYTES       24
#define CHECKSUM_BYTES 8

struct waiting_row {
	uint64_t position;
	size_t offset, size; /* in values */
};

/* A row as it was read: its ids are copied out one by one. */
struct open_row {
	uint64_t position;
	struct waiting_hand since;
	const uint8_t *ids;
	size_t count;
};

static int damaged(struct kv *kv, struct error *error)
{
	return tables_damage(kv, error, "the list of staged event IDs in table meta");
}

static int open_row(struct kv *kv, const struct kv_pair *pair, struct open_row *row,
		    struct error *error)
{
	const uint8_t *at = pair->value.data;
	size_t size = pair->value.size;

	row->position = bytes_be64(pair->key.data + pair->key.size - 8);
	if (size < HEAD_BYTES + ID_BYTES + CHECKSUM_BYTES ||
	    (size - HEAD_BYTES - CHECKSUM_BYTES) % ID_BYTES != 0 ||
	    bytes_le64(at + size - CHECKSUM_BYTES) !=
		    checksum64_seeded(at, size - CHECKSUM_BYTES, row->position))
		return damaged(kv, error);
	row->since = (struct waiting_hand){.round = bytes_le64(at), .key = bytes_le64(at + 8)};
	row->ids = at + HEAD_BYTES;
	row->count = (size - HEAD_BYTES - CHECKSUM_BYTES) / ID_BYTES;
	return 0;
}

static struct placed_id id_at(const struct open_row *row, size_t index)
{
	const uint8_t *at = row->ids + index * ID_BYTES;

	return placed_id_of(at, bytes_le64(at + UUID_BYTES));
}

/* ---- reading ---- */

/* Shows `take` the rows in their order, until it says false. */
static int go_through(struct kv_txn *txn, bool (*take)(const struct open_row *row, void *arg),
		      void *arg, struct error *error)
{
	struct kv_scan scan;
	struct tables_key first;
	struct open_row row;

	tables_waiting_key(0, &first);
	int rc = kv_scan_open(&scan, txn, KV_META, tables_key_span(&first), error);

	while (rc == 0 && tables_is_waiting_key(scan.pair.key)) {
		rc = open_row(txn->kv, &scan.pair, &row, error);
		if (rc != 0 || !take(&row, arg))
			break;
		rc = kv_scan_next(&scan);
	}
	return kv_scan_close(&scan, rc);
}

struct gathered {
	const struct waiting_hand *hand;
	struct buffer ids; /* struct placed_id */
};

static bool gather(const struct open_row *row, void *arg)
{
	struct gathered *gathered = arg;

	for (size_t i = 0; i < row->count; i++) {
		const struct placed_id id = id_at(row, i);

		if (!waiting_hand_has_passed(gathered->hand, &row->since, id.high))
			buffer_append(&gathered->ids, &id, sizeof id);
	}
	return true;
}

int waiting_rows_read(struct kv_txn *txn, const struct tables_state *state,
		      struct waiting_ids *waiting, struct error *error)
{
	struct gathered gathered = {.hand = &state->hand};
	int rc = go_through(txn, gather, &gathered, error);
	size_t count = gathered.ids.size / sizeof(struct placed_id);

	if (rc == 0 && count != state->waiting)
		rc = damaged(txn->kv, error);
	if (rc == 0) {
		struct placed_id *all = (struct placed_id *)(void *)gathered.ids.data;

		*waiting = (struct waiting_ids){.hand = state->hand};
		placed_ids_sort(all, count);
		waiting_ids_add(waiting, all, count);
	}
	buffer_close(&gathered.ids);
	return rc;
}

struct visitor {
	void (*visit)(void *arg, const uint8_t id[UUID_BYTES]);
	void *arg;
};

static bool visit_row(const struct open_row *row, void *arg)
{
	const struct visitor *visitor = arg;

	for (size_t i = 0; i < row->count; i++)
		visitor->visit(visitor->arg, row->ids + i * ID_BYTES);
	return true;
}

int waiting_rows_visit(struct kv_txn *txn, void (*visit)(void *arg, const uint8_t id[UUID_BYTES]),
		       void *arg, struct error *error)
{
	return go_through(txn, visit_row, &(struct visitor){visit, arg}, error);
}

/* ---- writing ---- */

void waiting_rows_close(struct waiting_rows *rows)
{
	buffer_close(&rows->rows);
	buffer_close(&rows->values);
}

static void begin_value(struct buffer *value, const struct waiting_hand *hand)
{
	buffer_append_le64(value, hand->round);
	buffer_append_le64(value, hand->key);
}

static void add_id(struct buffer *value, const struct placed_id *id)
{
	uint8_t *at = buffer_reserve(value, ID_BYTES);

	bytes_set_be64(at, id->high);
	bytes_set_be64(at + 8, id->low);
	bytes_set_le64(at + UUID_BYTES, id->position);
	value->size += ID_BYTES;
}

/* `start`: of the value in the buffer. */
static void end_value(struct buffer *value, size_t start, uint64_t position)
{
	buffer_append_le64(value,
			   checksum64_seeded(value->data + start, value->size - start, position));
}

void waiting_rows_make(struct waiting_rows *rows, const struct waiting_hand *hand,
		       const struct placed_id *ids, size_t count)
{
	struct buffer *values = &rows->values;

	buffer_clear(&rows->rows);
	buffer_clear(values);
	for (size_t i = 0; i < count;) {
		size_t end = count - i > WAITING_ROW_IDS ? i + WAITING_ROW_IDS : count;
		struct waiting_row row = {.position = ids[i].position, .offset = values->size};

		begin_value(values, hand);
		for (; i < end; i++)
			add_id(values, &ids[i]);
		end_value(values, row.offset, row.position);
		row.size = values->size - row.offset;
		buffer_append(&rows->rows, &row, sizeof row);
	}
}

int waiting_rows_put(const struct waiting_rows *rows, struct kv_txn *txn, struct error *error)
{
	const struct waiting_row *all = (const struct waiting_row *)(const void *)rows->rows.data;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < rows->rows.size / sizeof all[0]; i++) {
		struct tables_key key;

		tables_waiting_key(all[i].position, &key);
		rc = kv_put(txn, KV_META, tables_key_span(&key),
			    span_of(rows->values.data + all[i].offset, all[i].size), false, error);
	}
	return rc;
}

/* ---- rows that the hand has passed ---- */

/* True: it has gone through all keys since the row was written. Rows are passed in their order. */
static bool is_passed(const struct waiting_hand *hand, const struct waiting_hand *since)
{
	return hand->round > since->round + 1 ||
	       (hand->round == since->round + 1 && hand->key >= since->key);
}

struct passing {
	const struct waiting_hand *hand;
	struct buffer *passed;
};

static bool note_passed(const struct open_row *row, void *arg)
{
	const struct passing *passing = arg;

	if (!is_passed(passing->hand, &row->since))
		return false;
	buffer_append(passing->passed, &row->position, sizeof row->position);
	return true;
}

int waiting_rows_find_passed(struct kv *kv, const struct waiting_hand *hand, struct buffer *passed,
			     struct error *error)
{
	struct passing passing = {.hand = hand, .passed = passed};
	struct kv_txn *txn;
	int rc = kv_begin(kv, KV_READ, &txn, error);

	if (rc != 0)
		return rc;
	rc = go_through(txn, note_passed, &passing, error);
	kv_abort(txn);
	return rc;
}

int waiting_rows_delete(struct kv_txn *txn, struct span passed, struct error *error)
{
	const uint64_t *positions = (const uint64_t *)(const void *)passed.data;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < passed.size / sizeof positions[0]; i++) {
		struct tables_key key;

		tables_waiting_key(positions[i], &key);
		rc = kv_delete(txn, KV_META, tables_key_span(&key), error);
	}
	return rc == -ENOENT ? damaged(txn->kv, error) : rc;
}

/* ---- ids that go with their events ---- */

/* Write a row anew without the ids of these positions. *taken: how many of them it had, from the first on. */
static int rewrite(struct kv_txn *txn, const struct open_row *row, const uint64_t *positions,
		   size_t count, size_t *taken, struct error *error)
{
	struct tables_key key;
	struct buffer value;

	*taken = 0;
	buffer_init(&value);
	begin_value(&value, &row->since);
	for (size_t i = 0; i < row->count; i++) {
		const struct placed_id id = id_at(row, i);

		if (*taken < count && id.position == positions[*taken])
			(*taken)++;
		else
			add_id(&value, &id);
	}
	tables_waiting_key(row->position, &key);
	end_value(&value, 0, row->position);
	int rc = *taken == 0            ? damaged(txn->kv, error)
		 : *taken == row->count ? kv_delete(txn, KV_META, tables_key_span(&key), error)
					: kv_put(txn, KV_META, tables_key_span(&key),
						 buffer_span(&value), false, error);
	buffer_close(&value);
	return rc;
}

int waiting_rows_forget(struct kv_txn *read, struct kv_txn *write, struct span positions,
			struct error *error)
{
	const uint64_t *all = (const uint64_t *)(const void *)positions.data;
	size_t count = positions.size / sizeof all[0];
	struct kv_cursor *cursor;
	struct open_row row;
	struct kv_pair pair;
	size_t taken;

	if (count == 0)
		return 0;
	int rc = kv_cursor_open(read, KV_META, &cursor, error);
	if (rc != 0)
		return rc;
	for (size_t i = 0; rc == 0 && i < count; i += taken) {
		struct tables_key key;

		tables_waiting_key(all[i], &key);
		rc = kv_cursor_seek(cursor, KV_AT_MOST, tables_key_span(&key), &pair, error);
		if (rc == -ENOENT || (rc == 0 && !tables_is_waiting_key(pair.key)))
			rc = damaged(read->kv, error);
		if (rc == 0)
			rc = open_row(read->kv, &pair, &row, error);
		if (rc == 0)
			rc = rewrite(write, &row, all + i, count - i, &taken, error);
	}
	kv_cursor_close(cursor);
	return rc;
}
