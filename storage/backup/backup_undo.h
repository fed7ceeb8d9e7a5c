/*
 * Undoes mistaken deletions during a restore. What a store hides follows from its lifecycle and retention records alone
 * (format/life.h), so a restore that replaces some of them with holes has the hidden events again. All other records keep
 * their IDs, positions, versions and times, which keeps checkpoints and consumer groups valid.
 *
 * A mistake selects system streams, and all their records from `since` on are left out, so no gap appears in their versions.
 */
#ifndef STORAGE_BACKUP_BACKUP_UNDO_H
#define STORAGE_BACKUP_BACKUP_UNDO_H

#include "base/format/backup_dir.h"
#include "storage/format/record.h"

#define BACKUP_UNDO_MISTAKES 64

enum backup_mistake_kind {
	BACKUP_MISTAKE_DELETION, /* soft deletes, undeletes and tombstones */
	BACKUP_MISTAKE_TRUNCATION,
	BACKUP_MISTAKE_RETENTION, /* policies, and truncations, because that is how events expire */
};

struct backup_undo {
	struct backup_mistake {
		enum backup_mistake_kind kind;
		struct span name; /* of a stream or a category, or "*" for all */
		bool is_found;    /* set by backup_undo_survey */
	} mistakes[BACKUP_UNDO_MISTAKES];
	uint32_t count;
	/* Records before either of these are kept. */
	uint64_t since_position;
	int64_t since_ns;
};

struct backup_undo_visitor {
	/* A record that will be left out. `what` describes it, and `name` is its stream or category. */
	void (*undone)(void *arg, const struct record *record, const char *what, struct span name);
	/* Versions of an affected stream that were garbage-collected before the backup copied them. */
	void (*lost)(void *arg, struct span stream, uint64_t first, uint64_t last);
	void *arg;
};

/* Reject the full backups of an inspected directory that may lack the hidden events. */
void backup_undo_choose_files(const struct backup_undo *undo, struct backup_dir *dir);
/* Read the plan's files, and report what a restore will do. */
int backup_undo_survey(struct backup_undo *undo, const struct backup_plan *plan,
		       const struct backup_undo_visitor *visitor, struct error *error);
/* If the record is selected, append a hole with the running hashes around it, and return true. */
bool backup_undo_leave_out(const struct backup_undo *undo, const struct record *record,
			   uint64_t hash_before, uint64_t hash_after, struct buffer *into);

#endif
