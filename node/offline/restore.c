/* Creates a data directory from a backup: the Raft files, the store, and a marker file until both are complete. */
#include "node/offline/restore_inside.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "base/memory_limit.h"
#include "base/time_text.h"
#include "node/access/account_table.h"
#include "node/cluster/auto_join.h"
#include "node/core/data_dir.h"
#include "node/lifecycle/state_loss.h"
#include "node/offline/restore_undo.h"
#include "node/offline/subcommand.h"
#include "raft/offline.h"
#include "storage/backup/backup.h"
#include "storage/format/system_record.h"
#include "storage/tables/kv.h"
#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#define SHORTFALL_NS_MAX (60 * INT64_C(1000000000)) /* between a restore point and --until */

static void count_progress(struct restore *restore, const char *what,
			   const struct backup_item *item)
{
	restore->surveyed_bytes += item->bytes.size;
	if (restore->surveyed_bytes < MIB)
		return;
	restore->surveyed_bytes = 0;
	restore_print_progress(restore, what, item->last, restore->header.position);
}

static void on_surveyed(void *arg, const struct backup_item *item)
{
	struct restore *restore = arg;

	if (restore->undo.count > 0 && !item->is_hole)
		restore_consumers_visit(&restore->consumers, &restore->undo, &item->record);
	if (restore->tags != NULL && !item->is_hole)
		restore_tags_note_group(restore->tags, &item->record);
	if (item->is_hole || seal_is_emptied(seal_size(item->bytes)))
		restore->lacks_records = true;
	else if (span_extends(item->record.stream, SYSTEM_SNAPSHOT_PREFIX))
		restore->has_snapshots = true;
	count_progress(restore, "checking position", item);
}

static void on_tried(void *arg, const struct backup_item *item)
{
	struct restore *restore = arg;

	restore_tags_try(restore->tags, item);
	count_progress(restore, "trying the rules at position", item);
}

static struct span add_tags(void *arg, struct span items)
{
	struct restore *restore = arg;

	return restore_tags_rewrite(restore->tags, items);
}

static void on_restored(void *arg, const struct backup_progress *progress)
{
	struct restore *restore = arg;

	if (!restore->is_surveyed)
		backup_survey_note(&restore->survey, progress->items);
	restore_print_progress(restore, "position", progress->position, restore->header.position);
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

/* Without their records, other nodes and later restores could show erased tags or replacements again. */
static int check_erasures_fit(const struct backup_erased *erased, struct error *error)
{
	const uint64_t wanted = erased != NULL ? backup_erased_wanted_memory(erased) : 0;

	if (wanted == 0)
		return 0;
	return error_set(
		error, -EINVAL,
		"nodes may have too little memory to record the erasures of the events that "
		"--undo brings back. Restore again with --memory-bytes %" PRIu64
		"MiB, and give every node at least that much",
		(uint64_t)((wanted + MIB - 1) / MIB));
}

/* An erasure of a higher level raises the store's, after which the previous release cannot open it. */
static int check_hold(const struct restore *restore, struct error *error)
{
	const uint64_t hold = restore->settings.max_feature_level, level = restore->manifest.level;

	if (hold == 0 || level <= MAX(hold, restore->header.level))
		return 0;
	return error_set(error, -EINVAL,
			 "the later erasures require feature level %" PRIu64
			 ", but max-feature-level is %" PRIu64 "; raise or remove that setting",
			 level, hold);
}

/* Prints the streams whose only state the erasures have taken. Sets *has_any if there are such streams. */
static int list_lost_states(const struct restore *restore, bool *has_any, struct error *error)
{
	struct map lost = {0};
	const int status = state_loss_find_restored(backup_erased_states(restore->survey.erased),
						    restore->store, &lost, error);

	for (uint32_t i = 0; i < lost.count; i++) {
		const struct span stream = map_key(&lost, &lost.entries[i]);

		printf("loses its only state: %.*s\n", (int)stream.size, (const char *)stream.data);
	}
	file_flush_stdout();
	*has_any = lost.count > 0;
	map_close(&lost);
	return status;
}

static int check_snapshots(const struct restore *restore, struct error *error)
{
	const struct backup_erased *erased = restore->survey.erased;
	bool loses_state = false;
	const int status = erased != NULL ? list_lost_states(restore, &loses_state, error) : 0;

	if (erased == NULL || status != 0)
		return status;
	const bool is_unverified =
		!restore->allows_unverified && backup_erased_unverified(erased).size > 0;

	if (loses_state && !restore->allows_state_loss)
		return error_set(
			error, -EINVAL,
			"an erasure takes the snapshots that are the only state of the truncated "
			"streams listed above. Restore a point after that erasure, or restore "
			"again "
			"with --allow-state-loss%s, and store their snapshots again",
			is_unverified ? " and --allow-unverified" : "");
	if (!is_unverified)
		return 0;
	return error_set(error, -EINVAL,
			 "the unverified snapshots that are listed above may contain erased data. "
			 "Restore again with --allow-unverified, and then erase those that do");
}

/* The cluster had collected some events before it added the tags, so the erasure neither lists nor matches them. */
static int check_later_tags(const struct restore *restore, struct error *error)
{
	const struct backup_survey *survey = &restore->survey;

	if (!survey->is_tagged_later || survey->erased == NULL || restore->allows_unverified ||
	    !backup_erased_has_later_tags(survey->erased))
		return 0;
	return error_set(error, -EINVAL,
			 "tags were added after the restore point, and a later erasure by tag may "
			 "miss events that lack them. Restore a later point, or pass "
			 "--allow-unverified, add the tags again, and repeat those erasures");
}

static int fill(struct restore *restore, struct error *error)
{
	struct backup_reader *reader = NULL;
	int status = backup_plan_open(&restore->plan, &reader, error);

	backup_manifest(&restore->header, &restore->manifest);
	if (status == 0 && !restore->join)
		status = begin_cluster(restore, error);
	if (status == 0)
		status = open_store(restore, error);
	if (status == 0)
		status = backup_restore(restore->store, reader, &restore->manifest,
					&restore->survey, on_restored, restore, error);
	if (status == 0)
		status = check_erasures_fit(restore->survey.erased, error);
	if (status == 0 && !restore->join)
		restore_print_contents(restore);
	if (status == 0)
		status = check_hold(restore, error);
	if (status == 0)
		status = check_snapshots(restore, error);
	if (status == 0)
		status = finish(restore, error);
	if (reader != NULL)
		backup_reader_close(reader);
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
	int lock_fd = -1;
	int status = data_dir_make(data_dir, restore->settings.cluster_name, &lock_fd, error);

	if (status == 0)
		status = data_dir_mark(data_dir, DATA_DIR_RESTORE, error);
	if (status == 0)
		status = fill(restore, error);
	if (status == 0 && restore->joins_itself)
		status = auto_join_mark(&restore->settings, error);
	if (status == 0)
		status = data_dir_unmark(data_dir, error);
	if (lock_fd >= 0)
		close(lock_fd);
	return status;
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

/* Returns true, and rejects the plan's full backup, if the survey could not read it and an older one can replace it. */
static bool falls_back(struct backup_survey *survey, struct backup_dir *dir,
		       const struct backup_plan *plan, const struct error *error)
{
	if (survey->unreadable != plan->full || backup_dir_next_point(dir, NULL) == plan->full)
		return false;
	fprintf(stderr, "annald: warning: %s; trying an older full backup\n", error->message);
	backup_entry_reject(&dir->entries[plan->full - dir->entries], BACKUP_ENTRY_BAD,
			    error->message);
	dir->entries[plan->full - dir->entries].is_reported = true;
	return true;
}

static int read_header(const char *path, struct backup_header *header, struct error *error)
{
	struct backup_reader *reader = NULL;
	int status = backup_reader_open(&reader, path, error);

	if (status != 0)
		return status;
	*header = *backup_reader_header(reader);
	backup_reader_close(reader);
	return 0;
}

static void warn_of_files(struct backup_dir *dir)
{
	char path[PATH_MAX];

	for (size_t i = 0; i < dir->count; i++) {
		struct backup_entry *entry = &dir->entries[i];

		if (entry->problem == NULL || entry->is_reported)
			continue;
		backup_dir_path(dir, entry, path);
		if (!restore_is_list(path))
			fprintf(stderr, "annald: warning: %s\n", entry->problem);
		entry->is_reported = true;
	}
}

/* Without a state file, only a backup's header tells its position, so one without a readable header may be the newest. */
static int check_headers(const struct backup_dir *dir, struct error *error)
{
	for (size_t i = 0; !dir->has_state && i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (entry->state == BACKUP_ENTRY_BAD && entry->name != NULL && entry->position == 0)
			return error_set(
				error, -EBADMSG,
				"%s; it may be the newest backup. If you do not need it, "
				"move it away, or restore one file and pass the later erasures "
				"with --erasures",
				entry->problem);
	}
	return 0;
}

/*
 * A continuous backup counts its erasures, so the survey knows if it lacks any. Among plain files, an unreadable one may have
 * erasures and revocations that no readable file has.
 */
static int check_newest_is_readable(const struct backup_dir *dir, struct error *error)
{
	for (size_t i = dir->count; !dir->has_state && i > 0; i--) {
		const struct backup_entry *entry = &dir->entries[i - 1];

		if (entry->state == BACKUP_ENTRY_GOOD)
			break;
		if (entry->state == BACKUP_ENTRY_BAD && !entry->is_increment &&
		    (backup_dir_newest(dir, false) == NULL ||
		     entry->position > backup_dir_newest(dir, false)->position))
			return error_set(
				error, -EBADMSG,
				"%s; it is newer, so it may have erasures that the restore must "
				"apply. "
				"Pass a list of them with --erasures, or move the file away",
				entry->problem);
	}
	return 0;
}

/* Timestamps never decrease within one log, so a shorter backup with a later record is of another history, and the more recent one. */
static int check_one_history(const struct backup_plan *plan, struct error *error)
{
	char shorter[PATH_MAX];
	char longer[PATH_MAX];

	for (const struct backup_entry *entry = plan->dir->entries; entry < plan->target; entry++) {
		if (entry->state != BACKUP_ENTRY_GOOD ||
		    entry->position == plan->target->position ||
		    entry->last_created_ns <= plan->target->last_created_ns)
			continue;
		backup_dir_path(plan->dir, entry, shorter);
		backup_dir_path(plan->dir, plan->target, longer);
		return error_set(error, -EINVAL,
				 "%s has another history than %s: it ends at a lower position, but "
				 "with a later record. Move the files of the abandoned history to "
				 "another directory",
				 shorter, longer);
	}
	return 0;
}

/* Lists a directory, and warns of its unusable files. */
static int inspect_directory(struct backup_dir *dir, const char *path, struct error *error)
{
	int status = backup_dir_list(dir, path, error);

	if (status != 0)
		return status;
	backup_dir_inspect_all(dir);
	warn_of_files(dir);
	if (dir->mismatch != NULL)
		fprintf(stderr, "annald: warning: %s\n", dir->mismatch);
	return 0;
}

static int list_directory(struct restore *restore, struct error *error)
{
	struct backup_dir *dir = &restore->dir;
	int status = inspect_directory(dir, restore->file, error);
	const struct backup_entry *oldest = backup_dir_next_point(dir, NULL);

	if (status != 0 || restore->undo.count == 0 || oldest == NULL)
		return status;
	backup_undo_choose_files(&restore->undo, dir);
	if (backup_dir_next_point(dir, NULL) != NULL)
		return 0;
	return error_set(error, -EBADMSG,
			 "undoing requires a full backup from before --since; the earliest "
			 "value that this directory allows is --since %" PRIu64,
			 oldest->position + 1);
}

static int list_beside(struct restore *restore, const char *file, struct error *error)
{
	char copy[PATH_MAX];

	snprintf(copy, sizeof copy, "%s", file);
	snprintf(restore->later_path, sizeof restore->later_path, "%s", dirname(copy));
	return backup_dir_list_later(&restore->later, restore->later_path, &restore->header, error);
}

/* The cluster's later files beside a single one, or else beside a link's target, have erasures and revocations that must stay in force. */
static int list_later_files(struct restore *restore, struct error *error)
{
	char path[PATH_MAX];
	struct stat link;
	int status = list_beside(restore, restore->file, error);

	if (status == 0 && restore->later.count == 0 && !restore->later.has_state &&
	    lstat(restore->file, &link) == 0 && S_ISLNK(link.st_mode) &&
	    restore_newest_list(restore, restore->later_path, path) <= restore->header.position &&
	    realpath(restore->file, path) != NULL) {
		backup_dir_close(&restore->later);
		status = list_beside(restore, path, error);
	}
	if (status == 0 && restore->survey.newer.path == NULL)
		return check_headers(&restore->later, error);
	/* A user may have access to the file alone. */
	return status == -EACCES ? 0 : status;
}

/* Returns the files that can have later erasures and revocations. */
static struct backup_dir *files_to_survey(struct restore *restore)
{
	return restore->later.count > 0 || restore->later.has_state ? &restore->later
								    : &restore->dir;
}

static int list_file(struct restore *restore, struct error *error)
{
	int status = read_header(restore->file, &restore->header, error);

	if (status != 0)
		return status;
	backup_dir_of_file(&restore->dir, restore->file, &restore->header);
	if (!restore->header.is_increment)
		return restore->join ? 0 : list_later_files(restore, error);
	return error_set(error, -EINVAL,
			 "%s is an increment, which cannot be restored by itself; pass its "
			 "directory, with --until %" PRIu64,
			 restore->file, restore->header.position);
}

/* A backup that has stopped looks like one of an idle cluster, so only the operator knows whether it lacks writes. */
static int check_reaches_time(const struct restore *restore, struct error *error)
{
	const struct backup_dir *dir = &restore->dir;
	int64_t end_ns = 0;
	char time[40];

	if (restore->until.time_ns == INT64_MAX)
		return 0;
	for (const struct backup_entry *point = backup_dir_next_point(dir, NULL); point != NULL;
	     point = backup_dir_next_point(dir, point))
		end_ns = MAX(end_ns, point->time_ns);
	if (restore->until.time_ns <= end_ns)
		return 0;
	time_text_format(end_ns, time);
	return error_set(error, -EINVAL,
			 "--until is a time beyond the end of the backup, which is %s, so later "
			 "writes would be missing. Omit --until to restore everything that it has",
			 time);
}

/* Sets *created_ns to the time of the file's first record, unless it begins with no readable one. */
static void find_first_time(const char *path, uint64_t hash_before, int64_t *created_ns)
{
	struct backup_reader *reader = NULL;
	struct backup_item item = {.hash = hash_before};
	struct span items = {0};
	struct error ignored;

	if (backup_reader_open(&reader, path, &ignored) != 0)
		return;
	if (backup_reader_next(reader, &items, &ignored) >= 0)
		while (backup_item_next(&items, &item) && item.is_hole)
			continue;
	if (item.last != 0 && !item.is_hole)
		*created_ns = item.record.created;
	backup_reader_close(reader);
}

/* After an outage of a continuous backup, one increment covers the whole period, and a restore cannot stop inside it. */
static int check_outside_gap(const struct restore *restore, struct error *error)
{
	const struct backup_entry *target = restore->plan.target;
	const struct backup_entry *next = backup_dir_next_point(&restore->dir, target);
	char path[PATH_MAX];

	if (next == NULL || !next->is_increment || restore->until.position == target->position)
		return 0;
	const int64_t wanted_ns = MIN(restore->until.time_ns, next->last_created_ns);
	int64_t first_ns = wanted_ns;

	backup_dir_path(&restore->dir, next, path);
	find_first_time(path, next->after_hash, &first_ns);
	if (wanted_ns - first_ns <= SHORTFALL_NS_MAX)
		return 0;
	return error_set(error, -EINVAL,
			 "--until lies within one long increment, so the restore could lack more "
			 "than a minute of "
			 "earlier writes. Pass --until %" PRIu64
			 " to accept that, or --until %" PRIu64 " for the end of that increment",
			 target->position, next->position);
}

static int make_plan(struct restore *restore, struct error *error)
{
	char path[PATH_MAX];
	const uint64_t last = backup_dir_last_position(&restore->dir);
	int status = backup_plan_make(&restore->plan, &restore->dir, &restore->until, error);

	/* A date without dashes, or a Unix time, would otherwise restore the very mistake that it should precede. */
	if (status == 0 && restore->until.position != UINT64_MAX && restore->until.position > last)
		return error_set(
			error, -EINVAL,
			"--until %" PRIu64 " is a position beyond the end of the backup, which is "
			"%" PRIu64 ". Write a time as 2026-01-31T12:00:00Z, or omit --until to "
			"restore everything",
			restore->until.position, last);
	if (status == 0 &&
	    (check_reaches_time(restore, error) != 0 || check_outside_gap(restore, error) != 0))
		return -EINVAL;
	if (status == -ERANGE)
		explain_range(restore, error);
	if (status != 0)
		return status == -ERANGE || status == -EDOM ? -EINVAL : -EBADMSG;
	backup_dir_path(&restore->dir, restore->plan.target, path);
	status = read_header(path, &restore->header, error);
	if (status == 0 && restore->join && restore->header.node_id == restore->settings.node_id)
		return error_set(error, -EINVAL,
				 "node-id %" PRIu64
				 " belongs to the node that made the backup; to join the cluster, "
				 "choose a node ID that has never been used in it",
				 restore->settings.node_id);
	if (status == 0)
		restore_print_plan(restore);
	return status;
}

/* Plans to read a directory to its end. Fails if a file that the plan leaves out could be newer than that end. */
static int plan_newer(struct backup_plan *plan, const struct backup_dir *dir, struct error *error)
{
	const struct backup_until end = {.position = UINT64_MAX, .time_ns = INT64_MAX};
	int status = backup_plan_make(plan, dir, &end, error);

	/* The plan's error would advise --until, which does not apply to this directory. */
	if (status != 0 && plan->target != NULL)
		(void)backup_dir_check_continues(dir, plan->target->position, error);
	return status;
}

/* These files have no known place in the sequence. Among plain files, an unrecognized one may be a truncated backup. */
static int check_places(const struct backup_dir *dir, struct error *error)
{
	for (size_t i = 0; i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (entry->state == BACKUP_ENTRY_FOREIGN ||
		    (entry->state == BACKUP_ENTRY_UNRELATED && !dir->has_state) ||
		    (entry->state == BACKUP_ENTRY_BAD && entry->name != NULL))
			return error_set(error, -EBADMSG, "%s", entry->problem);
	}
	return 0;
}

static int survey_newer_directory(struct backup_survey *survey, struct error *error)
{
	struct backup_plan plan;
	struct backup_dir dir;
	char time[40];
	int status = inspect_directory(&dir, survey->newer.path, error);

	if (status == 0)
		status = check_places(&dir, error);
	while (status == 0 && (status = plan_newer(&plan, &dir, error)) == 0 &&
	       (status = backup_survey_newer(survey, &plan, error)) != 0 &&
	       falls_back(survey, &dir, &plan, error))
		status = 0;
	if (status == 0) {
		time_text_format(plan.time_ns, time);
		printf("%s: has the erasures and revocations up to position %" PRIu64 " at %s\n",
		       dir.path, plan.target->position, time);
	} else if (status != -EINVAL) {
		error_prefix(error, "--erasures requires a complete directory of one cluster, a "
				    "newer backup file, or a list from `annal erasures --export`");
	}
	backup_dir_close(&dir);
	return status;
}

/* A node's unit or container can have a lower limit than this process, so only a declared size counts. */
static uint64_t node_memory(const struct node_settings *settings)
{
	return settings->is_memory_auto ? MIN(settings->memory_bytes, MEMORY_TESTED_BYTES)
					: settings->memory_bytes;
}

/* Reads the backup once, unless it is a single file that is restored unchanged. */
static int survey(struct restore *restore, struct error *error)
{
	struct backup_survey *survey = &restore->survey;
	const char *newer = survey->newer.path;
	const int is_directory = newer != NULL ? file_is_directory(newer, error) : 0;
	struct backup_dir *files = files_to_survey(restore);
	int status = 0;

	if (is_directory < 0)
		return is_directory;
	/* A joining node must have the cluster's log unchanged. It applies the erasures in that log itself. */
	if (!restore->join && (newer != NULL || !files->is_file))
		survey->erased = backup_erased_new(node_memory(&restore->settings));
	if (is_directory)
		status = survey_newer_directory(survey, error) == 0 ? 0 : -EINVAL;
	else if (newer != NULL)
		status = backup_survey_newer(survey, NULL, error);
	if (status != 0)
		return restore->dir.is_file ? -EINVAL : status;
	restore->is_surveyed =
		restore->is_dry_run || newer != NULL || !files->is_file || restore->tags != NULL;
	while (status == 0 && restore->is_surveyed &&
	       (status = backup_survey_run(survey, files, error)) != 0 &&
	       falls_back(survey, &restore->dir, &restore->plan, error)) {
		restore_consumers_close(&restore->consumers);
		status = make_plan(restore, error);
	}
	if (restore->join || newer != NULL || (status != 0 && files != &restore->later))
		return status;
	return check_newest_is_readable(files, error) != 0 ? -EBADMSG : status;
}

static int try_tags(struct restore *restore, struct error *error)
{
	struct backup_reader *reader = NULL;

	/* A rule could copy a value into a tag that the erasure does not cover. */
	if (restore->survey.missed > 0 && restore->list_position > 0)
		return error_set(error, -EINVAL,
				 "%s has later erasures, which --tags cannot apply; restore "
				 "without --tags, start the node, and take a new backup",
				 restore->list_path);
	if (restore->survey.missed > 0)
		return error_set(
			error, -EINVAL,
			"%s has a later backup with erasures, which --tags cannot apply; restore "
			"the newest backup instead",
			restore->later_path);
	if (restore->header.level < LEVEL_ENDS)
		return error_set(
			error, -EINVAL,
			"--tags requires feature level %" PRIu32
			", but the backup has level %" PRIu64
			"; restore it without --tags, start the node, and take a new backup",
			LEVEL_ENDS, restore->header.level);
	int status = backup_plan_open(&restore->plan, &reader, error);

	if (status == 0)
		status = backup_items_visit(reader, on_tried, restore, error);
	restore->survey.rewrite = add_tags;
	return status != 0 ? status : restore_tags_report(restore->tags, error);
}

/* A setting overrides the backup's name. Corruption is no error here, because the restore reads the same frame. */
static int choose_cluster_name(struct restore *restore, struct error *error)
{
	char *setting = restore->settings.cluster_name;
	char path[PATH_MAX], name[SETTING_TEXT_BYTES];

	backup_dir_path(&restore->dir, restore->plan.full, path);
	int status = backup_file_cluster_name(path, name, sizeof name, error);

	if (status != 0 && error->code == 0)
		return status;
	if (strcmp(setting, UNNAMED) == 0) {
		snprintf(setting, SETTING_TEXT_BYTES, "%s",
			 name[0] != '\0' ? name : NODE_CLUSTER_NAME);
	} else if (name[0] != '\0' && strcmp(name, setting) != 0) {
		restore->survey.accounts.removes_all = !restore->join;
		printf("%s: cluster-name changes from %s to %s%s\n", restore->file, name, setting,
		       restore->join ? "" : ", so no user or token is restored");
	}
	return 0;
}

static int reject(const struct restore *restore, int status, const struct error *error)
{
	int code = subcommand_complain(subcommand_exit_of(status == -ENODATA ? -EBADMSG : status),
				       error->message);

	/* After the loss of a cluster, neither a missing file nor a list of erasures may be obtainable. */
	if (status == -ENODATA)
		fprintf(stderr,
			"annald: if both are lost, copy the backup files before the lost one to a "
			"new directory, without the file `state`. Restore that directory, and then "
			"repeat the later erasures yourself\n");
	else if (status == -EBADMSG && restore->survey.unreadable != NULL && !restore->dir.is_file)
		fprintf(stderr,
			"annald: `annal verify %s` shows what can be restored with --until\n",
			restore->file);
	return code;
}

int restore_run(struct restore *restore)
{
	struct error error;
	int status =
		restore->is_dry_run ? 0 : data_dir_check_empty(restore->settings.data_dir, &error);

	restore->survey.visit = on_surveyed;
	restore->survey.accounts.is_admin = account_grants_are_admin;
	restore->began_ms = restore->printed_ms = clock_monotonic_ms();
	if (status == 0)
		status = restore->is_directory ? list_directory(restore, &error)
					       : list_file(restore, &error);
	if (status == 0)
		status = make_plan(restore, &error);
	if (status == 0)
		status = check_one_history(&restore->plan, &error);
	/* No other file can be closer to a position that the plan reaches. */
	if (status == 0 && restore->plan.target->position != restore->until.position)
		status = check_headers(&restore->dir, &error);
	if (status == 0)
		restore_find_list(restore);
	if (status == 0)
		status = survey(restore, &error);
	if (status == 0)
		status = restore_check_list(restore, &error);
	if (status == 0)
		warn_of_files(&restore->dir);
	if (status == 0 && restore->survey.erased != NULL)
		restore_print_erasures(restore);
	if (status == 0 && restore->undo.count > 0)
		status = restore_undo_report(&restore->undo, &restore->plan, &error);
	if (status == 0 && restore->tags != NULL)
		status = try_tags(restore, &error);
	if (status == 0)
		status = check_later_tags(restore, &error);
	if (status == 0 && !restore->join)
		status = restore_check_repairs(restore, &error);
	if (status != 0)
		return reject(restore, status, &error);
	status = choose_cluster_name(restore, &error);
	if (status != 0)
		return reject(restore, status, &error);
	if (restore->is_dry_run) {
		if (!restore->join)
			restore_print_contents(restore);
		printf("dry run: nothing was created\n");
		return NODE_EXIT_OK;
	}
	struct data_dir_owner owner;

	data_dir_find_owner(restore->settings.data_dir, &owner);
	status = make(restore, &error);
	int code = subcommand_give_to_owner(restore->settings.data_dir, &owner, NODE_EXIT_OK);

	if (status != 0) {
		error_prefix(&error, "%s is unusable: remove it", restore->settings.data_dir);
		return subcommand_complain(subcommand_exit_of(status), error.message);
	}
	restore_print_done(restore, false);
	return code;
}
