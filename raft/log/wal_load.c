#include "raft/log/wal_load.h"

#include "base/assert.h"
#include "base/file.h"
#include "base/memory.h"
#include "raft/log/wal_format.h"
#include "raft/log/wal_snapshot.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#define WINDOW_BYTES (1u << 20)
#define HOW_TO_MEND                                                                                \
	"Empty this node's directory, remove it from the cluster and add it again under a new ID"

/* A file that is read through a window in memory. */
struct reader {
	char path[WAL_PATH_BYTES];
	int file;
	uint64_t file_bytes;
	uint8_t *window;
	uint64_t at; /* of the window in the file */
	size_t size, capacity;
};

struct loading {
	struct wal_files *files;
	uint64_t key;
	struct wal_loaded *loaded;
	struct reader reader;
	size_t room; /* entries that `loaded` has memory for */
	/* The last write that counts. */
	uint64_t last_segment, last_at; /* 0: there is none */
	size_t last_bytes;
	uint32_t empty_count; /* numbers of segments without a write */
};

/* ---- reading ---- */

static int open_reader(struct reader *reader, struct error *error)
{
	struct stat found;

	reader->at = reader->size = 0;
	reader->file = open(reader->path, O_RDONLY | O_CLOEXEC);
	if (reader->file < 0)
		return error_set_errno(error, errno, "cannot open %s", reader->path);
	if (fstat(reader->file, &found) != 0) {
		int problem = errno;

		close(reader->file);
		return error_set_errno(error, problem, "cannot stat %s", reader->path);
	}
	reader->file_bytes = (uint64_t)found.st_size;
	return 0;
}

/*
 * Drop what was read from the page cache. If it stayed there, each write past the cache would have to wait
 * once the segment is used again.
 */
static void close_reader(const struct reader *reader)
{
	(void)posix_fadvise(reader->file, 0, 0, POSIX_FADV_DONTNEED);
	close(reader->file);
}

static int read_window(struct reader *reader, uint64_t at, size_t size, struct error *error)
{
	if (size > reader->capacity) {
		memory_free(reader->window);
		reader->window = memory_alloc(size);
		reader->capacity = size;
	}
	reader->at = at;
	reader->size = 0;
	while (reader->size < size) {
		ssize_t got = pread(reader->file, reader->window + reader->size,
				    size - reader->size, (off_t)(at + reader->size));

		if (got < 0)
			return error_set_errno(error, errno, "cannot read %s", reader->path);
		if (got == 0)
			break;
		reader->size += (size_t)got;
	}
	return 0;
}

/* Read `wanted` bytes from there on. At the end of the file there are fewer. */
static int look(struct reader *reader, uint64_t at, size_t wanted, struct span *bytes,
		struct error *error)
{
	uint64_t left = at < reader->file_bytes ? reader->file_bytes - at : 0;
	int status = 0;

	if (wanted > left)
		wanted = (size_t)left;
	*bytes = span_of(NULL, 0);
	if (wanted == 0)
		return 0;
	if (at < reader->at || at + wanted > reader->at + reader->size) {
		size_t ahead = left < WINDOW_BYTES ? (size_t)left : WINDOW_BYTES;

		status = read_window(reader, at, wanted > ahead ? wanted : ahead, error);
	}
	if (status == 0)
		*bytes = span_of(reader->window + (at - reader->at), wanted);
	return status;
}

/* 1: a whole write begins there; 0: none does; or an error. */
static int read_write(struct loading *loading, uint64_t number, uint64_t at,
		      struct wal_write *write, struct error *error)
{
	struct reader *reader = &loading->reader;
	struct span bytes;
	int status = look(reader, at, WAL_HEAD_BYTES, &bytes, error);

	if (status < 0 || bytes.size < WAL_HEAD_BYTES)
		return status;
	size_t claimed = wal_claimed_bytes(bytes.data, number);

	if (claimed == 0 || claimed > reader->file_bytes - at)
		return 0;
	status = look(reader, at, claimed, &bytes, error);
	return status < 0 ? status : wal_parse(bytes, number, loading->key, write);
}

/* ---- entries ---- */

static void forget_from(struct wal_loaded *loaded, uint64_t index)
{
	while (loaded->count > 0 && loaded->start + loaded->count > index)
		raft_free(loaded->entries[--loaded->count].buf.base);
}

static void take_entry(struct loading *loading, const struct raft_entry *entry)
{
	struct wal_loaded *loaded = loading->loaded;
	struct raft_entry copy = *entry;

	if (loaded->count == loading->room) {
		loading->room = loading->room * 2 + 1024;
		loaded->entries = raft_realloc(loaded->entries, loading->room * sizeof copy);
	}
	copy.buf.base = raft_malloc(entry->buf.len);
	if (entry->buf.len > 0)
		memcpy(copy.buf.base, entry->buf.base, entry->buf.len);
	loaded->entries[loaded->count++] = copy;
}

/* The earlier entries are void now. join() checks that the snapshot covers them. */
static void begin_with(struct wal_loaded *loaded, uint64_t index)
{
	forget_from(loaded, 0);
	loaded->start = index;
}

static int take_write(struct loading *loading, const struct wal_write *write, struct error *error)
{
	struct wal_loaded *loaded = loading->loaded;
	struct span entries = write->entries;
	struct raft_entry entry;

	if (write->previous == 0 || write->previous != loaded->previous ||
	    write->first_index < loaded->start)
		begin_with(loaded, write->first_index);
	forget_from(loaded, write->first_index);
	if (write->first_index != loaded->start + loaded->count)
		return error_set(
			error, -EBADMSG,
			"the raft log is corrupt: entries are out of sequence (index %" PRIu64
			" is followed by index %" PRIu64 "). " HOW_TO_MEND,
			loaded->start + loaded->count - 1, write->first_index);
	for (uint32_t i = 0; i < write->count; i++) {
		wal_next_entry(&entries, &entry);
		take_entry(loading, &entry);
	}
	loaded->previous = write->checksum;
	loaded->discarded = 0;
	return 0;
}

/* ---- segments ---- */

/*
 * Only one write is under way at a time. So if a whole write comes behind a broken one, the broken one was
 * complete once, and is damaged.
 */
static int check_rest(struct loading *loading, uint64_t number, uint64_t at, struct error *error)
{
	const struct reader *reader = &loading->reader;
	struct wal_write write;
	int found = 0;

	for (uint64_t next = at + WAL_BLOCK_BYTES; found == 0 && next < reader->file_bytes;
	     next += WAL_BLOCK_BYTES)
		found = read_write(loading, number, next, &write, error);
	if (found <= 0)
		return found;
	return error_set(error, -EBADMSG,
			 "the raft log is corrupt: invalid record in %s at byte offset %" PRIu64
			 " (before log index %" PRIu64 "). " HOW_TO_MEND,
			 reader->path, at, write.first_index);
}

/* Counts the entries of the invalid writes from `at` on. Returns 1 if there is such a write, 0 if not, or an error. */
static int count_discarded(struct loading *loading, uint64_t number, uint64_t at,
			   struct error *error)
{
	struct wal_loaded *loaded = loading->loaded;
	struct reader *reader = &loading->reader;
	uint64_t index = loaded->start + loaded->count;
	struct span bytes;
	int status = look(reader, at, WINDOW_BYTES, &bytes, error);

	if (loaded->snapshot != NULL && index <= loaded->snapshot->index)
		index = loaded->snapshot->index + 1;
	if (status < 0 || bytes.size < WAL_HEAD_BYTES ||
	    !wal_is_remnant(bytes.data, number, index, loaded->previous))
		return status;
	loaded->discarded += wal_remnant_entries(bytes);
	while (status == 0 && (at += WAL_BLOCK_BYTES) + WAL_HEAD_BYTES <= reader->file_bytes) {
		status = look(reader, at, WAL_HEAD_BYTES, &bytes, error);
		if (status == 0 && wal_claimed_bytes(bytes.data, number) != 0)
			loaded->discarded += wal_remnant_entries(bytes);
	}
	return status < 0 ? status : 1;
}

/* Returns 1 if the segment ends with an invalid write, 0 if not, or an error. */
static int read_segment(struct loading *loading, uint64_t number, struct wal_segment *segment,
			struct error *error)
{
	struct wal_write write;
	uint64_t at = 0;
	int found;

	while ((found = read_write(loading, number, at, &write, error)) > 0) {
		int status = take_write(loading, &write, error);

		if (status < 0)
			return status;
		loading->last_segment = number;
		loading->last_at = at;
		loading->last_bytes = WAL_HEAD_BYTES + write.entries.size;
		at += write.bytes;
		if (write.first_index + write.count - 1 > segment->last_index)
			segment->last_index = write.first_index + write.count - 1;
	}
	segment->bytes = at;
	if (found == 0)
		found = check_rest(loading, number, at, error);
	return found == 0 ? count_discarded(loading, number, at, error) : found;
}

/* 1: the segment holds no write. */
static int load_segment(struct loading *loading, uint64_t number, struct error *error)
{
	struct wal_segment segment = {.number = number};

	wal_segment_path(loading->files->directory, number, loading->reader.path);
	int status = open_reader(&loading->reader, error);

	if (status < 0)
		return status;
	status = read_segment(loading, number, &segment, error);
	close_reader(&loading->reader);
	if (status < 0)
		return status;
	/* An invalid write must stay on disk until the guard has recorded it. */
	if (segment.bytes == 0 && status == 0)
		return 1;
	wal_files_add(loading->files, &segment);
	return 0;
}

/* The numbers of empty segments are collected at the beginning of the list. */
static int load_segments(struct loading *loading, struct wal_listing *listing, struct error *error)
{
	int status = 0;

	for (uint32_t i = 0; i < listing->segment_count && status >= 0; i++) {
		uint64_t number = listing->segments[i];

		if (number < loading->loaded->first_segment)
			status = wal_files_return(loading->files, number, error);
		else
			status = load_segment(loading, number, error);
		if (status > 0)
			listing->segments[loading->empty_count++] = number;
	}
	return status < 0 ? status : 0;
}

/*
 * A segment whose only write is damaged looks empty, too. That shows only when the log is put together, and
 * then the file must still be where it was. So empty segments are given back last.
 */
static int return_empty(const struct loading *loading, const struct wal_listing *listing,
			struct error *error)
{
	int status = 0;

	for (uint32_t i = 0; i < loading->empty_count && status == 0; i++)
		status = wal_files_return(loading->files, listing->segments[i], error);
	return status;
}

static int write_again(const char *path, uint64_t at, struct span bytes, struct error *error)
{
	int file = open(path, O_WRONLY | O_CLOEXEC | O_DSYNC);

	if (file < 0)
		return error_set_errno(error, errno, "cannot open %s", path);
	ssize_t written = wal_file_write(file, bytes.data, bytes.size, at);
	int problem = written < 0 ? errno : written < (ssize_t)bytes.size ? ENOSPC : 0;

	close(file);
	return problem == 0 ? 0 : error_set_errno(error, problem, "cannot write %s", path);
}

/*
 * The last write may have been read from the page cache alone, if the process was killed before it was on
 * disk, or if it failed. A sync does not help then, because the kernel takes pages that it failed to write for
 * written. So it is written again, because it counts from now on.
 */
static int secure_last_write(struct loading *loading, struct error *error)
{
	struct reader *reader = &loading->reader;
	struct span bytes;

	if (loading->last_segment == 0)
		return 0;
	wal_segment_path(loading->files->directory, loading->last_segment, reader->path);
	int status = open_reader(reader, error);

	if (status < 0)
		return status;
	status = look(reader, loading->last_at, loading->last_bytes, &bytes, error);
	if (status == 0)
		status = write_again(reader->path, loading->last_at, bytes, error);
	close_reader(reader);
	return status;
}

/* ---- the snapshot ---- */

static int load_snapshot(struct loading *loading, struct error *error)
{
	struct reader *reader = &loading->reader;
	struct wal_loaded *loaded = loading->loaded;
	struct span bytes;

	wal_snapshot_path(loading->files->directory, reader->path);
	int status = open_reader(reader, error);

	if (status < 0)
		return status;
	status = look(reader, 0, (size_t)reader->file_bytes, &bytes, error);
	close(reader->file);
	if (status == 0)
		status = wal_snapshot_decode(bytes, &loaded->snapshot, &loaded->first_segment,
					     error);
	if (status < 0)
		error_prefix(error, "%s", reader->path);
	return status;
}

/* The entries must go on where the snapshot ends, or begin before its end. */
static int join(struct wal_loaded *loaded, struct error *error)
{
	uint64_t covered = loaded->snapshot != NULL ? loaded->snapshot->index : 0;

	if (loaded->count > 0 && loaded->start > covered + 1)
		return error_set(
			error, -EBADMSG,
			"the raft log is corrupt: data before log index %" PRIu64
			" is missing, and the snapshot covers entries only up to index %" PRIu64
			". " HOW_TO_MEND,
			loaded->start, covered);
	if (loaded->start + loaded->count > covered)
		return 0;
	forget_from(loaded, 0);
	loaded->start = covered + 1;
	loaded->previous = 0;
	return 0;
}

int wal_load_all(struct wal_files *files, uint64_t key, struct wal_loaded *loaded,
		 struct error *error)
{
	struct loading loading = {.files = files, .key = key, .loaded = loaded};
	struct wal_listing listing;
	int status = wal_list(files->directory, &listing, error);

	*loaded = (struct wal_loaded){.start = 1};
	if (status < 0)
		return status;
	for (uint32_t i = 0; i < listing.spare_count; i++)
		wal_files_add_spare(files, listing.spares[i]);
	/*
	 * The name of the snapshot may not be on disk yet. It has to be before the segments that it makes void
	 * are given up.
	 */
	status = file_sync_directory(files->directory, error);
	if (status == 0 && listing.has_snapshot)
		status = load_snapshot(&loading, error);
	wal_files_begin_at(files, loaded->first_segment);
	if (status == 0)
		status = load_segments(&loading, &listing, error);
	if (status == 0)
		status = join(loaded, error);
	if (status == 0)
		status = secure_last_write(&loading, error);
	if (status == 0)
		status = return_empty(&loading, &listing, error);
	if (status < 0)
		wal_loaded_free(loaded);
	memory_free(loading.reader.window);
	wal_listing_close(&listing);
	return status;
}

void wal_loaded_free(struct wal_loaded *loaded)
{
	forget_from(loaded, 0);
	raft_free(loaded->entries);
	wal_snapshot_free(loaded->snapshot);
	*loaded = (struct wal_loaded){.start = 1};
}
