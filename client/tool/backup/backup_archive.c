#include "client/tool/backup/backup_archive.h"

#include "base/clock.h"
#include "base/file.h"
#include "client/tool/shared/tool.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

/* ---- opening ---- */

static int make_directory(const struct backup_archive *archive, struct error *error)
{
	if (strlen(archive->path) > BACKUP_DIR_PATH_BYTES_MAX)
		return error_set(error, -EINVAL, "the path of the backup directory is too long");
	return file_make_directory(archive->path, 0700, error);
}

/* Reads only the full backups and the newest increments, so that a start takes no longer than listing the directory. */
static void inspect_ends(struct backup_dir *dir)
{
	bool has_increment = false;

	if (!dir->has_state)
		backup_dir_inspect_all(dir);
	for (size_t i = dir->count; i > 0; i--) {
		struct backup_entry *entry = &dir->entries[i - 1];

		if (entry->is_increment && has_increment)
			continue;
		backup_dir_inspect(dir, entry);
		has_increment =
			has_increment || (entry->is_increment && entry->state == BACKUP_ENTRY_GOOD);
		if (entry->problem != NULL)
			tool_complain("backup: warning: %s", entry->problem);
	}
}

static void warn_missing(void *arg, uint64_t after, uint64_t last, const char *problem)
{
	(void)arg;
	(void)after;
	(void)last;
	tool_complain("backup: warning: %s", problem);
}

/* Returns the oldest good full backup that the follower wrote and that has not expired, or NULL. */
static const struct backup_entry *first_full(const struct backup_dir *dir)
{
	for (size_t i = 0; i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (!entry->is_increment && entry->name == NULL &&
		    entry->state == BACKUP_ENTRY_GOOD && entry->position >= dir->state.first)
			return entry;
	}
	return NULL;
}

static void find_end(struct backup_archive *archive, const struct backup_dir *dir)
{
	const struct backup_entry *first = first_full(dir), *full = backup_dir_newest(dir, false);
	const struct backup_entry *last = backup_dir_newest(dir, true), *reached = NULL;

	archive->state = dir->state;
	archive->has_cluster_id = dir->has_state || full != NULL || last != NULL;
	if (first == NULL || full == NULL)
		return;
	if (last == NULL || last->position < first->position)
		last = first;
	for (const struct backup_entry *point = first; point != NULL;
	     point = backup_dir_next_point(dir, point))
		reached = point;
	archive->state.first = first->position;
	/* The last run may have been killed between adding a file and saving the state. */
	const struct backup_entry *newest = full->position > last->position ? full : last;

	if (newest->position > archive->state.last)
		archive->state.last = newest->position;
	if (last->erasures > archive->state.erasures)
		archive->state.erasures = last->erasures;
	archive->end = (struct backup_archive_end){.exists = true,
						   .position = last->position,
						   .hash = last->hash,
						   .needs_full = reached->position < last->position,
						   .full_position = full->position,
						   .full_time_ns = full->made_ns};
}

int backup_archive_open(struct backup_archive *archive, const char *path, bool may_create,
			struct error *error)
{
	struct backup_dir dir;

	*archive = (struct backup_archive){.path = path, .lock_file = -1};
	pthread_mutex_init(&archive->mutex, NULL);
	int rc = may_create ? make_directory(archive, error) : 0;

	if (rc == 0)
		rc = backup_dir_lock(path, error);
	if (rc < 0)
		return rc;
	archive->lock_file = rc;
	snprintf(archive->increment_partial, PATH_MAX, "%s/.increment.partial", path);
	snprintf(archive->full_partial, PATH_MAX, "%s/.full.partial", path);
	(void)unlink(archive->increment_partial);
	(void)unlink(archive->full_partial);
	rc = backup_dir_list(&dir, path, error);
	if (rc == 0) {
		inspect_ends(&dir);
		backup_dir_find_missing(&dir, warn_missing, NULL);
		find_end(archive, &dir);
	}
	backup_dir_close(&dir);
	return rc;
}

bool backup_archive_is_locked(const struct backup_archive *archive)
{
	return backup_dir_is_locked(archive->path, archive->lock_file);
}

void backup_archive_close(struct backup_archive *archive)
{
	if (backup_archive_is_locked(archive)) { /* otherwise they may be another follower's */
		(void)unlink(archive->increment_partial);
		(void)unlink(archive->full_partial);
	}
	if (archive->lock_file >= 0)
		close(archive->lock_file);
	pthread_mutex_destroy(&archive->mutex);
}

/* ---- adding ---- */

struct backup_archive_end backup_archive_end(struct backup_archive *archive)
{
	pthread_mutex_lock(&archive->mutex);
	struct backup_archive_end end = archive->end;

	pthread_mutex_unlock(&archive->mutex);
	return end;
}

void backup_archive_break_chain(struct backup_archive *archive,
				const struct backup_archive_end *checked, const char *problem)
{
	pthread_mutex_lock(&archive->mutex);
	if (archive->end.full_time_ns == checked->full_time_ns) {
		tool_complain("backup: warning: %s; starting a new chain", problem);
		archive->end.needs_full = true;
	}
	pthread_mutex_unlock(&archive->mutex);
}

int backup_archive_save_state(struct backup_archive *archive, struct error *error)
{
	pthread_mutex_lock(&archive->mutex);
	archive->state_is_saved = false;
	pthread_mutex_unlock(&archive->mutex);
	return backup_archive_sync(archive, error);
}

int backup_archive_sync(struct backup_archive *archive, struct error *error)
{
	int rc = 0;

	pthread_mutex_lock(&archive->mutex);
	if (!archive->state_is_saved && archive->end.exists)
		rc = backup_dir_save_state(archive->path, &archive->state, error);
	archive->state_is_saved = rc == 0;
	pthread_mutex_unlock(&archive->mutex);
	return rc;
}

static void note_added(struct backup_archive *archive, const struct backup_header *header)
{
	struct backup_archive_end *end = &archive->end;

	if (!end->exists) {
		memcpy(archive->state.cluster_id, header->cluster_id, sizeof header->cluster_id);
		archive->state.first = header->position;
	}
	if (header->is_increment || !end->exists) {
		end->position = header->position;
		end->hash = header->hash;
	}
	if (!header->is_increment) {
		end->needs_full = false;
		end->full_position = header->position;
		end->full_time_ns = clock_realtime_ns(); /* the node's clock may differ from ours */
	}
	if (header->erasures > archive->state.erasures)
		archive->state.erasures = header->erasures;
	if (header->position > archive->state.last)
		archive->state.last = header->position;
	end->exists = true;
	archive->state_is_saved = false;
}

int backup_archive_add(struct backup_archive *archive, const struct backup_header *header,
		       struct error *error)
{
	const char *partial =
		header->is_increment ? archive->increment_partial : archive->full_partial;
	char path[PATH_MAX];

	backup_dir_standard_path(archive->path, header->is_increment, header->after,
				 header->position, path);
	if (!backup_archive_is_locked(archive))
		return error_set(error, -ENOLCK, "%s was removed or replaced", archive->path);
	/* A file that already has this name is an unusable copy of the same records. */
	if (rename(partial, path) != 0)
		return error_set_errno(error, errno, "cannot rename the backup to %s", path);
	int rc = file_sync_directory(archive->path, error);

	if (rc != 0)
		return rc;
	pthread_mutex_lock(&archive->mutex);
	note_added(archive, header);
	pthread_mutex_unlock(&archive->mutex);
	return 0;
}

/* ---- pruning ---- */

/* Returns the oldest of the newest `keep` good full backups, or NULL if there are fewer. */
static const struct backup_entry *oldest_kept(struct backup_dir *dir, uint64_t keep)
{
	const struct backup_entry *oldest = NULL;

	for (size_t i = dir->count; i > 0 && keep > 0; i--) {
		struct backup_entry *entry = &dir->entries[i - 1];

		if (entry->is_increment || entry->name != NULL)
			continue;
		backup_dir_inspect(dir, entry);
		if (entry->state == BACKUP_ENTRY_GOOD) {
			oldest = entry;
			keep--;
		}
	}
	return keep == 0 ? oldest : NULL;
}

static int remove_before(struct backup_archive *archive, struct backup_dir *dir,
			 const struct backup_entry *kept, uint64_t *removed, struct error *error)
{
	char path[PATH_MAX];

	/* The state comes first, so that an interrupted pruning leaves nothing that looks like a missing file. */
	pthread_mutex_lock(&archive->mutex);
	if (kept->position > archive->state.first) {
		archive->state.first = kept->position;
		archive->state_is_saved = false;
	}
	pthread_mutex_unlock(&archive->mutex);
	(void)backup_archive_sync(archive,
				  error); /* on a full disk, it succeeds after the deletions */
	for (struct backup_entry *entry = dir->entries; entry < kept; entry++) {
		backup_dir_inspect(dir, entry);
		if (entry->name != NULL || entry->state == BACKUP_ENTRY_FOREIGN)
			continue;
		backup_dir_path(dir, entry, path);
		if (unlink(path) != 0 && errno != ENOENT)
			return error_set_errno(error, errno, "cannot remove %s", path);
		++*removed;
	}
	return backup_archive_sync(archive, error);
}

int backup_archive_prune(struct backup_archive *archive, uint64_t keep, uint64_t *removed,
			 struct error *error)
{
	struct backup_dir dir;
	int rc = backup_dir_list(&dir, archive->path, error);
	const struct backup_entry *kept = rc == 0 && dir.has_state ? oldest_kept(&dir, keep) : NULL;

	*removed = 0;
	if (kept != NULL)
		rc = remove_before(archive, &dir, kept, removed, error);
	backup_dir_close(&dir);
	return rc;
}
