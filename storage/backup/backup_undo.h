/*
 * Undoes mistaken deletions during a restore. What a store hides follows from its lifecycle and retention records alone
 * (format/life.h), so a restore that replaces some of them with holes has the hidden events again. All other records keep
 * their IDs, positions, versions and times, which keeps checkpoints and consumer groups valid.
 *
 * A mistake selects system streams, and all their records from `since` on are left out, so no gap appears in their versions.
 * A metadata document that caused such a record is left out too, with the stream's later documents, which copy its directives.
 * The snapshots of a recreated stream were computed without its deleted events, so they are emptied, unless the stream has
 * lost events since then and the snapshots may be all that is left of its state.
 */
#ifndef STORAGE_BACKUP_BACKUP_UNDO_H
#define STORAGE_BACKUP_BACKUP_UNDO_H

#include "base/format/backup_dir.h"
#include "base/map.h"
#include "storage/backup/backup_items.h"
#include "storage/store/store.h"

#define BACKUP_UNDO_MISTAKES    64
#define BACKUP_UNDO_PREVIEW_IDS 4000000 /* about 250 MB of memory */

enum backup_mistake_kind {
	BACKUP_MISTAKE_DELETION, /* soft deletes, undeletes and tombstones */
	BACKUP_MISTAKE_TRUNCATION,
	BACKUP_MISTAKE_RETENTION, /* policies, and truncations, because that is how events expire */
};

struct backup_undo {
	struct backup_mistake {
		enum backup_mistake_kind kind;
		struct span name; /* of a stream or a category, or "*" for all */
		bool is_found;    /* set by the survey */
	} mistakes[BACKUP_UNDO_MISTAKES];
	uint32_t count;
	/* Records before either of these are kept. */
	uint64_t since_position;
	int64_t since_ns;
	uint64_t first;       /* the position of the first mistake, set by the survey */
	struct buffer reused; /* struct backup_reused_id, set by the restore or its preview */
	/* Set by the survey: stream name → the first position that is affected, or 0. */
	struct map documents, snapshots;
	/* A preview has no store to look up IDs in, so its survey collects those of the covered streams. */
	bool is_preview;
	struct map ids;          /* ID → its last position */
	uint64_t unchecked_from; /* the first position that did not fit, or 0 */
	const struct backup_undo_visitor *visitor;
	struct survey *survey;
	uint64_t hash; /* running hash after the items that were ingested */
};

/* An event was appended with the ID of a deleted one. Both can be readable after the restore. */
struct backup_reused_id {
	uint64_t earlier, later; /* positions */
};

/* `what` describes the record, and `name` is its stream or category. */
typedef void backup_undo_report(void *arg, const struct record *record, const char *what,
				struct span name);

/* How an undo affects later writes. */
enum backup_undo_effect {
	BACKUP_UNDO_SNAPSHOTS_EMPTIED,
	BACKUP_UNDO_SNAPSHOTS_PARTIAL, /* they are kept, although they omit the deleted events */
	BACKUP_UNDO_POLICY_STRICTER,   /* a policy that relaxed an earlier one is left out */
	BACKUP_UNDO_POLICY_UNLISTED,   /* a policy stays, but later documents are left out */
	BACKUP_UNDO_STAYS_TRUNCATED,   /* a truncation or count limit hides restored events again */
	BACKUP_UNDO_EVENT_EMPTIED,     /* garbage collection emptied it before it was copied */
};

struct backup_undo_visitor {
	/* A record that will be left out. */
	backup_undo_report *undone;
	/* For each mistake, the last matching record that is kept because it precedes `since`. */
	backup_undo_report *kept;
	/* Versions of an affected stream that were garbage-collected before the backup copied them. */
	void (*lost)(void *arg, struct span stream, uint64_t first, uint64_t last);
	/* `name` is a stream, or for a policy, a stream or category. */
	void (*affected)(void *arg, enum backup_undo_effect effect, struct span name);
	void *arg;
};

/* Reject the full backups of an inspected directory that may lack the hidden events. */
void backup_undo_choose_files(const struct backup_undo *undo, struct backup_dir *dir);
/* A survey begins, visits every item, and ends. It reports what the restore will do to the visitor. */
void backup_undo_begin(struct backup_undo *undo, uint64_t full_position);
void backup_undo_visit(struct backup_undo *undo, const struct backup_item *item);
void backup_undo_end(struct backup_undo *undo);
bool backup_undo_selects(const struct backup_undo *undo, const struct record *record);
/* Ingests the next items without the mistakes, and notes the IDs that are used again. */
int backup_undo_ingest(struct backup_undo *undo, struct store *store, struct span items,
		       struct error *error);
void backup_undo_close(struct backup_undo *undo);

#endif
