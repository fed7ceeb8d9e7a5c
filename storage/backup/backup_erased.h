/*
 * Applies erasures to a backup that was made before them, while it is restored. One thread at a time.
 *
 *   1. The survey (backup_survey.h) adds the erasures that it finds, in any order and possibly more than once.
 *   2. The restore filters the records in position order. An event is erased if an erasure lists its position or its scope matches.
 *   3. The restore appends the erasures to the log, so that the new cluster reports and exports them. Erasures that are in the
 *      restored increments are part of that log already, but an undo repeats them for the events that it brings back.
 */
#ifndef STORAGE_BACKUP_BACKUP_ERASED_H
#define STORAGE_BACKUP_BACKUP_ERASED_H

#include "storage/backup/backup_undo.h"
#include "storage/backup/erased_states.h"
#include "storage/format/erasure.h"
#include "storage/store/store.h"

struct backup_erased;

struct backup_erased *backup_erased_new(uint64_t memory_bytes); /* of the node */
void backup_erased_free(struct backup_erased *erased);          /* accepts NULL */

/* Copies an erasure. A foreign one was made by another cluster than the one that is restored. */
void backup_erased_add(struct backup_erased *erased, const struct record *record,
		       const struct erasure_record *erasure, bool is_foreign);
/* Copies a tagging of the restored increments. An erased event keeps its earlier tags, and gains more only if it is listed as masked. */
void backup_erased_add_tagging(struct backup_erased *erased, const struct record *record);
/*
 * Prepares one pass over the records up to `end`, and drops the erasures up to `applied`, which the full backup has. Returns how
 * many erasures follow `end`.
 */
uint32_t backup_erased_prepare(struct backup_erased *erased, uint64_t applied, uint64_t end);
/* Returns up to which number the cluster's own erasures are known without a gap, if the full backup has `applied` of them. */
uint64_t backup_erased_count(const struct backup_erased *erased, uint64_t applied);

/* Returns whether a foreign erasure covers the next record of a pass. */
bool backup_erased_is_foreign(struct backup_erased *erased, const struct record *record);
/* Returns the next items of a pass without what was erased. They are valid until the next call. `undo` may be NULL. */
struct span backup_erased_filter(struct backup_erased *erased, const struct backup_undo *undo,
				 struct span items);
/*
 * Once the store has the filtered records, finds the *unverified* snapshots: they include events that the backup lacks, so no scope
 * can be tested against those. The cluster may have collected such a snapshot before the erasure, and then has not named it.
 */
int backup_erased_check_snapshots(struct backup_erased *erased, struct store *store,
				  struct error *error);
/* Returns the names of the streams that have unverified snapshots, as consecutive MessagePack binary values. */
struct span backup_erased_unverified(const struct backup_erased *erased);
/* After a pass, returns the snapshots that were erased although the restored cluster had them, or would have without a mistake. */
const struct erased_states *backup_erased_states(const struct backup_erased *erased);

/* Returns whether an erasure after the restore point selects events by a tag. */
bool backup_erased_has_later_tags(const struct backup_erased *erased);
/* Whether an erasure can leave snapshots unverified. Unlike their list, this is known before the store is filled. */
bool backup_erased_is_unsure(const struct backup_erased *erased);
/* After a pass, returns the memory that a node needs for an undo's repeated erasures, or 0 if it has enough. Otherwise, none is repeated. */
uint64_t backup_erased_wanted_memory(const struct backup_erased *erased);
/* Once the store has the manifest's records, appends those of the later erasures, and advances the manifest. */
int backup_erased_append(struct backup_erased *erased, struct store *store,
			 struct manifest *manifest, struct error *error);

#endif
