/*
 * The last backups that this node has made, kept across restarts in the file `last-backup` of the data folder: a line for
 * each, the newest first, with the time in ns since 1970 and the position up to which it goes. The first release wrote the
 * time of the newest alone. Continuous backups share one line, which also has the first position that was confirmed.
 *
 * A line "name TIME HEXADECIMAL_NAME" follows for each named backup. Earlier releases stop reading at the first such line.
 */
#ifndef NODE_BACKUP_BACKUP_HISTORY_H
#define NODE_BACKUP_BACKUP_HISTORY_H

#include "base/error.h"
#include "base/format/backup_file.h"

#include <stdint.h>

#define BACKUPS_KNOWN 32u

struct backup_made {
	int64_t at_ns;
	uint64_t position; /* 0: not known */
	/* A continuous backup: at that time, it was up to date with that position. */
	bool is_chain;
	uint64_t first; /* the first position that it confirmed to this node */
};

#define BACKUP_NAMES 16u

/* A continuous backup that has a name. The one that confirmed longest ago makes room for another. */
struct backup_named {
	int64_t at_ns; /* of its last confirmation; 0: the entry is free */
	size_t size;
	uint8_t name[BACKUP_NAME_BYTES];
};

struct backup_history {
	uint32_t count;
	struct backup_made made[BACKUPS_KNOWN];
	struct backup_named named[BACKUP_NAMES];
};

/* A missing file means an empty history. A file that cannot be read is an error. */
int backup_history_load(struct backup_history *history, const char *data_dir, struct error *error);
/* A chain replaces the chain that is listed, but keeps its first position. */
void backup_history_add(struct backup_history *history, const struct backup_made *made);
/* Records a confirmation by a named backup. Returns true if the name is new. */
bool backup_history_add_name(struct backup_history *history, struct span name, int64_t at_ns);
/* Returns the entry of the continuous backup, or NULL. */
const struct backup_made *backup_history_chain(const struct backup_history *history);
int backup_history_save(const struct backup_history *history, const char *data_dir,
			struct error *error);

#endif
