/* Creates a data directory from a backup: the Raft files, the store, and a marker file until both are complete. */
#include "node/offline/restore.h"

#include "base/clock.h"
#include "base/format/feature_level.h"
#include "base/time_text.h"
#include "node/core/data_dir.h"
#include "node/offline/restore_undo.h"
#include "node/offline/subcommand.h"
#include "raft/offline.h"
#include "storage/backup/backup.h"
#include "storage/format/retention_record.h"
#include "storage/tables/kv.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define PROGRESS_MS 1000
#define UNNAMED     "(not set)" /* cluster-name, until a setting or the backup replaces it */

static const char usage[] =
	"usage: annald restore BACKUP --data DIR [OPTION]... [--config FILE] [--SETTING VALUE]...\n"
	"Creates the data directory DIR from a backup file, or from the directory of a continuous\n"
	"backup. Pass the settings that the node will run with (node-id, peer-advertise,\n"
	"client-advertise). By default, the node forms a new single-node cluster, to which you "
	"can\n"
	"add empty nodes.\n"
	"  --until TIME|POSITION  restore a directory to its last file that ends at or before "
	"this\n"
	"                    point, such as 2026-01-31T12:00:00Z, -15m or 120000; later erasures "
	"and\n"
	"                    revocations are still applied\n"
	"  --undo KIND:NAME  restore a directory without a mistaken deletion, truncation or "
	"retention\n"
	"                    (the KIND) of a stream or category; can be repeated\n"
	"  --since TIME|POSITION  with --undo: undo only what was done at or after this point\n"
	"  --erasures NEWER  omit data that was erased after the backup; NEWER is a later backup "
	"of\n"
	"                    the cluster (a file or a directory), or the output of\n"
	"                    `annal erasures --export`\n"
	"  --trust-erasures  accept NEWER although it cannot prove that it has the backup's "
	"history\n"
	"  --dry-run         print what would be restored, and create nothing\n"
	"  --join            prepare a new node to be added to the existing cluster";

struct restore {
	const char *file;
	bool is_directory;
	struct backup_dir dir;
	struct backup_until until;
	struct backup_plan plan;
	bool join, is_dry_run;
	struct backup_newer newer;
	struct backup_dir newer_dir; /* if `newer` is a directory */
	struct backup_plan newer_plan;
	struct backup_undo undo;
	struct backup_erased *erased;
	struct node_settings settings;
	struct backup_reader *reader;
	struct backup_header header; /* of the last file */
	struct store *store;
	struct offline *offline; /* NULL: joining */
	struct manifest manifest;
	int64_t began_ms, printed_ms;
	struct backup_contents contents;
};

static void print_header(const struct restore *restore)
{
	const struct backup_header *header = &restore->header;
	char cluster[CLUSTER_ID_TEXT_BYTES], made[32];
	time_t seconds = (time_t)(header->created / 1000000000);
	struct tm utc;

	cluster_id_format(header->cluster_id, cluster);
	strftime(made, sizeof made, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&seconds, &utc));
	printf("%s: made %s by node %" PRIu64 " of cluster %s, position %" PRIu64
	       ", hash %016" PRIx64 "\n",
	       restore->file, made, header->node_id, cluster, header->position, header->hash);
	fflush(stdout);
}

static void print_plan(const struct restore *restore)
{
	const struct backup_plan *plan = &restore->plan;
	char cluster[CLUSTER_ID_TEXT_BYTES], time[40];

	cluster_id_format(restore->header.cluster_id, cluster);
	time_text_format(plan->time_ns, time);
	printf("%s: restoring cluster %s to position %" PRIu64 " at %s, hash %016" PRIx64 "\n",
	       restore->file, cluster, restore->header.position, time, restore->header.hash);
	printf("%s: using the full backup at position %" PRIu64 " and %" PRIu64 " %s\n",
	       restore->file, plan->full->position, plan->increments,
	       plan->increments == 1 ? "increment" : "increments");
	fflush(stdout);
	/* A date without dashes, or a Unix time, would otherwise restore the very mistake that it should precede. */
	if (restore->until.position != UINT64_MAX &&
	    restore->until.position > backup_dir_last_position(&restore->dir))
		fprintf(stderr,
			"annald: warning: --until %" PRIu64
			" is a position beyond the end of the backup, so everything is restored; "
			"write a time as 2026-01-31T12:00:00Z\n",
			restore->until.position);
}

/* Restoring to a point after a mistaken policy would let the new cluster delete the same events again. */
static void warn_of_age_limits(const struct restore *restore)
{
	const struct map *ages = &restore->contents.policy_ages;
	uint64_t count = 0, shortest_s = 0;
	struct span stream = {0}, name;
	enum retention_kind kind;
	char age[32];

	for (uint32_t i = 0; i < ages->count; i++) {
		uint64_t age_s = ages->entries[i].value;

		if (age_s == 0 || (count++ > 0 && age_s >= shortest_s))
			continue;
		shortest_s = age_s;
		stream = map_key(ages, &ages->entries[i]);
	}
	if (count == 0 || !retention_is_stream(stream, &kind, &name))
		return;
	uint64_t position = *map_get(&restore->contents.policy_positions, stream);

	time_text_format_duration(shortest_s * 1000, age);
	fprintf(stderr,
		"annald: warning: retention policies with an age limit are restored too (%" PRIu64
		"), and delete expired events as soon as the node starts. The shortest limit is "
		"%s, for %s %.*s. If that policy is a mistake, restore ",
		count, age, kind == RETENTION_CATEGORY ? "category" : "stream", (int)name.size,
		(const char *)name.data);
	/* --until would drop the later events that an undo is meant to keep. */
	if (!restore->is_directory)
		fprintf(stderr, "a backup from before position %" PRIu64 " instead\n", position);
	else if (restore->undo.count > 0)
		fprintf(stderr, "with --undo retention:%.*s --since %" PRIu64 " instead\n",
			(int)name.size, (const char *)name.data, position);
	else
		fprintf(stderr, "with --until %" PRIu64 " instead\n", position - 1);
}

static void print_erasures(const struct restore *restore)
{
	const struct backup_erased_summary *summary = backup_erased_summary(restore->erased);
	const struct backup_plan *newer = restore->newer.plan;
	char time[40];

	if (newer != NULL) {
		time_text_format(newer->time_ns, time);
		printf("%s: has the erasures and revocations up to position %" PRIu64 " at %s\n",
		       restore->newer.path, newer->target->position, time);
	}
	printf("%s: erasures made after the %s: %" PRIu32 "\n",
	       restore->is_directory ? restore->file : restore->newer.path,
	       restore->is_directory ? "restore point" : "backup", summary->missed);
	fflush(stdout);
	if (summary->is_older)
		fprintf(stderr,
			"annald: warning: %s is older than the backup. If anything was erased "
			"after "
			"the backup, restore again with a newer list\n",
			restore->newer.path);
	if (summary->is_foreign && !summary->is_older && summary->proven < restore->header.position)
		fprintf(stderr,
			"annald: warning: %s is from another cluster, whose log is proven to equal "
			"the "
			"backup up to position %" PRIu64 ". If they split after that, it lacks the "
			"erasures of the cluster that made the backup\n",
			restore->newer.path, summary->proven);
	if (summary->missed > 0 && restore->header.level < LEVEL_ENDS)
		fprintf(stderr,
			"annald: warning: erasures raise the feature level from %" PRIu64
			" to %" PRIu32 "\n",
			restore->header.level, LEVEL_ENDS);
	if (summary->lacks_count)
		fprintf(stderr,
			"annald: warning: %s was written by an earlier version and does not state "
			"its "
			"length, so missing lines at its end cannot be detected\n",
			restore->newer.path);
}

static void report_contents(const struct restore *restore)
{
	const struct backup_erased_summary *summary =
		restore->erased != NULL ? backup_erased_summary(restore->erased) : NULL;

	fflush(stdout);
	warn_of_age_limits(restore);
	if (summary != NULL && summary->accounts.size > 0)
		printf("%.*s", (int)summary->accounts.size, (const char *)summary->accounts.data);
	fflush(stdout);
	if (restore->contents.has_accounts && (summary == NULL || summary->lacks_accounts))
		fprintf(stderr,
			"annald: warning: later changes to users and tokens are missing from the "
			"backup, so revoked tokens and old passwords may be valid again; check "
			"`annal "
			"token list` and `annal user list`\n");
	if ((restore->contents.has_accounts || restore->contents.has_audit) &&
	    (restore->settings.cluster_key_file[0] == '\0' || restore->settings.allow_plain))
		fprintf(stderr,
			"annald: warning: the backup is of a cluster with authentication, but with "
			"these settings the node requires no login: anyone who can connect can "
			"read "
			"and change everything. Start it with cluster-key-file, and without "
			"allow-plain\n");
}

static void on_progress(void *arg, const struct backup_progress *progress)
{
	struct restore *restore = arg;
	int64_t now = clock_monotonic_ms();

	backup_contents_note(&restore->contents, &restore->undo, progress->items);
	if (now - restore->printed_ms < PROGRESS_MS)
		return;
	restore->printed_ms = now;
	printf("position %" PRIu64 " of %" PRIu64 " (%" PRIu64 " %%)\n", progress->position,
	       progress->wanted,
	       progress->wanted == 0 ? 100 : progress->position * 100 / progress->wanted);
	fflush(stdout);
}

/* Reads what a restore would store, to find corruption and print the same warnings. */
static int preview(struct restore *restore, struct error *error)
{
	struct backup_progress done = {.wanted = restore->header.position};
	int status;

	while ((status = backup_reader_next(restore->reader, &done.items, error)) == 0 &&
	       done.items.size > 0) {
		done.position = restore->contents.position;
		on_progress(restore, &done);
		backup_undo_preview(&restore->undo, done.items);
	}
	if (status != 0 || restore->join)
		return status;
	restore_undo_warn_of_ids(&restore->undo, NULL);
	report_contents(restore);
	return 0;
}

static void offline_options_of(const struct restore *restore, struct offline_options *options)
{
	const struct node_settings *settings = &restore->settings;

	*options = (struct offline_options){.data_dir = settings->data_dir,
					    .cluster_name = settings->cluster_name,
					    .node_id = settings->node_id,
					    .segment_bytes = settings->segment_bytes,
					    .store_applied_index = restore->manifest.applied_index};
}

static int open_store(struct restore *restore, struct error *error)
{
	char path[SETTING_TEXT_BYTES + 16];
	const struct kv_lmdb_options kv = {.path = path, .create = true};
	struct store_options options = {.tail_bytes_max = restore->settings.tail_bytes,
					.packing = node_settings_packing(&restore->settings)};
	struct store_identity identity = {.node_id = restore->settings.node_id};

	snprintf(path, sizeof path, "%s/store", restore->settings.data_dir);
	memcpy(identity.cluster_id, restore->manifest.cluster_id, CLUSTER_ID_BYTES);
	int status = kv_lmdb_open(&options.kv, &kv, error);

	if (status == 0)
		status = store_open(&restore->store, &options, error);
	return status != 0 ? status : store_set_identity(restore->store, &identity, error);
}

/* The raft part of a new cluster is opened before the store: it draws the cluster's id. */
static int begin_cluster(struct restore *restore, struct error *error)
{
	struct offline_options options;

	/* A snapshot has an index; so has the state that it stands for. */
	if (restore->manifest.applied_index == 0)
		restore->manifest.applied_index = 1;
	offline_options_of(restore, &options);
	options.store_applied_index = 0; /* the store is empty as yet */
	int status = offline_open(&restore->offline, &options, error);

	return status != 0 ? status
			   : offline_new_cluster(restore->offline, restore->settings.peer_advertise,
						 restore->settings.client_advertise,
						 restore->manifest.cluster_id, error);
}

static int finish(struct restore *restore, struct error *error)
{
	struct offline_options options;

	if (restore->offline != NULL)
		return offline_begin(restore->offline, &restore->manifest,
				     restore->manifest.applied_index, error);
	offline_options_of(restore, &options);
	return offline_make_joining(&options, restore->manifest.cluster_id, error);
}

static int fill(struct restore *restore, struct error *error)
{
	int status = 0;

	backup_manifest(&restore->header, &restore->manifest);
	if (!restore->join)
		status = begin_cluster(restore, error);
	if (status == 0)
		status = open_store(restore, error);
	if (status == 0)
		status = backup_restore(restore->store, restore->reader, &restore->manifest,
					restore->erased, on_progress, restore, error);
	if (status == 0)
		restore_undo_warn_of_ids(&restore->undo, restore->store);
	if (status == 0 && !restore->join)
		report_contents(restore);
	if (status == 0)
		status = finish(restore, error);
	if (restore->store != NULL)
		store_close(restore->store);
	if (restore->offline != NULL)
		offline_close(restore->offline);
	return status;
}

/* Everything that can be checked without touching the folder was checked before. */
static int make(struct restore *restore, struct error *error)
{
	const char *data_dir = restore->settings.data_dir;
	struct data_dir_owner owner;
	int lock_fd = -1;

	data_dir_find_owner(data_dir, &owner);
	int status = data_dir_make(data_dir, restore->settings.cluster_name, &lock_fd, error);

	if (status == 0)
		status = data_dir_mark(data_dir, DATA_DIR_RESTORE, error);
	if (status == 0)
		status = fill(restore, error);
	if (status == 0)
		status = data_dir_unmark(data_dir, error);
	data_dir_give_to_owner(data_dir, &owner);
	if (lock_fd >= 0)
		close(lock_fd);
	return status;
}

static void print_done(const struct restore *restore)
{
	const struct node_settings *settings = &restore->settings;
	char cluster[CLUSTER_ID_TEXT_BYTES];

	cluster_id_format(restore->manifest.cluster_id, cluster);
	printf("%s contains all records up to position %" PRIu64 " (%.1f s)\n", settings->data_dir,
	       restore->manifest.position,
	       (double)(clock_monotonic_ms() - restore->began_ms) / 1000);
	if (restore->join)
		printf("start node %" PRIu64
		       " with this directory, then run: annal cluster add %" PRIu64 " %s %s\n",
		       settings->node_id, settings->node_id, settings->peer_advertise,
		       settings->client_advertise);
	else
		printf("start node %" PRIu64 " with this directory: it is the only member of "
		       "cluster %s, at %s (peers: %s; cluster-name: %s)\n",
		       settings->node_id, cluster, settings->client_advertise,
		       settings->peer_advertise, settings->cluster_name);
}

static int check_header(const struct restore *restore, struct error *error)
{
	if (restore->header.is_increment && !restore->is_directory)
		return error_set(error, -EINVAL,
				 "%s is an increment, which cannot be restored by itself; pass its "
				 "directory, with --until %" PRIu64,
				 restore->file, restore->header.position);
	if (restore->join && restore->header.node_id == restore->settings.node_id)
		return error_set(error, -EINVAL,
				 "node-id %" PRIu64
				 " belongs to the node that made the backup; to join the cluster, "
				 "choose a node ID that has never been used in it",
				 restore->settings.node_id);
	return 0;
}

static void explain_range(const struct restore *restore, struct error *error)
{
	const struct backup_entry *first = backup_dir_next_point(&restore->dir, NULL);
	char time[40];

	if (first == NULL)
		return;
	time_text_format(first->time_ns, time);
	(void)error_set(error, -EINVAL,
			"%s has no restore point that early: the first is position %" PRIu64
			" at %s",
			restore->file, first->position, time);
}

/* Returns false, and rejects the plan's full backup, if it is corrupt and an older one could replace it. */
static bool keeps_full(struct backup_dir *dir, const struct backup_plan *plan)
{
	struct backup_entry *full = &dir->entries[plan->full - dir->entries];
	struct backup_report report;
	char path[PATH_MAX];
	struct error error;

	backup_dir_path(dir, full, path);
	if (backup_dir_next_point(dir, NULL) == full ||
	    backup_file_verify(path, NULL, NULL, &report, &error) == 0)
		return true;
	fprintf(stderr, "annald: warning: %s; trying an older full backup\n", error.message);
	backup_entry_reject(full, BACKUP_ENTRY_BAD, error.message);
	return false;
}

static int choose_files(struct backup_plan *plan, struct backup_dir *dir,
			const struct backup_until *until, struct error *error)
{
	int status;

	do
		status = backup_plan_make(plan, dir, until, error);
	while (status == 0 && !keeps_full(dir, plan));
	return status;
}

/* Lists a directory, and warns of its unusable files. */
static int inspect_directory(struct backup_dir *dir, const char *path, struct error *error)
{
	int status = backup_dir_list(dir, path, error);

	if (status != 0)
		return status;
	backup_dir_inspect_all(dir);
	for (size_t i = 0; i < dir->count; i++)
		if (dir->entries[i].problem != NULL)
			fprintf(stderr, "annald: warning: %s\n", dir->entries[i].problem);
	if (dir->mismatch != NULL)
		fprintf(stderr, "annald: warning: %s\n", dir->mismatch);
	return 0;
}

static int open_directory(struct restore *restore, struct error *error)
{
	struct backup_dir *dir = &restore->dir;
	char path[PATH_MAX];
	int status = inspect_directory(dir, restore->file, error);

	if (status != 0)
		return status;
	const struct backup_entry *oldest = backup_dir_next_point(dir, NULL);

	if (restore->undo.count > 0)
		backup_undo_choose_files(&restore->undo, dir);
	if (oldest != NULL && backup_dir_next_point(dir, NULL) == NULL)
		return error_set(error, -EBADMSG,
				 "undoing requires a full backup from before --since; the earliest "
				 "value that this directory allows is --since %" PRIu64,
				 oldest->position + 1);
	status = choose_files(&restore->plan, dir, &restore->until, error);
	if (status == -ERANGE)
		explain_range(restore, error);
	if (status != 0)
		return status == -ERANGE || status == -EDOM ? -EINVAL : -EBADMSG;
	backup_dir_path(dir, restore->plan.target, path);
	status = backup_file_peek(path, &restore->header, error);
	return status != 0 ? status : backup_plan_open(&restore->plan, &restore->reader, error);
}

static int open_file(struct restore *restore, struct error *error)
{
	int status = backup_reader_open(&restore->reader, restore->file, error);

	if (status == 0)
		restore->header = *backup_reader_header(restore->reader);
	return status;
}

/* Plans to read a directory to its end. Fails if a file that the plan leaves out could be newer than that end. */
static int choose_all_files(struct backup_plan *plan, struct backup_dir *dir, struct error *error)
{
	const struct backup_until end = {.position = UINT64_MAX, .time_ns = INT64_MAX};

	for (size_t i = 0; i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		/* These have no known place in the sequence. Among plain files, an unrecognized one may be a truncated backup. */
		if (entry->state == BACKUP_ENTRY_FOREIGN ||
		    (entry->state == BACKUP_ENTRY_UNRELATED && !dir->has_state) ||
		    (entry->state == BACKUP_ENTRY_BAD && entry->name != NULL))
			return error_set(error, -EBADMSG, "%s", entry->problem);
	}
	int status = choose_files(plan, dir, &end, error);

	/* The plan's error would advise --until, which does not apply to this directory. */
	if (status != 0 && plan->target != NULL)
		(void)backup_dir_check_continues(dir, plan->target->position, error);
	return status;
}

/* Prepares to read what --erasures names, if that is a directory. */
static int plan_newer(struct restore *restore, struct error *error)
{
	const char *path = restore->newer.path;
	struct stat file;

	if (path == NULL || stat(path, &file) != 0 || !S_ISDIR(file.st_mode))
		return 0;
	restore->newer.plan = &restore->newer_plan;
	if (inspect_directory(&restore->newer_dir, path, error) == 0 &&
	    choose_all_files(&restore->newer_plan, &restore->newer_dir, error) == 0)
		return 0;
	error_prefix(error, "--erasures requires a complete directory of one cluster, a newer "
			    "backup file, or a list from `annal erasures --export`");
	return -EINVAL;
}

/* A joining node must have the cluster's log unchanged. It applies the erasures in that log itself. */
static int load_erasures(struct restore *restore, struct error *error)
{
	const uint64_t hold = restore->settings.max_feature_level;
	int status = plan_newer(restore, error);

	if (status != 0)
		return status;
	if (restore->is_directory && !restore->join)
		status = backup_erased_gather(&restore->plan, &restore->newer, &restore->erased,
					      error);
	else if (restore->newer.path != NULL)
		status = backup_erased_read(&restore->newer, restore->file, &restore->header,
					    &restore->erased, error);
	if (status != 0 || restore->erased == NULL)
		return status;
	if (restore->undo.count > 0)
		backup_erased_add_undo(restore->erased, &restore->undo);
	if (hold != 0 && hold < LEVEL_ENDS && restore->header.level < LEVEL_ENDS &&
	    backup_erased_summary(restore->erased)->missed > 0)
		return error_set(error, -EINVAL,
				 "erasures require feature level %" PRIu32
				 ", but max-feature-level is %" PRIu64
				 "; raise or remove that setting",
				 LEVEL_ENDS, hold);
	return 0;
}

/* A setting overrides the backup's name. An unreadable name is no error here, because the restore reads the same frame. */
static void choose_cluster_name(struct restore *restore)
{
	char *setting = restore->settings.cluster_name;
	char path[PATH_MAX], name[SETTING_TEXT_BYTES];
	struct error error;

	if (restore->is_directory)
		backup_dir_path(&restore->dir, restore->plan.full, path);
	(void)backup_file_cluster_name(restore->is_directory ? path : restore->file, name,
				       sizeof name, &error);
	if (strcmp(setting, UNNAMED) == 0)
		snprintf(setting, SETTING_TEXT_BYTES, "%s",
			 name[0] != '\0' ? name : NODE_CLUSTER_NAME);
	else if (name[0] != '\0' && strcmp(name, setting) != 0)
		printf("%s: cluster-name changes from %s to %s\n", restore->file, name, setting);
}

/* After the loss of a cluster, neither a missing file nor a list of erasures may be obtainable. */
static int reject(const struct restore *restore, int status, const struct error *error)
{
	if (!restore->is_directory || status == -EINVAL)
		return subcommand_complain(NODE_EXIT_USAGE, error->message);
	int code = subcommand_complain(subcommand_exit_of(status == -ENODATA ? -EBADMSG : status),
				       error->message);

	if (status == -ENODATA)
		fprintf(stderr,
			"annald: if both are lost, copy the backup files before the lost one to a "
			"new "
			"directory, without the file `state`. Restore that directory, and then "
			"repeat the later erasures yourself\n");
	return code;
}

static int give_up(const struct restore *restore, int status, struct error *error)
{
	error_prefix(error, "%s is unusable: remove it", restore->settings.data_dir);
	int code = subcommand_complain(subcommand_exit_of(status), error->message);

	if (restore->is_directory && status == -EBADMSG)
		fprintf(stderr,
			"annald: `annal verify %s` shows what can be restored with --until\n",
			restore->file);
	return code;
}

static int run(struct restore *restore)
{
	struct error error;
	int status =
		restore->is_dry_run ? 0 : data_dir_check_empty(restore->settings.data_dir, &error);

	restore->began_ms = restore->printed_ms = clock_monotonic_ms();
	if (status == 0)
		status = restore->is_directory ? open_directory(restore, &error)
					       : open_file(restore, &error);
	if (status != 0)
		return subcommand_complain(subcommand_exit_of(status), error.message);
	status = check_header(restore, &error);
	if (status == 0)
		status = load_erasures(restore, &error);
	if (status != 0)
		return reject(restore, status, &error);
	if (restore->is_directory)
		print_plan(restore);
	else
		print_header(restore);
	if (restore->erased != NULL)
		print_erasures(restore);
	choose_cluster_name(restore);
	if (restore->undo.count > 0)
		status = restore_undo_report(&restore->undo, &restore->plan, &error);
	if (status != 0)
		return reject(restore, status, &error);
	if (restore->is_dry_run) {
		status = preview(restore, &error);
		if (status != 0)
			return subcommand_complain(subcommand_exit_of(status), error.message);
		printf("dry run: nothing was created\n");
		return NODE_EXIT_OK;
	}
	status = make(restore, &error);
	if (status != 0)
		return give_up(restore, status, &error);
	print_done(restore);
	return NODE_EXIT_OK;
}

/* `text` is the value of --until, or NULL. */
static int take_until(struct restore *restore, const char *text, struct error *error)
{
	struct stat backup;
	bool exists = stat(restore->file, &backup) == 0;

	restore->is_directory = exists && S_ISDIR(backup.st_mode);
	restore->until = (struct backup_until){
		.position = UINT64_MAX, .time_ns = INT64_MAX, .now_ns = clock_realtime_ns()};
	if (restore->undo.count > 0 && (restore->join || (exists && !restore->is_directory)))
		return error_set(
			error, -EINVAL,
			"--undo requires the directory of a continuous backup, and cannot be "
			"combined with --join");
	if (text == NULL)
		return 0;
	if (exists && !restore->is_directory)
		return error_set(error, -EINVAL,
				 "--until requires the directory of a continuous backup, but %s is "
				 "a single file",
				 restore->file);
	if (restore->join)
		return error_set(error, -EINVAL,
				 "--until is only for a new cluster: a joining node receives all "
				 "later records from the other members");
	return restore_parse_point("--until", text, &restore->until.position,
				   &restore->until.time_ns, error);
}

int restore_command(int argc, char **argv)
{
	struct restore restore = {0};
	struct error error;

	if (subcommand_help(argc, argv, usage))
		return NODE_EXIT_OK;
	if (restore_undo_take_options(&restore.undo, &argc, argv, &error) != 0)
		return subcommand_complain(NODE_EXIT_USAGE, error.message);
	if (argc < 1 || argv[0][0] == '-')
		return subcommand_complain(NODE_EXIT_USAGE, usage);
	restore.file = argv[0];
	argc--;
	argv++;
	restore.join = subcommand_take_flag(&argc, argv, "--join");
	restore.is_dry_run = subcommand_take_flag(&argc, argv, "--dry-run");
	restore.undo.is_preview = restore.is_dry_run;
	restore.newer.is_trusted = subcommand_take_flag(&argc, argv, "--trust-erasures");
	restore.newer.path = subcommand_take_value(&argc, argv, "--erasures");
	if (take_until(&restore, subcommand_take_value(&argc, argv, "--until"), &error) != 0)
		return subcommand_complain(NODE_EXIT_USAGE, error.message);
	if (restore.join && restore.newer.path != NULL)
		return subcommand_complain(NODE_EXIT_USAGE,
					   "--erasures is only for a new cluster: a joining node "
					   "receives the erasures from the other members");
	const char *data_dir = subcommand_take_folder(&argc, argv);

	bool missing = data_dir == NULL || data_dir[0] == '\0';

	/* The folder may be missing because its flag is misspelt, which the settings notice. */
	settings_set_defaults(&node_settings_table, &restore.settings);
	snprintf(restore.settings.cluster_name, sizeof restore.settings.cluster_name, UNNAMED);
	if (subcommand_read_settings(argc, argv, missing ? "." : data_dir, &restore.settings,
				     &error) != 0)
		return subcommand_complain(NODE_EXIT_USAGE, error.message);
	if (missing && !restore.is_dry_run)
		return subcommand_complain(NODE_EXIT_USAGE,
					   "--data is missing: pass --data DIR with the directory "
					   "to create, even if the configuration sets data-dir");
	int code = run(&restore);

	backup_erased_free(restore.erased);
	backup_undo_close(&restore.undo);
	map_close(&restore.contents.policy_ages);
	map_close(&restore.contents.policy_positions);
	if (restore.reader != NULL)
		backup_reader_close(restore.reader);
	backup_dir_close(&restore.dir);
	backup_dir_close(&restore.newer_dir);
	return code;
}
