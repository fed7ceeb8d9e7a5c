/* What a newer backup, or a list, says that was erased, and a restore without it. */
#include "storage/backup.h"

#include "base/assert.h"
#include "base/level.h"
#include "base/map.h"
#include "base/memory.h"
#include "base/msgpack.h"
#include "base/random.h"
#include "base/seal.h"
#include "base/uuid.h"
#include "storage/backup_erased.h"
#include "storage/erased_list.h"
#include "storage/format/hole.h"
#include "storage/format/system_record.h"
#include "storage/store.h"
#include "storage/tables/erasures.h"

#include <errno.h>

struct backup_erased {
	struct erasures erasures;
	/* Streams of snapshots that may hold the same, and the first version of which they do. */
	struct map snapshots;
	/* Events whose streams are not named, but whose snapshots went, too. */
	struct hidden with_snapshots;
	/* The records of these erasures, which the store gets behind all others, so that it goes on knowing of them. */
	uint64_t end; /* of the backup that is restored */
	struct buffer records;
};

static void add_record(struct backup_erased *erased, const struct record *record, struct span data)
{
	struct record_fields fields = {.stream = span_of_string(ERASURE_STREAM),
				       .type = span_of_string(ERASURE_TYPE),
				       .data = data};
	size_t start = erased->records.size;
	uint8_t id[UUID_BYTES];

	uuid7_generate(id);
	fields.id = id;
	record_encode(&erased->records, &fields);
	record_stamp(erased->records.data + start, record->position, record->version,
		     record->created);
}

/* Of events that are in the backup. */
static void keep_record(struct backup_erased *erased, const struct record *record,
			const struct erasure_record *erasure)
{
	struct msgpack_reader packed = msgpack_reader_of(erasure->packed);
	struct erasure_record left = *erasure;
	struct buffer positions, data;
	uint64_t position;

	buffer_init(&positions);
	buffer_init(&data);
	while (positions.size < erasure->count * sizeof position &&
	       msgpack_read_u64(&packed, &position) && position <= erased->end)
		buffer_append(&positions, &position, sizeof position);
	left.positions = (const uint64_t *)(const void *)positions.data;
	left.count = (uint32_t)(positions.size / sizeof position);
	if (left.snapshots.size == 0)
		left.snapshot_count = 0; /* a list does not name them */
	if (record->position > erased->end && left.count > 0) {
		erasure_encode(&left, &data);
		add_record(erased, record, buffer_span(&data));
	}
	buffer_close(&positions);
	buffer_close(&data);
}

/* Snapshots of this version of the stream, and of later ones, may hold what was erased. */
static void note_snapshots(struct backup_erased *erased, struct span stream, uint64_t version)
{
	struct buffer name;

	buffer_init(&name);
	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, stream, &name);
	uint64_t *from = map_put(&erased->snapshots, buffer_span(&name), version);

	if (*from > version)
		*from = version;
	buffer_close(&name);
}

static void note_one(const struct record *record, struct backup_erased *erased)
{
	struct erasure_record erasure;
	struct span stream;
	uint64_t version;

	if (!erasure_is_stream(record->stream) || erasure_parse(record, &erasure) != 0)
		return;
	struct msgpack_reader streams = msgpack_reader_of(erasure.snapshots);

	erasures_add(&erased->erasures, record, &erasure, span_of(NULL, 0), false);
	keep_record(erased, record, &erasure);
	if (record->position <= erased->end) /* what the backup has of them is newer */
		return;
	while (erasure_next_snapshots(&streams, &stream, &version))
		note_snapshots(erased, stream, version);
}

/* The item at the front, which the reader has checked: its size, and the running hash after it. False: it is a hole. */
static bool take_item(struct span items, uint64_t *hash, struct record *record, size_t *size)
{
	struct hole hole;

	*size = HOLE_BYTES;
	if (hole_parse(items, &hole) == 0) {
		*hash = hole.hash_after;
		return false;
	}
	int rc = record_parse(seal_open(items), record);
	bool whole = rc == 0 && seal_hash(record->bytes, seal_size(items), *hash, hash);

	ASSERT(whole);
	*size = seal_size(items) + record->bytes.size;
	return true;
}

static int refuse_older(const char *path, struct error *error)
{
	return error_set(
		error, -EINVAL,
		"%s is no newer backup of the same cluster, nor a newer list of its erasures, so "
		"it cannot tell what was erased since",
		path);
}

static void note_listed(void *arg, const struct record *record,
			const struct erasure_record *erasure)
{
	struct msgpack_reader positions = msgpack_reader_of(erasure->packed);
	struct backup_erased *erased = arg;
	uint64_t position;

	erasures_add(&erased->erasures, record, erasure, span_of(NULL, 0), false);
	keep_record(erased, record, erasure);
	if (record->position <= erased->end || erasure->snapshot_count == 0)
		return;
	for (uint32_t i = 0; i < erasure->count; i++)
		if (msgpack_read_u64(&positions, &position))
			hidden_set(&erased->with_snapshots, position);
}

static int read_list(const char *path, const struct backup_header *older,
		     struct backup_erased *erased, struct error *error)
{
	struct erased_list list = {.take = note_listed, .arg = erased};
	int rc = erased_list_read(path, &list, error);

	if (rc == 0 && (memcmp(list.cluster_id, older->cluster_id, CLUSTER_ID_BYTES) != 0 ||
			list.position < older->position))
		return refuse_older(path, error);
	return rc;
}

int backup_erased_read(const char *path, const struct backup_header *older,
		       struct backup_erased **result, struct error *error)
{
	struct backup_erased *erased = memory_zeroed(1, sizeof *erased);
	struct backup_reader *reader;
	struct record record;
	struct span items;
	uint64_t hash = 0;
	size_t size;

	erasures_init(&erased->erasures);
	map_init(&erased->snapshots);
	erased->end = older->position;
	*result = erased;
	if (erased_list_is_one(path))
		return read_list(path, older, erased, error);
	int rc = backup_reader_open(&reader, path, error);
	if (rc == -EBADMSG)
		error_prefix(error,
			     "a list of `annal erasures --export` is wanted, or a newer backup");
	if (rc != 0)
		return rc;
	const struct backup_header *header = backup_reader_header(reader);

	if (memcmp(header->cluster_id, older->cluster_id, CLUSTER_ID_BYTES) != 0 ||
	    header->position < older->position)
		rc = refuse_older(path, error);
	while (rc == 0) {
		rc = backup_reader_next(reader, &items, error);
		if (rc != 0 || items.size == 0)
			break;
		for (; items.size > 0; items = span_of(items.data + size, items.size - size))
			if (take_item(items, &hash, &record, &size))
				note_one(&record, erased);
	}
	backup_reader_close(reader);
	return rc;
}

void backup_erased_free(struct backup_erased *erased)
{
	if (erased == NULL)
		return;
	erasures_close(&erased->erasures);
	map_close(&erased->snapshots);
	hidden_close(&erased->with_snapshots);
	buffer_close(&erased->records);
	memory_free(erased);
}

void backup_leave_out(struct span items, struct backup_erased *erased, uint64_t *hash,
		      struct buffer *into)
{
	struct buffer emptied;
	size_t size;

	buffer_init(&emptied);
	for (; items.size > 0; items = span_of(items.data + size, items.size - size)) {
		struct record record;

		buffer_clear(&emptied);
		if (take_item(items, hash, &record, &size)) {
			/* Snapshots that may hold what an event says come behind it. */
			if (is_hidden(&erased->with_snapshots, record.position))
				note_snapshots(erased, record.stream, record.version);
			const uint64_t *from = map_get(&erased->snapshots, record.stream);
			const struct erased_place place = {record.position,
							   from != NULL ? *from : 0};

			if (from == NULL)
				(void)erasures_apply(&erased->erasures, record.bytes, UINT64_MAX,
						     &emptied);
			else if (erasure_takes(&place, record.bytes))
				erasure_empty(&record, ERASE_ALL, span_of(NULL, 0), &emptied);
		}
		if (emptied.size > 0)
			seal_write_emptied(into, buffer_span(&emptied), *hash, seal_date(items));
		else
			buffer_append(into, items.data, size);
	}
	buffer_close(&emptied);
}

/* The record at the front, behind the last one that the manifest speaks of. */
static void seal_next(struct span record, uint64_t version, struct manifest *manifest,
		      struct buffer *into)
{
	int64_t created = record_created(record.data);

	manifest->position++;
	if (created > manifest->created)
		manifest->created = created;
	seal_write_salt(into, random_u64());
	size_t start = into->size;

	buffer_append_span(into, record);
	record_stamp(into->data + start, manifest->position, version, manifest->created);
	(void)seal_hash(span_of(into->data + start, record.size), SEAL_SALT_BYTES, manifest->hash,
			&manifest->hash);
}

int backup_add_erasures(struct store *store, const struct backup_erased *erased,
			struct manifest *manifest, struct error *error)
{
	struct span left = buffer_span(&erased->records);
	struct stream_status status;
	struct buffer sealed;
	struct record record;
	int rc = store_stream_status(store, span_of_string(ERASURE_STREAM), &status, error);

	buffer_init(&sealed);
	while (rc == 0 && left.size > 0) {
		bool whole = record_parse(left, &record) == 0;

		ASSERT(whole);
		seal_next(record.bytes, ++status.version, manifest, &sealed);
		left = span_of(left.data + record.bytes.size, left.size - record.bytes.size);
	}
	if (sealed.size > 0 && manifest->level < LEVEL_ENDS)
		manifest->level = LEVEL_ENDS;
	if (rc == 0 && sealed.size > 0)
		rc = store_ingest(store, buffer_span(&sealed), error);
	buffer_close(&sealed);
	return rc;
}
