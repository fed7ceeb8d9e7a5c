/*
 * The last transaction of a flush: ids, lists, times and the state. flush_blocks.c writes the
 * records. All that the generation adds to a table is gathered first and put in the order of its
 * keys, so that each page is written once.
 */
#include "storage/flush/flush.h"

#include "base/assert.h"
#include "base/memory.h"
#include "storage/format/system_record.h"
#include "storage/tables/chunks.h"
#include "storage/tables/hidden_pages.h"

#include <errno.h>
#include <stdlib.h>

/* The pages of this many rows are loaded at a time, so that they are still cached when the transaction needs them. */
#define WARMED_ROWS 8192u

struct flush {
	struct kv_txn *txn;
	const struct tail_generation *generation;
	struct tables_state *state;
	struct error *error;
	struct flush_blocks *blocks;
	uint64_t last_record; /* position of the last record before the generation; 0: none */
};

struct attempt {
	const struct tail_generation *generation;
	const struct tables_state *stored;
	struct flush_blocks *blocks;
	struct tables_state result;
};

/* ---- lists ---- */

struct closed_chunk {
	uint64_t number, ordinal;
	size_t offset, size; /* of the chunk in chunk_bytes */
};

/* The lists of one kind, on their way to the tables. */
struct listing {
	enum tables_list kind;
	struct buffer chunks; /* struct closed_chunk */
	struct buffer chunk_bytes;
	struct buffer positions; /* uint64_t: of one list */
	struct buffer open, row; /* of one list */
};

static void listing_close(struct listing *listing)
{
	buffer_close(&listing->chunks);
	buffer_close(&listing->chunk_bytes);
	buffer_close(&listing->positions);
	buffer_close(&listing->open);
	buffer_close(&listing->row);
}

struct name_order {
	struct span name;
	uint32_t list;
};

static int compare_names(const void *a, const void *b)
{
	const struct name_order *left = a, *right = b;

	return span_compare(left->name, right->name);
}

/*
 * Sort the lists by name, which is the order of their keys. Only names too long for a key may come
 * in another order.
 */
static struct name_order *order_names(const struct map *names)
{
	struct name_order *order = memory_alloc(names->count * sizeof order[0]);

	for (uint32_t i = 0; i < names->count; i++)
		order[i] =
			(struct name_order){.name = map_key(names, &names->entries[i]), .list = i};
	qsort(order, names->count, sizeof order[0], compare_names);
	return order;
}

static uint64_t records_in(const struct stream_facts *facts)
{
	return facts->first_version == 0 ? 0 : facts->version - facts->first_version + 1;
}

/*
 * Versions of a stream jump where another node had removed records before this one pulled them, and to where its history
 * begins. The ordinals of a list have no gaps, so the records listed before the jump get higher ordinals, and all chunks are
 * cut again. Nobody looks for these records by their versions any more: they are superseded or hidden.
 */
static int jump(struct flush *flush, struct listing *listing, const struct tail_list *list,
		const struct name_order *which, struct tables_row *row, uint32_t open_count)
{
	struct stream_facts *facts = &row->facts;
	uint64_t next = flush->generation->streams[which->list].facts.version - list->count;
	struct chunks_taken taken = {.kind = TABLES_STREAMS,
				     .number = row->number,
				     .ordinal = facts->first_version,
				     .end = facts->version - open_count + 1,
				     .after = &listing->positions};

	ASSERT(next > facts->version);
	if (records_in(facts) > open_count) {
		int rc = chunks_take(flush->txn, &taken, UINT64_MAX, flush->error);

		if (rc != 0)
			return rc;
	}
	if (facts->first_version > 0)
		facts->first_version += next - facts->version;
	facts->version = next;
	return 0;
}

static bool jumps(const struct flush *flush, enum tables_list kind, const struct tail_list *list,
		  const struct name_order *which, const struct tables_row *row)
{
	bool may_jump = row->facts.version == 0 || flush->state->horizon > 0 ||
			system_is_checkpoint_stream(which->name);

	return kind == TABLES_STREAMS && may_jump &&
	       flush->generation->streams[which->list].facts.version >
		       row->facts.version + list->count;
}

/*
 * Gather the positions of the row's open chunk and the new ones. When ordinals jump, the positions
 * of the closed chunks come first. *ordinal: that of the first position gathered.
 */
static int join_positions(struct flush *flush, struct listing *listing,
			  const struct name_order *which, struct tables_row *row, uint64_t *ordinal)
{
	const struct tail_list *list = tail_list(flush->generation, listing->kind, which->list);
	const uint32_t *places = tail_places(list);
	struct buffer *positions = &listing->positions;
	uint64_t open[POSTING_COUNT_MAX];
	uint32_t count = 0;
	int rc = 0;

	buffer_clear(positions);
	if (posting_unpack(row->chunk, open, &count) != 0 || count > row->facts.version ||
	    (count > 0 && list->count > 0 &&
	     open[count - 1] >= tail_position(flush->generation, places[0])))
		return tables_damage(flush->txn->kv, flush->error, "an open chunk of table %s",
				     kv_table_name(tables_of_names(listing->kind)));
	if (jumps(flush, listing->kind, list, which, row))
		rc = jump(flush, listing, list, which, row, count);
	if (rc != 0)
		return rc;
	*ordinal = row->facts.version - positions->size / sizeof open[0] - count + 1;
	buffer_append(positions, open, count * sizeof open[0]);
	uint64_t *joined =
		(uint64_t *)(void *)buffer_reserve(positions, list->count * sizeof joined[0]);
	for (uint32_t i = 0; i < list->count; i++)
		joined[i] = tail_position(flush->generation, places[i]);
	positions->size += list->count * sizeof joined[0];
	return 0;
}

static void cut_chunks(struct listing *listing, const struct tables_row *row, uint64_t ordinal)
{
	const uint64_t *positions = (const uint64_t *)(const void *)listing->positions.data;
	size_t count = listing->positions.size / sizeof positions[0];

	for (;;) {
		buffer_clear(&listing->open);
		if (posting_pack(positions, count, POSTING_OPEN_BYTES, &listing->open) == count)
			return;
		struct closed_chunk chunk = {.number = row->number, .ordinal = ordinal};
		chunk.offset = listing->chunk_bytes.size;
		size_t packed =
			posting_pack(positions, count, POSTING_CLOSED_BYTES, &listing->chunk_bytes);
		chunk.size = listing->chunk_bytes.size - chunk.offset;
		buffer_append(&listing->chunks, &chunk, sizeof chunk);
		positions += packed;
		count -= packed;
		ordinal += packed;
	}
}

static int64_t created_at(const struct flush *flush, uint32_t place)
{
	return record_created(flush->generation->records[place].bytes);
}

/*
 * What the tail says of the first record of the list may be wrong: too low after a collection, too high for a checkpoint's stream
 * whose versions jumped while records were ingested (tables.h). `before`: the facts of the row.
 */
static void advance_first(struct flush *flush, const struct name_order *which,
			  const struct tail_list *list, const struct stream_facts *before,
			  struct stream_facts *facts)
{
	bool is_first = records_in(before) == 0;

	facts->first_version = is_first ? facts->version - list->count + 1 : before->first_version;
	if (!is_first)
		facts->created = before->created;
	else if (list->count > 0)
		facts->created = created_at(flush, tail_places(list)[0]);
	if (!system_is_checkpoint_stream(which->name))
		return;
	flush->state->checkpoint_streams += is_first;
	flush->state->superseded += list->count - is_first;
}

/* Work out the facts of the list after this generation. */
static int advance_facts(struct flush *flush, enum tables_list kind, const struct name_order *which,
			 const struct tail_list *list, struct stream_facts *facts)
{
	const uint32_t *places = tail_places(list);
	const struct stream_facts before = *facts;
	uint64_t version = before.version + list->count;

	if (kind == TABLES_STREAMS) {
		*facts = flush->generation->streams[which->list].facts;
		if (facts->version != version)
			return tables_damage(
				flush->txn->kv, flush->error,
				"a row in the 'stream' table has version %llu instead of %llu",
				(unsigned long long)facts->version, (unsigned long long)version);
		advance_first(flush, which, list, &before, facts);
		return 0;
	}
	if (facts->version == 0)
		facts->created = created_at(flush, places[0]);
	facts->updated = created_at(flush, places[list->count - 1]);
	facts->version = version;
	if (facts->first_version == 0) /* else a collection may have taken some off the front */
		facts->first_version = 1;
	facts->state = STREAM_LIVE;
	return 0;
}

static int put_row(struct flush *flush, struct listing *listing, const struct tables_key *key,
		   const struct tables_row *row)
{
	buffer_clear(&listing->row);
	tables_row_encode(tables_key_span(key), row, &listing->row);
	return kv_put(flush->txn, tables_of_names(listing->kind), tables_key_span(key),
		      buffer_span(&listing->row), false, flush->error);
}

static int put_list(struct flush *flush, struct listing *listing, const struct name_order *which)
{
	const struct tail_list *list = tail_list(flush->generation, listing->kind, which->list);
	struct tables_key key;
	struct tables_row row = {0};
	uint64_t ordinal;
	int rc = tables_get_row(flush->txn, listing->kind, which->name, &key, &row, flush->error);

	/* Without a record, all that the stream had was removed where it comes from. */
	if (rc == -ENOENT && list->count == 0 && flush->state->horizon == 0)
		return tables_damage(flush->txn->kv, flush->error,
				     "a row is missing from the 'stream' table");
	if (rc == -ENOENT) {
		row = (struct tables_row){.number = ++flush->state->lists[listing->kind]};
		rc = 0;
	}
	if (rc == 0)
		rc = join_positions(flush, listing, which, &row, &ordinal);
	if (rc != 0)
		return rc;
	cut_chunks(listing, &row, ordinal);
	rc = advance_facts(flush, listing->kind, which, list, &row.facts);
	if (rc != 0)
		return rc;
	row.name = which->name.size > TABLES_NAME_BYTES_MAX ? which->name : span_of(NULL, 0);
	row.chunk = buffer_span(&listing->open);
	return put_row(flush, listing, &key, &row);
}

static int compare_chunks(const void *a, const void *b)
{
	const struct closed_chunk *left = a, *right = b;

	if (left->number != right->number)
		return left->number < right->number ? -1 : 1;
	return (left->ordinal > right->ordinal) - (left->ordinal < right->ordinal);
}

/* The rows or chunks that are put next. */
struct upcoming {
	enum tables_list kind;
	const struct name_order *names; /* NULL: chunks */
	const struct closed_chunk *chunks;
	size_t count;
};

static void collect_keys(struct warm *warm, const void *arg)
{
	const struct upcoming *next = arg;

	for (size_t i = 0; i < next->count && i < WARMED_ROWS; i++) {
		struct tables_key key;

		if (!warm_picks(warm))
			continue;
		if (next->names != NULL) {
			warm_add_name(warm, next->kind, next->names[i].name);
			continue;
		}
		tables_chunk_key(next->chunks[i].number, next->chunks[i].ordinal, &key);
		warm_add(warm, tables_of_chunks(next->kind), tables_key_span(&key));
	}
}

static void warm_keys(struct flush *flush, struct upcoming next)
{
	warm_run(&flush->blocks->ids.warm, flush->txn->kv, WARM_SCATTERED, collect_keys, &next);
}

static int put_chunks(struct flush *flush, struct listing *listing)
{
	struct closed_chunk *chunks = (struct closed_chunk *)(void *)listing->chunks.data;
	size_t count = listing->chunks.size / sizeof chunks[0];
	struct buffer *value = &listing->row;
	int rc = 0;

	if (count > 0)
		qsort(chunks, count, sizeof chunks[0], compare_chunks);
	for (size_t i = 0; rc == 0 && i < count; i++) {
		struct tables_key key;

		if (i % WARMED_ROWS == 0)
			warm_keys(flush,
				  (struct upcoming){listing->kind, NULL, chunks + i, count - i});
		tables_chunk_key(chunks[i].number, chunks[i].ordinal, &key);
		buffer_clear(value);
		buffer_append(value, listing->chunk_bytes.data + chunks[i].offset, chunks[i].size);
		tables_chunk_seal(tables_key_span(&key), value);
		rc = kv_put(flush->txn, tables_of_chunks(listing->kind), tables_key_span(&key),
			    buffer_span(value), false, flush->error);
	}
	return rc;
}

static int put_lists(struct flush *flush, enum tables_list kind)
{
	const struct map *names = &flush->generation->names[kind].map;
	struct listing listing = {.kind = kind};
	int rc = 0;

	if (names->count == 0)
		return 0;
	struct name_order *order = order_names(names);
	for (uint32_t i = 0; rc == 0 && i < names->count; i++) {
		if (i % WARMED_ROWS == 0)
			warm_keys(flush,
				  (struct upcoming){kind, order + i, NULL, names->count - i});
		rc = put_list(flush, &listing, &order[i]);
	}
	memory_free(order);
	if (rc == 0)
		rc = put_chunks(flush, &listing);
	listing_close(&listing);
	return rc;
}

/* ---- times ---- */

/* Table time lists the first record of each run of positions. */
static int put_times(struct flush *flush)
{
	const struct tail_generation *generation = flush->generation;
	uint64_t listed = flush->last_record;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < generation->count; i++) {
		uint64_t position = tail_position(generation, i);
		struct tables_key key;

		if (listed != 0 && tables_time_run(position) == tables_time_run(listed))
			continue;
		tables_time_key(created_at(flush, i), position, &key);
		rc = kv_put(flush->txn, KV_TIME, tables_key_span(&key), span_of(NULL, 0), true,
			    flush->error);
		listed = position;
	}
	return rc;
}

/* ---- the transaction ---- */

static int put_all(struct flush *flush)
{
	int rc = 0;

	if (flush->generation->next_position > flush->generation->first_position) {
		rc = flush_blocks_put(flush->blocks, flush->txn, flush->error);
		for (int kind = 0; rc == 0 && kind < TABLES_LISTS; kind++)
			rc = put_lists(flush, (enum tables_list)kind);
		if (rc == 0)
			rc = flush_ids_put(&flush->blocks->ids, flush->txn, flush->state,
					   flush->error);
		if (rc == 0)
			rc = put_times(flush);
	}
	if (rc == 0)
		rc = hidden_put(flush->txn, buffer_span(&flush->generation->hidden),
				flush->state->level, flush->error);
	return rc == 0 ? tables_put_state(flush->txn, flush->state, flush->error) : rc;
}

/* Called again after the map has grown: each attempt begins with the stored state. */
static int flush_all(struct kv_txn *txn, void *arg, struct error *error)
{
	struct attempt *attempt = arg;
	const struct tail_generation *generation = attempt->generation;
	struct flush flush = {.txn = txn,
			      .generation = generation,
			      .state = &attempt->result,
			      .error = error,
			      .blocks = attempt->blocks,
			      .last_record = attempt->stored->last_record};

	attempt->result = *attempt->stored;
	attempt->result.last_block = attempt->blocks->last_block;
	if (generation->count > 0)
		attempt->result.last_record = tail_position(generation, generation->count - 1);
	return put_all(&flush);
}

int flush_generation(struct kv *kv, const struct tail_generation *generation,
		     struct flush_blocks *blocks, const struct waiting_ids *waiting,
		     struct tables_state *state, struct error *error)
{
	struct attempt attempt = {.generation = generation, .stored = state, .blocks = blocks};
	int rc = flush_blocks_write(blocks, kv, generation, state->last_block, error);

	if (rc == 0)
		rc = flush_ids_sort(&blocks->ids, kv, waiting, state, error);
	if (rc == 0)
		rc = kv_write(kv, flush_all, &attempt, error);
	if (rc == 0)
		*state = attempt.result;
	else
		waiting_ids_free(&blocks->ids.waiting, waiting);
	return rc;
}
