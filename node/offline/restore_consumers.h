/*
 * Names the consumers that may have skipped events while a mistake hid them, such as a group whose delayed events came due meanwhile.
 * For each, it finds a position up to which the consumer had handled everything, so that a reset repeats as little as possible.
 */
#ifndef NODE_OFFLINE_RESTORE_CONSUMERS_H
#define NODE_OFFLINE_RESTORE_CONSUMERS_H

#include "storage/backup/backup.h"

/* Starts zeroed. */
struct restore_consumers {
	struct map names; /* name of a checkpoint stream → index in `all` */
	struct buffer all;
};

void restore_consumers_visit(struct restore_consumers *consumers, const struct backup_undo *undo,
			     const struct record *record);
/* Prints a warning for each such consumer, after the survey. */
void restore_consumers_report(const struct restore_consumers *consumers,
			      const struct backup_undo *undo);
/* Leaves the struct ready for another survey. */
void restore_consumers_close(struct restore_consumers *consumers);

#endif
