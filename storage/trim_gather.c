/* What one step of the trim is to drop. */
#include "storage/trim_inside.h"

#include "base/assert.h"
#include "base/level.h"
#include "storage/format/system_record.h"
#include "storage/tables/list.h"

#include <errno.h>
#include <stdlib.h>

#define QUOTA_MIN      64
#define PREFETCH_BYTES 2048
#define LINE_BYTES     64 /* of the processor's caches */
#define RANDOM_IDS_MAX                                                                             \
	(4 * TRIM_BYTES_MAX / TRIM_RANDOM_ID_BYTES) /* some still wait, and cost less */

static size_t room_left(const struct trim *trim)
{
	return TRIM_CANDIDATES - trim_candidate_count(trim);
}

static struct trim_candidate *add_candidate(struct trim *trim, uint32_t stream, uint64_t position,
					    enum trim_fate fate)
{
	struct trim_candidate *candidate =
		(void *)buffer_reserve(&trim->candidates, sizeof *candidate);

	*candidate = (struct trim_candidate){.position = position, .stream = stream, .fate = fate};
	trim->candidates.size += sizeof *candidate;
	return candidate;
}

/* ---- superseded checkpoints ---- */

/* Gather the oldest records of a stream, never its last. Each stream gets a share of the candidates. */
static int gather_stream(struct trim *trim, struct span name)
{
	uint64_t share = TRIM_CANDIDATES / (trim->state->checkpoint_streams + 1);
	struct trim_stream stream = {.name = name};
	struct list_reader list;
	int rc = list_reader_open(&list, trim->read, TABLES_STREAMS, name, trim->error);

	if (rc != 0)
		return rc == -ENOENT
			       ? tables_damage(trim->read->kv, trim->error, "a row of table stream")
			       : rc;
	const struct stream_facts *facts = &list.row.facts;
	uint64_t superseded = facts->version - facts->first_version;
	uint64_t count = superseded;
	uint32_t number = (uint32_t)(trim->streams.size / sizeof stream);

	if (share < QUOTA_MIN)
		share = QUOTA_MIN;
	if (count > share)
		count = share;
	if (count > room_left(trim))
		count = room_left(trim);
	trim->more = trim->more || count < superseded;
	for (uint64_t i = 0; rc == 0 && i < count; i++) {
		uint64_t position;

		rc = list_reader_get(&list, facts->first_version + i, &position, trim->error);
		if (rc == 0)
			add_candidate(trim, number, position, TRIM_SUPERSEDED);
	}
	if (rc == 0 && count > 0)
		buffer_append(&trim->streams, &stream, sizeof stream);
	list_reader_close(&list);
	return rc;
}

static int gather_row(struct trim *trim, const struct kv_pair *pair)
{
	struct tables_row row;

	if (tables_row_decode(pair->key, pair->value, &row) != 0)
		return tables_damage(trim->read->kv, trim->error, "a row of table stream");
	if (row.facts.version <= row.facts.first_version)
		return 0;
	if (room_left(trim) == 0) {
		trim->more = true;
		return 0;
	}
	return gather_stream(trim, row.name.size > 0 ? row.name : pair->key);
}

static int gather_superseded(struct trim *trim)
{
	struct span prefix = span_of_string(SYSTEM_CHECKPOINT_PREFIX);
	struct kv_cursor *cursor;
	struct kv_pair pair;
	int rc = kv_cursor_open(trim->read, KV_STREAM, &cursor, trim->error);

	if (rc != 0)
		return rc;
	rc = kv_cursor_seek(cursor, KV_AT_LEAST, prefix, &pair, trim->error);
	while (rc == 0 && system_is_checkpoint_stream(pair.key) &&
	       (room_left(trim) > 0 || !trim->more)) {
		rc = gather_row(trim, &pair);
		if (rc == 0)
			rc = kv_cursor_seek(cursor, KV_NEXT, span_of(NULL, 0), &pair, trim->error);
	}
	kv_cursor_close(cursor);
	return rc == -ENOENT ? 0 : rc;
}

/* ---- records that are hidden for good ---- */

/* The stream of a hidden record, whose list must begin with it: records go in their order. */
static int begin_stream(struct trim *trim, struct span name, uint64_t position, uint32_t *number)
{
	struct trim_stream stream = {.name = name};
	struct list_reader list;
	uint64_t first = 0;
	int rc = list_reader_open(&list, trim->read, TABLES_STREAMS, name, trim->error);

	if (rc == -ENOENT)
		return tables_damage(trim->read->kv, trim->error, "a row of table stream");
	if (rc != 0)
		return rc;
	stream.facts = list.row.facts;
	/* The last one first: the reader has the open chunk at hand. */
	rc = list_reader_get(&list, stream.facts.version, &stream.last, trim->error);
	if (rc == 0)
		rc = list_reader_get(&list, stream.facts.first_version, &first, trim->error);
	list_reader_close(&list);
	stream.is_closed = first != position;
	*number = (uint32_t)(trim->streams.size / sizeof stream);
	buffer_append(&trim->streams, &stream, sizeof stream);
	map_put(&trim->names, name, *number);
	return rc;
}

static bool is_old(const struct trim *trim, const uint8_t *record)
{
	return record_created(record) < trim->state->created - LIMIT_ID_MEMORY_NS;
}

static bool says_something(struct span bytes)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	return record.data.size + record.metadata.size + record.tag_count > 0;
}

/* The record stays as it is for now. */
static void note_left(struct trim *trim, const struct trim_stream *stream, uint64_t version,
		      struct span record)
{
	int64_t forgotten = record_written(trim->blocks.sealed) + LIMIT_ID_MEMORY_NS;
	int64_t lost = stream_loses_at(&stream->facts, version);
	int64_t due = lost > forgotten ? lost : forgotten;

	if (due < trim->pass->due)
		trim->pass->due = due;
	if (trim->pass->oldest == 0 && says_something(record))
		trim->pass->oldest = record_created(record.data);
}

/* Its block is written again, but for the records that go. */
static void take_hidden(struct trim *trim, uint32_t number, uint64_t position, struct span record,
			bool stays)
{
	const struct block *block = &trim->blocks.block;
	struct trim_candidate *candidate =
		add_candidate(trim, number, position, stays ? TRIM_EMPTIED : TRIM_HIDDEN);

	if (trim->block != block->first_position)
		trim->staying += block->records.size;
	trim->block = block->first_position;
	trim->staying -= trim->blocks.sealed.size;
	if (stays)
		return;
	memcpy(candidate->id, record_id(record.data), UUID_BYTES);
	trim_streams(trim)[number].gathered++;
	trim->random_ids += !uuid_is_v7(candidate->id);
	trim_touch(trim, record, false);
}

/* The last record of a stream stays, so that its version is known on a node that takes over records. */
static void judge(struct trim *trim, uint32_t number, uint64_t position, struct span record)
{
	struct trim_stream *stream = &trim_streams(trim)[number];
	bool is_last = position == stream->last;
	uint64_t version =
		is_last ? stream->facts.version : stream->facts.first_version + stream->gathered;

	if ((stream->is_closed && !is_last) ||
	    !stream_has_forgotten(&stream->facts, version, record_written(trim->blocks.sealed),
				  trim->state->created)) {
		stream->is_closed = stream->is_closed || !is_last;
		note_left(trim, stream, version, record);
	} else if (!is_last || says_something(record)) {
		take_hidden(trim, number, position, record, is_last);
	}
}

static int look_at(struct trim *trim, uint64_t position, struct span record)
{
	struct span name = record_stream(record.data);
	const uint64_t *known = map_get(&trim->names, name);
	uint32_t number = known != NULL ? (uint32_t)*known : 0;
	int rc = known != NULL ? 0 : begin_stream(trim, name, position, &number);

	if (rc == 0)
		judge(trim, number, position, record);
	return rc;
}

/* `looks`: at hidden records and holes, so far. */
static bool has_enough(const struct trim *trim, size_t looks)
{
	size_t count = trim_candidate_count(trim), streams = trim->names.count;
	size_t lists = streams;

	for (int kind = 0; kind < TABLES_LISTS; kind++)
		lists += trim->touched[kind].count;
	if (looks >= count + TRIM_LOOKS_MAX || trim->random_ids >= RANDOM_IDS_MAX ||
	    trim->staying >= TRIM_BYTES_MAX + trim->blocks.block.records.size)
		return true;
	return count >= TRIM_CANDIDATES &&
	       (count >= TRIM_CANDIDATES_MAX || count >= streams * TRIM_CANDIDATES_EACH ||
		lists >= TRIM_CANDIDATES || trim->hurries);
}

/* Nothing behind this record is old enough to go, and the pass knows all that it is to tell. */
static bool ends_pass(struct trim *trim, struct span record)
{
	struct trim_pass *pass = trim->pass;
	int64_t due = record_created(record.data) + LIMIT_ID_MEMORY_NS;

	if (is_old(trim, record.data) || pass->oldest == 0)
		return false;
	if (due < pass->due)
		pass->due = due;
	return true;
}

/* These records were written an hour ago: no cache of the processor has them, and none should keep them. */
static void prefetch_behind(const struct trim *trim, struct span record)
{
	const struct span all = trim->blocks.block.records;
	size_t at = (size_t)(record.data - all.data) + PREFETCH_BYTES,
	       end = at + record.size + LINE_BYTES;

	for (; at < end && at < all.size; at += LINE_BYTES)
		__builtin_prefetch(all.data + at, 0, 0);
}

/* Returns whether a read that is still running may need a record that is old enough to be removed. */
static bool is_being_read(const struct trim *trim, uint64_t position, struct span record)
{
	return is_old(trim, record.data) &&
	       hidden_is_pinned(trim->pass->hidden, position, trim->state->position);
}

/* Continues the pass through the hidden records. It pauses at one that is being read; a later step resumes there. */
static int gather_hidden(struct trim *trim)
{
	const struct hidden *hidden = trim->pass->hidden;
	uint64_t at = trim->pass->next, last = trim->state->position;
	int rc = 0;

	for (size_t looks = 0; rc == 0 && !has_enough(trim, looks); looks++) {
		struct span record;
		uint64_t hash;

		if (looks % TRIM_RECORDS_AT_ONCE == 0)
			trim_rest(trim);
		at = hidden_next(hidden, at);
		if (at > last)
			break;
		rc = block_reader_get(&trim->blocks, at, &record, &hash, trim->error);
		trim->pass->paused = rc == 0 && is_being_read(trim, at, record);
		if (trim->pass->paused)
			break;
		if (rc == 0)
			prefetch_behind(trim, record);
		if (rc == 0 && ends_pass(trim, record))
			at = last;
		else if (rc == 0)
			rc = look_at(trim, at, record);
		else if (rc == -ENOENT)
			rc = trim_damaged_at(trim, at);
		else if (rc == -ENODATA && (at = trim->blocks.hole.last) > 0)
			rc = 0;
		at++;
	}
	trim->pass->next = at > last ? 1 : at;
	trim->pass->ended = at > last;
	trim->more = trim->more || (at <= last && !trim->pass->paused);
	return rc;
}

/* ---- what was erased ---- */

/* What is in a hole by now has nothing to lose, nor have snapshots of earlier versions. */
static int gather_erased(struct trim *trim)
{
	const struct erasure *erasure = trim->erasure;
	int rc = 0;

	for (uint32_t i = erasure->at; rc == 0 && i < erasure->count && room_left(trim) > 0; i++) {
		struct span record;
		uint64_t hash, position = erasure->places[i].position;

		rc = block_reader_get(&trim->blocks, position, &record, &hash, trim->error);
		if (rc == 0 && erasure_takes(&erasure->places[i], record))
			add_candidate(trim, i, position, TRIM_EMPTIED);
		else if (rc == -ENOENT)
			rc = trim_damaged_at(trim, position);
		else if (rc == -ENODATA)
			rc = 0;
	}
	return rc;
}

/* ---- all ---- */

static int compare_candidates(const void *a, const void *b)
{
	const struct trim_candidate *left = a, *right = b;

	return (left->position > right->position) - (left->position < right->position);
}

int trim_gather(struct trim *trim)
{
	struct erasure *erasure = erasures_next(trim->pass->erasures);

	trim->pass->paused = false;
	if (erasure != NULL && erasure->record <= trim->state->position &&
	    trim->pass->full_at == 0) {
		trim->erasure = erasure;
		return gather_erased(trim);
	}
	int rc = gather_superseded(trim);
	bool is_sorted = trim->candidates.size == 0; /* hidden ones come in their order */

	if (rc == 0 && trim->state->level >= LEVEL_ENDS && hidden_count(trim->pass->hidden) > 0)
		rc = gather_hidden(trim);
	if (!is_sorted)
		qsort(trim_candidates(trim), trim_candidate_count(trim),
		      sizeof(struct trim_candidate), compare_candidates);
	return rc;
}
