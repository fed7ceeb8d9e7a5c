#include "storage/tables/old_files.h"

#include "base/file.h"
#include "base/limits.h"
#include "base/memory.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define PATH_BYTES  4096
#define PIECE_BYTES (256 * KIB) /* of zeros, in one write */

static int path_of(const char *directory, const char *name, char path[PATH_BYTES],
		   struct error *error)
{
	int size = snprintf(path, PATH_BYTES, "%s/%s", directory, name);

	return size > 0 && size < PATH_BYTES
		       ? 0
		       : error_set(error, -ENAMETOOLONG, "the path %s is too long", directory);
}

int old_files_replace(const char *directory, bool *replaced, struct error *error)
{
	char data[PATH_BYTES], lock[PATH_BYTES], old[PATH_BYTES], copy[PATH_BYTES],
		copy_lock[PATH_BYTES];
	int rc = path_of(directory, "data.mdb", data, error);

	*replaced = false;
	if (rc == 0)
		rc = path_of(directory, "lock.mdb", lock, error);
	if (rc == 0)
		rc = path_of(directory, OLD_FILES_DIRECTORY "/old.mdb", old, error);
	if (rc == 0)
		rc = path_of(directory, OLD_FILES_DIRECTORY "/data.mdb", copy, error);
	if (rc == 0)
		rc = path_of(directory, OLD_FILES_DIRECTORY "/lock.mdb", copy_lock, error);
	if (rc != 0)
		return rc;
	/* LMDB makes its lock file anew when nobody has it open, so after a crash any will do. */
	if (link(data, old) != 0 || rename(copy_lock, lock) != 0 || rename(copy, data) != 0)
		return error_set_errno(error, errno, "rename %s to %s", copy, data);
	*replaced = true;
	return file_sync_directory(directory, error);
}

/* A crash may have come between a second name for the tables and their end: they are never touched. */
static bool is_in_use(const char *directory, const struct stat *found)
{
	char data[PATH_BYTES];
	struct stat tables;
	struct error error;

	return found->st_nlink != 1 || path_of(directory, "data.mdb", data, &error) != 0 ||
	       stat(data, &tables) != 0 ||
	       (tables.st_ino == found->st_ino && tables.st_dev == found->st_dev);
}

static int write_zeros(int file, off_t from, off_t to)
{
	uint8_t *zeros = memory_zeroed(1, PIECE_BYTES);
	int rc = 0;

	while (rc == 0 && from < to) {
		size_t size = to - from < (off_t)PIECE_BYTES ? (size_t)(to - from) : PIECE_BYTES;
		ssize_t written = pwrite(file, zeros, size, from);

		if (written > 0)
			from += written;
		else if (written == 0 || errno != EINTR)
			rc = written == 0 ? ENOSPC : errno;
	}
	memory_free(zeros);
	return rc == 0 && fdatasync(file) != 0 ? errno : rc;
}

/* *bytes: what is left to do in this call. */
static int clean_file(const char *directory, const char *name, uint64_t *bytes, struct error *error)
{
	char path[PATH_BYTES];
	struct stat found;
	int rc = path_of(directory, name, path, error);
	int file = rc == 0 && *bytes > 0 ? open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW) : -1;

	if (file < 0)
		return rc != 0 || *bytes == 0 || errno == ENOENT
			       ? rc
			       : error_set_errno(error, errno, "%s", path);
	int problem = fstat(file, &found) != 0 ? errno : 0;
	off_t size = problem == 0 ? found.st_size : 0;
	off_t left = size > (off_t)*bytes ? size - (off_t)*bytes : 0;

	if (problem == 0 && is_in_use(directory, &found))
		left = 0;
	else if (problem == 0)
		problem = write_zeros(file, left, size);
	if (problem == 0 && left > 0 && ftruncate(file, left) != 0)
		problem = errno;
	close(file);
	if (problem == 0 && left == 0 && unlink(path) != 0)
		problem = errno;
	*bytes -= size - left < (off_t)*bytes ? (uint64_t)(size - left) : *bytes;
	return problem == 0 ? 0 : error_set_errno(error, problem, "cannot clean %s", path);
}

int old_files_clean(const char *directory, uint64_t bytes, bool *more, struct error *error)
{
	static const char *const names[] = {"old.mdb", "data.mdb", "lock.mdb"};
	char folder[PATH_BYTES];
	int rc = path_of(directory, OLD_FILES_DIRECTORY, folder, error);

	*more = false;
	for (size_t i = 0; rc == 0 && i < sizeof names / sizeof names[0]; i++) {
		char name[32];

		snprintf(name, sizeof name, OLD_FILES_DIRECTORY "/%s", names[i]);
		rc = clean_file(directory, name, &bytes, error);
	}
	if (rc == 0 && rmdir(folder) != 0 && errno != ENOENT) {
		*more = bytes == 0;
		rc = *more ? 0 : error_set_errno(error, errno, "cannot remove %s", folder);
	}
	return rc;
}

static uint64_t file_bytes(const char *directory, const char *name)
{
	char path[PATH_BYTES];
	struct error ignored;
	struct stat found;

	if (path_of(directory, name, path, &ignored) != 0)
		return 0;
	/* A file that cannot be examined may exist, so its size is not 0. */
	if (stat(path, &found) != 0)
		return errno == ENOENT || errno == ENOTDIR ? 0 : 1;
	return (uint64_t)found.st_size;
}

uint64_t old_files_database_bytes(const char *directory)
{
	return file_bytes(directory, "data.mdb");
}

uint64_t old_files_unused_bytes(const char *directory)
{
	return file_bytes(directory, OLD_FILES_DIRECTORY "/data.mdb") +
	       file_bytes(directory, OLD_FILES_DIRECTORY "/old.mdb");
}
