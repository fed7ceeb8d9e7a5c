/*
 * An index over the scopes of many erasures (format/erasure_scope.h), so that a restore does not test every record against
 * every scope. Each item of a scope is indexed by its most selective terms.
 *
 * Add all scopes first, in descending order of their first position, then look up records in ascending order of position.
 * Not thread-safe.
 */
#ifndef STORAGE_BACKUP_SCOPE_INDEX_H
#define STORAGE_BACKUP_SCOPE_INDEX_H

#include "base/map.h"
#include "storage/backup/snapshot_floors.h"
#include "storage/format/erasure_scope.h"

struct scope_index {
	struct map probes;   /* the set of salts, kinds and prefix lengths that occur in terms */
	struct map chains;   /* term → 1 + index of its first link */
	struct buffer links; /* struct scope_link; each chain ascends by first position */
	struct snapshot_floors snapshots; /* by digest of the stream name */
};

void scope_index_init(struct scope_index *index);
void scope_index_close(struct scope_index *index);
/* Index a scope under the caller's `number`. `position` is that of its erasure. Nothing is borrowed. */
void scope_index_add(struct scope_index *index, const struct erasure_scope *scope, uint32_t number,
		     uint64_t position);
/* Append the numbers (uint32_t) of the scopes that may match the event, in any order and possibly repeated. */
void scope_index_find(struct scope_index *index, const struct record *event,
		      struct buffer *numbers);
/* Returns the first version that a scope erases of a snapshot at this position, or UINT64_MAX if there is none. */
uint64_t scope_index_snapshots_from(const struct scope_index *index, struct span stream,
				    uint64_t position);

#endif
