/*
 * The raft log on disk: step 6 of the data path. All entries that are appended while a write is under way become the next
 * write (wal_format.h), past the page cache and durable when it ends (O_DIRECT, O_DSYNC). The loop gives a write to the
 * kernel itself as long as that cannot block; else a thread writes (wal_writer.c). Another thread makes segments before
 * they are needed, saves snapshots, and drops the segments that these cover.
 *
 *   loop:   wal_append ──► jobs ──┐                                   ┌──► done()
 *   writer:                       └─► gathered ─► one write ─► done ──┤
 *   files:        next segment ─────────┘     snapshots, old segments ┘
 *
 * Appends end in the order in which they came, and before a snapshot that came after them. An append that came after a
 * snapshot may end before it, because snapshots are saved beside the writes.
 *
 * When a write, a sync, or the making of a segment fails, that job and all later ones fail: the log may lack their
 * entries, and the node has to stop.
 *
 * Call all functions on the loop thread. Callbacks come on it, too, and never before the call returns.
 */
#ifndef RAFT_WAL_H
#define RAFT_WAL_H

#include "base/durations.h"
#include "base/error.h"
#include "raft/log/wal_format.h"
#include "raft/log/wal_load.h"

#include <raft.h>
#include <uv.h>

struct wal;

struct wal_options {
	struct uv_loop_s *loop;
	const char *directory; /* exists; nobody else uses it */
	size_t segment_bytes; /* a multiple of WAL_BLOCK_BYTES; a larger entry makes its segment as large as it needs */
	uint64_t key; /* see wal_format.h; it never changes for this log */
	struct durations
		*writes; /* how long each write took until it was durable; NULL: nobody counts */
	/* Called once, right before the first job that has failed ends with a status of libraft: why it did. */
	void (*failed)(void *arg, const struct error *error);
	void *arg;
};

/* Begin a log in an empty directory with the first configuration, as entry 1 of term 1. Blocking. */
int wal_begin(const struct wal_options *options, const struct raft_configuration *first,
	      struct error *error);

/*
 * Read the log, and be ready for more. Blocking. The caller owns `loaded`, and frees it with wal_loaded_free
 * or lets libraft free it piece by piece. After a failure there is nothing to close.
 */
int wal_open(struct wal **wal, const struct wal_options *options, struct wal_loaded *loaded,
	     struct error *error);
/* Calls `closed` once every job has ended and everything is freed. */
void wal_close(struct wal *wal, void (*closed)(void *arg), void *arg);

/* The entries stay where they are until `done`. */
void wal_append(struct wal *wal, struct raft_io_append *request, const struct raft_entry entries[],
		unsigned count);
/*
 * Between these two calls no write begins: whoever appends and sends entries sends them first, since giving a write to the
 * kernel takes as long as an answer of a peer.
 */
void wal_hold(struct wal *wal);
void wal_go_on(struct wal *wal);
/*
 * What is appended next replaces the entries from `index` on. This costs nothing, because the next write says
 * so.
 */
void wal_truncate(struct wal *wal, uint64_t index);
/*
 * Saves a snapshot, one at a time. If `trailing` is 0, the snapshot replaces the log, which continues after it. Otherwise,
 * drops the segments that end before the snapshot's index minus `trailing`.
 */
void wal_put_snapshot(struct wal *wal, struct raft_io_snapshot_put *request,
		      const struct raft_snapshot *snapshot, unsigned trailing);
/* Gives libraft the last snapshot that was saved; libraft frees it. */
void wal_get_snapshot(struct wal *wal, struct raft_io_snapshot_get *request);

/*
 * What is in the files now is to leave the disk. Writes go on in new files, and the old ones are filled with zeros and
 * removed when a snapshot drops them. wal_old_index: the last index that an old file holds. 0: there is none; UINT64_MAX:
 * one of them is still written.
 */
void wal_renew(struct wal *wal);
uint64_t wal_old_index(struct wal *wal);

/* Bytes of the segments that could be dropped if no entry up to this index were needed. */
uint64_t wal_bytes(struct wal *wal, uint64_t index);

#endif
