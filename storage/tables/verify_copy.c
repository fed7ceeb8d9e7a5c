/*
 * Verifies a copy of a database in one pass, in which records and index entries arrive in any order.
 *
 * Checksums find corrupt values. But a file that was copied while its node was writing can mix intact pages of different
 * transactions. So each record adds hashes of the entries that it requires to a balance per table, and each entry subtracts its
 * own. Likewise, a block or chunk adds its start and subtracts its end, which cancel if the sequence has no gap or overlap.
 * Every balance must end at zero. Unlike verify.c, this needs no lookup per record and no memory per name.
 */
#include "storage/tables/verify_inside.h"

#include "base/checksum.h"
#include "base/memory.h"
#include "base/text.h"
#include "storage/format/packed_block.h"
#include "storage/format/system_record.h"
#include "storage/tables/hidden_pages.h"
#include "storage/tables/lmdb_file.h"
#include "storage/tables/waiting_rows.h"

#include <errno.h>

struct time_entry {
	uint64_t position; /* 0 if the run has no record */
	int64_t created;
};

struct copy_check {
	struct lmdb_file file;
	struct verify known; /* only the state, and the sets that load_sets() reads */
	uint64_t balances[KV_TABLE_COUNT];
	struct time_entry *times; /* the first record in each run of positions */
	struct block_builder decoded;
};

static uint64_t hash_of(struct span bytes, uint64_t number)
{
	return checksum64_seeded(bytes.data, bytes.size, number);
}

static uint64_t hash_of_two(uint64_t first, uint64_t second)
{
	const uint64_t both[] = {first, second};

	return checksum64(both, sizeof both);
}

/* Returns 0 for an entry that garbage collection may or may not have removed. */
static uint64_t list_entry(const struct copy_check *check, enum tables_list list, uint64_t position)
{
	if ((list != TABLES_STREAMS && is_hidden(&check->known.hidden, position)) ||
	    (list == TABLES_TAGS && is_hidden(&check->known.untagged, position)))
		return 0;
	return hash_of_two(list, position);
}

static uint64_t id_entry(const struct copy_check *check, const uint8_t *id, uint64_t position)
{
	return is_hidden(&check->known.hidden, position)
		       ? 0
		       : hash_of(span_of(id, UUID_BYTES), position);
}

/* ---- records ---- */

static uint64_t count_distinct_tags(const struct record *record)
{
	uint64_t count = 0;

	for (uint32_t i = 0; i < record->tag_count; i++) {
		uint32_t first = 0;

		while (first < i && !span_equal(record->tags[first], record->tags[i]))
			first++;
		count += first == i;
	}
	return count;
}

static void add_record(struct copy_check *check, const struct record *record)
{
	const uint64_t position = record->position;
	struct time_entry *time = &check->times[tables_time_run(position)];

	if (time->position == 0 || position < time->position)
		*time = (struct time_entry){position, record->created};
	check->balances[KV_STREAM] += list_entry(check, TABLES_STREAMS, position);
	if (system_is_checkpoint_stream(record->stream))
		return;
	check->balances[KV_EVENT_ID] += id_entry(check, record->id, position);
	if (record->stream.data[0] == '$')
		return;
	if (text_category(record->stream).size > 0)
		check->balances[KV_CATEGORY] += list_entry(check, TABLES_CATEGORIES, position);
	check->balances[KV_TYPE] += list_entry(check, TABLES_TYPES, position);
	check->balances[KV_TAG] +=
		count_distinct_tags(record) * list_entry(check, TABLES_TAGS, position);
}

static bool is_in_filter(const struct copy_check *check, const struct record *record)
{
	return uuid_is_v7(record->id) || system_is_checkpoint_stream(record->stream) ||
	       is_hidden(&check->known.hidden, record->position) ||
	       !id_filter_lacks(&check->known.filter, record->id);
}

static bool check_records(struct copy_check *check, const struct block *block)
{
	uint64_t position = block->first_position, hash;

	for (uint32_t i = 0; i < block->count; i++) {
		struct block_entry entry;
		struct record record;
		struct span bytes;

		if (position == 0 || position > check->known.state.position ||
		    !block_holds(block, position) || block_find(block, position, &entry) != 0 ||
		    entry.index != i || entry.first != position)
			return false;
		position = entry.last + 1;
		if (entry.is_hole)
			continue;
		if (block_record(block, i, &bytes, &hash) != 0 ||
		    record_parse(bytes, &record) != 0 || record.position != entry.first ||
		    !is_in_filter(check, &record))
			return false;
		add_record(check, &record);
	}
	check->balances[KV_BLOCK] +=
		hash_of_two(block->first_position, block->hash_before) -
		hash_of_two(position, block_hash_after(block, block->count - 1));
	return true;
}

static bool check_block(struct copy_check *check, const struct kv_pair *pair)
{
	const uint64_t key = pair->key.size == 8 ? bytes_be64(pair->key.data) : 0;
	struct packed_block packed;
	struct block block;
	struct frame frame;

	/* An unfinished flush leaves plain blocks after the last one (flush_blocks.h). */
	if (packed_block_open(pair->value, &packed) != 0)
		return block_open(pair->value, &block) == 0 && block.first_position == key &&
		       (key > check->known.state.last_block || check_records(check, &block));
	for (uint32_t i = 0; i < packed.count; i++) {
		packed_block_frame(&packed, i, &frame);
		if (frame_decode(&frame, &check->decoded) != 0)
			return false;
		block_builder_view(&check->decoded, &block);
		if (!check_records(check, &block))
			return false;
	}
	return packed.first_position == key;
}

/* ---- indexes ---- */

static void subtract_positions(struct copy_check *check, enum tables_list list,
			       const uint64_t *positions, uint32_t count)
{
	uint64_t *balance = &check->balances[tables_of_names(list)];

	for (uint32_t i = 0; i < count; i++)
		*balance -= list_entry(check, list, positions[i]);
}

static bool check_row(struct copy_check *check, enum tables_list list, const struct kv_pair *pair)
{
	uint64_t positions[POSTING_COUNT_MAX];
	struct tables_row row = {0};
	uint32_t count;

	if (tables_row_decode(pair->key, pair->value, &row) != 0 ||
	    row.number > check->known.state.lists[list] ||
	    posting_unpack(row.chunk, positions, &count) != 0)
		return false;
	const uint64_t first_open = row.facts.version + 1 - count;

	subtract_positions(check, list, positions, count);
	check->balances[tables_of_chunks(list)] -=
		hash_of_two(row.number, row.facts.first_version) -
		hash_of_two(row.number, first_open);
	if (list != TABLES_STREAMS || system_is_checkpoint_stream(pair->key))
		return true;
	/* A deletion or truncation changes the row, but none of its positions. */
	for (uint32_t i = 0; i < count; i++)
		if (is_hidden(&check->known.hidden, positions[i]) !=
		    (first_open + i < stream_first_visible(&row.facts)))
			return false;
	return true;
}

static bool check_chunk(struct copy_check *check, enum tables_list list, const struct kv_pair *pair)
{
	uint64_t positions[POSTING_COUNT_MAX];
	struct span chunk;
	uint32_t count;

	if (pair->key.size != 16 || tables_chunk_open(pair->key, pair->value, &chunk) != 0 ||
	    posting_unpack(chunk, positions, &count) != 0)
		return false;
	const uint64_t number = bytes_be64(pair->key.data), first = bytes_be64(pair->key.data + 8);

	if (number * TABLES_LISTS + list == check->known.state.loose)
		return true; /* garbage collection is building or deleting this list */
	subtract_positions(check, list, positions, count);
	check->balances[tables_of_chunks(list)] +=
		hash_of_two(number, first) - hash_of_two(number, first + count);
	return true;
}

static bool check_pair(void *arg, enum kv_table table, const struct kv_pair *pair)
{
	struct copy_check *check = arg;
	uint64_t position;

	if (table == KV_BLOCK)
		return check_block(check, pair);
	if (table == KV_TIME) {
		check->balances[table] -= hash_of(pair->key, pair->value.size);
		return true;
	}
	if (table == KV_EVENT_ID) {
		if (tables_id_decode(pair->key, pair->value, &position) != 0)
			return false;
		check->balances[table] -= id_entry(check, pair->key.data, position);
		return true;
	}
	for (enum tables_list list = 0; list < TABLES_LISTS; list++) {
		if (table == tables_of_names(list))
			return check_row(check, list, pair);
		if (table == tables_of_chunks(list))
			return check_chunk(check, list, pair);
	}
	return true; /* the values in `meta` were checked when they were loaded */
}

static void subtract_staged_ids(struct copy_check *check, const struct waiting_run *run)
{
	uint8_t id[UUID_BYTES];

	for (uint32_t i = run->next; i < run->count; i++) {
		bytes_set_be64(id, run->ids[i].high);
		bytes_set_be64(id + 8, run->ids[i].low);
		check->balances[KV_EVENT_ID] -= id_entry(check, id, run->ids[i].position);
	}
}

/* ---- the whole file ---- */

static int check_balances(struct copy_check *check, uint64_t runs, struct error *error)
{
	const struct tables_state *state = &check->known.state;
	struct tables_key key;

	check->balances[KV_BLOCK] -=
		hash_of_two(1, 0) - hash_of_two(state->position + 1, state->hash);
	for (uint32_t i = 0; i < check->known.waiting.run_count; i++)
		subtract_staged_ids(check, &check->known.waiting.runs[i]);
	for (uint64_t run = 0; run < runs; run++) {
		tables_time_key(check->times[run].created, check->times[run].position, &key);
		if (check->times[run].position != 0)
			check->balances[KV_TIME] += hash_of(tables_key_span(&key), 0);
	}
	for (enum kv_table table = 0; table < KV_TABLE_COUNT; table++)
		if (check->balances[table] != 0)
			return error_set(error, -EBADMSG,
					 "the table '%s' does not match the other tables",
					 kv_table_name(table));
	return 0;
}

/* The usual message about corruption advises replacing the node, which does not apply to a copy. */
static int reword(int rc, struct error *error)
{
	return rc == -EBADMSG ? error_set(error, rc, "the table 'meta' is invalid") : rc;
}

static int load_sets(struct verify *known, struct error *error)
{
	int rc = hidden_read(known->txn, &known->hidden, error);

	if (rc == 0 && hidden_count(&known->hidden) != known->state.hidden)
		rc = -EBADMSG;
	if (rc == 0)
		rc = waiting_rows_read(known->txn, &known->state, &known->waiting, error);
	if (rc == 0)
		rc = id_filter_load(&known->filter, known->txn, &known->state, error);
	return rc == 0 ? verify_load_untagged(known) : reword(rc, error);
}

static int open_copy(struct lmdb_file *file, const char *path, struct copy_summary *summary,
		     struct error *error)
{
	int rc = lmdb_file_open(file, path, error);

	*summary = (struct copy_summary){0};
	if (rc != 0)
		return rc;
	rc = tables_get_identity(&file->txn, &summary->identity, error);
	if (rc == 0 || rc == -ENOENT)
		rc = tables_get_state(&file->txn, &summary->state, error);
	return rc == -ENOENT ? 0 : reword(rc, error);
}

int verify_summarize_copy(const char *path, struct copy_summary *summary, struct error *error)
{
	struct lmdb_file file;
	int rc = open_copy(&file, path, summary, error);

	lmdb_file_close(&file);
	return rc;
}

static void report_progress(void *arg, uint64_t bytes, uint64_t total_bytes)
{
	const struct verify_options *options = ((struct copy_check *)arg)->known.options;

	if (options->progress != NULL)
		options->progress(options->arg, bytes, total_bytes);
}

int verify_copy(const char *path, const struct verify_options *options,
		struct copy_summary *summary, struct error *error)
{
	struct copy_check check = {
		.known = {.txn = &check.file.txn, .options = options, .error = error}};
	int rc = open_copy(&check.file, path, summary, error);
	const uint64_t runs = summary->state.position / TABLES_TIME_STEP + 1;

	check.known.state = summary->state;
	check.times = memory_zeroed(runs, sizeof *check.times);
	block_builder_init(&check.decoded);
	if (rc == 0)
		rc = load_sets(&check.known, error);
	if (rc == 0)
		rc = lmdb_file_sweep(&check.file,
				     &(struct lmdb_visitor){check_pair, report_progress, &check},
				     error);
	if (rc == 0)
		rc = check_balances(&check, runs, error);
	block_builder_close(&check.decoded);
	memory_free(check.times);
	id_filter_close(&check.known.filter);
	hidden_close(&check.known.hidden);
	hidden_close(&check.known.untagged);
	waiting_ids_free(&check.known.waiting, &(struct waiting_ids){.run_count = 0});
	lmdb_file_close(&check.file);
	return rc;
}
