#include "raft/log/wal_files.h"

#include "base/assert.h"
#include "base/directory.h"
#include "base/file.h"
#include "base/log.h"
#include "base/memory.h"
#include "raft/log/wal_format.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * One compaction of a log of small writes drops about this many segments. Each one that is not kept must later be
 * filled with zeros again, which delays appends.
 */
#define SPARES 12u
#define ZEROS_BYTES                                                                                \
	(128u * 1024) /* zeros in one write; between two of them appends get their turn */
#define NUMBER_DIGITS 16

/* ---- names ---- */

static void path_of(const char *directory, const char *kind, uint64_t number,
		    char path[WAL_PATH_BYTES])
{
	int size = snprintf(path, WAL_PATH_BYTES, "%s/%s-%016" PRIu64, directory, kind, number);

	ASSERT(size > 0 && size < (int)WAL_PATH_BYTES);
}

void wal_segment_path(const char *directory, uint64_t number, char path[WAL_PATH_BYTES])
{
	path_of(directory, "wal", number, path);
}

void wal_snapshot_path(const char *directory, char path[WAL_PATH_BYTES])
{
	int size = snprintf(path, WAL_PATH_BYTES, "%s/snapshot", directory);

	ASSERT(size > 0 && size < (int)WAL_PATH_BYTES);
}

/* ---- listing ---- */

static bool take_number(const char *name, const char *kind, uint64_t *number)
{
	size_t kind_size = strlen(kind);

	if (strncmp(name, kind, kind_size) != 0 || strlen(name) != kind_size + NUMBER_DIGITS ||
	    strspn(name + kind_size, "0123456789") != NUMBER_DIGITS)
		return false;
	*number = strtoull(name + kind_size, NULL, 10);
	return *number > 0 && *number <= WAL_SEGMENT_MAX;
}

static void put_number(uint64_t **numbers, uint32_t *count, uint64_t number)
{
	*numbers = memory_resize(*numbers, (*count + 1) * sizeof **numbers);
	(*numbers)[(*count)++] = number;
}

static bool ends_with_new(const char *name)
{
	size_t size = strlen(name);

	return size > 4 && strcmp(name + size - 4, ".new") == 0;
}

static int take_name(const char *name, struct wal_listing *listing, struct error *error)
{
	uint64_t number;

	if (take_number(name, "wal-", &number))
		put_number(&listing->segments, &listing->segment_count, number);
	else if (take_number(name, "spare-", &number))
		put_number(&listing->spares, &listing->spare_count, number);
	else if (strcmp(name, "snapshot") == 0)
		listing->has_snapshot = true;
	else if (!ends_with_new(name) && strcmp(name, "lost+found") != 0)
		return error_set(
			error, -EBADMSG,
			"the file %s is not part of a raft log; move it out of the raft directory",
			name);
	return 0;
}

static int by_number(const void *left, const void *right)
{
	uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

	return a < b ? -1 : a > b;
}

int wal_list(const char *directory, struct wal_listing *listing, struct error *error)
{
	struct directory listed;
	int status = directory_list(&listed, directory, error);

	*listing = (struct wal_listing){0};
	for (size_t i = 0; status == 0 && i < listed.count; i++)
		if (listed.names[i][0] != '.')
			status = take_name(listed.names[i], listing, error);
	directory_close(&listed);
	if (listing->segment_count > 1)
		qsort(listing->segments, listing->segment_count, sizeof *listing->segments,
		      by_number);
	if (status < 0)
		wal_listing_close(listing);
	return status;
}

void wal_listing_close(struct wal_listing *listing)
{
	memory_free(listing->segments);
	memory_free(listing->spares);
	*listing = (struct wal_listing){0};
}

/* ---- life ---- */

void wal_files_open(struct wal_files *files, const char *directory, size_t segment_bytes)
{
	*files = (struct wal_files){.segment_bytes = segment_bytes, .next_number = 1, .ready = -1};
	int size = snprintf(files->directory, sizeof files->directory, "%s", directory);

	ASSERT(size > 0 && size < (int)sizeof files->directory);
	pthread_mutex_init(&files->lock, NULL);
	pthread_cond_init(&files->changed, NULL);
}

void wal_files_close(struct wal_files *files)
{
	if (files->ready >= 0)
		close(files->ready);
	pthread_mutex_destroy(&files->lock);
	pthread_cond_destroy(&files->changed);
	memory_free(files->segments);
	memory_free(files->spares);
}

static void add(struct wal_files *files, const struct wal_segment *segment)
{
	if (files->segment_count == files->segment_room) {
		files->segment_room = files->segment_room * 2 + 16;
		files->segments = memory_resize(files->segments,
						files->segment_room * sizeof *files->segments);
	}
	files->segments[files->segment_count++] = *segment;
}

void wal_files_begin_at(struct wal_files *files, uint64_t number)
{
	if (files->next_number < number)
		files->next_number = number;
}

void wal_files_add(struct wal_files *files, const struct wal_segment *segment)
{
	ASSERT(files->segment_count == 0 ||
	       segment->number > files->segments[files->segment_count - 1].number);
	add(files, segment);
	files->found = *segment;
	wal_files_begin_at(files, segment->number + 1);
}

void wal_files_add_spare(struct wal_files *files, uint64_t number)
{
	put_number(&files->spares, &files->spare_count, number);
	wal_files_begin_at(files, number + 1);
}

/* ---- making ---- */

static int open_segment(const char *path, int flags)
{
	int file = open(path, O_WRONLY | O_CLOEXEC | O_DSYNC | O_DIRECT | flags, 0600);

	/* EINVAL is all that a file system says which has no way past the page cache. */
	return file < 0 && errno == EINVAL
		       ? open(path, O_WRONLY | O_CLOEXEC | O_DSYNC | flags, 0600)
		       : file;
}

ssize_t wal_file_write(int file, const void *from, size_t size, uint64_t at)
{
	ssize_t written = pwrite(file, from, size, (off_t)at);
	int flags = written < 0 && errno == EINVAL ? fcntl(file, F_GETFL) : -1;

	if (flags < 0 || fcntl(file, F_SETFL, flags & ~O_DIRECT) < 0)
		return written;
	return pwrite(file, from, size, (off_t)at);
}

/* Turn a spare file of the right size into this segment, open for writing; -1: there is none. */
static int use_spare(struct wal_files *files, const char *path)
{
	char spare[WAL_PATH_BYTES];
	struct stat found;

	while (files->spare_count > 0) {
		path_of(files->directory, "spare", files->spares[--files->spare_count], spare);
		if (stat(spare, &found) == 0 && found.st_size == (off_t)files->segment_bytes &&
		    rename(spare, path) == 0)
			return open_segment(path, 0);
		(void)unlink(spare);
	}
	return -1;
}

/* 0, or an errno. */
static int write_zeros(int file, size_t size)
{
	uint8_t *zeros = memory_aligned(WAL_BLOCK_BYTES, ZEROS_BYTES);
	size_t at = 0;
	ssize_t written = 0;

	memset(zeros, 0, ZEROS_BYTES);
	while (at < size && written >= 0) {
		size_t piece = size - at < ZEROS_BYTES ? size - at : ZEROS_BYTES;

		written = wal_file_write(file, zeros, piece, at);
		at += written > 0 ? (size_t)written : 0;
	}
	memory_free(zeros);
	return written < 0 ? errno : 0;
}

static int make(const struct wal_files *files, const char *path, struct error *error)
{
	int file = open_segment(path, O_CREAT | O_TRUNC);

	if (file < 0)
		return error_set_errno(error, errno, "cannot create %s", path);
	int problem;

	do { /* on some file systems any signal ends it */
		problem = posix_fallocate(file, 0, (off_t)files->segment_bytes);
	} while (problem == EINTR);
	/* Some file systems cannot reserve room: then writing the zeros does it. */
	if (problem == 0 || problem == EINVAL || problem == EOPNOTSUPP)
		problem = write_zeros(file, files->segment_bytes);
	if (problem == 0 && fsync(file) == 0)
		return file;
	problem = problem == 0 ? errno : problem;
	close(file);
	(void)unlink(path);
	return error_set_errno(error, problem, "cannot allocate space for %s", path);
}

static int make_or_use(struct wal_files *files, uint64_t number, struct error *error)
{
	char path[WAL_PATH_BYTES];

	wal_segment_path(files->directory, number, path);
	int file = use_spare(files, path);

	if (file < 0)
		file = make(files, path, error);
	if (file < 0)
		return file;
	int status = file_sync_directory(files->directory, error);

	if (status == 0)
		return file;
	close(file);
	return status;
}

void wal_files_prepare(struct wal_files *files)
{
	struct error error;

	if (wal_files_is_prepared(files))
		return;
	int file = make_or_use(files, files->next_number, &error);

	if (file < 0)
		log_warn("raft", "cannot prepare the next raft log segment, and will try again",
			 "reason=\"%s\"", error.message);
	pthread_mutex_lock(&files->lock);
	files->ready = file >= 0 ? file : -1;
	files->status = file >= 0 ? 0 : file;
	if (file < 0)
		files->failure = error;
	pthread_cond_broadcast(&files->changed);
	pthread_mutex_unlock(&files->lock);
}

bool wal_files_is_prepared(struct wal_files *files)
{
	pthread_mutex_lock(&files->lock);
	bool prepared = files->ready >= 0 || files->status < 0;

	pthread_mutex_unlock(&files->lock);
	return prepared;
}

bool wal_files_has_next(struct wal_files *files)
{
	pthread_mutex_lock(&files->lock);
	bool ready = files->ready >= 0;

	pthread_mutex_unlock(&files->lock);
	return ready;
}

bool wal_files_forget_failure(struct wal_files *files)
{
	pthread_mutex_lock(&files->lock);
	bool failed = files->status < 0;

	files->status = 0;
	pthread_mutex_unlock(&files->lock);
	return failed;
}

int64_t wal_files_take(struct wal_files *files, int *file, struct error *error)
{
	int64_t number;

	pthread_mutex_lock(&files->lock);
	while (files->ready < 0 && files->status == 0)
		pthread_cond_wait(&files->changed, &files->lock);
	if (files->status < 0) {
		*error = files->failure;
		number = files->status;
	} else {
		struct wal_segment segment = {.number = files->next_number++};

		add(files, &segment);
		number = (int64_t)segment.number;
		*file = files->ready;
		files->ready = -1;
	}
	pthread_mutex_unlock(&files->lock);
	return number;
}

void wal_files_cut_found(struct wal_files *files)
{
	char path[WAL_PATH_BYTES];

	if (files->found.number == 0)
		return;
	wal_segment_path(files->directory, files->found.number, path);
	int file = open(path, O_WRONLY | O_CLOEXEC);

	/* After a failure the next segment tries again. Until then it only costs room. */
	if (file >= 0 && ftruncate(file, (off_t)files->found.bytes) == 0)
		files->found.number = 0;
	if (file >= 0)
		close(file);
}

void wal_files_note_end(struct wal_files *files, uint64_t last_index, uint64_t bytes)
{
	pthread_mutex_lock(&files->lock);
	ASSERT(files->segment_count > 0);
	struct wal_segment *segment = &files->segments[files->segment_count - 1];

	segment->last_index = last_index;
	segment->bytes = bytes;
	pthread_mutex_unlock(&files->lock);
}

/* ---- dropping ---- */

/* Remove a file, and leave nothing of what it held in the free blocks of the disk. Somebody may have removed it already. */
static int erase(const char *path, struct error *error)
{
	struct stat found;
	int file = open_segment(path, 0);

	if (file < 0 && errno == ENOENT)
		return 0;
	if (file < 0 || fstat(file, &found) != 0) {
		int status = error_set_errno(error, errno, "cannot open %s", path);

		if (file >= 0)
			close(file);
		return status;
	}
	(void)write_zeros(file, (size_t)found.st_size); /* a disk may have no room even for that */
	close(file);
	return unlink(path) == 0 ? 0 : error_set_errno(error, errno, "cannot remove %s", path);
}

/*
 * The new name is on disk before the first zero is: a segment that begins with zeros would be taken for damage at the next
 * start.
 */
static int drop_old(struct wal_files *files, const char *path, const char *spare,
		    struct error *error)
{
	int status = rename(path, spare) == 0
			     ? file_sync_directory(files->directory, error)
			     : error_set_errno(error, errno, "cannot remove %s", path);

	return status == 0 ? erase(spare, error) : status;
}

static int drop(struct wal_files *files, uint64_t number, struct error *error)
{
	char path[WAL_PATH_BYTES], spare[WAL_PATH_BYTES];
	int status;

	wal_segment_path(files->directory, number, path);
	path_of(files->directory, "spare", number, spare);
	if (wal_files_is_old(files, number))
		return drop_old(files, path, spare, error);
	if (files->spare_count < SPARES) {
		status = rename(path, spare);
		if (status == 0)
			put_number(&files->spares, &files->spare_count, number);
	} else {
		status = unlink(path);
	}
	return status == 0 ? 0 : error_set_errno(error, errno, "cannot remove %s", path);
}

int wal_files_return(struct wal_files *files, uint64_t number, struct error *error)
{
	wal_files_begin_at(files, number + 1);
	return drop(files, number, error);
}

/* Take the oldest segment off the list if it may be dropped; 0: it may not. */
static uint64_t take_oldest(struct wal_files *files, uint64_t index, uint64_t before)
{
	uint64_t number = 0;

	pthread_mutex_lock(&files->lock);
	const struct wal_segment *oldest = files->segments;

	if (files->segment_count > 1 && (oldest->last_index <= index || oldest->number < before)) {
		number = files->dropping = oldest->number;
		files->segment_count--;
		memmove(files->segments, files->segments + 1,
			files->segment_count * sizeof *files->segments);
	}
	pthread_mutex_unlock(&files->lock);
	return number;
}

static int drop_all(struct wal_files *files, uint64_t index, uint64_t before, struct error *error)
{
	uint64_t number;
	int status = 0;

	while (status == 0 && (number = take_oldest(files, index, before)) != 0) {
		status = drop(files, number, error);
		pthread_mutex_lock(&files->lock);
		if (status == 0)
			files->dropping = 0;
		pthread_mutex_unlock(&files->lock);
		/* That may take a while, and the writer may wait for the next segment. */
		if (wal_files_is_old(files, number))
			wal_files_prepare(files);
	}
	return status;
}

int wal_files_drop(struct wal_files *files, uint64_t index, struct error *error)
{
	return drop_all(files, index, 0, error);
}

int wal_files_renew(struct wal_files *files, struct error *error)
{
	char spare[WAL_PATH_BYTES];
	/* As in drop_old: a power cut must not give a spare file its former name back once it has zeros. */
	int status = files->spare_count > 0 ? file_sync_directory(files->directory, error) : 0;

	while (status == 0 && files->spare_count > 0) {
		path_of(files->directory, "spare", files->spares[files->spare_count - 1], spare);
		status = erase(spare, error);
		files->spare_count -= status == 0;
		wal_files_prepare(files); /* the writer may wait for it */
	}
	pthread_mutex_lock(&files->lock);
	if (status == 0)
		atomic_store(&files->old, files->next_number);
	pthread_mutex_unlock(&files->lock);
	return status;
}

uint64_t wal_files_old_index(struct wal_files *files)
{
	uint64_t index = 0;

	pthread_mutex_lock(&files->lock);
	for (uint32_t i = 0; i < files->segment_count; i++) {
		const struct wal_segment *segment = &files->segments[i];

		if (!wal_files_is_old(files, segment->number))
			break;
		if (i + 1 == files->segment_count)
			index = UINT64_MAX;
		else if (segment->last_index >= index)
			index = segment->last_index > 0 ? segment->last_index : 1;
	}
	/* These two are not in the list. The next segment may be a spare file that still has its former entries. */
	if (wal_files_is_old(files, files->next_number) ||
	    (files->dropping != 0 && wal_files_is_old(files, files->dropping)))
		index = UINT64_MAX;
	pthread_mutex_unlock(&files->lock);
	return index;
}

int wal_files_drop_before(struct wal_files *files, uint64_t number, struct error *error)
{
	return drop_all(files, 0, number, error);
}

uint64_t wal_files_bytes(struct wal_files *files, uint64_t index)
{
	uint64_t bytes = 0;

	pthread_mutex_lock(&files->lock);
	for (uint32_t i = 0; i + 1 < files->segment_count && files->segments[i].last_index <= index;
	     i++)
		bytes += files->segments[i].bytes;
	pthread_mutex_unlock(&files->lock);
	return bytes;
}
