/* Opening the files of a kv over LMDB, and what must be true of them first. */
#include "storage/tables/kv_lmdb_inside.h"

#include "base/file.h"
#include "base/limits.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#define READERS_MAX   512
#define MAP_BYTES_MIN (64 * MIB)
/* The address space that must remain besides the map: for the map of in_memory.c, stacks and the heap. */
#define OTHER_BYTES    (1792 * MIB)
#define PATH_BYTES     4096
#define LMDB_MAGIC     0xbeefc0deu
#define FILE_MODE      0600
#define DIRECTORY_MODE 0700

static int sync_parent(const char *path, struct error *error)
{
	char parent[PATH_BYTES];
	int size = snprintf(parent, sizeof parent, "%s/..", path);

	if (size < 0 || (size_t)size >= sizeof parent)
		return error_set(error, -ENAMETOOLONG, "the path %s is too long", path);
	return file_sync_directory(parent, error);
}

static int make_directory(const struct kv_lmdb_options *options, struct error *error)
{
	struct stat status;

	if (options->create && mkdir(options->path, DIRECTORY_MODE) == 0)
		return sync_parent(options->path, error);
	if (options->create && errno != EEXIST)
		return error_set_errno(error, errno, "cannot create the store directory %s",
				       options->path);
	if (stat(options->path, &status) != 0)
		return error_set_errno(error, errno, "cannot access the store directory %s",
				       options->path);
	if (!S_ISDIR(status.st_mode))
		return error_set(error, -ENOTDIR, "%s is not a directory", options->path);
	return 0;
}

static int check_file(const struct kv_lmdb_options *options, struct error *error)
{
	char path[PATH_BYTES];
	struct stat status;

	snprintf(path, sizeof path, "%s/data.mdb", options->path);
	if (stat(path, &status) != 0) {
		if (errno == ENOENT && options->create)
			return 0;
		return error_set_errno(error, errno, "%s", path);
	}
	if (status.st_size == 0 && !options->create)
		return error_set(error, -EBADMSG, "cannot open the store: %s is empty", path);
	return 0;
}

/* Count the free pages from page number `from` on. */
int lmdb_count_free(struct lmdb_kv *kv, size_t from, size_t *count)
{
	const MDB_dbi free_pages =
		0; /* LMDB's own table of free pages: lists of page numbers, each with its length first */
	MDB_cursor *cursor;
	MDB_val key, list;
	MDB_txn *txn;
	int rc = mdb_txn_begin(kv->env, NULL, MDB_RDONLY, &txn);

	*count = 0;
	if (rc != 0)
		return rc;
	rc = mdb_cursor_open(txn, free_pages, &cursor);
	if (rc == 0) {
		while ((rc = mdb_cursor_get(cursor, &key, &list, MDB_NEXT)) == 0) {
			const size_t *pages = list.mv_data;

			*count += pages[0];
			for (size_t i = 1; from > 0 && i <= pages[0]; i++)
				*count -= pages[i] < from;
		}
		mdb_cursor_close(cursor);
	}
	mdb_txn_abort(txn);
	return rc == MDB_NOTFOUND ? 0 : rc;
}

/*
 * A file may be shorter than LMDB says and still be whole: LMDB never writes pages that one
 * transaction has taken from the end of the file and freed again. The file gets its full length
 * first, since a page that is missing cannot be read. If a page that was missing is in use after
 * all, the file was cut short, and gets its old length back.
 */
static bool is_only_short(struct lmdb_kv *kv, off_t size, uint64_t wanted, size_t page_bytes)
{
	char path[PATH_BYTES];
	size_t first = (size_t)size / page_bytes, free_count;

	snprintf(path, sizeof path, "%s/data.mdb", kv->path);
	int file = open(path, O_WRONLY | O_CLOEXEC);

	if (file < 0)
		return false;
	bool whole = size % (off_t)page_bytes == 0 && ftruncate(file, (off_t)wanted) == 0 &&
		     lmdb_count_free(kv, first, &free_count) == 0 &&
		     free_count == wanted / page_bytes - first;

	if (!whole && ftruncate(file, size) != 0)
		whole = false; /* the file is reported as damaged in any case */
	close(file);
	return whole;
}

/* Check the length now. Reading a page beyond the end of the file would end the process with SIGBUS. */
static int check_length(struct lmdb_kv *kv, struct error *error)
{
	MDB_envinfo info;
	MDB_stat stat_main;
	struct stat status;
	mdb_filehandle_t fd;

	mdb_env_info(kv->env, &info);
	mdb_env_stat(kv->env, &stat_main);
	if (mdb_env_get_fd(kv->env, &fd) != 0 || fstat(fd, &status) != 0)
		return error_set_errno(error, errno, "%s/data.mdb", kv->path);
	uint64_t wanted = ((uint64_t)info.me_last_pgno + 1) * stat_main.ms_psize;
	if ((uint64_t)status.st_size >= wanted ||
	    is_only_short(kv, status.st_size, wanted, stat_main.ms_psize))
		return 0;
	return error_set(error, -EBADMSG,
			 "%s/data.mdb is truncated: it has %lld bytes, expected %llu; replace this "
			 "node with a new one that has an empty data directory",
			 kv->path, (long long)status.st_size, (unsigned long long)wanted);
}

static int open_env(struct lmdb_kv *kv, const struct kv_lmdb_options *options, uint64_t map_bytes)
{
	/* Scans request their own read-ahead: see read_ahead.h. */
	unsigned flags = MDB_NOTLS | MDB_NORDAHEAD | (options->read_only ? MDB_RDONLY : 0u) |
			 (options->late ? MDB_NOSYNC : 0u);
	int rc = mdb_env_create(&kv->env);

	if (rc == 0)
		rc = mdb_env_set_maxdbs(kv->env, KV_TABLE_COUNT);
	if (rc == 0)
		rc = mdb_env_set_maxreaders(kv->env, READERS_MAX);
	if (rc == 0)
		rc = mdb_env_set_mapsize(kv->env, map_bytes);
	if (rc == 0)
		rc = mdb_env_open(kv->env, options->path, flags, FILE_MODE);
	if (rc != 0 && kv->env != NULL) {
		mdb_env_close(kv->env);
		kv->env = NULL;
	}
	return rc;
}

/*
 * LMDB 1.0 has a new file format, and each series reports the other's files as "not an LMDB file". Both begin with a
 * page header, a magic number and the format version, but the page header of 1.0 is one word longer.
 */
static const struct lmdb_format {
	const char *series;
	off_t magic_offset;
	uint32_t version;
} formats[] = {{"0.9", sizeof(size_t) + 8, 1}, {"1.0", 2 * sizeof(size_t) + 8, 3}};

static bool has_format(const struct lmdb_kv *kv, const struct lmdb_format *format)
{
	const uint32_t expected[] = {LMDB_MAGIC, format->version};
	uint32_t found[2];
	char path[PATH_BYTES];

	snprintf(path, sizeof path, "%s/data.mdb", kv->path);
	int file = open(path, O_RDONLY | O_CLOEXEC);

	if (file < 0)
		return false;
	bool matches = pread(file, found, sizeof found, format->magic_offset) == sizeof found &&
		       memcmp(found, expected, sizeof found) == 0;

	close(file);
	return matches;
}

/* Explains why LMDB does not recognize the file: either the other series wrote it, or it is corrupt. */
static int explain_invalid(struct lmdb_kv *kv, struct error *error)
{
	int major, minor, patch;

	(void)mdb_version(&major, &minor, &patch);
	const struct lmdb_format *other = &formats[major == 0 ? 1 : 0];

	if (!has_format(kv, other)) {
		int rc = lmdb_failed(kv, MDB_INVALID, "open", error);
		const struct error cause = *error;

		return error_set(error, rc,
				 "%s. If this node has never started, its disk may have been full: "
				 "empty its data directory",
				 cause.message);
	}
	return error_set(
		error, -ELIBBAD,
		"%s/data.mdb is in the file format of LMDB %s, but this annald uses LMDB %d.%d.%d "
		"and cannot read it. Do not delete the file; run an annald built with LMDB %s. To "
		"migrate to the other format, restore from a backup or replace the node",
		kv->path, other->series, major, minor, patch, other->series);
}

/* Open the largest map that can be reserved: first the size that was asked for, then smaller ones. */
static int open_largest(struct lmdb_kv *kv, const struct kv_lmdb_options *options,
			struct error *error)
{
	uint64_t map_bytes = options->map_bytes > 0 ? options->map_bytes : LIMIT_MAP_BYTES;
	int rc = open_env(kv, options, map_bytes);

	while ((rc == ENOMEM || rc == EINVAL || rc == EFBIG) && map_bytes / 2 >= MAP_BYTES_MIN) {
		map_bytes /= 2;
		rc = open_env(kv, options, map_bytes);
	}
	if (rc == MDB_INVALID)
		return explain_invalid(kv, error);
	return rc == 0 ? 0 : lmdb_failed(kv, rc, "open", error);
}

/* Under a limit on the address space, the largest map could leave no room for anything else. */
static int open_within_limit(struct lmdb_kv *kv, const struct kv_lmdb_options *options,
			     struct error *error)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_AS, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY)
		return open_largest(kv, options, error);
	void *other = mmap(NULL, OTHER_BYTES, PROT_NONE,
			   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	int rc = other != MAP_FAILED ? open_largest(kv, options, error) : -ENOMEM;

	if (other != MAP_FAILED)
		munmap(other, OTHER_BYTES);
	if (rc != -ENOMEM)
		return rc;
	return error_set(error, rc,
			 "cannot map %s/data.mdb: the address space is limited to %llu MiB; raise "
			 "that limit (`ulimit -v`, or LimitAS= in systemd) to 4 GiB plus four "
			 "times the file's size",
			 kv->path, (unsigned long long)(limit.rlim_cur / MIB));
}

static int open_tables(struct lmdb_kv *kv, const struct kv_lmdb_options *options,
		       struct error *error)
{
	MDB_txn *txn;
	int rc = mdb_txn_begin(kv->env, NULL, options->read_only ? MDB_RDONLY : 0, &txn);

	if (rc != 0)
		return lmdb_failed(kv, rc, "begin a transaction", error);
	for (int table = 0; table < KV_TABLE_COUNT; table++) {
		const char *name = kv_table_name((enum kv_table)table);

		rc = mdb_dbi_open(txn, name, options->create ? MDB_CREATE : 0, &kv->tables[table]);
		if (rc == 0)
			continue;
		mdb_txn_abort(txn);
		if (rc == MDB_NOTFOUND)
			return error_set(error, -EBADMSG,
					 "%s does not contain a store: table %s not found",
					 kv->path, name);
		return lmdb_failed(kv, rc, "open the database", error);
	}
	rc = mdb_txn_commit(txn);
	return rc == 0 ? 0 : lmdb_failed(kv, rc, "open the database", error);
}

static int watch_memory(struct lmdb_kv *kv, struct error *error)
{
	mdb_filehandle_t fd;
	int rc = mdb_env_get_fd(kv->env, &fd);

	return rc == 0 ? in_memory_open(&kv->in_memory, fd, kv->path, error)
		       : lmdb_failed(kv, rc, "find the file", error);
}

int lmdb_open_files(struct lmdb_kv *kv, const struct kv_lmdb_options *options, struct error *error)
{
	int dead;
	int rc = make_directory(options, error);

	if (rc == 0)
		rc = check_file(options, error);
	if (rc == 0)
		rc = open_within_limit(kv, options, error);
	if (rc == 0)
		rc = check_length(kv, error);
	if (rc == 0)
		rc = watch_memory(kv, error);
	if (rc == 0)
		rc = open_tables(kv, options, error);
	if (rc == 0)
		mdb_reader_check(kv->env,
				 &dead); /* clear the slots of readers whose processes have ended */
	/* LMDB syncs the file that it makes, but not the directory that holds the name. */
	if (rc == 0 && options->create)
		rc = file_sync_directory(options->path, error);
	return rc;
}
