/* `annal verify DIR`: reads every file of a continuous backup, names each problem, and prints what can be restored. */
#ifndef CLIENT_TOOL_VERIFY_DIRECTORY_H
#define CLIENT_TOOL_VERIFY_DIRECTORY_H

#include "base/format/backup_dir.h"
#include "base/uuid.h"
#include "client/tool/shared/tool.h"

enum tool_exit verify_directory(const struct tool *tool, const char *path);
/* Reads every file of an inspected directory. Reports each corrupt one, and marks it as bad. */
void verify_files(struct backup_dir *dir);
/* Formats a cluster ID as other commands do, except that JSON keeps its hyphens for compatibility. */
void verify_format_cluster_id(const struct tool *tool, const uint8_t id[UUID_BYTES],
			      char text[UUID_TEXT_BYTES]);

#endif
