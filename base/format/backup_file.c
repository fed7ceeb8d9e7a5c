/* The parts of a backup file as bytes, and the chain of its items. */
#include "base/format/backup_inside.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "base/mp_tree.h"

#include <errno.h>
#include <inttypes.h>

#define MAGIC           "ANNALBK1"
#define MAGIC_INCREMENT "ANNALIN1"
#define MAGIC_BYTES     8

/* Of a record: its first bytes have a fixed width (storage/format/record.h). */
#define RECORD_FIRST_BYTE      0x99
#define RECORD_POSITION_OFFSET 2
#define RECORD_BYTES_MIN       46
#define ITEM_DEPTH_MAX         4 /* the tags of a record inside a dated seal */

#define FRAME_CHECKSUM   (BACKUP_FRAME_HEADER_BYTES - 8)
#define TRAILER_CHECKSUM (BACKUP_TRAILER_BYTES - 8)

size_t backup_header_bytes(const uint8_t from[BACKUP_HEADER_BYTES])
{
	return memcmp(from, MAGIC_INCREMENT, MAGIC_BYTES) == 0 ? BACKUP_HEADER_BYTES_MAX
							       : BACKUP_HEADER_BYTES;
}

uint64_t backup_header_encode(const struct backup_header *header, uint8_t *into)
{
	const size_t checked =
		(header->is_increment ? BACKUP_HEADER_BYTES_MAX : BACKUP_HEADER_BYTES) - 8;

	memcpy(into, header->is_increment ? MAGIC_INCREMENT : MAGIC, MAGIC_BYTES);
	bytes_set_le32(into + 8, level_of(header->level));
	bytes_set_le32(into + 12, 0);
	memcpy(into + 16, header->cluster_id, BACKUP_CLUSTER_ID_BYTES);
	bytes_set_le64(into + 32, header->node_id);
	bytes_set_le64(into + 40, (uint64_t)header->created);
	bytes_set_le64(into + 48, header->position);
	bytes_set_le64(into + 56, (uint64_t)header->last_created);
	bytes_set_le64(into + 64, header->applied_index);
	bytes_set_le64(into + 72, header->hash);
	if (header->is_increment) {
		bytes_set_le64(into + 80, header->after);
		bytes_set_le64(into + 88, header->after_hash);
		bytes_set_le64(into + 96, header->erasures);
	}
	uint64_t checksum = checksum64(into, checked);

	bytes_set_le64(into + checked, checksum);
	return checksum;
}

int backup_header_decode(const uint8_t *from, struct backup_header *header, uint64_t *checksum,
			 struct error *error)
{
	const size_t size = backup_header_bytes(from);

	*header = (struct backup_header){.is_increment = size == BACKUP_HEADER_BYTES_MAX};
	if (!header->is_increment && memcmp(from, MAGIC, MAGIC_BYTES) != 0)
		return error_set(error, -EBADMSG,
				 "the file is not an annal backup, or its header is corrupt: it "
				 "does not begin with " MAGIC);
	*checksum = checksum64(from, size - 8);
	if (bytes_le64(from + size - 8) != *checksum)
		return error_set(error, -EBADMSG,
				 "the backup's header is corrupt: checksum mismatch");
	header->level = bytes_le32(from + 8);
	if (header->level < LEVEL_FIRST || header->level > LEVEL_HIGHEST)
		return error_set(error, -EBADMSG,
				 "the backup requires feature level %" PRIu64
				 ", but this program supports only up to level %" PRIu32,
				 header->level, LEVEL_HIGHEST);
	memcpy(header->cluster_id, from + 16, BACKUP_CLUSTER_ID_BYTES);
	header->node_id = bytes_le64(from + 32);
	header->created = (int64_t)bytes_le64(from + 40);
	header->position = bytes_le64(from + 48);
	header->last_created = (int64_t)bytes_le64(from + 56);
	header->applied_index = bytes_le64(from + 64);
	header->hash = bytes_le64(from + 72);
	if (!header->is_increment)
		return 0;
	header->after = bytes_le64(from + 80);
	header->after_hash = bytes_le64(from + 88);
	header->erasures = bytes_le64(from + 96);
	if (header->after >= header->position)
		return error_set(error, -EBADMSG,
				 "the increment's header is corrupt: it ends before it begins");
	return 0;
}

uint64_t backup_frame_encode(const struct backup_frame *frame, uint64_t seed,
			     uint8_t into[BACKUP_FRAME_HEADER_BYTES])
{
	memcpy(into, BACKUP_FRAME_MAGIC, BACKUP_MAGIC_BYTES);
	bytes_set_le32(into + 4, frame->number);
	bytes_set_le32(into + 8, frame->packed_bytes);
	bytes_set_le32(into + 12, frame->content_bytes);
	bytes_set_le64(into + 16, frame->position);
	bytes_set_le64(into + 24, frame->packed_checksum);
	uint64_t checksum = checksum64_seeded(into, FRAME_CHECKSUM, seed);

	bytes_set_le64(into + FRAME_CHECKSUM, checksum);
	return checksum;
}

bool backup_frame_decode(const uint8_t from[BACKUP_FRAME_HEADER_BYTES], uint64_t seed,
			 struct backup_frame *frame, uint64_t *checksum)
{
	*checksum = checksum64_seeded(from, FRAME_CHECKSUM, seed);
	*frame = (struct backup_frame){
		.number = bytes_le32(from + 4),
		.packed_bytes = bytes_le32(from + 8),
		.content_bytes = bytes_le32(from + 12),
		.position = bytes_le64(from + 16),
		.packed_checksum = bytes_le64(from + 24),
	};
	return bytes_le64(from + FRAME_CHECKSUM) == *checksum;
}

uint64_t backup_trailer_encode(const struct backup_trailer *trailer, uint64_t seed,
			       uint8_t into[BACKUP_TRAILER_BYTES])
{
	memcpy(into, BACKUP_TRAILER_MAGIC, BACKUP_MAGIC_BYTES);
	bytes_set_le32(into + 4, trailer->frames);
	bytes_set_le64(into + 8, trailer->records);
	bytes_set_le64(into + 16, trailer->holes);
	bytes_set_le64(into + 24, trailer->content_bytes);
	bytes_set_le64(into + 32, trailer->file_bytes);
	bytes_set_le64(into + 40, trailer->position);
	bytes_set_le64(into + 48, trailer->hash);
	uint64_t checksum = checksum64_seeded(into, TRAILER_CHECKSUM, seed);

	bytes_set_le64(into + TRAILER_CHECKSUM, checksum);
	return checksum;
}

bool backup_trailer_decode(const uint8_t from[BACKUP_TRAILER_BYTES], uint64_t seed,
			   struct backup_trailer *trailer)
{
	*trailer = (struct backup_trailer){
		.frames = bytes_le32(from + 4),
		.records = bytes_le64(from + 8),
		.holes = bytes_le64(from + 16),
		.content_bytes = bytes_le64(from + 24),
		.file_bytes = bytes_le64(from + 32),
		.position = bytes_le64(from + 40),
		.hash = bytes_le64(from + 48),
	};
	return bytes_le64(from + TRAILER_CHECKSUM) ==
	       checksum64_seeded(from, TRAILER_CHECKSUM, seed);
}

/* ---- the chain ---- */

static int add_record(struct backup_chain *chain, struct span sealed, struct error *error)
{
	struct span record = seal_open(sealed);
	uint64_t position = 0;

	if (record.size >= RECORD_BYTES_MIN && record.data[RECORD_POSITION_OFFSET - 1] == 0xcf)
		position = bytes_be64(record.data + RECORD_POSITION_OFFSET);
	if (position != chain->position + 1)
		return error_set(error, -EBADMSG,
				 "invalid backup: records are out of sequence (position %" PRIu64
				 " is followed by position %" PRIu64 ")",
				 chain->position, position);
	if (!seal_hash(record, seal_size(sealed), chain->hash, &chain->hash))
		return error_set(error, -EBADMSG,
				 "invalid backup: the erased record at position %" PRIu64
				 " is corrupt",
				 position);
	chain->position = position;
	chain->records++;
	return 0;
}

static int add_hole(struct backup_chain *chain, struct span hole, struct error *error)
{
	MP_UNPACK(numbers, hole);
	uint64_t first, last, before, after;

	if (mp_count(numbers) != 4 || !mp_u64(mp_at(numbers, 0), &first) ||
	    !mp_u64(mp_at(numbers, 1), &last) || !mp_u64(mp_at(numbers, 2), &before) ||
	    !mp_u64(mp_at(numbers, 3), &after))
		return error_set(error, -EBADMSG,
				 "invalid backup data after position %" PRIu64
				 ": expected a record or a range of removed records",
				 chain->position);
	if (first != chain->position + 1 || last < first || before != chain->hash)
		return error_set(error, -EBADMSG,
				 "invalid backup: records are out of sequence (the range of "
				 "removed records from position %" PRIu64 " to %" PRIu64
				 " does not directly follow position %" PRIu64 ")",
				 first, last, chain->position);
	chain->hash = after;
	chain->position = last;
	chain->holes++;
	return 0;
}

int backup_chain_add(struct backup_chain *chain, struct span bytes, size_t *size,
		     struct error *error)
{
	struct mp_scanner scanner;

	ASSERT(bytes.size > 0);
	mp_scanner_init(&scanner, bytes.size, ITEM_DEPTH_MAX);
	if (mp_scan(&scanner, bytes.data, bytes.size) != MP_SCAN_VALUE)
		return error_set(error, -EBADMSG,
				 "invalid backup: the record after position %" PRIu64
				 " is incomplete",
				 chain->position);
	struct span item = span_of(bytes.data, scanner.offset);
	int rc = seal_open(item).data[0] == RECORD_FIRST_BYTE ? add_record(chain, item, error)
							      : add_hole(chain, item, error);

	if (rc == 0)
		*size = item.size;
	return rc;
}
