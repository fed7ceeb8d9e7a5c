/* What one step of the collector is to drop. */
#include "storage/gc/gc_inside.h"

#include "base/assert.h"
#include "base/format/feature_level.h"
#include "storage/format/system_record.h"
#include "storage/tables/list.h"

#include <errno.h>
#include <stdlib.h>

#define QUOTA_MIN      64
#define FRAMES_MAX     4096 /* that one step decodes while it gathers: about 40 ms */
#define PREFETCH_BYTES 2048
#define LINE_BYTES     64 /* of the processor's caches */
#define RANDOM_IDS_MAX (GC_BYTES_MAX / GC_RANDOM_ID_BYTES)

static size_t room_left(const struct gc *gc)
{
	return GC_CANDIDATES - gc_candidate_count(gc);
}

struct gc_candidate *gc_add_candidate(struct gc *gc, uint32_t stream, uint64_t position,
				      enum gc_fate fate)
{
	struct gc_candidate *candidate = (void *)buffer_reserve(&gc->candidates, sizeof *candidate);

	*candidate = (struct gc_candidate){.position = position, .stream = stream, .fate = fate};
	gc->candidates.size += sizeof *candidate;
	return candidate;
}

/* ---- superseded checkpoints ---- */

/* Lowers *superseded to the number of records of a group's journal that come before the last record's `keep`. */
static int limit_to_keep(struct gc *gc, struct list_reader *list, uint64_t *superseded)
{
	const struct stream_facts *facts = &list->row.facts;
	struct system_checkpoint last = {0};
	struct record record;
	struct span bytes;
	uint64_t position, hash, low = 0, high = *superseded;
	int rc = list_reader_get(list, facts->version, &position, gc->error);

	if (rc == 0)
		rc = block_reader_get(&gc->blocks, position, &bytes, &hash, gc->error);
	if (rc == -ENOENT || rc == -ENODATA ||
	    (rc == 0 &&
	     (record_parse(bytes, &record) != 0 || system_checkpoint_parse(&record, &last) != 0)))
		return gc_damaged_at(gc, position);
	while (rc == 0 && low < high) {
		uint64_t middle = low + (high - low) / 2;

		rc = list_reader_get(list, facts->first_version + middle, &position, gc->error);
		if (position < last.keep)
			low = middle + 1;
		else
			high = middle;
	}
	gc->retained += *superseded - low;
	*superseded = low;
	return rc;
}

/* Gathers the oldest records of a checkpoint stream, but never its last. Each stream gets a share of the candidates. */
static int gather_stream(struct gc *gc, struct span name)
{
	uint64_t share = GC_CANDIDATES / (gc->state->checkpoint_streams + 1);
	struct gc_stream stream = {.name = name};
	struct list_reader list;
	int rc = list_reader_open(&list, gc->read, TABLES_STREAMS, name, gc->error);

	if (rc != 0)
		return rc == -ENOENT ? tables_damage(gc->read->kv, gc->error,
						     "a row in the 'stream' table")
				     : rc;
	const struct stream_facts *facts = &list.row.facts;
	uint64_t superseded = facts->version - facts->first_version;

	if (span_extends(name, SYSTEM_GROUP_PREFIX))
		rc = limit_to_keep(gc, &list, &superseded);
	uint64_t count = superseded;
	uint32_t number = (uint32_t)(gc->streams.size / sizeof stream);

	if (share < QUOTA_MIN)
		share = QUOTA_MIN;
	if (count > share)
		count = share;
	if (count > room_left(gc))
		count = room_left(gc);
	gc->more = gc->more || count < superseded;
	for (uint64_t i = 0; rc == 0 && i < count; i++) {
		uint64_t position;

		rc = list_reader_get(&list, facts->first_version + i, &position, gc->error);
		if (rc == 0)
			gc_add_candidate(gc, number, position, GC_SUPERSEDED);
	}
	if (rc == 0 && count > 0)
		buffer_append(&gc->streams, &stream, sizeof stream);
	list_reader_close(&list);
	return rc;
}

static int gather_row(struct gc *gc, const struct kv_pair *pair)
{
	struct tables_row row;

	if (tables_row_decode(pair->key, pair->value, &row) != 0)
		return tables_damage(gc->read->kv, gc->error, "a row in the 'stream' table");
	if (row.facts.version <= row.facts.first_version)
		return 0;
	if (room_left(gc) == 0) {
		gc->more = true;
		return 0;
	}
	return gather_stream(gc, row.name.size > 0 ? row.name : pair->key);
}

int gc_gather_superseded(struct gc *gc)
{
	struct span prefix = span_of_string(SYSTEM_CHECKPOINT_PREFIX);
	struct kv_scan scan;
	int rc = kv_scan_open(&scan, gc->read, KV_STREAM, prefix, gc->error);

	while (rc == 0 && system_is_checkpoint_stream(scan.pair.key) &&
	       (room_left(gc) > 0 || !gc->more)) {
		rc = gather_row(gc, &scan.pair);
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	gc->pass->retained = gc->retained;
	return kv_scan_close(&scan, rc);
}

/* ---- records that are hidden for good ---- */

/* The stream of a hidden record, whose list must begin with it: records go in their order. */
static int begin_stream(struct gc *gc, struct span name, uint64_t position, uint32_t *number)
{
	struct gc_stream stream = {0}; /* name_streams() adds the name */
	struct list_reader list;
	uint64_t first = 0;
	int rc = list_reader_open(&list, gc->read, TABLES_STREAMS, name, gc->error);

	if (rc == -ENOENT)
		return tables_damage(gc->read->kv, gc->error, "a row in the 'stream' table");
	if (rc != 0)
		return rc;
	stream.facts = list.row.facts;
	/* The last one first: the reader has the open chunk at hand. */
	rc = list_reader_get(&list, stream.facts.version, &stream.last, gc->error);
	if (rc == 0)
		rc = list_reader_get(&list, stream.facts.first_version, &first, gc->error);
	list_reader_close(&list);
	stream.is_closed = first != position;
	*number = (uint32_t)(gc->streams.size / sizeof stream);
	buffer_append(&gc->streams, &stream, sizeof stream);
	map_put(&gc->names, name, *number);
	return rc;
}

/* A record's bytes do not outlive its frame, so the names come from the map, once that has stopped growing. */
static void name_streams(struct gc *gc)
{
	for (uint32_t i = 0; i < gc->names.count; i++)
		gc_streams(gc)[gc->names.entries[i].value].name =
			map_key(&gc->names, &gc->names.entries[i]);
}

bool gc_is_old(const struct gc *gc, const uint8_t *record)
{
	return record_created(record) < gc->state->created - LIMIT_ID_MEMORY_NS;
}

static bool says_something(struct span bytes)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	return record.data.size + record.metadata.size + record.tag_count > 0;
}

/* The record stays as it is for now. */
static void note_left(struct gc *gc, const struct gc_stream *stream, uint64_t version,
		      struct span record)
{
	int64_t forgotten = record_written(gc->blocks.sealed) + LIMIT_ID_MEMORY_NS;
	int64_t lost = stream_loses_at(&stream->facts, version);
	int64_t due = lost > forgotten ? lost : forgotten;

	/* A record that is already due waits for an earlier one of its stream, whose time has been noted. */
	if (due >= gc->state->created && due < gc->pass->due)
		gc->pass->due = due;
	if (gc->pass->oldest == 0 && says_something(record))
		gc->pass->oldest = record_created(record.data);
}

/* Counts the block of the record that was read last as one that the step writes. */
static void count_block(struct gc *gc)
{
	const struct block *block = &gc->blocks.block;

	if (gc->block != block->first_position)
		gc->staying += block->records.size;
	gc->block = block->first_position;
}

/* Its block is written again, but for the records that go. */
static void take_hidden(struct gc *gc, uint32_t number, uint64_t position, struct span record,
			bool stays)
{
	struct gc_candidate *candidate =
		gc_add_candidate(gc, number, position, stays ? GC_EMPTIED : GC_HIDDEN);

	count_block(gc);
	gc->staying -= gc->blocks.sealed.size;
	if (stays)
		return;
	memcpy(candidate->id, record_id(record.data), UUID_BYTES);
	gc_streams(gc)[number].gathered++;
	gc->random_ids += gc_is_id_costly(gc, candidate->id, position);
	gc_touch(gc, record, false);
}

/* The last record of a stream stays, so that its version is known on a node that takes over records. */
static void judge(struct gc *gc, uint32_t number, uint64_t position, struct span record)
{
	struct gc_stream *stream = &gc_streams(gc)[number];
	bool is_last = position == stream->last;
	uint64_t version =
		is_last ? stream->facts.version : stream->facts.first_version + stream->gathered;

	if ((stream->is_closed && !is_last) ||
	    !stream_has_forgotten(&stream->facts, version, record_written(gc->blocks.sealed),
				  gc->state->created)) {
		stream->is_closed = stream->is_closed || !is_last;
		note_left(gc, stream, version, record);
	} else if (!is_last || says_something(record)) {
		take_hidden(gc, number, position, record, is_last);
	}
}

static int look_at(struct gc *gc, uint64_t position, struct span record)
{
	struct span name = record_stream(record.data);
	const uint64_t *known = map_get(&gc->names, name);
	uint32_t number = known != NULL ? (uint32_t)*known : 0;
	int rc = known != NULL ? 0 : begin_stream(gc, name, position, &number);

	if (rc == 0)
		judge(gc, number, position, record);
	return rc;
}

bool gc_has_looked_enough(const struct gc *gc, size_t looks)
{
	return looks >= GC_LOOKS_MAX || gc->blocks.decoded >= FRAMES_MAX;
}

/* `looks`: at hidden records and holes, so far. */
static bool has_enough(const struct gc *gc, size_t looks)
{
	size_t count = gc_candidate_count(gc), streams = gc->names.count;
	size_t lists = streams;

	for (int kind = 0; kind < TABLES_LISTS; kind++)
		lists += gc->touched[kind].count;
	if (looks >= count + GC_LOOKS_MAX || gc->random_ids >= RANDOM_IDS_MAX ||
	    gc->blocks.decoded >= FRAMES_MAX ||
	    gc->staying >= GC_BYTES_MAX + gc->blocks.block.records.size)
		return true;
	return count >= GC_CANDIDATES &&
	       (count >= GC_CANDIDATES_MAX || count >= streams * GC_CANDIDATES_EACH ||
		lists >= GC_CANDIDATES || gc->hurries);
}

/* Nothing behind this record is old enough to go, and the pass knows all that it is to tell. */
static bool ends_pass(struct gc *gc, struct span record)
{
	struct gc_pass *pass = gc->pass;
	int64_t due = record_created(record.data) + LIMIT_ID_MEMORY_NS;

	if (gc_is_old(gc, record.data) || pass->oldest == 0)
		return false;
	if (due < pass->due)
		pass->due = due;
	return true;
}

/* These records were written an hour ago: no cache of the processor has them, and none should keep them. */
static void prefetch_behind(const struct gc *gc, struct span record)
{
	const struct span all = gc->blocks.block.records;
	size_t at = (size_t)(record.data - all.data) + PREFETCH_BYTES,
	       end = at + record.size + LINE_BYTES;

	for (; at < end && at < all.size; at += LINE_BYTES)
		__builtin_prefetch(all.data + at, 0, 0);
}

/* Returns whether a read that is still running may need a record that is old enough to be removed. */
static bool is_being_read(const struct gc *gc, uint64_t position, struct span record)
{
	return gc_is_old(gc, record.data) &&
	       hidden_is_pinned(gc->pass->hidden, position, gc->state->position);
}

/* Continues the pass through the hidden records. It pauses at one that is being read; a later step resumes there. */
static int gather_hidden(struct gc *gc)
{
	uint64_t at = gc->pass->next, last = gc->state->position;
	int rc = 0;

	for (size_t looks = 0; rc == 0 && !has_enough(gc, looks); looks++) {
		struct span record;

		if (looks % GC_RECORDS_AT_ONCE == 0)
			gc_rest(gc);
		rc = gc_next_hidden(gc, &at, &record);
		gc->pass->paused = rc == 0 && is_being_read(gc, at, record);
		if (gc->pass->paused)
			break;
		if (rc == 0)
			prefetch_behind(gc, record);
		if (rc == 0 && ends_pass(gc, record))
			at = last;
		else if (rc == 0)
			rc = look_at(gc, at, record);
		else if (rc == -ENODATA)
			rc = 0;
		at++;
	}
	name_streams(gc);
	gc->pass->next = at > last ? 1 : at;
	gc->pass->ended = at > last;
	gc->more = gc->more || (at <= last && !gc->pass->paused);
	if (gc->random_ids >= RANDOM_IDS_MAX)
		gc_plan_sweep(gc);
	return rc == -ENOENT ? 0 : rc;
}

/* ---- what was erased ---- */

/* Skips the positions that are in a hole by now, and the snapshots of earlier versions. */
static int gather_erased(struct gc *gc)
{
	const struct erasure_batch *batch = gc->erasure;
	uint32_t i = batch->at;
	int rc = 0;

	for (; rc == 0 && i < batch->count && room_left(gc) > 0 &&
	       gc->staying < GC_BYTES_MAX + BLOCK_BYTES_MAX &&
	       !gc_has_looked_enough(gc, i - batch->at);
	     i++) {
		struct span record;
		uint64_t hash, position = batch->positions[i];

		rc = block_reader_get(&gc->blocks, position, &record, &hash, gc->error);
		if (rc == 0 &&
		    erasures_must_rewrite(gc->pass->erasures, record, gc->state->position)) {
			gc_add_candidate(gc, i, position, GC_EMPTIED);
			count_block(gc);
		} else if (rc == -ENOENT) {
			rc = gc_damaged_at(gc, position);
		} else if (rc == -ENODATA) {
			rc = 0;
		}
	}
	gc->erasure_end = i;
	return rc;
}

/* ---- all ---- */

static int compare_candidates(const void *a, const void *b)
{
	const struct gc_candidate *left = a, *right = b;

	return (left->position > right->position) - (left->position < right->position);
}

int gc_gather(struct gc *gc)
{
	struct gc_pass *pass = gc->pass;

	pass->paused = false;
	if (!pass->sweeps && pass->full_at == 0)
		gc->erasure = erasures_batch(pass->erasures, gc->state->position);
	if (gc->erasure != NULL)
		return gather_erased(gc);
	int rc = pass->sweeps ? gc_gather_sweep(gc) : gc_gather_superseded(gc);
	bool is_sorted = gc->candidates.size == 0; /* hidden ones come in their order */

	/* The groups' journals are read again in every step, so they must not use up the frames that the pass may decode. */
	gc->blocks.decoded = 0;
	if (rc == 0 && !pass->sweeps && gc->state->level >= LEVEL_ENDS &&
	    hidden_count(pass->hidden) > 0)
		rc = gc_ids_come_first(&pass->ids) ? gc_gather_ids(gc) : gather_hidden(gc);
	if (!is_sorted)
		qsort(gc_candidates(gc), gc_candidate_count(gc), sizeof(struct gc_candidate),
		      compare_candidates);
	return rc;
}
