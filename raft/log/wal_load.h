/*
 * The raft log as a start finds it: the snapshot, and the entries that count. Blocking, before anything runs.
 *
 * A segment ends where no whole write begins; the log goes on in the next one. Each write names the one before it by its
 * checksum. If a write begins at an index that the log has already, it replaces the entries from there on. If it names no
 * write before it, it begins the log anew, and the snapshot must hold all entries before it.
 *
 * So a write that is missing or damaged between two others is found, unless the snapshot covers all of it. Behind the last
 * whole write there may be one that a crash cut short. It is taken for damage if another write comes behind it. A corrupt
 * write at the very end cannot be distinguished from a torn one. Both are reported in `discarded`, and the guard decides
 * (raft/guard/guard_repair.c).
 */
#ifndef RAFT_WAL_LOAD_H
#define RAFT_WAL_LOAD_H

#include "raft/log/wal_files.h"

#include <raft.h>

struct wal_loaded {
	struct raft_snapshot *snapshot; /* NULL: none */
	uint64_t first_segment;         /* as the snapshot says; 0: all count */
	uint64_t start;             /* index of the first entry, or of the one that comes next */
	struct raft_entry *entries; /* each with memory of its own, of raft_malloc; no batches */
	size_t count;
	uint64_t previous; /* checksum of the last write; 0: the next one begins the log */
	uint64_t
		discarded; /* at most this many entries were in invalid writes after the last one */
};

/*
 * Read all, and tell `files` (open and empty) what is there. -EBADMSG: the log is damaged; the message says where.
 * Nothing is to be freed then.
 */
int wal_load_all(struct wal_files *files, uint64_t key, struct wal_loaded *loaded,
		 struct error *error);
void wal_loaded_free(struct wal_loaded *loaded);

#endif
