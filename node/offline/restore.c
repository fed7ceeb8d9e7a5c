/* Creates a data directory from a backup: the Raft files, the store, and a marker file until both are complete. */
#include "node/offline/restore_inside.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "base/memory_limit.h"
#include "base/mp_tree.h"
#include "base/time_text.h"
#include "node/cluster/auto_join.h"
#include "node/core/data_dir.h"
#include "node/offline/restore_undo.h"
#include "node/offline/subcommand.h"
#include "raft/offline.h"
#include "storage/backup/backup.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"
#include "storage/tables/kv.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#define PROGRESS_MS 1000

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
	file_flush_stdout();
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
	file_flush_stdout();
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
	const struct map *ages = &restore->survey.policy_ages;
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
	uint64_t position = *map_get(&restore->survey.policy_positions, stream);

	time_text_format_duration(shortest_s * 1000, age);
	fprintf(stderr,
		"annald: warning: retention policies with an age limit are restored too (%" PRIu64
		"), and delete expired events as soon as the node starts. The shortest limit is "
		"%s, for %s %.*s. If that policy is a mistake, restore ",
		count, age, kind == RETENTION_CATEGORY ? "category" : "stream", (int)name.size,
		(const char *)name.data);
	/* --until would drop the later events that an undo is meant to keep. */
	if (restore->dir.is_file)
		fprintf(stderr, "a backup from before position %" PRIu64 " instead\n", position);
	else if (restore->undo.count > 0)
		fprintf(stderr, "with --undo retention:%.*s --since %" PRIu64 " instead\n",
			(int)name.size, (const char *)name.data, position);
	else
		fprintf(stderr, "with --until %" PRIu64 " instead\n", position - 1);
}

static void print_erasures(const struct restore *restore)
{
	const struct backup_newer *newer = &restore->survey.newer;
	const bool is_older = newer->is_list && newer->position < restore->header.position;

	printf("%s: erasures made after the %s: %" PRIu32 "\n",
	       restore->dir.is_file ? newer->path : restore->file,
	       restore->dir.is_file ? "backup" : "restore point", restore->survey.missed);
	file_flush_stdout();
	if (is_older)
		fprintf(stderr,
			"annald: warning: %s is older than the backup. If anything was erased "
			"after "
			"the backup, restore again with a newer list\n",
			newer->path);
	if (newer->is_foreign && !is_older && newer->proven < restore->header.position)
		fprintf(stderr,
			"annald: warning: %s is from another cluster, whose log is proven to equal "
			"the "
			"backup up to position %" PRIu64 ". If they split after that, it lacks the "
			"erasures of the cluster that made the backup\n",
			newer->path, newer->proven);
	if (newer->lacks_count)
		fprintf(stderr,
			"annald: warning: %s was written by an earlier version and does not state "
			"its "
			"length, so missing lines at its end cannot be detected\n",
			newer->path);
}

/* Only the filled store can tell which streams are affected, so a dry run has the warning but no list. */
static void print_unverified(const struct restore *restore)
{
	const struct backup_erased *erased = restore->survey.erased;

	if (erased == NULL || !backup_erased_is_unsure(erased) || !restore->has_snapshots)
		return;
	struct span left = backup_erased_unverified(erased), stream;

	if (left.size == 0 && !restore->lacks_records)
		return;
	while (mp_next_bin(&left, &stream))
		printf("unverified snapshots: %.*s\n", (int)stream.size, (const char *)stream.data);
	file_flush_stdout();
	fprintf(stderr,
		"annald: warning: a snapshot of events that the backup lacks can contain erased "
		"data. If there are such snapshots, the restore lists their streams as unverified, "
		"but a dry run does not. For each listed stream that an erasure concerns, run "
		"`annal erase STREAM --versions 1` after the node has started\n");
}

static void warn_of_unrecorded_erasures(const struct backup_erased *erased)
{
	const uint64_t wanted = erased != NULL ? backup_erased_wanted_memory(erased) : 0;

	if (wanted > 0)
		fprintf(stderr,
			"annald: warning: nodes may have too little memory to record the erasures "
			"of the events that --undo brings back. These are erased, but not flagged, "
			"and other nodes and later restores can show erased tags or replacements "
			"again. Restore again with --memory-bytes %" PRIu64
			"MiB, and give every node at least that much\n",
			(uint64_t)((wanted + MIB - 1) / MIB));
}

static void warn_of_tags(const struct restore *restore)
{
	const struct backup_survey *survey = &restore->survey;

	if (survey->is_tagged_later)
		fprintf(stderr, "annald: warning: tags were added after the restore point, so "
				"conditions and queries now overlook events. Add the tags again. "
				"Events that were erased since then cannot get them back\n");
	if (survey->is_tagged_later && survey->missed > 0)
		fprintf(stderr, "annald: warning: an erasure by such a tag misses the events that "
				"the cluster had already garbage-collected; repeat those erasures "
				"once the tags are back\n");
	if (survey->has_later_rules)
		fprintf(stderr, "annald: warning: the kept tag rules changed after the restore "
				"point. Check `annal tag list`, and repeat `annal tag add --keep` "
				"before applications rely on the tags\n");
	else if (survey->has_tag_rules && restore->undo.count > 0)
		fprintf(stderr, "annald: warning: the events that --undo brings back can lack the "
				"tags of the kept rules; repeat `annal tag add --keep`\n");
}

static void report_contents(const struct restore *restore)
{
	const struct buffer *accounts = &restore->survey.accounts.report;

	file_flush_stdout();
	warn_of_tags(restore);
	print_unverified(restore);
	warn_of_unrecorded_erasures(restore->survey.erased);
	warn_of_age_limits(restore);
	if (accounts->size > 0)
		printf("%.*s", (int)accounts->size, (const char *)accounts->data);
	file_flush_stdout();
	if (restore->survey.has_accounts && !restore->survey.knows_accounts)
		fprintf(stderr,
			"annald: warning: later changes to users and tokens are missing from the "
			"backup, so revoked tokens and old passwords may be valid again; check "
			"`annal "
			"token list` and `annal user list`\n");
	if ((restore->survey.has_accounts || restore->survey.has_audit) &&
	    (restore->settings.cluster_key_file[0] == '\0' || restore->settings.allow_plain))
		fprintf(stderr,
			"annald: warning: the backup is of a cluster with authentication, but with "
			"these settings the node requires no login: anyone who can connect can "
			"read "
			"and change everything. Start it with cluster-key-file, and without "
			"allow-plain\n");
}

void restore_print_progress(struct restore *restore, const char *what, uint64_t done,
			    uint64_t total)
{
	int64_t now = clock_monotonic_ms();

	if (now - restore->printed_ms < PROGRESS_MS)
		return;
	restore->printed_ms = now;
	printf("%s %" PRIu64 " of %" PRIu64 " (%" PRIu64 " %%)\n", what, done, total,
	       total == 0 ? 100 : done * 100 / total);
	file_flush_stdout();
}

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
	if (status == 0 && !restore->join)
		report_contents(restore);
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

void restore_print_done(const struct restore *restore, bool is_in_place)
{
	const struct node_settings *settings = &restore->settings;
	char cluster[CLUSTER_ID_TEXT_BYTES];

	cluster_id_format(restore->manifest.cluster_id, cluster);
	printf("%s contains all records up to position %" PRIu64 " (%.1f s)\n", settings->data_dir,
	       restore->manifest.position,
	       (double)(clock_monotonic_ms() - restore->began_ms) / 1000);
	if (restore->joins_itself)
		printf("start the node with this directory and auto-join: it joins by itself as "
		       "node %" PRIu64 ", and replaces the member that had its peer address\n",
		       settings->node_id);
	else if (restore->join)
		printf("start node %" PRIu64
		       " with this directory, then run: annal cluster add %" PRIu64 " %s %s\n",
		       settings->node_id, settings->node_id, settings->peer_advertise,
		       settings->client_advertise);
	else
		printf("start node %" PRIu64 " with this directory: it is the only member of "
		       "cluster %s, at %s (peers: %s; cluster-name: %s)\n",
		       settings->node_id, cluster, settings->client_advertise,
		       settings->peer_advertise, settings->cluster_name);
	if (restore->join && settings->auto_join && !auto_join_is_random_id(settings->node_id))
		fprintf(stderr,
			"annald: if node %" PRIu64 " is or was a member, its ID cannot be reused: "
			"%srepeat the restore with --replace\n",
			settings->node_id, is_in_place ? "" : "empty the data directory, and ");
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
	for (size_t i = 0; i < dir->count; i++) {
		struct backup_entry *entry = &dir->entries[i];

		if (entry->problem == NULL || entry->is_reported)
			continue;
		/* A continuous backup counts its erasures, so the restore knows if it lacks any. */
		const bool may_hide_erasures = !dir->has_state && entry->state == BACKUP_ENTRY_BAD;

		fprintf(stderr, "annald: warning: %s%s\n", entry->problem,
			may_hide_erasures ? "; erasures and revocations that only this file has "
					    "are not applied"
					  : "");
		entry->is_reported = true;
	}
}

/* Without a state file, only a backup's header tells its position, so one without a readable header may be the newest. */
static int check_headers(const struct backup_dir *dir, struct error *error)
{
	for (size_t i = 0; !dir->has_state && i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (entry->state == BACKUP_ENTRY_BAD && entry->name != NULL && entry->position == 0)
			return error_set(error, -EBADMSG,
					 "%s; it may be the newest backup. If you do not need it, "
					 "move it away, or pass the file that you want to restore "
					 "instead of the directory",
					 entry->problem);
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

static int list_file(struct restore *restore, struct error *error)
{
	int status = read_header(restore->file, &restore->header, error);

	if (status != 0)
		return status;
	backup_dir_of_file(&restore->dir, restore->file, &restore->header);
	if (!restore->header.is_increment)
		return 0;
	return error_set(error, -EINVAL,
			 "%s is an increment, which cannot be restored by itself; pass its "
			 "directory, with --until %" PRIu64,
			 restore->file, restore->header.position);
}

static int make_plan(struct restore *restore, struct error *error)
{
	char path[PATH_MAX];
	int status = backup_plan_make(&restore->plan, &restore->dir, &restore->until, error);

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
		(restore->dir.is_file ? print_header : print_plan)(restore);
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
	int status = 0;

	if (is_directory < 0)
		return is_directory;
	/* A joining node must have the cluster's log unchanged. It applies the erasures in that log itself. */
	if (!restore->join && (newer != NULL || !restore->dir.is_file))
		survey->erased = backup_erased_new(node_memory(&restore->settings));
	if (is_directory)
		status = survey_newer_directory(survey, error) == 0 ? 0 : -EINVAL;
	else if (newer != NULL)
		status = backup_survey_newer(survey, NULL, error);
	if (status != 0)
		return restore->dir.is_file ? -EINVAL : status;
	restore->is_surveyed = restore->is_dry_run || newer != NULL || !restore->dir.is_file ||
			       restore->tags != NULL;
	while (status == 0 && restore->is_surveyed &&
	       (status = backup_survey_run(survey, &restore->dir, error)) != 0 &&
	       falls_back(survey, &restore->dir, &restore->plan, error)) {
		restore_consumers_close(&restore->consumers);
		status = make_plan(restore, error);
	}
	return status;
}

static int try_tags(struct restore *restore, struct error *error)
{
	struct backup_reader *reader = NULL;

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
	if (strcmp(setting, UNNAMED) == 0)
		snprintf(setting, SETTING_TEXT_BYTES, "%s",
			 name[0] != '\0' ? name : NODE_CLUSTER_NAME);
	else if (name[0] != '\0' && strcmp(name, setting) != 0)
		printf("%s: cluster-name changes from %s to %s\n", restore->file, name, setting);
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
	restore->began_ms = restore->printed_ms = clock_monotonic_ms();
	if (status == 0)
		status = restore->is_directory ? list_directory(restore, &error)
					       : list_file(restore, &error);
	if (status == 0)
		status = make_plan(restore, &error);
	/* No other file can be closer to a position that the plan reaches. */
	if (status == 0 && restore->plan.target->position != restore->until.position)
		status = check_headers(&restore->dir, &error);
	if (status == 0)
		status = survey(restore, &error);
	if (status == 0)
		warn_of_files(&restore->dir);
	if (status == 0 && restore->survey.erased != NULL)
		print_erasures(restore);
	if (status == 0 && restore->undo.count > 0)
		status = restore_undo_report(&restore->undo, &restore->plan, &error);
	if (status == 0 && restore->tags != NULL)
		status = try_tags(restore, &error);
	if (status != 0)
		return reject(restore, status, &error);
	restore_consumers_report(&restore->consumers, &restore->undo);
	status = choose_cluster_name(restore, &error);
	if (status != 0)
		return reject(restore, status, &error);
	if (restore->is_dry_run) {
		if (!restore->join)
			report_contents(restore);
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
