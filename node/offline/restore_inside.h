/* What the command line of `annald restore` (restore_options.c) shares with the restore itself (restore.c). */
#ifndef NODE_OFFLINE_RESTORE_INSIDE_H
#define NODE_OFFLINE_RESTORE_INSIDE_H

#include "node/core/core.h"
#include "node/offline/restore_consumers.h"
#include "node/offline/restore_tags.h"

#include <sys/stat.h>

#define UNNAMED "(not set)" /* cluster-name, until a setting or the backup replaces it */

struct restore {
	const char *file;
	bool is_directory;     /* `file` is one */
	struct backup_dir dir; /* a single file is its only entry */
	/* For a single file: the cluster's later files in the same directory. */
	struct backup_dir later;
	char later_path[PATH_MAX];
	char list_path[PATH_MAX]; /* of a list of erasures that lies beside the backup */
	uint64_t list_position;   /* 0 unless it is newer than the backups */
	struct backup_until until;
	struct backup_plan plan;
	bool join, is_dry_run;
	bool allows_unverified; /* erased data may return */
	bool allows_state_loss; /* erasures may take a truncated stream's only snapshots */
	bool joins_itself;      /* --replace: settings.node_id is a random ID */
	struct backup_survey survey;
	bool is_surveyed;
	bool accepts_warnings;             /* the operator will repair what the restore cannot */
	bool has_snapshots, lacks_records; /* among the surveyed items */
	struct backup_undo undo;
	struct restore_consumers consumers;
	struct restore_tags *tags; /* or NULL */
	struct node_settings settings;
	struct backup_header header; /* of the last file */
	struct store *store;
	struct offline *offline; /* NULL: joining */
	struct manifest manifest;
	int64_t began_ms, printed_ms;
	size_t surveyed_bytes; /* since the clock was last read */
};

/* Returns the exit code. */
int restore_run(struct restore *restore);

/* Returns whether the file begins as a list of erasures does. */
bool restore_is_list(const char *path);
/* Returns the position and sets the path of the directory's newest list of this cluster, or returns 0. */
uint64_t restore_newest_list(const struct restore *restore, const char *directory,
			     char found[PATH_MAX]);
/* Without --erasures, takes the newest list beside the backup in its place, if no backup is as new (restore_list.c). */
void restore_find_list(struct restore *restore);
/* After the survey, returns -EINVAL if that list is newer than what --erasures has given. */
int restore_check_list(const struct restore *restore, struct error *error);

/* restore_report.c */
void restore_print_plan(const struct restore *restore);
void restore_print_erasures(const struct restore *restore);
/* Prints what the operator must repair after the start. Returns -EINVAL if there is such work and it was not accepted. */
int restore_check_repairs(const struct restore *restore, struct error *error);
void restore_print_contents(const struct restore *restore);
/* Prints at most one line per second. */
void restore_print_progress(struct restore *restore, const char *what, uint64_t done,
			    uint64_t total);
void restore_print_done(const struct restore *restore, bool is_in_place);

/* Returns 1 if the path names a node's database instead of a backup, 0 if not, or an error (restore_copy.c). */
int restore_is_copy(const char *path, struct error *error);
/* Returns the exit code. */
int restore_copy_run(struct restore *restore);

#endif
