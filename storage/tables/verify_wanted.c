/* What the records say that each list must hold, and what can be seen of it. */
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/format/feature_level.h"
#include "base/text.h"
#include "storage/format/erasure.h"
#include "storage/format/life.h"
#include "storage/format/system_record.h"
#include "storage/tables/list.h"
#include "storage/tables/verify_inside.h"

#include <errno.h>

uint64_t verify_mix(uint64_t hash, uint64_t position)
{
	uint8_t bytes[8];

	bytes_set_le64(bytes, position);
	return checksum64_seeded(bytes, sizeof bytes, hash);
}

struct wanted *verify_find_wanted(struct verify *verify, int kind, struct span name)
{
	struct wanted *wanted = (struct wanted *)(void *)verify->wanted[kind].data;
	const uint64_t *number = map_get(&verify->names[kind], name);

	return number != NULL ? &wanted[*number] : NULL;
}

static struct wanted *find_or_add_wanted(struct verify *verify, int kind, struct span name)
{
	struct wanted *wanted = verify_find_wanted(verify, kind, name), fresh = {0};

	if (wanted != NULL)
		return wanted;
	map_put(&verify->names[kind], name, verify->names[kind].count);
	buffer_append(&verify->wanted[kind], &fresh, sizeof fresh);
	return verify_find_wanted(verify, kind, name);
}

static struct wanted *want(struct verify *verify, int kind, struct span name,
			   const struct record *record)
{
	struct wanted *wanted = find_or_add_wanted(verify, kind, name);

	if (wanted->last_position == record->position) /* the record has the same tag twice */
		return wanted;
	if (wanted->count == 0)
		wanted->created = record->created;
	wanted->count++;
	wanted->last_position = record->position;
	wanted->positions_hash = verify_mix(wanted->positions_hash, record->position);
	wanted->updated = record->created;
	return wanted;
}

static void want_stream(struct verify *verify, const struct record *record)
{
	struct wanted *stream = want(verify, TABLES_STREAMS, record->stream, record);
	bool is_checkpoint = system_is_checkpoint_stream(record->stream);
	bool jumps = is_checkpoint || (stream->count == 1 && record->stream.data[0] != '$') ||
		     verify->report->holes > 0;
	bool follows = jumps ? record->version > stream->last_version
			     : record->version == stream->last_version + 1;

	if (!follows)
		verify_problem(verify,
			       "position %llu: the record has version %llu, but stream %.*s is at "
			       "version %llu",
			       NUMBER(record->position), NUMBER(record->version),
			       SHOWN(record->stream), NUMBER(stream->last_version));
	stream->last_version = record->version;
	if (!is_checkpoint && stream->facts.version > 0 &&
	    record->version > stream->facts.version + 1)
		stream_skip_to(&stream->facts, record->version);
	stream->facts.version = record->version - 1;
	stream->facts.max_count = retentions_max_count(&verify->retentions, record->stream);
	stream_count_record(&stream->facts, record->created);
	verify->checkpoints += is_checkpoint;
	verify->checkpoint_streams += is_checkpoint && stream->count == 1;
}

/* The record changes what can be seen of a stream, and of its snapshots. */
static void want_life(struct verify *verify, const struct record *record)
{
	struct wanted *stream =
		verify_find_wanted(verify, TABLES_STREAMS, life_stream(record->stream));
	struct life_record life;
	struct buffer name;

	if (stream == NULL && verify->report->holes > 0) /* what it had is removed */
		stream = find_or_add_wanted(verify, TABLES_STREAMS, life_stream(record->stream));
	if (stream == NULL || life_parse(record, &life) != 0) {
		verify_problem(verify,
			       "position %llu: the lifecycle record does not match its stream",
			       NUMBER(record->position));
		return;
	}
	if (stream->facts.version < life.version && verify->report->holes > 0)
		stream_skip_to(&stream->facts, life.version + 1);
	buffer_init(&name);
	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, life_stream(record->stream), &name);
	struct wanted *snapshots = verify_find_wanted(verify, TABLES_STREAMS, buffer_span(&name));

	if (snapshots != NULL)
		life_change_snapshots(&life, &stream->facts, &snapshots->facts);
	life_change(&life, &stream->facts);
	buffer_close(&name);
}

static void want_retention(struct verify *verify, const struct record *record)
{
	enum retention_kind kind;
	struct span name;

	if (!retention_is_stream(record->stream, &kind, &name))
		return;
	struct wanted *stream =
		kind == RETENTION_STREAM ? verify_find_wanted(verify, TABLES_STREAMS, name) : NULL;

	retentions_note(&verify->retentions, record);
	if (stream == NULL)
		return;
	stream->facts.max_count =
		retentions_get(&verify->retentions, kind, name).retention.max_count;
	stream_keep_last(&stream->facts);
}

void verify_want(struct verify *verify, const struct record *record)
{
	struct erasure_record erasure;

	want_stream(verify, record);
	if (erasure_is_stream(record->stream) && erasure_parse(record, &erasure) != 0)
		verify_problem(verify, "position %llu: the erasure is malformed",
			       NUMBER(record->position));
	if (life_is_stream(record->stream))
		want_life(verify, record);
	want_retention(verify, record);
	if (record->stream.data[0] == '$')
		return;
	verify->report->events++;
	if (is_hidden(&verify->hidden,
		      record->position)) /* not every node has it in the lists below */
		return;
	if (text_category(record->stream).size > 0)
		want(verify, TABLES_CATEGORIES, text_category(record->stream), record);
	want(verify, TABLES_TYPES, record->type, record);
	for (uint32_t i = 0; i < record->tag_count; i++)
		if (!is_hidden(&verify->untagged, record->position))
			want(verify, TABLES_TAGS, record->tags[i], record);
}

static void note_untagged(struct verify *verify, struct span bytes)
{
	struct erasure_record erasure;
	struct record record;
	uint64_t position;

	if (record_parse(bytes, &record) != 0 || erasure_parse(&record, &erasure) != 0 ||
	    ((erasure.fields & ERASE_TAGS) == 0 && !erasure_removes_derived_tags(erasure.fields)))
		return; /* the record is checked later */
	struct span positions = erasure.packed;

	while (erasure_next_position(&positions, &position))
		hidden_set(&verify->untagged, position);
}

int verify_load_untagged(struct verify *verify)
{
	struct list_reader list;

	if (verify->state.level < LEVEL_ENDS)
		return 0;
	int rc = list_reader_open(&list, verify->txn, TABLES_STREAMS,
				  span_of_string(ERASURE_STREAM), verify->error);

	if (rc != 0)
		return rc == -ENOENT || rc == -EBADMSG ? 0 : rc;
	for (uint64_t version = list.row.facts.first_version;
	     rc == 0 && version <= list.row.facts.version; version++) {
		uint64_t position, hash;
		struct buffer bytes;
		struct hole hole;

		buffer_init(&bytes);
		rc = list_reader_get(&list, version, &position, verify->error);
		if (rc == 0)
			rc = block_read_one(verify->txn, position, &bytes, &hash, &hole,
					    verify->error);
		if (rc == 0)
			note_untagged(verify, buffer_span(&bytes));
		buffer_close(&bytes);
	}
	list_reader_close(&list);
	return rc == -EBADMSG || rc == -ENOENT || rc == -ENODATA ? 0 : rc;
}
