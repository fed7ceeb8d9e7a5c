/* Reading a backup file, front to back. */
#include "base/format/backup_inside.h"

#include "base/buffer.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/memory.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zstd.h>

struct backup_reader {
	int file;
	FILE *stream; /* read instead of the file, or NULL */
	char *path;
	struct backup_report report; /* file_bytes: as the file system says */
	struct backup_chain chain;
	uint64_t at;       /* bytes read */
	uint64_t checksum; /* the last field of what was read last */
	struct buffer packed, content;
	ZSTD_DCtx *zstd;                   /* NULL before the first frame */
	uint64_t skip_position, skip_hash; /* see backup_reader_skip */
	const char *(*next)(void *arg);    /* see backup_reader_continue; may be NULL */
	void *next_arg;
};

/* Reads bytes of the file. If *size is less than wanted, the file ends there. */
static int read_up_to(struct backup_reader *reader, uint8_t *into, size_t wanted, size_t *size,
		      struct error *error)
{
	*size = reader->stream != NULL ? fread(into, 1, wanted, reader->stream) : 0;
	if (reader->stream != NULL && ferror(reader->stream))
		return error_set_errno(error, errno, "cannot read %s", reader->path);
	while (reader->stream == NULL && *size < wanted) {
		ssize_t got = read(reader->file, into + *size, wanted - *size);

		if (got < 0 && errno == EINTR)
			continue;
		if (got < 0)
			return error_set_errno(error, errno, "cannot read %s", reader->path);
		if (got == 0)
			break;
		*size += (size_t)got;
	}
	reader->at += *size;
	return 0;
}

static int cut_off(const struct backup_reader *reader, struct error *error, const char *where)
{
	return error_set(error, -EBADMSG, "%s is truncated: it ends at byte %" PRIu64 ", %s",
			 reader->path,
			 reader->stream != NULL ? reader->at : reader->report.file_bytes, where);
}

static int read_exactly(struct backup_reader *reader, uint8_t *into, size_t wanted,
			const char *where, struct error *error)
{
	size_t size;
	int rc = read_up_to(reader, into, wanted, &size, error);

	if (rc == 0 && size < wanted)
		rc = cut_off(reader, error, where);
	return rc;
}

static int read_header(struct backup_reader *reader, struct error *error)
{
	static const char where[] = "within its header";
	const struct backup_header *header = &reader->report.header;
	uint8_t bytes[BACKUP_HEADER_BYTES_MAX];
	int rc = read_exactly(reader, bytes, BACKUP_HEADER_BYTES, where, error);

	if (rc == 0)
		rc = read_exactly(reader, bytes + BACKUP_HEADER_BYTES,
				  backup_header_bytes(bytes) - BACKUP_HEADER_BYTES, where, error);
	if (rc != 0)
		return rc;
	rc = backup_header_decode(bytes, &reader->report.header, &reader->checksum, error);
	if (rc != 0)
		error_prefix(error, "%s", reader->path);
	reader->chain =
		(struct backup_chain){.position = header->after, .hash = header->after_hash};
	return rc;
}

static int open_file(struct backup_reader *reader, struct error *error)
{
	struct stat stat;

	reader->file = open(reader->path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* it may be a FIFO */
	if (reader->file < 0)
		return error_set_errno(error, errno, "cannot open %s", reader->path);
	if (fstat(reader->file, &stat) < 0)
		return error_set_errno(error, errno, "cannot read %s", reader->path);
	if (!S_ISREG(stat.st_mode))
		return error_set(error, -EINVAL, "cannot read the backup: %s is not a regular file",
				 reader->path);
	reader->report.file_bytes = (uint64_t)stat.st_size;
	(void)posix_fadvise(reader->file, 0, 0, POSIX_FADV_SEQUENTIAL);
	return read_header(reader, error);
}

int backup_reader_open_stream(struct backup_reader **into, FILE *stream, const char *name,
			      struct error *error)
{
	struct backup_reader *reader = memory_zeroed(1, sizeof *reader);

	reader->path = memory_copy_string(name);
	reader->file = -1;
	reader->stream = stream;
	reader->report.file_bytes = UINT64_MAX; /* a stream's size is unknown */
	int rc = stream != NULL ? read_header(reader, error) : open_file(reader, error);

	if (rc != 0) {
		backup_reader_close(reader);
		return rc;
	}
	*into = reader;
	return 0;
}

int backup_reader_open(struct backup_reader **reader, const char *path, struct error *error)
{
	return backup_reader_open_stream(reader, NULL, path, error);
}

void backup_reader_continue(struct backup_reader *reader, const char *(*next)(void *arg), void *arg)
{
	reader->next = next;
	reader->next_arg = arg;
}

void backup_reader_skip(struct backup_reader *reader, uint64_t position, uint64_t hash)
{
	reader->skip_position = position;
	reader->skip_hash = hash;
}

const struct backup_header *backup_reader_header(const struct backup_reader *reader)
{
	return &reader->report.header;
}

void backup_reader_report(const struct backup_reader *reader, struct backup_report *report)
{
	*report = reader->report;
	report->records = reader->chain.records;
	report->holes = reader->chain.holes;
}

uint64_t backup_reader_bytes(const struct backup_reader *reader)
{
	return reader->at;
}

void backup_reader_close(struct backup_reader *reader)
{
	if (reader->file >= 0)
		close(reader->file);
	ZSTD_freeDCtx(reader->zstd);
	buffer_close(&reader->packed);
	buffer_close(&reader->content);
	memory_free(reader->path);
	memory_free(reader);
}

static int check_trailer(const struct backup_reader *reader, struct error *error)
{
	const struct backup_report *report = &reader->report;
	uint8_t bytes[BACKUP_TRAILER_BYTES];
	struct backup_trailer trailer;
	ssize_t size = 0;

	if (report->file_bytes >= BACKUP_HEADER_BYTES + sizeof bytes)
		size = pread(reader->file, bytes, sizeof bytes,
			     (off_t)(report->file_bytes - sizeof bytes));
	if (size < 0)
		return error_set_errno(error, errno, "cannot read %s", reader->path);
	if (size != (ssize_t)sizeof bytes)
		return cut_off(reader, error, "without a trailer");
	/* The checksum is chained through all frames, so only the fields are compared. */
	(void)backup_trailer_decode(bytes, 0, &trailer);
	if (memcmp(bytes, BACKUP_TRAILER_MAGIC, BACKUP_MAGIC_BYTES) != 0 ||
	    trailer.file_bytes != report->file_bytes ||
	    trailer.position != report->header.position || trailer.hash != report->header.hash)
		return cut_off(reader, error, "without a trailer");
	return 0;
}

int backup_file_peek(const char *path, struct backup_header *header, struct error *error)
{
	struct backup_reader *reader = NULL;
	int rc = backup_reader_open(&reader, path, error);

	if (rc != 0)
		return rc;
	*header = reader->report.header;
	rc = check_trailer(reader, error);
	backup_reader_close(reader);
	return rc;
}

/* ---- frames ---- */

/* Reports damage in the frame that is being read. */
static int damaged(const struct backup_reader *reader, struct error *error, const char *what)
{
	return error_set(error, -EBADMSG,
			 "%s is corrupt in frame %" PRIu64 ", before byte %" PRIu64 ": %s",
			 reader->path, reader->report.frames + 1, reader->at, what);
}

static int unpack(struct backup_reader *reader, const struct backup_frame *frame,
		  struct error *error)
{
	uint8_t *into;

	if (reader->zstd == NULL)
		reader->zstd = memory_or_stop(ZSTD_createDCtx());
	buffer_clear(&reader->content);
	into = buffer_reserve(&reader->content, frame->content_bytes);
	size_t size = ZSTD_decompressDCtx(reader->zstd, into, frame->content_bytes,
					  reader->packed.data, frame->packed_bytes);

	if (ZSTD_isError(size) || size != frame->content_bytes)
		return damaged(reader, error, "the frame's content cannot be decompressed");
	reader->content.size = size;
	return 0;
}

static int check_skipped(const struct backup_reader *reader, struct error *error)
{
	if (reader->chain.position != reader->skip_position ||
	    reader->chain.hash == reader->skip_hash)
		return 0;
	return error_set(error, -EBADMSG,
			 "%s is from another history: its running hash at position %" PRIu64
			 " differs from that of the preceding file",
			 reader->path, reader->skip_position);
}

/* Checks the items of the frame, and sets *items to those that are not skipped. */
static int follow_chain(struct backup_reader *reader, struct span *items, struct error *error)
{
	struct span left = buffer_span(&reader->content);
	size_t size;

	*items = left;
	while (left.size > 0) {
		int rc = backup_chain_add(&reader->chain, left, &size, error);

		if (rc != 0) {
			error_prefix(error, "%s is corrupt in frame %" PRIu64, reader->path,
				     reader->report.frames + 1);
			return rc;
		}
		left = span_of(left.data + size, left.size - size);
		if (reader->chain.position > reader->skip_position)
			continue;
		*items = left;
		rc = check_skipped(reader, error);
		if (rc != 0)
			return rc;
	}
	return 0;
}

/* Reads the compressed content of the frame with this header, and checks both checksums. */
static int read_packed(struct backup_reader *reader, const uint8_t *bytes,
		       struct backup_frame *frame, struct error *error)
{
	if (!backup_frame_decode(bytes, reader->checksum, frame, &reader->checksum))
		return damaged(reader, error, "checksum mismatch in the frame header");
	if (frame->content_bytes == 0 || frame->content_bytes > BACKUP_CONTENT_BYTES_MAX ||
	    frame->packed_bytes == 0 ||
	    frame->packed_bytes > ZSTD_COMPRESSBOUND(BACKUP_CONTENT_BYTES_MAX))
		return damaged(reader, error, "the frame's size is out of bounds");
	if (frame->packed_bytes > reader->report.file_bytes - reader->at)
		return cut_off(reader, error, "within a frame");
	buffer_clear(&reader->packed);
	int rc = read_exactly(reader, buffer_reserve(&reader->packed, frame->packed_bytes),
			      frame->packed_bytes, "within a frame", error);

	reader->packed.size = frame->packed_bytes;
	if (rc == 0 &&
	    checksum64(reader->packed.data, frame->packed_bytes) != frame->packed_checksum)
		return damaged(reader, error, "checksum mismatch in the frame's content");
	return rc;
}

static int read_frame(struct backup_reader *reader, const uint8_t *bytes, struct span *items,
		      struct error *error)
{
	struct backup_frame frame;
	int rc = read_packed(reader, bytes, &frame, error);

	if (rc == 0 && (frame.number != reader->report.frames + 1 ||
			frame.position != reader->chain.position + 1))
		return damaged(reader, error, "the frame is out of sequence");
	if (rc == 0)
		rc = unpack(reader, &frame, error);
	if (rc == 0)
		rc = follow_chain(reader, items, error);
	if (rc != 0)
		return rc;
	reader->report.frames++;
	reader->report.content_bytes += frame.content_bytes;
	return 0;
}

/* ---- the trailer ---- */

static int check_end(struct backup_reader *reader, struct error *error)
{
	uint8_t more;
	size_t size;
	uint64_t end = reader->at;
	int rc = read_up_to(reader, &more, 1, &size, error);

	if (rc == 0 && size > 0)
		rc = error_set(error, -EBADMSG,
			       "%s is corrupt: unexpected data after the backup trailer, which "
			       "ends at byte %" PRIu64,
			       reader->path, end);
	reader->report.file_bytes = end;
	return rc;
}

static int read_trailer(struct backup_reader *reader, const uint8_t *bytes, struct error *error)
{
	const struct backup_header *header = &reader->report.header;
	const struct backup_chain *chain = &reader->chain;
	struct backup_trailer trailer;

	if (!backup_trailer_decode(bytes, reader->checksum, &trailer))
		return error_set(error, -EBADMSG, "%s is corrupt: checksum mismatch in its trailer",
				 reader->path);
	if (trailer.frames != reader->report.frames || trailer.records != chain->records ||
	    trailer.holes != chain->holes ||
	    trailer.content_bytes != reader->report.content_bytes ||
	    trailer.file_bytes != reader->at)
		return error_set(error, -EBADMSG,
				 "%s is corrupt: its trailer lists %" PRIu32 " frames and %" PRIu64
				 " records, but the file contains %" PRIu64 " frames and %" PRIu64
				 " records",
				 reader->path, trailer.frames, trailer.records,
				 reader->report.frames, chain->records);
	if (chain->position != header->position || trailer.position != header->position ||
	    chain->hash != header->hash || trailer.hash != header->hash)
		return error_set(
			error, -EBADMSG,
			"%s is corrupt: its records end at position %" PRIu64
			" with hash %016" PRIx64 ", but its header specifies position %" PRIu64
			" and hash %016" PRIx64,
			reader->path, chain->position, chain->hash, header->position, header->hash);
	return check_end(reader, error);
}

/* Reads the header of the next frame, or the trailer. */
static int read_part(struct backup_reader *reader, uint8_t bytes[BACKUP_TRAILER_BYTES],
		     bool *is_trailer, struct error *error)
{
	static const char where[] = "and its trailer is missing";
	int rc = read_exactly(reader, bytes, BACKUP_FRAME_HEADER_BYTES, where, error);

	*is_trailer = rc == 0 && memcmp(bytes, BACKUP_FRAME_MAGIC, BACKUP_MAGIC_BYTES) != 0;
	if (!*is_trailer)
		return rc;
	if (memcmp(bytes, BACKUP_TRAILER_MAGIC, BACKUP_MAGIC_BYTES) != 0)
		return damaged(reader, error, "expected a frame header or the trailer");
	return read_exactly(reader, bytes + BACKUP_FRAME_HEADER_BYTES,
			    BACKUP_TRAILER_BYTES - BACKUP_FRAME_HEADER_BYTES, where, error);
}

static int open_increment(struct backup_reader *reader, const char *path, struct error *error)
{
	const struct backup_header previous = reader->report.header;
	const struct backup_header *header = &reader->report.header;

	close(reader->file);
	memory_free(reader->path);
	reader->path = memory_copy_string(path);
	reader->report = (struct backup_report){0};
	reader->at = 0;
	backup_reader_skip(reader, previous.position, previous.hash);
	int rc = open_file(reader, error);

	if (rc == 0 &&
	    (header->after > previous.position || header->position <= previous.position ||
	     memcmp(header->cluster_id, previous.cluster_id, sizeof previous.cluster_id) != 0))
		return error_set(error, -EBADMSG,
				 "%s does not continue the backup from position %" PRIu64, path,
				 previous.position);
	return rc != 0 ? rc : check_skipped(reader, error);
}

int backup_reader_next(struct backup_reader *reader, struct span *items, struct error *error)
{
	int rc = 0;

	*items = (struct span){0};
	while (rc == 0 && items->size == 0) {
		uint8_t bytes[BACKUP_TRAILER_BYTES];
		bool is_trailer;

		rc = read_part(reader, bytes, &is_trailer, error);
		if (rc == 0)
			rc = is_trailer ? read_trailer(reader, bytes, error)
					: read_frame(reader, bytes, items, error);
		if (rc != 0 || !is_trailer)
			continue;
		const char *path = reader->next != NULL ? reader->next(reader->next_arg) : NULL;

		if (path == NULL)
			return 0;
		rc = open_increment(reader, path, error);
	}
	if (rc != 0)
		*items = (struct span){0};
	return rc;
}

/* ---- a whole file ---- */

int backup_file_cluster_name(const char *path, char *name, size_t size, struct error *error)
{
	struct backup_reader *reader;
	struct span items = {0};
	int rc = backup_reader_open(&reader, path, error);

	name[0] = '\0';
	if (rc != 0)
		return rc;
	rc = backup_reader_next(reader, &items, error);
	const struct span packed = buffer_span(&reader->packed);

	if (items.size > 0 && packed.size > BACKUP_NAME_HEADER_BYTES &&
	    bytes_le32(packed.data) == BACKUP_NAME_MAGIC) {
		size_t length = bytes_le32(packed.data + 4);

		if (length < size && length <= packed.size - BACKUP_NAME_HEADER_BYTES) {
			memcpy(name, packed.data + BACKUP_NAME_HEADER_BYTES, length);
			name[length] = '\0';
		}
	}
	backup_reader_close(reader);
	return rc;
}

int backup_file_verify(const char *path, void (*progress)(void *arg, uint64_t bytes, uint64_t all),
		       void *arg, struct backup_report *report, struct error *error)
{
	struct backup_reader *reader;
	struct backup_report read;
	struct span items;
	int rc = backup_reader_open(&reader, path, error);

	if (rc != 0)
		return rc;
	backup_reader_report(reader, &read);
	do {
		rc = backup_reader_next(reader, &items, error);
		if (rc == 0 && progress != NULL)
			progress(arg, backup_reader_bytes(reader), read.file_bytes);
	} while (rc == 0 && items.size > 0);
	if (rc == 0)
		backup_reader_report(reader, report);
	backup_reader_close(reader);
	return rc;
}
