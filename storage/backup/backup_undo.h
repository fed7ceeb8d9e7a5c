/*
 * Undoes mistaken deletions during a restore. What a store hides follows from its lifecycle and retention records alone
 * (format/life.h), so a restore that replaces some of them with holes has the hidden events again. All other records keep
 * their positions, versions and times, which keeps checkpoints and consumer groups valid.
 *
 * The survey (undo_survey.c) follows each stream twice, with the mistake and without it, and decides what becomes of the records
 * that were written with a mistake or depend on one. The restore (backup_undo.c) carries that out.
 *
 *   record                                          result
 *   an undelete whose soft delete stays             stays
 *   the placeholder event of an undone tombstone    left out
 *   a metadata document that caused a mistake       left out, with the stream's later documents, which copy its directives
 *   a snapshot from after events were hidden        emptied, unless it may be all that is left of the stream's state
 *   a record with the ID of a restored event        gets a new ID, because the index has one entry per ID
 *
 * Once a record is left out, so are all later records of its system stream, which therefore has no gap in its versions.
 */
#ifndef STORAGE_BACKUP_BACKUP_UNDO_H
#define STORAGE_BACKUP_BACKUP_UNDO_H

#include "base/format/backup_dir.h"
#include "base/map.h"
#include "storage/backup/backup_items.h"
#include "storage/store/store.h"

#define BACKUP_UNDO_MISTAKES    64
#define BACKUP_UNDO_PREVIEW_IDS 2000000 /* about 250 MB of memory */

enum backup_mistake_kind {
	BACKUP_MISTAKE_DELETION, /* soft deletes, their undeletes, and tombstones */
	BACKUP_MISTAKE_TRUNCATION,
	BACKUP_MISTAKE_RETENTION, /* policies, and truncations, because that is how events expire */
};

/* How the result differs from a history without the mistake, or may surprise. */
enum backup_undo_effect {
	BACKUP_UNDO_VERSIONS_LOST,     /* garbage collection removed them before they were copied */
	BACKUP_UNDO_VERSIONS_APPENDED, /* while earlier events were hidden */
	BACKUP_UNDO_VERSIONS_REMOVED,  /* by a policy that is in force again */
	BACKUP_UNDO_EVENT_EMPTIED,     /* garbage collection emptied it before it was copied */
	BACKUP_UNDO_TRUNCATIONS_LOST,
	BACKUP_UNDO_SNAPSHOTS_LOST,
	BACKUP_UNDO_SNAPSHOTS_RECREATED, /* they are emptied, because the stream was recreated */
	BACKUP_UNDO_SNAPSHOTS_TRUNCATED, /* they are emptied, because its first events were hidden */
	BACKUP_UNDO_SNAPSHOTS_PARTIAL,   /* they are kept, although they omit the hidden events */
	BACKUP_UNDO_POLICY_STRICTER,     /* a policy that relaxed an earlier one is left out */
	BACKUP_UNDO_POLICY_UNLISTED,     /* a policy stays, but later documents are left out */
	BACKUP_UNDO_DELETION_UNLISTED,   /* a deletion stays, but its document is left out */
	BACKUP_UNDO_STAYS_TRUNCATED, /* a truncation or count limit hides restored events again */
};

/* A record, as a report describes it. */
struct backup_undo_line {
	uint64_t position;
	int64_t created;
	const char *what; /* such as "soft delete of stream" */
	struct span name;
	uint64_t before; /* it deletes the versions before this one; 0: none */
};

struct backup_undo_reporter {
	/* A record that will be left out. */
	void (*undone)(const struct backup_undo_line *line);
	/* For each mistake, the last matching record that is kept because it precedes `since`. */
	void (*kept)(const struct backup_undo_line *line);
	/* `name` is a stream, or for a policy, a stream or category. The versions are 0 unless the effect is about versions. */
	void (*affected)(enum backup_undo_effect effect, struct span name, uint64_t first,
			 uint64_t last);
	/* The record at position `later` gets a new ID. Called by a preview's survey, or else by the restore. */
	void (*reused)(uint64_t earlier, uint64_t later);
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
	bool is_preview;
	const struct backup_undo_reporter *reporter;

	/* Set by the survey. The maps have, by the name of a record's own stream, the first position that is affected. */
	struct map left_out, emptied;
	uint64_t reused_from;    /* no earlier record can have the ID of a restored one */
	uint64_t unchecked_from; /* the first event whose ID a preview had no room for, or 0 */
	uint32_t effects;        /* a bit for each enum backup_undo_effect that was reported */
	struct undo_survey *survey;
	uint64_t hash; /* running hash after the items that were ingested */
};

/* ---- undo_survey.c ---- */

/* Rejects the full backups of an inspected directory that may lack the hidden events. */
void backup_undo_choose_files(const struct backup_undo *undo, struct backup_dir *dir);
/* Begins a survey, and discards the results of an earlier one. */
void backup_undo_begin(struct backup_undo *undo, uint64_t full_position);
void backup_undo_visit(struct backup_undo *undo, const struct backup_item *item);
/* Reports the remaining effects. Returns -EINVAL with a message if the mistakes cannot be undone. */
int backup_undo_end(struct backup_undo *undo, struct error *error);
/* After the survey, returns whether a mistake covers the event's stream, and nothing that stays removes the event permanently. */
bool backup_undo_keeps(const struct backup_undo *undo, const struct record *event);
bool backup_undo_is_since(const struct backup_undo *undo, const struct record *record);
/* Returns whether the mistakes have hidden an event after this position, in a stream that selects() accepts. */
bool backup_undo_hid_after(const struct backup_undo *undo, uint64_t position,
			   bool (*selects)(const void *arg, struct span stream), const void *arg);
void backup_undo_close(struct backup_undo *undo);

/* ---- backup_undo.c ---- */

/* Returns whether a record that the survey has visited is left out. */
bool backup_undo_selects(const struct backup_undo *undo, const struct record *record);
/* Ingests the next items without the mistakes. */
int backup_undo_ingest(struct backup_undo *undo, struct store *store, struct span items,
		       struct error *error);

#endif
