/*
 * Writes a new file past the page cache, where the file system allows it. Filling the page cache is most of a download's CPU
 * time, and writing it back at the end would stall the Raft log of a node on the same disk.
 *
 * Functions that return false have set errno.
 */
#ifndef CLIENT_TOOL_DIRECT_FILE_H
#define CLIENT_TOOL_DIRECT_FILE_H

#include "base/span.h"

struct direct_file {
	int descriptor;          /* -1 once the file is finished */
	int reader;              /* only for evicting the file from the page cache; may be -1 */
	uint8_t *memory, *block; /* the block is aligned within the memory */
	size_t filled;
};

/* Replace the file with an empty one that only its owner can read. There is nothing to close after a failure. */
bool direct_file_create(struct direct_file *file, const char *path);
bool direct_file_write(struct direct_file *file, struct span bytes);
/* Write the rest, sync the file, and close it for writing. */
bool direct_file_finish(struct direct_file *file);
void direct_file_close(struct direct_file *file);

#endif
