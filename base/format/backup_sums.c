#include "base/format/backup_sums.h"

#include "base/checksum.h"
#include "base/format/backup_inside.h"

#include <errno.h>
#include <zstd.h>

static bool is_trailer(struct span part)
{
	return part.size >= BACKUP_MAGIC_BYTES &&
	       memcmp(part.data, BACKUP_TRAILER_MAGIC, BACKUP_MAGIC_BYTES) == 0;
}

/* Returns the size of the part that begins with these bytes, as far as they tell. */
static size_t part_bytes(const struct backup_sums *sums, struct span part)
{
	if (sums->next == BACKUP_SUMS_HEADER)
		return part.size < BACKUP_HEADER_BYTES ? BACKUP_HEADER_BYTES
						       : backup_header_bytes(part.data);
	if (sums->next == BACKUP_SUMS_CONTENT)
		return sums->content_bytes;
	return is_trailer(part) ? BACKUP_TRAILER_BYTES : BACKUP_FRAME_HEADER_BYTES;
}

static bool check_frame_or_trailer(struct backup_sums *sums, struct span part)
{
	struct backup_trailer trailer;
	struct backup_frame frame;

	if (is_trailer(part)) {
		sums->next = BACKUP_SUMS_COMPLETE;
		return backup_trailer_decode(part.data, sums->checksum, &trailer);
	}
	bool is_valid = backup_frame_decode(part.data, sums->checksum, &frame, &sums->checksum);

	sums->next = BACKUP_SUMS_CONTENT;
	sums->content_bytes = frame.packed_bytes;
	sums->content_checksum = frame.packed_checksum;
	return is_valid && frame.packed_bytes > 0 &&
	       frame.packed_bytes <= ZSTD_COMPRESSBOUND(BACKUP_CONTENT_BYTES_MAX);
}

static int check_part(struct backup_sums *sums, struct span part, struct error *error)
{
	bool is_valid;

	if (sums->next == BACKUP_SUMS_HEADER) {
		sums->next = BACKUP_SUMS_FRAME;
		return backup_header_decode(part.data, &sums->header, &sums->checksum, error);
	}
	if (sums->next == BACKUP_SUMS_CONTENT) {
		sums->next = BACKUP_SUMS_FRAME;
		is_valid = checksum64(part.data, part.size) == sums->content_checksum;
	} else {
		is_valid = check_frame_or_trailer(sums, part);
	}
	return is_valid ? 0
			: error_set(error, -EBADMSG, "the backup is corrupt: checksum mismatch");
}

int backup_sums_add(struct backup_sums *sums, struct span bytes, struct error *error)
{
	struct buffer *part = &sums->part;
	int rc = 0;

	while (rc == 0 && bytes.size > 0) {
		if (sums->next == BACKUP_SUMS_COMPLETE)
			return error_set(
				error, -EBADMSG,
				"the backup is corrupt: unexpected data after its trailer");
		size_t size =
			part_bytes(sums, part->size > 0 ? buffer_span(part) : bytes) - part->size;

		if (part->size == 0 && size <= bytes.size) {
			rc = check_part(sums, span_of(bytes.data, size), error);
		} else {
			size = size < bytes.size ? size : bytes.size;
			buffer_append(part, bytes.data, size);
		}
		if (part->size > 0 && part->size == part_bytes(sums, buffer_span(part))) {
			rc = check_part(sums, buffer_span(part), error);
			buffer_clear(part);
		}
		bytes = span_of(bytes.data + size, bytes.size - size);
	}
	return rc;
}
