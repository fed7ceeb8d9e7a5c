/*
 * `annald restore COPY --join`: makes a new member from a copy of another member's database.
 *
 *   COPY is elsewhere   mark DIR, copy data.mdb into it, verify that file, adopt it, unmark
 *   COPY is DIR         verify data.mdb, mark DIR, remove the other member's files, adopt it, unmark
 *
 * The database holds only committed entries, so it needs no Raft log. Nothing else is kept: the node gets its own identity, and
 * has never voted. If the verification fails, DIR is as it was before. After a crash, the mark keeps a node from starting.
 */
#include "node/offline/restore_inside.h"

#include "base/clock.h"
#include "base/directory.h"
#include "base/file.h"
#include "node/cluster/auto_join.h"
#include "node/core/data_dir.h"
#include "node/offline/subcommand.h"
#include "raft/offline.h"
#include "storage/tables/verify.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <unistd.h>

#define DATABASE   "/store/data.mdb"
#define PATH_BYTES (PATH_MAX + 32)
#define STEP_BYTES (8 * MIB)

struct adoption {
	struct restore *restore;
	char source[PATH_MAX], target[PATH_BYTES]; /* the database files */
	char source_dir[SETTING_TEXT_BYTES]; /* the data directory around the source, or empty */
	bool is_in_place;
	int source_lock, lock;
	struct copy_summary summary;
	struct data_dir_owner owner; /* root until the target directory is changed */
};

static bool ends_with(const char *text, const char *suffix)
{
	return strlen(text) >= strlen(suffix) &&
	       strcmp(text + strlen(text) - strlen(suffix), suffix) == 0;
}

/* Accepts a data directory, its `store` directory, or the database file. Returns -ENOENT if the path is none of them. */
static int find_database(const char *path, char found[PATH_MAX], struct error *error)
{
	static const char *const suffixes[] = {DATABASE, "/data.mdb", ""};
	char candidate[PATH_BYTES];
	struct stat file;

	for (size_t i = 0; i < sizeof suffixes / sizeof *suffixes; i++) {
		snprintf(candidate, sizeof candidate, "%s%s", path, suffixes[i]);
		const bool exists = stat(candidate, &file) == 0;

		if (exists && S_ISREG(file.st_mode) && realpath(candidate, found) != NULL)
			return 0;
		if (exists ? S_ISREG(file.st_mode) : error_may_pass(-errno))
			return error_set_errno(error, errno, "cannot read %s", candidate);
	}
	return error_set_errno(error, ENOENT, "cannot read %s", path);
}

static bool has_backup(const char *path)
{
	struct backup_reader *reader = NULL;
	struct backup_dir dir = {0};
	struct error error;

	if (backup_reader_open(&reader, path, &error) == 0) {
		backup_reader_close(reader);
		return true;
	}
	if (backup_dir_list(&dir, path, &error) == 0)
		backup_dir_inspect_all(&dir);
	const bool has_point = backup_dir_next_point(&dir, NULL) != NULL;

	backup_dir_close(&dir);
	return has_point;
}

int restore_is_copy(const char *path, struct error *error)
{
	struct copy_summary summary;
	char database[PATH_MAX];
	int status = find_database(path, database, error);

	if (status != 0)
		return error_may_pass(status) ? status : 0;
	return !has_backup(path) && (ends_with(database, ".mdb") ||
				     verify_summarize_copy(database, &summary, error) == 0);
}

/* ---- checks ---- */

static int locate(struct adoption *adoption, struct error *error)
{
	const char *copy = adoption->restore->file,
		   *data_dir = adoption->restore->settings.data_dir;
	char resolved[PATH_MAX], path[PATH_BYTES];
	struct stat file;
	int status = find_database(copy, adoption->source, error);

	if (status != 0)
		return status;
	if (stat(adoption->source, &file) != 0)
		return error_set_errno(error, errno, "cannot read %s", copy);
	snprintf(path, sizeof path, "%s" DATABASE, copy);
	const int is_in_copy = file_exists(path, error);
	const char *inside = is_in_copy > 0 ? path : adoption->source;

	if (is_in_copy < 0)
		return is_in_copy;
	if (strlen(inside) >= sizeof adoption->source_dir)
		return error_set(error, -EINVAL, "the path of the copy is too long");
	if (ends_with(inside, DATABASE))
		memcpy(adoption->source_dir, inside, strlen(inside) - strlen(DATABASE));
	snprintf(adoption->target, sizeof adoption->target, "%s" DATABASE,
		 realpath(data_dir, resolved) != NULL ? resolved : data_dir);
	adoption->is_in_place = strcmp(adoption->source, adoption->target) == 0;
	if (adoption->restore->is_dry_run)
		return 0;
	if (adoption->is_in_place && file.st_nlink > 1)
		return error_set(error, -EINVAL,
				 "%s has another hard link, which would change too; restore it "
				 "into an empty directory",
				 adoption->source);
	return adoption->is_in_place ? 0 : data_dir_check_empty(data_dir, error);
}

/* Locks the source's data directory, and gets its cluster's name. */
static int check_source_dir(struct adoption *adoption, char name[SETTING_TEXT_BYTES],
			    struct error *error)
{
	static const char *const marks[] = {"diverged", "corrupt", "unfinished"};
	const char *dir = adoption->source_dir;
	char path[PATH_BYTES];
	int status = data_dir_lock_to_read(dir, &adoption->source_lock, error);

	if (status == -EBUSY)
		return error_set(error, -EBUSY,
				 "%s is in use; stop its node, or use a snapshot of its volume",
				 dir);
	for (size_t i = 0; status == 0 && i < sizeof marks / sizeof *marks; i++) {
		snprintf(path, sizeof path, "%s/%s", dir, marks[i]);
		status = file_exists(path, error);
		if (status > 0)
			return error_set(error, -EUCLEAN,
					 "%s is marked as %s; use a new copy of a healthy member",
					 dir, marks[i]);
	}
	return status != 0 ? status : data_dir_cluster(dir, name, SETTING_TEXT_BYTES, error);
}

static int check_summary(const struct adoption *adoption, struct error *error)
{
	const struct copy_summary *summary = &adoption->summary;

	if (summary->identity.node_id == 0 || summary->state.applied_index == 0 ||
	    summary->state.ingesting)
		return error_set(error, -EUCLEAN,
				 "%s is from a node that was empty or catching up; copy another "
				 "member, or start the new node with an empty directory",
				 adoption->source);
	if (summary->identity.node_id == adoption->restore->settings.node_id)
		return error_set(error, -EINVAL,
				 "node-id %" PRIu64 " belongs to the node that was copied; choose "
				 "a node ID that the cluster has never used",
				 summary->identity.node_id);
	return 0;
}

/* Makes the checks that take no time. */
static int inspect(struct adoption *adoption, struct error *error)
{
	char *setting = adoption->restore->settings.cluster_name;
	char name[SETTING_TEXT_BYTES] = "", cluster[CLUSTER_ID_TEXT_BYTES];
	const struct copy_summary *summary = &adoption->summary;
	int status = locate(adoption, error);

	if (status == 0 && adoption->source_dir[0] != '\0')
		status = check_source_dir(adoption, name, error);
	if (status == 0)
		status = verify_summarize_copy(adoption->source, &adoption->summary, error);
	if (status != 0)
		return status;
	if (strcmp(setting, UNNAMED) == 0)
		snprintf(setting, SETTING_TEXT_BYTES, "%s",
			 name[0] != '\0' ? name : NODE_CLUSTER_NAME);
	else if (name[0] != '\0' && strcmp(name, setting) != 0)
		return error_set(error, -EXDEV,
				 "%s belongs to cluster \"%s\", but cluster-name is \"%s\"; copy a "
				 "member of the cluster that this node will join",
				 adoption->source_dir, name, setting);
	cluster_id_format(summary->identity.cluster_id, cluster);
	printf("%s: the database of node %" PRIu64 " of cluster %s, position %" PRIu64
	       ", hash %016" PRIx64 "\n",
	       adoption->restore->file, summary->identity.node_id, cluster, summary->state.position,
	       summary->state.hash);
	file_flush_stdout();
	return check_summary(adoption, error);
}

static void on_verified(void *arg, uint64_t bytes, uint64_t total_bytes)
{
	restore_print_progress(arg, "verifying MiB", bytes / MIB, total_bytes / MIB);
}

static int verify(struct adoption *adoption, const char *path, struct error *error)
{
	const struct verify_options options = {.progress = on_verified, .arg = adoption->restore};
	int status = verify_copy(path, &options, &adoption->summary, error);

	return status != 0 ? status : check_summary(adoption, error);
}

/* ---- files ---- */

/* `names` ends with NULL. */
static int remove_all(const char *dir, const char *const *names, struct error *error)
{
	char path[PATH_BYTES];
	int status = 0;

	for (; status == 0 && *names != NULL; names++) {
		snprintf(path, sizeof path, "%s/%s", dir, *names);
		status = directory_remove(path, error);
	}
	return status;
}

/* Returns false with errno set. */
static bool copy_bytes(struct restore *restore, int from, int to)
{
	const off_t size = lseek(from, 0, SEEK_END);

	(void)posix_fadvise(from, 0, 0, POSIX_FADV_SEQUENTIAL);
	for (off_t done = 0;;) {
		const ssize_t copied = sendfile(to, from, &done, STEP_BYTES);

		if (copied <= 0)
			return copied == 0 && fsync(to) == 0;
		/* Writing starts now, so that it overlaps with reading. */
		(void)sync_file_range(to, done - copied, copied, SYNC_FILE_RANGE_WRITE);
		restore_print_progress(restore, "copying MiB", (uint64_t)done / MIB,
				       (uint64_t)size / MIB);
	}
}

static int copy_database(struct adoption *adoption, const char *store, struct error *error)
{
	int status = file_make_directory(store, 0700, error);

	if (status != 0)
		return status;
	const int from = open(adoption->source, O_RDONLY | O_CLOEXEC);
	const int to =
		from < 0 ? -1
			 : open(adoption->target, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	if (to < 0 || !copy_bytes(adoption->restore, from, to))
		status = error_set_errno(error, errno, "cannot copy %s to %s", adoption->source,
					 store);
	if (from >= 0)
		close(from);
	return to >= 0 ? file_close_written(to, adoption->target, status, error) : status;
}

/* The commit syncs the whole file, which matters if another program has just written it. */
static int take_identity(struct adoption *adoption, const char *store, struct error *error)
{
	const struct node_settings *settings = &adoption->restore->settings;
	const struct offline_options log = {.data_dir = settings->data_dir,
					    .node_id = settings->node_id,
					    .store_applied_index =
						    adoption->summary.state.applied_index};
	struct store_identity identity = adoption->summary.identity;
	struct kv *kv;
	int status = kv_lmdb_open(&kv, &(struct kv_lmdb_options){.path = store}, error);

	if (status != 0)
		return status;
	identity.node_id = settings->node_id;
	status = tables_adopt(kv, &identity, error);
	kv_close(kv);
	if (status == 0)
		status = file_sync_directory(store, error);
	return status != 0 ? status : offline_make_joining(&log, identity.cluster_id, error);
}

static int adopt(struct adoption *adoption, struct error *error)
{
	/* Other files, such as a configuration or a key, belong to the operator. */
	static const char *const inherited[] = {
		"peers",       "hardstate", "raft",        "members",        "joining",
		"accept-loss", "audit",     "last-backup", "store/lock.mdb", NULL};
	static const char *const created[] = {"store", "cluster", "unfinished", "lock", NULL};
	const struct node_settings *settings = &adoption->restore->settings;
	const char *dir = settings->data_dir;
	char store[PATH_BYTES];
	struct error ignored;
	int status = data_dir_make(dir, settings->cluster_name,
				   adoption->is_in_place ? &adoption->source_lock : &adoption->lock,
				   error);

	snprintf(store, sizeof store, "%s/store", dir);
	if (status == 0)
		status = data_dir_mark(dir, DATA_DIR_RESTORE, error);
	if (status != 0)
		return status;
	if (adoption->is_in_place) {
		status = remove_all(dir, inherited, error);
	} else {
		status = copy_database(adoption, store, error);
		if (status == 0)
			status = verify(adoption, adoption->target, error);
		if (status != 0)
			(void)remove_all(dir, created, &ignored);
	}
	if (status == 0)
		status = take_identity(adoption, store, error);
	if (status == 0 && adoption->restore->joins_itself)
		status = auto_join_mark(settings, error);
	return status != 0 ? status : data_dir_unmark(dir, error);
}

static int run(struct adoption *adoption, struct error *error)
{
	const struct restore *restore = adoption->restore;

	if (!restore->join)
		return error_set(
			error, -EINVAL,
			"%s is a node's database, not a backup. Pass --join to make a new member "
			"from it, or see `annald recover --help` if its cluster is lost",
			restore->file);
	int status = inspect(adoption, error);

	if (status == 0 && (adoption->is_in_place || restore->is_dry_run))
		status = verify(adoption, adoption->source, error);
	if (status != 0 || restore->is_dry_run)
		return status;
	data_dir_find_owner(restore->settings.data_dir, &adoption->owner);
	return adopt(adoption, error);
}

int restore_copy_run(struct restore *restore)
{
	struct adoption adoption = {.restore = restore, .source_lock = -1, .lock = -1};
	struct error error;

	restore->began_ms = restore->printed_ms = clock_monotonic_ms();
	int status = run(&adoption, &error);
	int code =
		subcommand_give_to_owner(restore->settings.data_dir, &adoption.owner, NODE_EXIT_OK);

	if (adoption.source_lock >= 0)
		close(adoption.source_lock);
	if (adoption.lock >= 0)
		close(adoption.lock);
	if (status == -EBADMSG) {
		const struct error cause = error;

		(void)error_set(
			&error, status,
			"%s is incomplete or corrupt: %s. Copy it again from a stopped member or a "
			"volume snapshot; if that fails too, copy another member",
			restore->file, cause.message);
	}
	if (status != 0)
		return subcommand_complain(subcommand_exit_of(status), error.message);
	restore->manifest.position = adoption.summary.state.position;
	if (restore->is_dry_run)
		printf("dry run: the copy is intact, and nothing was created\n");
	else
		restore_print_done(restore, adoption.is_in_place);
	return code;
}
