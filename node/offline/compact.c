/*
 * Copies the tables of a data folder and puts the copy in their place:
 *
 *   DIR/store/data.mdb ─ copied ─► DIR/store/compact/data.mdb ─ renamed ─► DIR/store/data.mdb
 *
 * The rename is the moment at which the copy counts; before it nothing has changed.
 */
#include "node/offline/compact.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/settings/settings.h"
#include "node/core/data_dir.h"
#include "node/offline/subcommand.h"
#include "storage/tables/kv.h"
#include "storage/tables/tables.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define PROGRESS_MS 1000
#define PATH_BYTES  (SETTING_TEXT_BYTES + 32)

static const char usage[] = "usage: annald compact DIR\n"
			    "Rebuilds the database in the data directory DIR of a stopped node, "
			    "dropping free space and\n"
			    "any traces of removed or erased data. Needs disk space for a copy.";

struct compacting {
	char store[PATH_BYTES], copy[PATH_BYTES];
	uint64_t wanted; /* bytes of the file */
	int64_t printed_ms;
};

static void print_progress(void *arg, uint64_t bytes)
{
	struct compacting *compacting = arg;
	int64_t now = clock_monotonic_ms();

	if (now - compacting->printed_ms < PROGRESS_MS)
		return;
	compacting->printed_ms = now;
	printf("%" PRIu64 " MiB copied of at most %" PRIu64 "\n", bytes / MIB,
	       compacting->wanted / MIB);
	file_flush_stdout();
}

static bool file_bytes(const char *folder, uint64_t *bytes)
{
	char path[PATH_BYTES + 16];
	struct stat status;

	snprintf(path, sizeof path, "%s/data.mdb", folder);
	if (stat(path, &status) != 0)
		return false;
	*bytes = (uint64_t)status.st_blocks * 512;
	return true;
}

/* What an earlier try has left, or this one. */
static int remove_copy(const struct compacting *compacting, struct error *error)
{
	static const char *const names[] = {"data.mdb", "lock.mdb", "old.mdb"};
	char path[PATH_BYTES + 16];

	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
		snprintf(path, sizeof path, "%s/%s", compacting->copy, names[i]);
		if (unlink(path) != 0 && errno != ENOENT && errno != ENOTDIR)
			return error_set_errno(error, errno, "cannot remove %s", path);
	}
	rmdir(compacting->copy); /* an empty directory does no harm */
	return 0;
}

/* A newer feature level may have tables that this version does not know, and would not copy. */
static int check_level(struct kv *kv, struct error *error)
{
	struct tables_state state;
	struct kv_txn *txn;
	int rc = kv_begin(kv, KV_READ, &txn, error);

	if (rc != 0)
		return rc;
	rc = tables_get_state(txn, &state, error);
	kv_abort(txn);
	return rc == -ENOTSUP ? rc : 0;
}

static int copy_tables(struct compacting *compacting, struct error *error)
{
	const struct kv_lmdb_options old = {.path = compacting->store, .read_only = true};
	const struct kv_lmdb_options new = {.path = compacting->copy, .create = true};
	struct kv *from, *to;
	int rc = kv_lmdb_open(&from, &old, error);

	if (rc != 0)
		return rc;
	rc = check_level(from, error);
	if (rc == 0)
		rc = kv_lmdb_open(&to, &new, error);
	if (rc == 0) {
		rc = kv_copy(from, to, print_progress, compacting, error);
		kv_close(to);
	}
	kv_close(from);
	return rc;
}

static int put_in_place(const struct compacting *compacting, struct error *error)
{
	char from[PATH_BYTES + 16], to[PATH_BYTES + 16];

	snprintf(from, sizeof from, "%s/data.mdb", compacting->copy);
	snprintf(to, sizeof to, "%s/data.mdb", compacting->store);
	if (rename(from, to) != 0)
		return error_set(error, -errno, "%s: %s", to, strerror(errno));
	return file_sync_directory(compacting->store, error);
}

static int compact(const char *data_dir, struct compacting *compacting)
{
	uint64_t left = 0;
	struct error error, cleanup;
	int rc = remove_copy(compacting, &error);

	if (rc == 0)
		rc = copy_tables(compacting, &error);
	if (rc == 0)
		rc = put_in_place(compacting, &error);
	if (remove_copy(compacting, &cleanup) != 0)
		fprintf(stderr, "annald: warning: %s\n", cleanup.message);
	if (rc != 0)
		return subcommand_complain(subcommand_exit_of(rc), error.message);
	(void)file_bytes(compacting->store, &left);
	printf("%s: compacted from %" PRIu64 " MiB to %" PRIu64 " MiB\n", data_dir,
	       compacting->wanted / MIB, left / MIB);
	return NODE_EXIT_OK;
}

int compact_command(int argc, char **argv)
{
	struct compacting compacting = {.printed_ms = clock_monotonic_ms()};
	struct data_dir_owner owner;
	struct error error;
	int lock_fd;

	if (subcommand_help(argc, argv, usage))
		return NODE_EXIT_OK;
	if (argc != 1 || argv[0][0] == '-')
		return subcommand_complain(NODE_EXIT_USAGE, usage);
	if (strlen(argv[0]) >= SETTING_TEXT_BYTES)
		return subcommand_complain(NODE_EXIT_USAGE, "the directory path is too long");
	snprintf(compacting.store, sizeof compacting.store, "%s/store", argv[0]);
	snprintf(compacting.copy, sizeof compacting.copy, "%s/store/compact", argv[0]);
	if (!file_bytes(compacting.store, &compacting.wanted)) {
		if (errno == ENOENT || errno == ENOTDIR)
			error_set(&error, -ENOENT,
				  "%s is not a node's data directory: `store/data.mdb` is missing",
				  argv[0]);
		else
			error_set_errno(&error, errno, "cannot access %s/data.mdb",
					compacting.store);
		return subcommand_complain(NODE_EXIT_DIRECTORY, error.message);
	}
	/* A node does not start while the folder is locked, though it is locked for reading only. */
	if (data_dir_lock_to_read(argv[0], &lock_fd, &error) != 0)
		return subcommand_complain(NODE_EXIT_DIRECTORY, error.message);
	if (lock_fd < 0)
		return subcommand_complain(NODE_EXIT_DIRECTORY,
					   "cannot lock the file `lock` in the directory: run this "
					   "command as the node's user, or as root");
	data_dir_find_owner(argv[0], &owner);
	int code = compact(argv[0], &compacting);

	code = subcommand_give_to_owner(argv[0], &owner, code);
	close(lock_fd);
	return code;
}
