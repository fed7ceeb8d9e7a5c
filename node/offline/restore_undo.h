/* The options and the report of `annald restore --undo` (storage/backup/backup_undo.h). Errors have a message. */
#ifndef NODE_OFFLINE_RESTORE_UNDO_H
#define NODE_OFFLINE_RESTORE_UNDO_H

#include "storage/backup/backup.h"

/* Parses the value of an option that is a position or a time, and sets only that one. Returns 0 or -EINVAL. */
int restore_parse_point(const char *option, const char *text, uint64_t *position, int64_t *time_ns,
			struct error *error);
/* Takes --undo and --since from the arguments, which `undo` then points into. Returns 0 or -EINVAL. */
int restore_undo_take_options(struct backup_undo *undo, int *argc, char **argv,
			      struct error *error);
/* Ends the report of a survey. Returns -EINVAL if one of the mistakes is not in the backup, or cannot be undone. */
int restore_undo_report(struct backup_undo *undo, const struct backup_plan *plan,
			struct error *error);

#endif
