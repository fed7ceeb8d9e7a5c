/*
 * For each stream, the first version whose snapshots a restore must erase. An erasure covers only the snapshots that precede
 * its own record, so the answer depends on the snapshot's position.
 */
#ifndef STORAGE_BACKUP_SNAPSHOT_FLOORS_H
#define STORAGE_BACKUP_SNAPSHOT_FLOORS_H

#include "base/buffer.h"
#include "base/map.h"

struct snapshot_floors {
	struct map chains; /* key → 1 + index of its newest link */
	struct buffer links;
};

void snapshot_floors_init(struct snapshot_floors *floors);
void snapshot_floors_close(struct snapshot_floors *floors);
/* Note that the erasure at `position` covers the snapshots of `version` and later. `key` identifies the stream. */
void snapshot_floors_add(struct snapshot_floors *floors, struct span key, uint64_t version,
			 uint64_t position);
/* Returns the first erased version for a snapshot at `position`, or UINT64_MAX if there is none. */
uint64_t snapshot_floors_get(const struct snapshot_floors *floors, struct span key,
			     uint64_t position);

#endif
