/*
 * The stored record: one event (or system record) as it is in the log, in the tail, in a block of
 * the store, in every answer and in every notification. The leader encodes it
 * once; when it is applied, each node fills three blanks in place.
 *
 *   offset  bytes  content
 *        0      1  0x99: a msgpack array of 9
 *        1      9  0xcf, position u64 big-endian            (blank until applied)
 *       10      9  0xcf, version u64 big-endian             (blank until applied)
 *       19      9  0xcf, created u64 big-endian, ns since 1970 UTC; 0xd3 were it negative (blank)
 *       28     18  0xc4 0x10, the id, 16 bytes
 *       46      …  stream str, type str, data bin, metadata bin, tags array of str
 *
 * Strings and blobs are in their shortest form. data and metadata are always bin, tags are without
 * duplicates, in the order given. Whether names are UTF-8 is checked where they come in, not here.
 */
#ifndef STORAGE_RECORD_H
#define STORAGE_RECORD_H

#include "base/buffer.h"
#include "base/limits.h"
#include "base/uuid.h"

#define RECORD_POSITION_OFFSET 2
#define RECORD_VERSION_OFFSET  11
#define RECORD_CREATED_OFFSET  20
#define RECORD_ID_OFFSET       30
#define RECORD_STREAM_OFFSET   46

/* A system stream's name is a prefix ("$snapshot-") and possibly a whole stream name. */
#define RECORD_STREAM_BYTES_MAX (LIMIT_STREAM_NAME_BYTES + 32u)
/* data and metadata together are at most LIMIT_EVENT_BYTES; the rest is names, tags and headers. */
#define RECORD_BYTES_MAX (LIMIT_EVENT_BYTES + 16 * KIB)

static_assert(RECORD_STREAM_OFFSET + 3 + RECORD_STREAM_BYTES_MAX + 2 + LIMIT_TYPE_BYTES + 2 * 5 +
			      3 + LIMIT_TAGS * (2 + LIMIT_TAG_BYTES) <=
		      16 * KIB,
	      "everything but data and metadata fits into the allowance of RECORD_BYTES_MAX");

struct record {
	uint64_t position;
	uint64_t version;
	int64_t created;   /* ns since 1970 UTC */
	const uint8_t *id; /* UUID_BYTES */
	struct span stream;
	struct span type;
	struct span data;
	struct span metadata;
	uint32_t tag_count;
	struct span tags[LIMIT_TAGS];
	struct span bytes; /* the whole record */
};

/* The fields that a client gives. The spans are borrowed for the call. */
struct record_fields {
	const uint8_t *id;
	struct span stream, type, data, metadata;
	uint32_t tag_count;
	struct span tags[LIMIT_TAGS];
};

/* Append the record with zeros in its blanks. The fields must be within their limits. */
void record_encode(struct buffer *buffer, const struct record_fields *fields);
/* Fill the blanks of a record. */
void record_stamp(uint8_t *record, uint64_t position, uint64_t version, int64_t created);
/* Writes the first RECORD_STREAM_OFFSET bytes of a record. */
void record_write_fixed(uint8_t *record, uint64_t position, uint64_t version, int64_t created,
			const uint8_t *id);
/*
 * Parse the record at the front of `bytes` and check every bound. record->bytes is the whole
 * record; all spans point into `bytes`. 0, or -EBADMSG.
 */
int record_parse(struct span bytes, struct record *record);

/* Single fields without a parse. The record must have been parsed before, or its checksum compared. */
static inline uint64_t record_position(const uint8_t *record)
{
	return bytes_be64(record + RECORD_POSITION_OFFSET);
}

static inline uint64_t record_version(const uint8_t *record)
{
	return bytes_be64(record + RECORD_VERSION_OFFSET);
}

static inline int64_t record_created(const uint8_t *record)
{
	return (int64_t)bytes_be64(record + RECORD_CREATED_OFFSET);
}

static inline const uint8_t *record_id(const uint8_t *record)
{
	return record + RECORD_ID_OFFSET;
}

struct span record_stream(const uint8_t *record);
/* Returns when a record with its seal was written: its seal's date (base/format/seal.h), or `created` if that is later. */
int64_t record_written(struct span sealed);
/* System records live in streams whose name begins with '$'. */
bool record_is_system(const uint8_t *record);

#endif
