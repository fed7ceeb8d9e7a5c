#include "client/tool/backup/backup_patrol.h"

#include "base/clock.h"

#include <errno.h>
#include <sys/param.h>

#define SLICE_MS    20
#define REST_FACTOR 50

static bool is_in_chain(const struct backup_entry *entry, const struct backup_archive_end *end)
{
	return entry->is_increment ? entry->position > end->full_position
				   : entry->position == end->full_position;
}

/* Returns false, and breaks the chain, if the usable files do not lead from the newest full backup to the end. */
static bool check_chain(struct backup_archive *archive, const struct backup_dir *dir,
			const struct backup_archive_end *end)
{
	const struct backup_entry *reached = NULL;
	char path[PATH_MAX];
	struct error error;

	backup_dir_standard_path(archive->path, false, 0, end->full_position, path);
	(void)error_set(&error, -ENOENT, "%s is missing", path);
	for (size_t i = 0; i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (!is_in_chain(entry, end))
			continue;
		if (entry->problem != NULL && !entry->is_increment)
			(void)error_set(&error, -EBADMSG, "%s", entry->problem);
		if (entry->problem == NULL &&
		    (!entry->is_increment ||
		     (reached != NULL && entry->after <= reached->position)))
			reached = entry;
	}
	if (reached != NULL && reached->position >= end->position)
		return true;
	if (reached != NULL)
		(void)backup_dir_check_continues(dir, reached->position, &error);
	backup_archive_break_chain(archive, end, error.message);
	return false;
}

/* Looks for missing files, and begins a pass if none is running. */
static void list_files(struct backup_patrol *patrol, struct backup_archive *archive,
		       const struct backup_archive_end *end)
{
	struct backup_dir dir;
	struct error error;
	int rc = backup_dir_list(&dir, archive->path, &error);

	if (rc == -EBADMSG || (rc == 0 && !dir.has_state))
		(void)backup_archive_save_state(archive,
						&error); /* the next increment reports a failure */
	if (rc == 0 && check_chain(archive, &dir, end) && patrol->dir.path == NULL) {
		patrol->dir = dir;
		patrol->end = *end;
		patrol->next = 0;
		return;
	}
	backup_dir_close(&dir);
}

/* Reads one frame. Returns false at the end of the file, and rejects the entry if the file is unusable. */
static bool read_frame(struct backup_patrol *patrol, struct backup_entry *entry)
{
	struct span items = {0};
	char path[PATH_MAX];
	struct error error;
	int rc = 0;

	if (patrol->reader == NULL) {
		backup_dir_inspect(&patrol->dir, entry);
		if (entry->problem != NULL)
			return false;
		backup_dir_path(&patrol->dir, entry, path);
		rc = backup_reader_open(&patrol->reader, path, &error);
	}
	if (rc == 0)
		rc = backup_reader_next(patrol->reader, &items, &error);
	if (rc != 0)
		backup_entry_reject(entry, BACKUP_ENTRY_BAD, error.message);
	if (items.size == 0 && patrol->reader != NULL) {
		backup_reader_close(patrol->reader);
		patrol->reader = NULL;
	}
	return items.size > 0;
}

static void read_files(struct backup_patrol *patrol, struct backup_archive *archive,
		       int64_t until_ms)
{
	while (patrol->next < patrol->dir.count && clock_monotonic_ms() < until_ms) {
		struct backup_entry *entry = &patrol->dir.entries[patrol->next];
		bool is_wanted = is_in_chain(entry, &patrol->end);

		if (is_wanted && read_frame(patrol, entry))
			continue;
		patrol->next++;
		if (is_wanted && entry->problem != NULL &&
		    !check_chain(archive, &patrol->dir, &patrol->end))
			patrol->next = patrol->dir.count;
	}
	if (patrol->next == patrol->dir.count)
		backup_patrol_close(patrol);
}

void backup_patrol_step(struct backup_patrol *patrol, struct backup_archive *archive,
			int64_t every_ms, bool is_last)
{
	const struct backup_archive_end end = backup_archive_end(archive);
	int64_t began_ms = clock_monotonic_ms();

	if (end.needs_full || end.full_time_ns != patrol->end.full_time_ns)
		backup_patrol_close(patrol);
	if (!end.exists || end.needs_full)
		return;
	if (is_last || began_ms >= patrol->list_due_ms) {
		list_files(patrol, archive, &end);
		int64_t rest_ms = REST_FACTOR * (clock_monotonic_ms() - began_ms);

		patrol->list_due_ms = began_ms + MAX(every_ms, rest_ms);
	} else if (patrol->dir.path != NULL && began_ms >= patrol->read_due_ms) {
		read_files(patrol, archive, began_ms + SLICE_MS);
		patrol->read_due_ms = began_ms + REST_FACTOR * (clock_monotonic_ms() - began_ms);
	}
}

void backup_patrol_close(struct backup_patrol *patrol)
{
	if (patrol->reader != NULL)
		backup_reader_close(patrol->reader);
	backup_dir_close(&patrol->dir);
	patrol->reader = NULL;
	patrol->dir.path = NULL;
}
