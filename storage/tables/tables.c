/* Keys and values of the tables, and the lookups that apply, flush, trim and reads share. */
#include "storage/tables/tables.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/format/feature_level.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#define STATE_MAGIC     "ANNALST2"
#define STATE_BYTES     160
#define STATE_KEY       "state"
#define STATE_INGESTING UINT64_C(1)
#define LEVEL_KEY       "level"
#define NUMBER_BYTES    16
#define HIDDEN_KEY      "hidden"
#define ERASED_KEY      "erased"
#define SCRUBBED_KEY    "scrubbed"
/*
 * Release 0.4 left erased events in the lists of tags, so its scrubs do not count. That release rejects an unknown key next to one
 * that it does not find. This key sorts between SCRUBBED_KEY and STATE_KEY, which are both present whenever it is.
 */
#define SWEPT_KEY          "scrubbed-swept"
#define PACKED_KEY         "packed"
#define LOOSE_KEY          "loose"
#define FILTER_KEY         "filter"
#define WAITING_KEY        "waiting"
#define WAITING_BYTES      32
#define IDENTITY_MAGIC     "ANNALID1"
#define IDENTITY_BYTES     40
#define IDENTITY_KEY       "identity"
#define ROW_NAME_FLAG      0x80
#define ROW_KEPT_FLAG      0x40
#define ROW_BEGUN_FLAG     0x20
#define ROW_FLAGS          (ROW_NAME_FLAG | ROW_KEPT_FLAG | ROW_BEGUN_FLAG)
#define ROW_HEAD_BYTES_MAX (1 + 6 * VARINT_BYTES_MAX + 24)
#define ROW_CHECKSUM_BYTES 4
#define LONG_NAME_MARK     0xff
#define ID_POSITION_BITS   44
#define ID_POSITION_MASK   ((UINT64_C(1) << ID_POSITION_BITS) - 1)
#define ID_CHECKED         (UINT64_C(1) << 63)

enum kv_table tables_of_names(enum tables_list list)
{
	static const enum kv_table tables[] = {KV_STREAM, KV_CATEGORY, KV_TYPE, KV_TAG};

	ASSERT(list < TABLES_LISTS);
	return tables[list];
}

enum kv_table tables_of_chunks(enum tables_list list)
{
	static const enum kv_table tables[] = {KV_STREAM_RECORD, KV_CATEGORY_RECORD, KV_TYPE_RECORD,
					       KV_TAG_RECORD};

	ASSERT(list < TABLES_LISTS);
	return tables[list];
}

/* ---- keys ---- */

void tables_name_key(struct span name, uint32_t probe, struct tables_key *key)
{
	ASSERT(name.size >= 1);
	if (name.size <= TABLES_NAME_BYTES_MAX) {
		ASSERT(probe == 0);
		memcpy(key->bytes, name.data, name.size);
		key->size = name.size;
		return;
	}
	uint8_t *end = key->bytes + TABLES_NAME_BYTES_MAX;

	memcpy(key->bytes, name.data, TABLES_NAME_BYTES_MAX);
	*end = LONG_NAME_MARK;
	bytes_set_be64(end + 1, checksum64(name.data, name.size));
	bytes_set_be32(end + 9, probe);
	key->size = TABLES_KEY_BYTES_MAX;
}

void tables_number_key(uint64_t number, struct tables_key *key)
{
	bytes_set_be64(key->bytes, number);
	key->size = 8;
}

void tables_chunk_key(uint64_t number, uint64_t ordinal, struct tables_key *key)
{
	bytes_set_be64(key->bytes, number);
	bytes_set_be64(key->bytes + 8, ordinal);
	key->size = 16;
}

void tables_time_key(int64_t created, uint64_t position, struct tables_key *key)
{
	bytes_set_be64(key->bytes, (uint64_t)created + (UINT64_C(1) << 63));
	bytes_set_be64(key->bytes + 8, position);
	key->size = 16;
}

/* Several rows of meta have a name and a number. */
static void numbered_key(const char *name, uint64_t number, struct tables_key *key)
{
	size_t size = strlen(name);

	memcpy(key->bytes, name, size);
	bytes_set_be64(key->bytes + size, number);
	key->size = size + 8;
}

static bool is_numbered_key(struct span key, const char *name)
{
	size_t size = strlen(name);

	return key.size == size + 8 && memcmp(key.data, name, size) == 0;
}

void tables_hidden_key(uint64_t number, struct tables_key *key)
{
	numbered_key(HIDDEN_KEY, number, key);
}

bool tables_is_hidden_key(struct span key)
{
	return is_numbered_key(key, HIDDEN_KEY);
}

void tables_waiting_key(uint64_t position, struct tables_key *key)
{
	numbered_key(WAITING_KEY, position, key);
}

void tables_filter_key(uint64_t number, struct tables_key *key)
{
	numbered_key(FILTER_KEY, number, key);
}

bool tables_is_waiting_key(struct span key)
{
	return is_numbered_key(key, WAITING_KEY);
}

/* ---- meta ---- */

void tables_state_encode(const struct tables_state *state, struct buffer *into)
{
	uint8_t *at = buffer_reserve(into, STATE_BYTES);

	memcpy(at, STATE_MAGIC, 8);
	bytes_set_le64(at + 8, state->applied_index);
	bytes_set_le64(at + 16, state->position);
	bytes_set_le64(at + 24, (uint64_t)state->created);
	bytes_set_le64(at + 32, state->hash);
	bytes_set_le64(at + 40, state->events);
	bytes_set_le64(at + 48, state->last_block);
	for (int list = 0; list < TABLES_LISTS; list++)
		bytes_set_le64(at + 56 + 8 * list, state->lists[list]);
	memcpy(at + 88, state->greatest_v7, UUID_BYTES);
	bytes_set_le64(at + 104, state->ingesting ? STATE_INGESTING : 0);
	bytes_set_le64(at + 112, state->last_record);
	bytes_set_le64(at + 120, state->checkpoint_streams);
	bytes_set_le64(at + 128, state->superseded);
	bytes_set_le64(at + 136, state->horizon);
	bytes_set_le64(at + 144, state->last_event);
	bytes_set_le64(at + 152, checksum64(at, 152));
	into->size += STATE_BYTES;
}

int tables_state_decode(struct span value, struct tables_state *state)
{
	const uint8_t *at = value.data;

	if (value.size != STATE_BYTES || memcmp(at, STATE_MAGIC, 8) != 0 ||
	    bytes_le64(at + 152) != checksum64(at, 152) || bytes_le64(at + 104) > STATE_INGESTING)
		return -EBADMSG;
	state->applied_index = bytes_le64(at + 8);
	state->position = bytes_le64(at + 16);
	state->created = (int64_t)bytes_le64(at + 24);
	state->hash = bytes_le64(at + 32);
	state->events = bytes_le64(at + 40);
	state->last_block = bytes_le64(at + 48);
	for (int list = 0; list < TABLES_LISTS; list++)
		state->lists[list] = bytes_le64(at + 56 + 8 * list);
	memcpy(state->greatest_v7, at + 88, UUID_BYTES);
	state->ingesting = bytes_le64(at + 104) == STATE_INGESTING;
	state->last_record = bytes_le64(at + 112);
	state->checkpoint_streams = bytes_le64(at + 120);
	state->superseded = bytes_le64(at + 128);
	state->horizon = bytes_le64(at + 136);
	state->last_event = bytes_le64(at + 144);
	return 0;
}

void tables_identity_encode(const struct store_identity *identity, struct buffer *into)
{
	uint8_t *at = buffer_reserve(into, IDENTITY_BYTES);

	memcpy(at, IDENTITY_MAGIC, 8);
	memcpy(at + 8, identity->cluster_id, CLUSTER_ID_BYTES);
	bytes_set_le64(at + 24, identity->node_id);
	bytes_set_le64(at + 32, checksum64(at, 32));
	into->size += IDENTITY_BYTES;
}

int tables_identity_decode(struct span value, struct store_identity *identity)
{
	const uint8_t *at = value.data;

	if (value.size != IDENTITY_BYTES || memcmp(at, IDENTITY_MAGIC, 8) != 0 ||
	    bytes_le64(at + 32) != checksum64(at, 32))
		return -EBADMSG;
	memcpy(identity->cluster_id, at + 8, CLUSTER_ID_BYTES);
	identity->node_id = bytes_le64(at + 24);
	return 0;
}

/* ---- rows and chunks ---- */

static uint32_t checksum_of(struct span key, struct span value)
{
	return (uint32_t)checksum64_seeded(value.data, value.size, checksum64(key.data, key.size));
}

static void seal(struct span key, struct buffer *value, size_t start)
{
	struct span content = span_of(value->data + start, value->size - start);
	uint32_t checksum = checksum_of(key, content);

	bytes_set_le32(buffer_reserve(value, ROW_CHECKSUM_BYTES), checksum);
	value->size += ROW_CHECKSUM_BYTES;
}

static int unseal(struct span key, struct span value, struct span *content)
{
	if (value.size < ROW_CHECKSUM_BYTES)
		return -EBADMSG;
	struct span rest = span_of(value.data, value.size - ROW_CHECKSUM_BYTES);

	if (bytes_le32(rest.data + rest.size) != checksum_of(key, rest))
		return -EBADMSG;
	*content = rest;
	return 0;
}

void tables_row_encode(struct span key, const struct tables_row *row, struct buffer *into)
{
	size_t start = into->size, size = 1;
	uint8_t *at = buffer_reserve(into, ROW_HEAD_BYTES_MAX);

	ASSERT(row->number >= 1 && row->chunk.size <= POSTING_OPEN_BYTES);
	at[0] = (uint8_t)((unsigned)row->facts.state | (row->name.size > 0 ? ROW_NAME_FLAG : 0u) |
			  (row->facts.kept_from > 0 ? ROW_KEPT_FLAG : 0u) |
			  (row->facts.begun_at > 0 ? ROW_BEGUN_FLAG : 0u));
	size += varint_write(at + size, row->number);
	size += varint_write(at + size, row->facts.version);
	size += varint_write(at + size, row->facts.first_version);
	bytes_set_le64(at + size, (uint64_t)row->facts.created);
	bytes_set_le64(at + size + 8, (uint64_t)row->facts.updated);
	size += 16;
	if (row->facts.state == STREAM_DELETED) {
		bytes_set_le64(at + size, (uint64_t)row->facts.undelete_until);
		size += 8;
	}
	if (row->facts.kept_from > 0)
		size += varint_write(at + size, row->facts.kept_from);
	if (row->facts.begun_at > 0)
		size += varint_write(at + size, row->facts.begun_at);
	if (row->name.size > 0)
		size += varint_write(at + size, row->name.size);
	into->size += size;
	buffer_append_span(into, row->name);
	buffer_append_span(into, row->chunk);
	seal(key, into, start);
}

static bool read_facts(struct span *rest, struct tables_row *row)
{
	struct stream_facts *facts = &row->facts;
	size_t times = facts->state == STREAM_DELETED ? 24 : 16;

	if (!varint_read(rest, &row->number) || !varint_read(rest, &facts->version) ||
	    !varint_read(rest, &facts->first_version) || rest->size < times)
		return false;
	facts->created = (int64_t)bytes_le64(rest->data);
	facts->updated = (int64_t)bytes_le64(rest->data + 8);
	facts->undelete_until = times == 24 ? (int64_t)bytes_le64(rest->data + 16) : 0;
	*rest = span_of(rest->data + times, rest->size - times);
	return true;
}

/* Reads a number that is stored, and has its flag set, only if it is not zero. */
static bool read_flagged(struct span *rest, unsigned flag, uint64_t *number)
{
	*number = 0;
	return flag == 0 || (varint_read(rest, number) && *number > 0);
}

int tables_row_decode(struct span key, struct span value, struct tables_row *row)
{
	struct span rest;
	uint64_t name_bytes = 0;

	if (unseal(key, value, &rest) != 0 || rest.size < 1)
		return -EBADMSG;
	unsigned flags = rest.data[0], state = flags & ~(unsigned)ROW_FLAGS;
	rest = span_of(rest.data + 1, rest.size - 1);
	row->facts.state = state;
	if (state > STREAM_TOMBSTONED || !read_facts(&rest, row) || row->number == 0)
		return -EBADMSG;
	if (!read_flagged(&rest, flags & ROW_KEPT_FLAG, &row->facts.kept_from) ||
	    !read_flagged(&rest, flags & ROW_BEGUN_FLAG, &row->facts.begun_at) ||
	    !read_flagged(&rest, flags & ROW_NAME_FLAG, &name_bytes))
		return -EBADMSG;
	if (name_bytes > rest.size || rest.size - name_bytes > POSTING_OPEN_BYTES)
		return -EBADMSG;
	row->name = span_of(rest.data, name_bytes);
	row->chunk = span_of(rest.data + name_bytes, rest.size - name_bytes);
	return 0;
}

static uint64_t seal_id(struct span id, uint64_t position)
{
	uint64_t checksum = checksum64_seeded(id.data, id.size, position) << ID_POSITION_BITS;

	return checksum | ID_CHECKED | position;
}

/* A position that leaves no room for a checksum would take 2^44 records, so no store gets there. */
void tables_id_encode(const uint8_t id[UUID_BYTES], uint64_t position, uint8_t value[8])
{
	bool has_room = position <= ID_POSITION_MASK;

	bytes_set_le64(value, has_room ? seal_id(span_of(id, UUID_BYTES), position) : position);
}

int tables_id_decode(struct span key, struct span value, uint64_t *position)
{
	if (value.size != 8 || key.size != UUID_BYTES)
		return -EBADMSG;
	uint64_t stored = bytes_le64(value.data), masked = stored & ID_POSITION_MASK;
	bool has_room = (stored & ID_CHECKED) != 0;

	if (has_room ? stored != seal_id(key, masked) : stored <= ID_POSITION_MASK)
		return -EBADMSG;
	*position = has_room ? masked : stored;
	return 0;
}

void tables_chunk_seal(struct span key, struct buffer *chunk)
{
	ASSERT(chunk->size >= 1 && chunk->size <= POSTING_CLOSED_BYTES);
	seal(key, chunk, 0);
}

int tables_chunk_open(struct span key, struct span value, struct span *chunk)
{
	return unseal(key, value, chunk);
}

/* ---- lookups ---- */

int tables_damage(struct kv *kv, struct error *error, const char *format, ...)
{
	char what[ERROR_MESSAGE_BYTES / 2];
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(what, sizeof what, format, arguments);
	va_end(arguments);
	kv->is_corrupt = true;
	return error_set(error, -EBADMSG,
			 "store %s is corrupt (%s); replace this node with a new one that has an "
			 "empty data directory",
			 kv->name, what);
}

/*
 * The level has a key of its own, so the state stays as the first release wrote it. When a later
 * version has used the store, that release can still read the state and say what the matter is.
 */
static int put_number(struct kv_txn *txn, const char *key, uint64_t number, struct error *error)
{
	uint8_t value[NUMBER_BYTES];

	bytes_set_le64(value, number);
	bytes_set_le64(value + 8, checksum64(value, 8));
	return kv_put(txn, KV_META, span_of_string(key), span_of(value, sizeof value), false,
		      error);
}

static int put_hand(struct kv_txn *txn, const struct tables_state *state, struct error *error)
{
	uint8_t value[WAITING_BYTES];

	bytes_set_le64(value, state->hand.round);
	bytes_set_le64(value + 8, state->hand.key);
	bytes_set_le64(value + 16, state->waiting);
	bytes_set_le64(value + 24, checksum64(value, 24));
	return kv_put(txn, KV_META, span_of_string(WAITING_KEY), span_of(value, sizeof value),
		      false, error);
}

/*
 * The number of hidden positions is there from its level on, so that a lost page of them is noticed. While records are
 * ingested, some may be hidden before the level is known, and come back.
 */
static int put_numbers(struct kv_txn *txn, const struct tables_state *state, struct error *error)
{
	int rc = 0;

	if (state->level > LEVEL_FIRST)
		rc = put_number(txn, LEVEL_KEY, state->level, error);
	if (rc == 0 && (state->level >= LEVEL_LIFE || state->hidden > 0))
		rc = put_number(txn, HIDDEN_KEY, state->hidden, error);
	else if (rc == 0 && state->ingesting)
		rc = kv_delete(txn, KV_META, span_of_string(HIDDEN_KEY), error);
	if (rc == -ENOENT)
		rc = 0;
	if (rc == 0 && state->erased > 0)
		rc = put_number(txn, ERASED_KEY, state->erased, error);
	if (rc == 0 && state->scrubbed > 0)
		rc = put_number(txn, SCRUBBED_KEY, state->scrubbed, error);
	if (rc == 0 && state->scrubbed > 0)
		rc = put_number(txn, SWEPT_KEY, state->scrubbed, error);
	if (rc == 0 && state->packed > 0)
		rc = put_number(txn, PACKED_KEY, state->packed, error);
	if (rc == 0 && state->loose > 0)
		rc = put_number(txn, LOOSE_KEY, state->loose, error);
	if (rc == 0 && state->hand.round > 0)
		rc = put_hand(txn, state, error);
	return rc;
}

int tables_put_state(struct kv_txn *txn, const struct tables_state *state, struct error *error)
{
	struct buffer value;

	buffer_init(&value);
	tables_state_encode(state, &value);
	int rc = kv_put(txn, KV_META, span_of_string(STATE_KEY), buffer_span(&value), false, error);
	buffer_close(&value);
	return rc == 0 ? put_numbers(txn, state, error) : rc;
}

int tables_clear_loose(struct kv_txn *txn, struct tables_state *state, struct error *error)
{
	int rc = kv_delete(txn, KV_META, span_of_string(LOOSE_KEY), error);

	state->loose = 0;
	return rc == -ENOENT ? 0 : rc;
}

static int put_identity(struct kv_txn *txn, void *arg, struct error *error)
{
	const struct store_identity *identity = arg;
	struct buffer value;

	buffer_init(&value);
	tables_identity_encode(identity, &value);
	int rc = kv_put(txn, KV_META, span_of_string(IDENTITY_KEY), buffer_span(&value), false,
			error);
	buffer_close(&value);
	return rc;
}

int tables_write_identity(struct kv *kv, const struct store_identity *identity, struct error *error)
{
	struct store_identity copy = *identity;

	return kv_write(kv, put_identity, &copy, error);
}

static int adopt(struct kv_txn *txn, void *identity, struct error *error)
{
	int rc = kv_delete(txn, KV_META, span_of_string(SCRUBBED_KEY), error);

	if (rc == 0 || rc == -ENOENT)
		rc = kv_delete(txn, KV_META, span_of_string(SWEPT_KEY), error);
	return rc == 0 || rc == -ENOENT ? put_identity(txn, identity, error) : rc;
}

int tables_adopt(struct kv *kv, const struct store_identity *identity, struct error *error)
{
	struct store_identity copy = *identity;

	return kv_write(kv, adopt, &copy, error);
}

static bool is_whole(enum kv_table table, const struct kv_pair *pair)
{
	struct span content;
	uint64_t position;

	if (pair->key.size == 0)
		return true;
	if (table == KV_META)
		return tables_is_hidden_key(pair->key) || tables_is_waiting_key(pair->key) ||
		       is_numbered_key(pair->key, FILTER_KEY) ||
		       span_equal_string(pair->key, WAITING_KEY) ||
		       span_equal_string(pair->key, HIDDEN_KEY) ||
		       span_equal_string(pair->key, ERASED_KEY) ||
		       span_equal_string(pair->key, SCRUBBED_KEY) ||
		       span_equal_string(pair->key, SWEPT_KEY) ||
		       span_equal_string(pair->key, PACKED_KEY) ||
		       span_equal_string(pair->key, LOOSE_KEY) ||
		       span_equal_string(pair->key, STATE_KEY) ||
		       span_equal_string(pair->key, LEVEL_KEY) ||
		       span_equal_string(pair->key, IDENTITY_KEY);
	return table == KV_EVENT_ID ? tables_id_decode(pair->key, pair->value, &position) == 0
				    : unseal(pair->key, pair->value, &content) == 0;
}

/*
 * A key was not found. -ENOENT: its neighbours show that it was never there (tables.h). -EBADMSG:
 * they are damaged.
 */
static int check_absent(struct kv_txn *txn, enum kv_table table, struct span key,
			const struct kv_around *around, struct error *error)
{
	const struct kv_pair *before = &around->before, *after = &around->after;
	bool in_order = (before->key.size == 0 || span_compare(before->key, key) < 0) &&
			(after->key.size == 0 || span_compare(after->key, key) > 0);

	if (in_order && is_whole(table, before) && is_whole(table, after))
		return -ENOENT;
	return tables_damage(txn->kv, error, "table %s, near a key that was not found",
			     kv_table_name(table));
}

static int confirm_absent(struct kv_txn *txn, enum kv_table table, struct span key,
			  struct error *error)
{
	struct kv_around around;
	int rc = kv_find_around(txn, table, key, &around, error);

	return rc == 0 ? check_absent(txn, table, key, &around, error) : rc;
}

static int get_meta(struct kv_txn *txn, const char *name, struct span *value, struct error *error)
{
	int rc = kv_get(txn, KV_META, span_of_string(name), value, error);

	return rc == -ENOENT ? confirm_absent(txn, KV_META, span_of_string(name), error) : rc;
}

static int get_number(struct kv_txn *txn, const char *key, uint64_t *number, struct error *error)
{
	struct span value;
	int rc = get_meta(txn, key, &value, error);

	if (rc != 0)
		return rc;
	if (value.size != NUMBER_BYTES || bytes_le64(value.data + 8) != checksum64(value.data, 8))
		return tables_damage(txn->kv, error, "the value '%s' in table meta", key);
	*number = bytes_le64(value.data);
	return 0;
}

static int get_hand(struct kv_txn *txn, struct tables_state *state, struct error *error)
{
	struct span value;

	state->hand = (struct waiting_hand){0};
	state->waiting = 0;
	int rc = get_meta(txn, WAITING_KEY, &value, error);
	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	if (value.size != WAITING_BYTES ||
	    bytes_le64(value.data + 24) != checksum64(value.data, 24))
		return tables_damage(txn->kv, error, "the count of staged event IDs in table meta");
	state->hand.round = bytes_le64(value.data);
	state->hand.key = bytes_le64(value.data + 8);
	state->waiting = bytes_le64(value.data + 16);
	return 0;
}

static int get_numbers(struct kv_txn *txn, struct tables_state *state, struct error *error)
{
	uint64_t level = LEVEL_FIRST;
	int rc = get_number(txn, LEVEL_KEY, &level, error);

	if (rc != 0 && rc != -ENOENT)
		return rc;
	if (level > LEVEL_HIGHEST)
		return error_set(error, -ENOTSUP,
				 "store %s has feature level %llu, but this version supports only "
				 "up to %u; upgrade this node",
				 txn->kv->name, (unsigned long long)level, LEVEL_HIGHEST);
	state->level = level_of(level);
	state->hidden = 0;
	rc = get_number(txn, HIDDEN_KEY, &state->hidden, error);
	if (rc == -ENOENT && state->level >= LEVEL_LIFE)
		return tables_damage(txn->kv, error,
				     "the count of logically deleted records in table meta");
	state->erased = 0;
	if (rc == 0 || rc == -ENOENT)
		rc = get_number(txn, ERASED_KEY, &state->erased, error);
	state->scrubbed = 0;
	if (rc == 0) /* nothing was erased, or that is known */
		rc = get_number(txn, SWEPT_KEY, &state->scrubbed, error);
	state->packed = 0;
	if (rc == 0 || rc == -ENOENT)
		rc = get_number(txn, PACKED_KEY, &state->packed, error);
	state->loose = 0;
	if (rc == 0 || rc == -ENOENT)
		rc = get_number(txn, LOOSE_KEY, &state->loose, error);
	return rc == 0 || rc == -ENOENT ? get_hand(txn, state, error) : rc;
}

int tables_get_state(struct kv_txn *txn, struct tables_state *state, struct error *error)
{
	struct span value;
	int rc = get_meta(txn, STATE_KEY, &value, error);

	if (rc == 0 && tables_state_decode(value, state) != 0)
		rc = tables_damage(txn->kv, error, "the database state in table meta");
	return rc == 0 ? get_numbers(txn, state, error) : rc;
}

int tables_get_identity(struct kv_txn *txn, struct store_identity *identity, struct error *error)
{
	struct span value;
	int rc = get_meta(txn, IDENTITY_KEY, &value, error);

	if (rc == 0 && tables_identity_decode(value, identity) != 0)
		rc = tables_damage(txn->kv, error, "the store's identity in table meta");
	return rc;
}

int tables_get_row(struct kv_txn *txn, enum tables_list list, struct span name,
		   struct tables_key *key, struct tables_row *row, struct error *error)
{
	bool is_long = name.size > TABLES_NAME_BYTES_MAX;

	for (uint32_t probe = 0;; probe++) {
		struct tables_row found = {
			0}; /* may be the row of another long name with the same key */
		struct span value;

		tables_name_key(name, probe, key);
		int rc = kv_get(txn, tables_of_names(list), tables_key_span(key), &value, error);
		if (rc == -ENOENT)
			return confirm_absent(txn, tables_of_names(list), tables_key_span(key),
					      error);
		if (rc != 0)
			return rc;
		if (tables_row_decode(tables_key_span(key), value, &found) != 0)
			return tables_damage(txn->kv, error, "table %s, the row of %.*s",
					     kv_table_name(tables_of_names(list)),
					     (int)(name.size < 100 ? name.size : 100),
					     (const char *)name.data);
		if (!is_long || span_equal(found.name, name)) {
			*row = found;
			return 0;
		}
	}
}

int tables_get_id(struct kv_txn *txn, const uint8_t id[UUID_BYTES], uint64_t *position,
		  struct error *error)
{
	struct span key = span_of(id, UUID_BYTES);
	struct kv_around around;
	int rc = kv_find_around(txn, KV_EVENT_ID, key, &around, error);

	if (rc != 0)
		return rc;
	if (!span_equal(around.after.key, key))
		return check_absent(txn, KV_EVENT_ID, key, &around, error);
	if (tables_id_decode(key, around.after.value, position) != 0)
		return tables_damage(txn->kv, error, "a row in the 'event_id' table");
	return 0;
}
