/*
 * Checks the newest chain of a running continuous backup over and over, and breaks the chain if a file is missing or corrupt,
 * so that the follower takes a new full backup. Listing the directory and reading the files each take about 2% of the time.
 * Belongs to the thread that adds increments. Starts zeroed.
 */
#ifndef CLIENT_TOOL_BACKUP_PATROL_H
#define CLIENT_TOOL_BACKUP_PATROL_H

#include "client/tool/backup/backup_archive.h"

struct backup_patrol {
	int64_t list_due_ms, read_due_ms;
	/* The pass that is reading the files, if dir.path is set. */
	struct backup_dir dir;
	struct backup_archive_end end;
	size_t next;                  /* index of the file */
	struct backup_reader *reader; /* of that file, or NULL */
};

/* Do the work that is due, which takes a few milliseconds apart from the listing. `is_last` makes a listing due. */
void backup_patrol_step(struct backup_patrol *patrol, struct backup_archive *archive,
			int64_t every_ms, bool is_last);
/* Abandon the current pass. The patrol can be used again. */
void backup_patrol_close(struct backup_patrol *patrol);

#endif
