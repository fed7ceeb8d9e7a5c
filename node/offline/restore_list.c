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

#define ID_KEY       "{\"cluster_id\":\""
#define POSITION_KEY "\",\"position\":"

/* Returns the position that the file covers, or 0 unless it begins as a list does. */
static uint64_t peek(const char *path, const uint8_t cluster_id[CLUSTER_ID_BYTES], bool *is_own)
{
	char text[128] = "";
	char id[CLUSTER_ID_TEXT_BYTES];
	const char *found_id = text + strlen(ID_KEY);
	const char *key = found_id + sizeof id - 1;
	struct stat status;
	FILE *file =
		stat(path, &status) == 0 && S_ISREG(status.st_mode) ? fopen(path, "re") : nullptr;

	if (file == nullptr)
		return 0;
	const bool is_list = fread(text, 1, sizeof text - 1, file) > 0 &&
			     memcmp(text, ID_KEY, strlen(ID_KEY)) == 0 &&
			     memcmp(key, POSITION_KEY, strlen(POSITION_KEY)) == 0;

	(void)fclose(file);
	cluster_id_format(cluster_id, id);
	*is_own = memcmp(found_id, id, sizeof id - 1) == 0;
	return is_list ? strtoull(key + strlen(POSITION_KEY), nullptr, 10) : 0;
}

bool restore_is_list(const char *path)
{
	bool is_own = false;

	return peek(path, (const uint8_t[CLUSTER_ID_BYTES]){0}, &is_own) > 0;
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
		bool is_own = false;
		const uint64_t position =
			may_be_list ? peek(path, restore->header.cluster_id, &is_own) : 0;

		if (position > 0 && !is_own && restore->survey.newer.path == nullptr)
			fprintf(stderr,
				"annald: warning: %s lists the erasures of another cluster. If "
				"that one was restored from this history, pass the list with "
				"--erasures\n",
				path);
		if (is_own && position > newest) {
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
