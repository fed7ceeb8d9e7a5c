/* `annal backup --follow`: keeps a directory up to date until it is interrupted. */
#ifndef CLIENT_TOOL_BACKUP_FOLLOW_H
#define CLIENT_TOOL_BACKUP_FOLLOW_H

#include "client/tool/backup/backup_upload.h"
#include "client/tool/shared/tool.h"

struct backup_follow_options {
	const char *directory;
	const char *name; /* NULL: none */
	uint64_t every_ms, full_every_ms;
	uint64_t keep; /* chains; 0: all */
	struct backup_upload_options remote;
};

enum tool_exit backup_follow(const struct tool *tool, const struct backup_follow_options *options);

#endif
