/*
 * Writes a user's output file durably. An existing file keeps its contents until the new ones are complete. It also keeps its
 * owner, permissions and extended attributes, and the symbolic links to it. Other hard links keep the old contents.
 */
#ifndef CLIENT_TOOL_REPLACE_H
#define CLIENT_TOOL_REPLACE_H

#include <limits.h>
#include <stdio.h>

struct tool_replacement {
	char target[PATH_MAX]; /* without a symbolic link at its end */
	char part
		[PATH_MAX]; /* takes the new contents; "": they go directly to a pipe, a device or an open descriptor */
};

/* Returns the stream to write to, or NULL with errno set. */
FILE *tool_replace_open(struct tool_replacement *replacement, const char *path);
/*
 * Closes the stream, and publishes the contents if they are complete. Returns false if it has not; errno says why. If a file cannot
 * be replaced by a rename, it is overwritten. If that fails halfway, the complete contents are kept, and a message names their file.
 */
bool tool_replace_close(const struct tool_replacement *replacement, FILE *file, bool is_complete);
/* Syncs a descriptor, unless it is a pipe or device that cannot be synced. Returns false with errno set. */
bool tool_sync_output(int file);

#endif
