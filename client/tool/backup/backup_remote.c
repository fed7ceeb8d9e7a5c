#include "client/tool/backup/backup_remote.h"

#include "base/file.h"
#include "base/memory.h"
#include "base/random.h"
#include "client/tool/shared/tool.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#define RECORD  "/.upload"
#define STARTED RECORD "/started"
#define DONE    RECORD "/done"
/* Release 0.5 wrote `target` without this version, and could attribute the marks of another program to the current one. */
#define TARGET_END " 2\n"

/* ---- on disk ---- */

static int make_directories(const char *dir, struct error *error)
{
	static const char *const names[] = {RECORD, STARTED, DONE};
	char path[PATH_MAX];
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < sizeof names / sizeof names[0]; i++) {
		snprintf(path, sizeof path, "%s%s", dir, names[i]);
		if (mkdir(path, 0700) == 0)
			rc = file_sync_parent(path, error);
		else if (errno != EEXIST)
			rc = error_set_errno(error, errno, "cannot create %s", path);
	}
	return rc;
}

static void mark_path(const char *dir, const char *kind, const struct backup_remote_file *file,
		      char path[PATH_MAX])
{
	char parent[PATH_MAX];

	snprintf(parent, sizeof parent, "%s%s", dir, kind);
	backup_dir_standard_path(parent, file->is_increment, file->after, file->position, path);
}

int backup_remote_mark(const char *dir, const struct backup_remote_file *file,
		       enum backup_mark mark, struct error *error)
{
	char started[PATH_MAX], done[PATH_MAX];
	int rc = make_directories(dir, error);

	if (rc != 0)
		return rc;
	mark_path(dir, STARTED, file, started);
	mark_path(dir, DONE, file, done);
	if (mark == BACKUP_MARK_NONE) {
		rc = unlink(started);
	} else if (mark == BACKUP_MARK_DONE) {
		rc = rename(started, done);
	} else if (rename(done, started) != 0) {
		int created =
			errno == ENOENT ? open(started, O_WRONLY | O_CREAT | O_CLOEXEC, 0600) : -1;

		rc = created < 0 ? -1 : close(created);
	}
	if (rc != 0)
		return error_set_errno(error, errno, "cannot update %s", started);
	return file_sync_parent(mark == BACKUP_MARK_DONE ? done : started, error);
}

int backup_remote_save_state(const char *dir, const struct backup_dir_state *state,
			     char path[PATH_MAX], struct error *error)
{
	int rc = make_directories(dir, error);

	snprintf(path, PATH_MAX, "%s" RECORD, dir);
	if (rc == 0)
		rc = backup_dir_save_state(path, state, error);
	snprintf(path, PATH_MAX, "%s" RECORD "/state", dir);
	return rc;
}

/* ---- in memory ---- */

static struct backup_entry as_entry(const struct backup_remote_file *file)
{
	return (struct backup_entry){.after = file->after,
				     .position = file->position,
				     .is_increment = file->is_increment};
}

static int compare_files(const void *a, const void *b)
{
	const struct backup_entry left = as_entry(a), right = as_entry(b);

	return backup_dir_compare_entries(&left, &right);
}

static void reserve(struct backup_remote *remote, size_t more)
{
	remote->files =
		memory_resize(remote->files, (remote->count + more + 1) * sizeof *remote->files);
}

/* Appends the files with standard names in one directory: the local files, or the marks of one kind. */
static int load(struct backup_remote *remote, const char *dir, const char *kind,
		enum backup_mark mark, struct error *error)
{
	char path[PATH_MAX];
	struct backup_dir listed;

	snprintf(path, sizeof path, "%s%s", dir, kind);
	int rc = backup_dir_list(&listed, path, error);

	reserve(remote, listed.count);
	for (size_t i = 0; i < listed.count; i++) {
		const struct backup_entry *entry = &listed.entries[i];

		if (entry->name == NULL)
			remote->files[remote->count++] =
				(struct backup_remote_file){.after = entry->after,
							    .position = entry->position,
							    .is_increment = entry->is_increment,
							    .is_local = mark == BACKUP_MARK_NONE,
							    .mark = mark};
	}
	backup_dir_close(&listed);
	return rc == -ENOENT ? 0 : rc;
}

int backup_remote_open(struct backup_remote *remote, const char *dir, uint64_t keep,
		       struct error *error)
{
	size_t kept = 0;

	*remote = (struct backup_remote){.keep = keep};
	int rc = load(remote, dir, "", BACKUP_MARK_NONE, error);

	if (rc == 0)
		rc = load(remote, dir, DONE, BACKUP_MARK_DONE, error);
	if (rc == 0)
		rc = load(remote, dir, STARTED, BACKUP_MARK_STARTED, error);
	qsort(remote->files, remote->count, sizeof *remote->files, compare_files);
	for (size_t i = 0; i < remote->count; i++) {
		struct backup_remote_file file = remote->files[i];

		if (kept > 0 && compare_files(&remote->files[kept - 1], &file) == 0) {
			kept--;
			file.is_local = file.is_local || remote->files[kept].is_local;
			file.mark = MAX(file.mark, remote->files[kept].mark);
		}
		remote->files[kept++] = file;
	}
	remote->count = kept;
	return rc;
}

void backup_remote_close(struct backup_remote *remote)
{
	memory_free(remote->files);
	*remote = (struct backup_remote){0};
}

/* Deletes the marks of one kind durably. */
static int drop_marks(const struct backup_remote *remote, const char *dir, const char *kind,
		      struct error *error)
{
	char path[PATH_MAX];

	for (size_t i = 0; i < remote->count; i++) {
		mark_path(dir, kind, &remote->files[i], path);
		if (unlink(path) != 0 && errno != ENOENT)
			return error_set_errno(error, errno, "cannot delete %s", path);
	}
	return remote->count > 0 ? file_sync_parent(path, error) : 0;
}

/* Takes the text of the file `target`. Returns whether the marks are known to belong to this program. */
static bool take_target(struct backup_remote *remote, const char *line, uint64_t program_hash)
{
	char *rest;

	if (line[0] == '\0')
		return false;
	remote->id = (uint32_t)strtoul(line, &rest, 16);
	remote->has_new_program = strtoull(rest, &rest, 16) != program_hash;
	return !remote->has_new_program && strcmp(rest, TARGET_END) == 0;
}

/* The marks are kept as started, so that the files still expire if the destination is the same after all. */
static int bind_program(struct backup_remote *remote, const char *dir, uint64_t program_hash,
			struct error *error)
{
	char path[PATH_MAX], line[64];
	bool has_uploads = false;

	snprintf(path, sizeof path, "%s" RECORD "/target", dir);
	int status = file_read_text(path, line, sizeof line, error);

	if (status != 0 && status != -ENOENT)
		return status;
	remote->id = (uint32_t)random_u64();
	if (take_target(remote, line, program_hash))
		return 0;
	for (size_t i = 0; i < remote->count; i++) {
		if (remote->files[i].mark != BACKUP_MARK_DONE)
			continue;
		int rc = backup_remote_mark(dir, &remote->files[i], BACKUP_MARK_STARTED, error);

		if (rc != 0)
			return rc;
		remote->files[i].mark = BACKUP_MARK_STARTED;
		has_uploads = true;
	}
	if (has_uploads)
		tool_complain("backup: the upload program has changed, or a release before 0.6 ran "
			      "it, so all files are uploaded again");
	snprintf(line, sizeof line, "%08" PRIx32 " %016" PRIx64 TARGET_END, remote->id,
		 program_hash);
	return file_replace(path, span_of_string(line), error);
}

int backup_remote_bind(struct backup_remote *remote, const char *dir,
		       const uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES], uint64_t program_hash,
		       struct error *error)
{
	struct backup_dir_state state = {0};
	struct backup_dir record;
	char path[PATH_MAX];
	int rc = make_directories(dir, error);

	if (rc == 0)
		rc = bind_program(remote, dir, program_hash, error);
	if (rc != 0)
		return rc;
	snprintf(path, sizeof path, "%s" RECORD, dir);
	rc = backup_dir_list(&record, path, error);
	bool is_bound = rc == 0 && record.has_state &&
			memcmp(record.state.cluster_id, cluster_id, sizeof state.cluster_id) == 0;

	backup_dir_close(&record);
	if (rc != 0 || is_bound)
		return rc;
	rc = drop_marks(remote, dir, DONE, error);
	if (rc == 0)
		rc = drop_marks(remote, dir, STARTED, error);
	if (rc != 0)
		return rc;
	for (size_t i = 0; i < remote->count; i++)
		remote->files[i].mark = BACKUP_MARK_NONE;
	memcpy(state.cluster_id, cluster_id, sizeof state.cluster_id);
	return backup_remote_save_state(dir, &state, path, error);
}

struct backup_remote_file *backup_remote_entry(struct backup_remote *remote,
					       const struct backup_remote_file *file)
{
	size_t at = remote->count;

	while (at > 0 && compare_files(&remote->files[at - 1], file) >= 0)
		at--;
	if (at == remote->count || compare_files(&remote->files[at], file) != 0) {
		reserve(remote, 1);
		memmove(&remote->files[at + 1], &remote->files[at],
			(remote->count++ - at) * sizeof *file);
		remote->files[at] = *file;
	}
	return &remote->files[at];
}

/* ---- choices ---- */

static bool is_waiting(const struct backup_remote_file *file)
{
	return file->is_local && file->mark != BACKUP_MARK_DONE && !file->is_busy;
}

static bool is_counted(const struct backup_remote_file *file, bool counts_local)
{
	return file->mark == BACKUP_MARK_DONE || (counts_local && file->is_local);
}

/* Counts up to `wanted` full backups, beginning with the newest. Returns their number, and sets the index of the last one. */
static uint64_t find_full(const struct backup_remote *remote, bool counts_local, uint64_t wanted,
			  size_t *index)
{
	uint64_t found = 0;

	for (size_t i = remote->count; i > 0 && found < wanted; i--) {
		if (!remote->files[i - 1].is_increment &&
		    is_counted(&remote->files[i - 1], counts_local)) {
			*index = i - 1;
			found++;
		}
	}
	return found;
}

/* Returns the index of the first file that has not expired. Only uploaded full backups make older files expire. */
static size_t first_kept(const struct backup_remote *remote)
{
	size_t index = 0;

	return find_full(remote, false, remote->keep, &index) == remote->keep ? index : 0;
}

/* Returns the index of the newest uploaded full backup, or else of the newest local one, or else 0. */
static size_t newest_chain(const struct backup_remote *remote)
{
	size_t index = 0;

	if (find_full(remote, false, 1, &index) == 0)
		(void)find_full(remote, true, 1, &index);
	return index;
}

/* Files before the newest marked increment are being sent again, which can take days. Returns a new increment first, if any. */
static struct backup_remote_file *prefer_new(struct backup_remote *remote, size_t oldest)
{
	struct backup_remote_file *choice = &remote->files[oldest];

	for (size_t i = remote->count - 1; i > oldest; i--) {
		struct backup_remote_file *file = &remote->files[i];

		if (file->is_increment && is_waiting(file))
			choice = file;
		if (file->is_increment && file->mark != BACKUP_MARK_NONE)
			return choice;
	}
	return &remote->files[oldest];
}

struct backup_remote_file *backup_remote_next_recent(struct backup_remote *remote, uint64_t last)
{
	for (size_t i = newest_chain(remote);
	     i < remote->count && remote->files[i].position <= last; i++)
		if (remote->files[i].is_increment && is_waiting(&remote->files[i]))
			return remote->has_new_program ? &remote->files[i] : prefer_new(remote, i);
	return NULL;
}

struct backup_remote_file *backup_remote_next_older(struct backup_remote *remote)
{
	size_t first = first_kept(remote), chain = newest_chain(remote);

	for (size_t i = remote->count; i > first; i--) {
		struct backup_remote_file *file = &remote->files[i - 1];

		if (is_waiting(file) && (!file->is_increment || i - 1 < chain))
			return file;
	}
	return NULL;
}

struct backup_remote_file *backup_remote_next_expired(struct backup_remote *remote, uint64_t first)
{
	size_t expired = first_kept(remote), gone = 0;

	if (expired == 0 || remote->files[expired].position > first)
		return NULL;
	while (gone < expired && remote->files[gone].mark == BACKUP_MARK_NONE &&
	       !remote->files[gone].is_busy)
		gone++;
	remote->count -= gone;
	memmove(remote->files, remote->files + gone, remote->count * sizeof *remote->files);
	return gone < expired && !remote->files[0].is_busy ? &remote->files[0] : NULL;
}

bool backup_remote_range(const struct backup_remote *remote, bool counts_local, uint64_t *first,
			 uint64_t *reached)
{
	size_t index = 0;

	if (find_full(remote, counts_local, remote->keep > 0 ? remote->keep : UINT64_MAX, &index) ==
	    0)
		return false;
	*first = *reached = remote->files[index].position;
	for (const struct backup_remote_file *file = &remote->files[index];
	     file < remote->files + remote->count; file++)
		if (is_counted(file, counts_local) && file->after <= *reached)
			*reached = file->position;
	return true;
}

size_t backup_remote_waiting(const struct backup_remote *remote)
{
	size_t waiting = 0;

	for (size_t i = first_kept(remote); i < remote->count; i++)
		waiting += is_waiting(&remote->files[i]);
	return waiting;
}
