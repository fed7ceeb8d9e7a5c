/*
 * Writes a backup file. The file has no name until it is complete, so a killed process leaves nothing behind. Where the file
 * system does not support that, it is PATH.partial meanwhile, or PATH.XXXXXX.partial if that name is taken. Written data soon
 * leaves the page cache, so that a large backup does not evict the store's pages.
 * Instead of a file, a sink may take the same bytes.
 */
#include "base/format/backup_inside.h"

#include "base/assert.h"
#include "base/buffer.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/file.h"
#include "base/memory.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <zstd.h>

#define LEVEL 1 /* the quickest level, because appends need the processors, too */
/* Increments compete with appends all the time. Negative levels skip entropy coding, which is most of the work. */
#define LEVEL_INCREMENT         (-4)
#define CONTENT_BYTES_INCREMENT (256 * KIB) /* a frame stays in the CPU's cache */
#define UNCOMPRESSED_FRAMES                                                                        \
	31 /* of an increment, after a frame that shrank by less than a quarter */
#define SUFFIX         ".partial"
#define UNIQUE_SUFFIX  ".XXXXXX" SUFFIX
#define DESCRIPTORS    "/proc/self/fd"
#define PUSHED_OUT_LAG (16 * MIB) /* writing to the disk may lag this far behind */

struct backup_writer {
	int file; /* -1: there is none */
	char *path;
	char *partial; /* NULL: the file has no name */
	struct span cluster_name;
	struct backup_sink sink; /* put is NULL: there is a file */
	struct backup_header header;
	struct backup_chain chain;
	uint32_t frames;
	uint32_t compress_from; /* the frames of an increment before this one are only copied */
	uint64_t content_bytes, bytes, pushed_out;
	uint64_t first_position; /* of what is in `content` */
	uint64_t checksum;
	struct buffer content, packed;
	ZSTD_CCtx *zstd;
};

/* ---- the file ---- */

/*
 * The kernel reports a failed write only once. If this call gets that report, it must be passed on,
 * because the fsync at the end will not see it. Some file systems do not support the call; for them
 * fsync is enough.
 */
static int push_range(const struct backup_writer *writer, uint64_t from, uint64_t size,
		      unsigned how, struct error *error)
{
	if (sync_file_range(writer->file, (off_t)from, (off_t)size, how) == 0 || errno == ENOSYS ||
	    errno == EINVAL || errno == EOPNOTSUPP)
		return 0;
	return error_set_errno(error, errno, "cannot write %s", writer->path);
}

/*
 * Starts writing to the disk without waiting for it, and drops from the cache what has arrived
 * there.
 */
static int push_out(struct backup_writer *writer, struct error *error)
{
	uint64_t done = writer->bytes > PUSHED_OUT_LAG ? writer->bytes - PUSHED_OUT_LAG : 0;
	int rc = push_range(writer, 0, 0, SYNC_FILE_RANGE_WRITE, error);

	if (rc != 0 || done <= writer->pushed_out)
		return rc;
	rc = push_range(writer, writer->pushed_out, done - writer->pushed_out,
			SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |
				SYNC_FILE_RANGE_WAIT_AFTER,
			error);
	if (rc != 0)
		return rc;
	(void)posix_fadvise(writer->file, (off_t)writer->pushed_out,
			    (off_t)(done - writer->pushed_out), POSIX_FADV_DONTNEED);
	writer->pushed_out = done;
	return 0;
}

static int write_all(struct backup_writer *writer, const void *data, size_t size,
		     struct error *error)
{
	const uint8_t *from = data;

	if (writer->sink.put != NULL) {
		writer->bytes += size;
		return writer->sink.put(writer->sink.arg, span_of(data, size), error);
	}
	while (size > 0) {
		ssize_t written = write(writer->file, from, size);

		if (written < 0 && errno == EINTR)
			continue;
		if (written <= 0)
			return error_set_errno(error, written < 0 ? errno : ENOSPC,
					       "cannot write %s", writer->path);
		from += written;
		size -= (size_t)written;
		writer->bytes += (uint64_t)written;
	}
	return 0;
}

static int write_header(struct backup_writer *writer, struct error *error)
{
	uint8_t bytes[BACKUP_HEADER_BYTES_MAX];

	writer->checksum = backup_header_encode(&writer->header, bytes);
	return write_all(writer, bytes, backup_header_bytes(bytes), error);
}

/* Returns -EOPNOTSUPP, without a message, if a file cannot be created without a name and linked later. */
static int open_nameless(struct backup_writer *writer, struct error *error)
{
	char directory[PATH_MAX];

	if (access(DESCRIPTORS, X_OK) != 0)
		return -EOPNOTSUPP;
	snprintf(directory, sizeof directory, "%s", writer->path);
	writer->file = open(dirname(directory), O_WRONLY | O_TMPFILE | O_CLOEXEC, 0600);
	if (writer->file >= 0)
		return 0;
	return errno == EOPNOTSUPP || errno == EISDIR
		       ? -EOPNOTSUPP
		       : error_set_errno(error, errno, "cannot create %s", writer->path);
}

static int open_partial(struct backup_writer *writer, struct error *error)
{
	size_t size = strlen(writer->path) + sizeof UNIQUE_SUFFIX;

	writer->partial = memory_alloc(size);
	snprintf(writer->partial, size, "%s" SUFFIX, writer->path);
	writer->file = open(writer->partial, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	/* The existing file is not removed, because a process on another machine may still be writing it. */
	if (writer->file < 0 && errno == EEXIST) {
		snprintf(writer->partial, size, "%s" UNIQUE_SUFFIX, writer->path);
		writer->file = mkostemps(writer->partial, sizeof SUFFIX - 1, O_CLOEXEC);
	}
	if (writer->file < 0)
		return error_set_errno(error, errno, "cannot create %s", writer->partial);
	return 0;
}

static int open_file(struct backup_writer *writer, struct error *error)
{
	if (access(writer->path, F_OK) == 0)
		return error_set(error, -EEXIST,
				 "backup file %s already exists; choose another name",
				 writer->path);
	int rc = errno == ENAMETOOLONG
			 ? error_set_errno(error, errno, "cannot create %s", writer->path)
			 : open_nameless(writer, error);

	if (rc == -EOPNOTSUPP)
		rc = open_partial(writer, error);
	return rc != 0 ? rc : write_header(writer, error);
}

static struct backup_writer *new_writer(const struct backup_header *header)
{
	struct backup_writer *writer = memory_zeroed(1, sizeof *writer);

	writer->file = -1;
	writer->header = *header;
	writer->chain =
		(struct backup_chain){.position = header->after, .hash = header->after_hash};
	buffer_init(&writer->content);
	buffer_init(&writer->packed);
	writer->zstd = memory_or_stop(ZSTD_createCCtx());
	return writer;
}

int backup_writer_open(struct backup_writer **into, const char *path,
		       const struct backup_header *header, struct error *error)
{
	size_t size = strlen(path);

	if (size == 0 || size + sizeof SUFFIX > PATH_MAX)
		return error_set(error, -EINVAL,
				 "invalid backup path: the length must be 1 to %zu bytes",
				 PATH_MAX - sizeof SUFFIX);
	struct backup_writer *writer = new_writer(header);

	writer->path = memory_copy_string(path);
	int rc = open_file(writer, error);

	if (rc != 0) {
		backup_writer_close(writer);
		return rc;
	}
	*into = writer;
	return 0;
}

int backup_writer_open_sink(struct backup_writer **into, const struct backup_sink *sink,
			    const struct backup_header *header, struct error *error)
{
	struct backup_writer *writer = new_writer(header);

	ASSERT(sink->put != NULL);
	writer->sink = *sink;
	int rc = write_header(writer, error);

	if (rc != 0) {
		backup_writer_close(writer);
		return rc;
	}
	*into = writer;
	return 0;
}

/* ---- frames ---- */

void backup_writer_name_cluster(struct backup_writer *writer, struct span name)
{
	ASSERT(writer->frames == 0);
	writer->cluster_name = name;
}

static void add_cluster_name(struct backup_writer *writer)
{
	uint8_t head[BACKUP_NAME_HEADER_BYTES];

	bytes_set_le32(head, BACKUP_NAME_MAGIC);
	bytes_set_le32(head + 4, (uint32_t)writer->cluster_name.size);
	buffer_append(&writer->packed, head, sizeof head);
	buffer_append_span(&writer->packed, writer->cluster_name);
}

static int level_of_frame(const struct backup_writer *writer)
{
	if (!writer->header.is_increment)
		return LEVEL;
	return writer->frames < writer->compress_from ? ZSTD_minCLevel() : LEVEL_INCREMENT;
}

static int write_frame(struct backup_writer *writer, struct error *error)
{
	size_t bound = ZSTD_compressBound(writer->content.size);
	struct backup_frame frame = {.number = writer->frames + 1,
				     .content_bytes = (uint32_t)writer->content.size,
				     .position = writer->first_position};
	uint8_t bytes[BACKUP_FRAME_HEADER_BYTES];

	ASSERT(writer->content.size > 0 && writer->content.size <= BACKUP_CONTENT_BYTES_MAX);
	buffer_clear(&writer->packed);
	if (writer->frames == 0 && writer->cluster_name.size > 0)
		add_cluster_name(writer);
	size_t size = ZSTD_compressCCtx(writer->zstd, buffer_reserve(&writer->packed, bound), bound,
					writer->content.data, writer->content.size,
					level_of_frame(writer));

	ASSERT(!ZSTD_isError(size));
	if (writer->frames >= writer->compress_from && size > writer->content.size / 4 * 3)
		writer->compress_from = writer->frames + 1 + UNCOMPRESSED_FRAMES;
	size += writer->packed.size;
	frame.packed_bytes = (uint32_t)size;
	frame.packed_checksum = checksum64(writer->packed.data, size);
	writer->checksum = backup_frame_encode(&frame, writer->checksum, bytes);
	int rc = write_all(writer, bytes, sizeof bytes, error);

	if (rc == 0)
		rc = write_all(writer, writer->packed.data, size, error);
	if (rc == 0 && writer->file >= 0)
		rc = push_out(writer, error);
	if (rc != 0)
		return rc;
	writer->frames++;
	writer->content_bytes += writer->content.size;
	buffer_clear(&writer->content);
	return 0;
}

int backup_writer_add(struct backup_writer *writer, struct span items, struct error *error)
{
	while (items.size > 0 && writer->chain.position < writer->header.position) {
		uint64_t before = writer->chain.position;
		size_t size;
		int rc = backup_chain_add(&writer->chain, items, &size, error);

		if (rc != 0)
			return rc;
		if (size > BACKUP_CONTENT_BYTES_MAX - BACKUP_CONTENT_BYTES)
			return error_set(error, -EBADMSG,
					 "a record of %zu bytes is too large for a backup file",
					 size);
		if (writer->content.size == 0)
			writer->first_position = before + 1;
		buffer_append(&writer->content, items.data, size);
		items = span_of(items.data + size, items.size - size);
		if (writer->content.size >=
		    (writer->header.is_increment ? CONTENT_BYTES_INCREMENT : BACKUP_CONTENT_BYTES))
			rc = write_frame(writer, error);
		if (rc != 0)
			return rc;
	}
	return 0;
}

uint64_t backup_writer_position(const struct backup_writer *writer)
{
	return writer->chain.position;
}

uint64_t backup_writer_bytes(const struct backup_writer *writer)
{
	return writer->bytes;
}

/* ---- the end ---- */

int backup_writer_complete(struct backup_writer *writer, struct error *error)
{
	const struct backup_chain *chain = &writer->chain;
	uint8_t bytes[BACKUP_TRAILER_BYTES];
	int rc = 0;

	if (chain->position != writer->header.position || chain->hash != writer->header.hash)
		return error_set(
			error, -EBADMSG,
			"cannot finish the backup: the last record written has position %" PRIu64
			" and hash %016" PRIx64 ", but position %" PRIu64 " and hash %016" PRIx64
			" were expected",
			chain->position, chain->hash, writer->header.position, writer->header.hash);
	if (writer->content.size > 0)
		rc = write_frame(writer, error);
	struct backup_trailer trailer = {.frames = writer->frames,
					 .records = chain->records,
					 .holes = chain->holes,
					 .content_bytes = writer->content_bytes,
					 .file_bytes = writer->bytes + BACKUP_TRAILER_BYTES,
					 .position = chain->position,
					 .hash = chain->hash};

	(void)backup_trailer_encode(&trailer, writer->checksum, bytes);
	if (rc == 0)
		rc = write_all(writer, bytes, sizeof bytes, error);
	if (rc == 0 && writer->file >= 0 && fsync(writer->file) < 0)
		rc = error_set_errno(error, errno, "cannot sync %s", writer->path);
	return rc;
}

/* Renames without replacing a file. Some file systems cannot do that, but nearly all can link. */
static int rename_new(const char *from, const char *to)
{
	if (renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0)
		return 0;
	if (errno != EINVAL && errno != ENOSYS)
		return -1;
	return link(from, to) == 0 ? unlink(from) : -1;
}

static int give_name(const struct backup_writer *writer)
{
	char descriptor[sizeof DESCRIPTORS + 16];

	if (writer->partial != NULL)
		return rename_new(writer->partial, writer->path);
	snprintf(descriptor, sizeof descriptor, DESCRIPTORS "/%d", writer->file);
	return linkat(AT_FDCWD, descriptor, AT_FDCWD, writer->path, AT_SYMLINK_FOLLOW);
}

int backup_writer_publish(struct backup_writer *writer, struct error *error)
{
	ASSERT(writer->file >= 0);
	if (give_name(writer) < 0)
		return error_set_errno(error, errno, "cannot create %s", writer->path);
	int rc = fsync(writer->file) == 0 /* its link count */
			 ? file_sync_parent(writer->path, error)
			 : error_set_errno(error, errno, "cannot sync %s", writer->path);

	rc = file_close_written(writer->file, writer->path, rc, error);
	writer->file = -1;
	/* The caller reports that there is no backup, so none may be left. */
	if (rc != 0)
		unlink(writer->path);
	return rc;
}

void backup_writer_close(struct backup_writer *writer)
{
	if (writer->file >= 0)
		close(writer->file);
	if (writer->file >= 0 && writer->partial != NULL)
		unlink(writer->partial);
	ZSTD_freeCCtx(writer->zstd);
	buffer_close(&writer->content);
	buffer_close(&writer->packed);
	memory_free(writer->partial);
	memory_free(writer->path);
	memory_free(writer);
}
