/*
 * A directory of backups on this machine: `annal backup --to DIR --keep N`. Each backup is named after its time, as in
 * 2026-01-31T140500Z.annal. Files with other names are ignored.
 */
#ifndef CLIENT_TOOL_BACKUP_FOLDER_H
#define CLIENT_TOOL_BACKUP_FOLDER_H

#include "base/error.h"

#include <limits.h>
#include <stdint.h>

/* The path of a backup made now: absolute, whatever the folder was called. */
int backup_folder_name(const char *folder, int64_t now_ns, char path[PATH_MAX],
		       struct error *error);
/* Reads a new backup back, every byte of it. */
int backup_folder_verify(const char *path, struct error *error);
/*
 * Keeps the new backup at `path` and the `keep` - 1 most recent backups that it supersedes, and removes the other superseded
 * ones. A file is superseded only if it is a complete backup of the same cluster, up to the same or an earlier position. Any
 * other file is neither counted nor removed, and is reported on stderr.
 */
int backup_folder_trim(const char *folder, const char *path, uint64_t keep, uint64_t *removed,
		       struct error *error);

#endif
