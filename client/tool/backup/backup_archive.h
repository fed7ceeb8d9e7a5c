/*
 * The directory that a continuous backup writes to (base/format/backup_dir.h). One process at a time has it open. One thread may
 * add increments while another adds a full backup and prunes.
 */
#ifndef CLIENT_TOOL_BACKUP_ARCHIVE_H
#define CLIENT_TOOL_BACKUP_ARCHIVE_H

#include "base/format/backup_dir.h"

#include <pthread.h>

/* Where the backup continues. */
struct backup_archive_end {
	bool exists; /* false: the directory has no usable backup yet */
	uint64_t position, hash;
	bool needs_full;        /* no chain reaches the position */
	uint64_t full_position; /* of the newest full backup */
	int64_t full_time_ns;
};

struct backup_archive {
	const char *path;                                         /* borrowed */
	char increment_partial[PATH_MAX], full_partial[PATH_MAX]; /* download to these */
	int lock_file;
	pthread_mutex_t mutex; /* guards the fields below */
	bool has_cluster_id, state_is_saved;
	struct backup_dir_state state;
	struct backup_archive_end end;
};

/* Lock the directory, and find its end. Warns about unusable files. -EBUSY: another follower has it. */
int backup_archive_open(struct backup_archive *archive, const char *path, bool may_create,
			struct error *error);
/* Returns false if the directory or its lock file was removed or replaced. Close the archive then, and open it again. */
bool backup_archive_is_locked(const struct backup_archive *archive);
/* Remove unfinished downloads and unlock the directory. Call this also after a failed open. */
void backup_archive_close(struct backup_archive *archive);
struct backup_archive_end backup_archive_end(struct backup_archive *archive);
/* Warn and set needs_full, unless a full backup was added since `checked` was the end. */
void backup_archive_break_chain(struct backup_archive *archive,
				const struct backup_archive_end *checked, const char *problem);
/* Give a complete and synced download its name, durably. Call backup_archive_sync() afterward. */
int backup_archive_add(struct backup_archive *archive, const struct backup_header *header,
		       struct error *error);
int backup_archive_save_state(struct backup_archive *archive, struct error *error);
/* Write the state file if it is out of date. */
int backup_archive_sync(struct backup_archive *archive, struct error *error);
/* Delete all but the newest `keep` chains. Files with other names, and backups of other clusters, stay. */
int backup_archive_prune(struct backup_archive *archive, uint64_t keep, uint64_t *removed,
			 struct error *error);

#endif
