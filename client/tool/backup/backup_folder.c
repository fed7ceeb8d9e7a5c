#include "client/tool/backup/backup_folder.h"

#include "base/directory.h"
#include "base/format/backup_file.h"
#include "base/memory.h"
#include "client/tool/shared/tool.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define NAME_FORMAT "%Y-%m-%dT%H%M%SZ.annal"

int backup_folder_name(const char *folder, int64_t now_ns, char path[PATH_MAX], struct error *error)
{
	time_t now = (time_t)(now_ns / 1000000000);
	char whole[PATH_MAX], name[40];
	struct tm utc;

	if (realpath(folder, whole) == NULL)
		return error_set_errno(
			error, errno,
			"%s: --to must be a directory on this machine that the node can write to. "
			"Create it for the node's user: install -d -o annal -m 700 %s",
			folder, folder);
	gmtime_r(&now, &utc);
	strftime(name, sizeof name, NAME_FORMAT, &utc);
	if (snprintf(path, PATH_MAX, "%s/%s", whole, name) >= PATH_MAX)
		return error_set(error, -ENAMETOOLONG, "%s: the path is too long", folder);
	return 0;
}

int backup_folder_verify(const char *path, struct error *error)
{
	struct backup_report report;
	int status = backup_file_verify(path, NULL, NULL, &report, error);

	if (status == -ENOENT)
		return error_set(
			error, status,
			"cannot verify the backup: %s is not on this machine, because the node "
			"wrote it to its own disk. Run `annal backup --to` on the node's machine",
			path);
	if (status == -EACCES)
		return error_set(error, status,
				 "cannot verify %s: the file is owned by the user that runs the "
				 "node. Run this command as that user or as root",
				 path);
	return status;
}

static bool is_backup(const char *name)
{
	struct tm utc = {0};
	const char *end = strptime(name, NAME_FORMAT, &utc);

	return end != NULL && *end == '\0';
}

struct superseded {
	const char *name;
	struct backup_header header;
};

/* Orders by contents first: names and clocks can be wrong. */
static int compare_newest_first(const void *left, const void *right)
{
	const struct superseded *a = left, *b = right;

	if (a->header.position != b->header.position)
		return a->header.position > b->header.position ? -1 : 1;
	if (a->header.created != b->header.created)
		return a->header.created > b->header.created ? -1 : 1;
	return strcmp(b->name, a->name);
}

static bool is_superseded(const char *path, const struct backup_header *newest,
			  struct backup_header *header)
{
	struct error error;
	struct stat file;

	if (lstat(path, &file) != 0)
		tool_complain("backup: not pruning %s: %s", path, strerror(errno));
	else if (!S_ISREG(file.st_mode))
		tool_complain("backup: not pruning %s: it is not a regular file", path);
	else if (backup_file_peek(path, header, &error) != 0)
		tool_complain("backup: not pruning a file because it is not a readable backup: %s",
			      error.message);
	else if (memcmp(header->cluster_id, newest->cluster_id, sizeof header->cluster_id) != 0)
		tool_complain("backup: not pruning %s: the backup is from another cluster, or was "
			      "taken before this cluster was restored",
			      path);
	else if (header->position > newest->position)
		tool_complain("backup: not pruning %s: it contains more recent events than the "
			      "backup that was just created",
			      path);
	else
		return true;
	return false;
}

static int trim_entries(const char *folder, char *const *names, size_t count, const char *new_path,
			uint64_t keep, uint64_t *removed, struct error *error)
{
	struct backup_header newest;
	char path[PATH_MAX + NAME_MAX + 2];
	size_t found = 0;
	int status = backup_file_peek(new_path, &newest, error);

	if (status != 0)
		return status;
	struct superseded *older = memory_zeroed(count + 1, sizeof *older);

	for (size_t i = 0; i < count; i++) {
		older[found].name = names[i];
		snprintf(path, sizeof path, "%s/%s", folder, names[i]);
		if (is_backup(names[i]) && strcmp(names[i], basename(new_path)) != 0 &&
		    is_superseded(path, &newest, &older[found].header))
			found++;
	}
	qsort(older, found, sizeof *older, compare_newest_first);
	for (size_t i = keep - 1; status == 0 && i < found; i++) {
		snprintf(path, sizeof path, "%s/%s", folder, older[i].name);
		if (unlink(path) == 0)
			++*removed;
		else
			status = error_set_errno(error, errno, "cannot remove %s", path);
	}
	memory_free(older);
	return status;
}

int backup_folder_trim(const char *folder, const char *path, uint64_t keep, uint64_t *removed,
		       struct error *error)
{
	struct directory listed;
	int status = directory_list(&listed, folder, error);

	*removed = 0;
	if (status == 0)
		status = trim_entries(folder, listed.names, listed.count, path, keep, removed,
				      error);
	directory_close(&listed);
	return status;
}
