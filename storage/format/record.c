/* The stored record: encode, stamp, parse. */
#include "storage/format/record.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/format/seal.h"
#include "base/mp_packer.h"
#include "storage/format/stream.h"

#include <errno.h>

enum {
	ARRAY_OF_9 = 0x99,
	UINT64 = 0xcf,
	INT64 = 0xd3,
	BIN8 = 0xc4,
	BIN16 = 0xc5,
	BIN32 = 0xc6,
	FIXSTR = 0xa0,
	FIXSTR_MAX = 31,
	STR8 = 0xd9,
	STR16 = 0xda,
	FIXARRAY = 0x90,
	FIXARRAY_MAX = 15,
	ARRAY16 = 0xdc,
};

/* Returns an upper bound for the size of the record. */
static size_t check_fields(const struct record_fields *fields)
{
	size_t size = RECORD_STREAM_OFFSET + 5 * MP_WIDE_HEADER_BYTES + fields->stream.size +
		      fields->type.size + fields->data.size + fields->metadata.size;

	ASSERT(fields->stream.size >= 1 && fields->stream.size <= RECORD_STREAM_BYTES_MAX);
	ASSERT(fields->type.size >= 1 && fields->type.size <= LIMIT_TYPE_BYTES);
	ASSERT(fields->data.size <= LIMIT_EVENT_BYTES);
	ASSERT(fields->metadata.size <= LIMIT_EVENT_BYTES - fields->data.size);
	ASSERT(fields->tag_count <= LIMIT_TAGS);
	for (uint32_t i = 0; i < fields->tag_count; i++) {
		ASSERT(fields->tags[i].size >= 1 && fields->tags[i].size <= LIMIT_TAG_BYTES);
		size += 2 + fields->tags[i].size;
	}
	return size;
}

/* Packs the numbers in their full width, so that record_stamp can replace them. */
static inline uint8_t *pack_stamp(uint8_t *at, uint64_t position, uint64_t version, int64_t created)
{
	msgpack_pack_fix_uint64(MP_PACKER(at), position);
	msgpack_pack_fix_uint64(MP_PACKER(at), version);
	if (created < 0)
		msgpack_pack_fix_int64(MP_PACKER(at), created);
	else
		msgpack_pack_fix_uint64(MP_PACKER(at), (uint64_t)created);
	return at;
}

MP_PACKS void record_encode(struct buffer *buffer, const struct record_fields *fields)
{
	uint8_t *start = buffer_reserve(buffer, check_fields(fields)), *at = start;

	msgpack_pack_array(MP_PACKER(at), 9);
	at = pack_stamp(at, 0, 0, 0);
	msgpack_pack_bin_with_body(MP_PACKER(at), fields->id, UUID_BYTES);
	msgpack_pack_str_with_body(MP_PACKER(at), fields->stream.data, fields->stream.size);
	msgpack_pack_str_with_body(MP_PACKER(at), fields->type.data, fields->type.size);
	msgpack_pack_bin_with_body(MP_PACKER(at), fields->data.data, fields->data.size);
	msgpack_pack_bin_with_body(MP_PACKER(at), fields->metadata.data, fields->metadata.size);
	msgpack_pack_array(MP_PACKER(at), fields->tag_count);
	for (uint32_t i = 0; i < fields->tag_count; i++)
		msgpack_pack_str_with_body(MP_PACKER(at), fields->tags[i].data,
					   fields->tags[i].size);
	buffer->size += (size_t)(at - start);
	ASSERT((size_t)(at - start) <= RECORD_BYTES_MAX && buffer->size <= buffer->capacity);
}

MP_PACKS void record_stamp(uint8_t *record, uint64_t position, uint64_t version, int64_t created)
{
	ASSERT(record[0] == ARRAY_OF_9);
	(void)pack_stamp(record + 1, position, version, created);
}

MP_PACKS void record_write_fixed(uint8_t *record, uint64_t position, uint64_t version,
				 int64_t created, const uint8_t *id)
{
	msgpack_pack_array(MP_PACKER(record), 9);
	record = pack_stamp(record, position, version, created);
	msgpack_pack_bin_with_body(MP_PACKER(record), id, UUID_BYTES);
}

/* ---- parse: strict, since equal events must be equal bytes on every node ---- */

struct reader {
	const uint8_t *at;
	const uint8_t *end;
};

static size_t left(const struct reader *reader)
{
	return (size_t)(reader->end - reader->at);
}

/* `available`: what is left, which the caller has looked at. */
static bool take(struct reader *reader, size_t available, size_t header, size_t size,
		 struct span *value)
{
	if (available < header || available - header < size)
		return false;
	*value = span_of(reader->at + header, size);
	reader->at += header + size;
	return true;
}

static inline bool take_str(struct reader *reader, size_t size_max, struct span *value)
{
	size_t available = left(reader), header = 1, size = 0;

	if (available < 3) /* the shortest name and the fields behind it are longer than that */
		return false;
	if (reader->at[0] >= FIXSTR && reader->at[0] <= FIXSTR + FIXSTR_MAX) {
		size = reader->at[0] - FIXSTR;
	} else if (reader->at[0] == STR8) {
		header = 2;
		size = reader->at[1];
		if (size <= FIXSTR_MAX)
			return false;
	} else if (reader->at[0] == STR16) {
		header = 3;
		size = bytes_be16(reader->at + 1);
		if (size <= UINT8_MAX)
			return false;
	}
	return size >= 1 && size <= size_max && take(reader, available, header, size, value);
}

static inline bool take_bin(struct reader *reader, size_t size_max, struct span *value)
{
	size_t available = left(reader), header = 2, size = 0;

	if (available >= 2 && reader->at[0] == BIN8) {
		size = reader->at[1];
	} else if (available >= 3 && reader->at[0] == BIN16) {
		header = 3;
		size = bytes_be16(reader->at + 1);
		if (size <= UINT8_MAX)
			return false;
	} else if (available >= 5 && reader->at[0] == BIN32) {
		header = 5;
		size = bytes_be32(reader->at + 1);
		if (size <= UINT16_MAX)
			return false;
	} else {
		return false;
	}
	return size <= size_max && take(reader, available, header, size, value);
}

static bool take_tag_count(struct reader *reader, uint32_t *count)
{
	size_t available = left(reader);

	if (available >= 1 && reader->at[0] >= FIXARRAY &&
	    reader->at[0] <= FIXARRAY + FIXARRAY_MAX) {
		*count = reader->at[0] - FIXARRAY;
		reader->at += 1;
		return true;
	}
	if (available < 3 || reader->at[0] != ARRAY16)
		return false;
	*count = bytes_be16(reader->at + 1);
	reader->at += 3;
	return *count > FIXARRAY_MAX && *count <= LIMIT_TAGS;
}

static bool take_tag(struct reader *reader, struct record *record, uint32_t index)
{
	/*
	 * The last tag may be the last two bytes of the record, so take_str, which needs a third
	 * byte, cannot read it.
	 */
	size_t available = left(reader);
	struct span *tag = &record->tags[index];

	if (available >= 1 && reader->at[0] > FIXSTR && reader->at[0] <= FIXSTR + FIXSTR_MAX)
		return take(reader, available, 1, (size_t)(reader->at[0] - FIXSTR), tag);
	return take_str(reader, LIMIT_TAG_BYTES, tag);
}

static bool take_fixed(struct reader *reader, struct record *record)
{
	const uint8_t *at = reader->at;

	if (left(reader) < RECORD_STREAM_OFFSET || at[0] != ARRAY_OF_9 ||
	    at[RECORD_POSITION_OFFSET - 1] != UINT64 || at[RECORD_VERSION_OFFSET - 1] != UINT64 ||
	    at[RECORD_ID_OFFSET - 2] != BIN8 || at[RECORD_ID_OFFSET - 1] != UUID_BYTES)
		return false;
	record->position = record_position(at);
	record->version = record_version(at);
	record->created = record_created(at);
	record->id = record_id(at);
	reader->at += RECORD_STREAM_OFFSET;
	return at[RECORD_CREATED_OFFSET - 1] == (record->created < 0 ? INT64 : UINT64);
}

int record_parse(struct span bytes, struct record *record)
{
	struct reader reader = {.at = bytes.data, .end = bytes.data + bytes.size};

	if (!take_fixed(&reader, record) ||
	    !take_str(&reader, RECORD_STREAM_BYTES_MAX, &record->stream) ||
	    !take_str(&reader, LIMIT_TYPE_BYTES, &record->type) ||
	    !take_bin(&reader, LIMIT_EVENT_BYTES, &record->data) ||
	    !take_bin(&reader, LIMIT_EVENT_BYTES - record->data.size, &record->metadata) ||
	    !take_tag_count(&reader, &record->tag_count))
		return -EBADMSG;
	for (uint32_t i = 0; i < record->tag_count; i++)
		if (!take_tag(&reader, record, i))
			return -EBADMSG;
	record->bytes = span_of(bytes.data, (size_t)(reader.at - bytes.data));
	ASSERT(record->bytes.size <= bytes.size && record->bytes.size <= RECORD_BYTES_MAX);
	return 0;
}

/* ---- single fields ---- */

struct span record_stream(const uint8_t *record)
{
	const uint8_t *at = record + RECORD_STREAM_OFFSET;

	if (at[0] <= FIXSTR + FIXSTR_MAX)
		return span_of(at + 1, (size_t)(at[0] - FIXSTR));
	if (at[0] == STR8)
		return span_of(at + 2, at[1]);
	ASSERT(at[0] == STR16);
	return span_of(at + 3, bytes_be16(at + 1));
}

bool record_is_system(const uint8_t *record)
{
	return record_stream(record).data[0] == '$';
}

/* ---- in a stream ---- */

int64_t record_written(struct span sealed)
{
	int64_t created = record_created(seal_open(sealed).data);

	return seal_is_dated(seal_size(sealed)) && seal_date(sealed) > created ? seal_date(sealed)
									       : created;
}

bool stream_has_forgotten(const struct stream_facts *facts, uint64_t version, int64_t written,
			  int64_t now)
{
	return written < now - LIMIT_ID_MEMORY_NS && stream_has_lost(facts, version, now);
}

void stream_keep_last(struct stream_facts *facts)
{
	uint64_t first =
		facts->kept_from > facts->first_version ? facts->kept_from : facts->first_version;

	if (facts->max_count > 0 && facts->version >= facts->max_count &&
	    facts->version - facts->max_count + 1 > first)
		facts->kept_from = facts->version - facts->max_count + 1;
}

void stream_count_record(struct stream_facts *facts, int64_t created)
{
	facts->version++;
	facts->updated = created;
	if (facts->state == STREAM_DELETED) /* it begins anew, behind what was deleted */
		facts->kept_from = facts->begun_at = facts->version;
	facts->undelete_until = 0;
	facts->state = STREAM_LIVE;
	if (facts->first_version == 0)
		facts->first_version = facts->version;
	if (facts->first_version == facts->version)
		facts->created = created;
	stream_keep_last(facts);
}

uint64_t stream_first_kept(const struct stream_facts *facts)
{
	return facts->kept_from > facts->first_version ? facts->kept_from : facts->first_version;
}

uint64_t stream_first_visible(const struct stream_facts *facts)
{
	return facts->state <= STREAM_LIVE ? stream_first_kept(facts) : facts->version + 1;
}
