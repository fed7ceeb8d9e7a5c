/* Finds a list of erasures beside the backup, so that a restore without --erasures does not bring their data back. */
#include "node/offline/restore_inside.h"

#include "base/directory.h"
#include "storage/format/manifest.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

uint64_t restore_peek_list(const char *path, const uint8_t cluster_id[CLUSTER_ID_BYTES])
{
	char id[CLUSTER_ID_TEXT_BYTES];
	char text[128] = "";
	char start[sizeof text];
	struct stat status;
	FILE *file =
		stat(path, &status) == 0 && S_ISREG(status.st_mode) ? fopen(path, "re") : nullptr;

	if (file == nullptr)
		return 0;
	cluster_id_format(cluster_id, id);
	const size_t size =
		(size_t)snprintf(start, sizeof start, "{\"cluster_id\":\"%s\",\"position\":", id);
	const bool is_list =
		fread(text, 1, sizeof text - 1, file) > size && memcmp(text, start, size) == 0;

	(void)fclose(file);
	return is_list ? strtoull(text + size, nullptr, 10) : 0;
}

uint64_t restore_newest_list(const struct restore *restore, const char *directory,
			     char found[PATH_MAX])
{
	struct directory listed;
	struct error ignored; /* the listing of the backups reports it */
	uint64_t newest = 0;

	(void)directory_list(&listed, directory, &ignored);
	for (size_t i = 0; i < listed.count; i++) {
		char path[PATH_MAX];
		const bool may_be_list = fnmatch("*.annal", listed.names[i], 0) != 0 &&
					 snprintf(path, sizeof path, "%s/%s", directory,
						  listed.names[i]) < (int)sizeof path;
		const uint64_t position =
			may_be_list ? restore_peek_list(path, restore->header.cluster_id) : 0;

		if (position > newest) {
			newest = position;
			memcpy(found, path, sizeof path);
		}
	}
	directory_close(&listed);
	return newest;
}

void restore_find_list(struct restore *restore)
{
	const char *directory = restore->is_directory ? restore->file : restore->later_path;
	const uint64_t position =
		restore->join ? 0 : restore_newest_list(restore, directory, restore->list_path);

	if (position <=
	    MAX(backup_dir_last_position(&restore->dir), backup_dir_last_position(&restore->later)))
		return;
	restore->list_position = position;
	if (restore->survey.newer.path != nullptr)
		return;
	restore->survey.newer.path = restore->list_path;
	printf("%s: applying this list of erasures, which is newer than the backups\n",
	       restore->list_path);
}

int restore_check_list(const struct restore *restore, struct error *error)
{
	const struct backup_newer *newer = &restore->survey.newer;

	if (newer->is_foreign || restore->list_position <= newer->position)
		return 0;
	return error_set(
		error, -EINVAL,
		"%s is a newer list of erasures than %s; pass it with --erasures, or move it away",
		restore->list_path, newer->path);
}
