/*
 * Online compaction: rebuilds the database in a new file while the store is in use, which returns its free pages to the file
 * system. It uses the same copy as a scrub (tables/kv_renew.c), and the two take turns.
 *
 *   IDLE ─► WAITING ─► COLLECTING ─► COPYING ─► CLEANING ─► DONE, FAILED or CANCELED
 *
 * WAITING lasts until a scrub in progress has ended. COLLECTING runs a full garbage collection pass, which waits for a running
 * backup, and compresses the blocks that are due. COPYING ends when the copy has replaced the database file. CLEANING overwrites and removes the old file, or the copy
 * after a failure or a cancellation. A compaction does not survive a restart; the next start removes its files.
 *
 * The flusher owns the compaction. Any thread may request or cancel it, or get its status.
 */
#ifndef STORAGE_COMPACTION_H
#define STORAGE_COMPACTION_H

#include "base/error.h"

#include <stdint.h>

struct compaction;
struct store;

enum compaction_state {
	COMPACTION_IDLE,
	COMPACTION_WAITING,
	COMPACTION_COLLECTING,
	COMPACTION_COPYING,
	COMPACTION_CLEANING,
	COMPACTION_DONE,
	COMPACTION_FAILED,
	COMPACTION_CANCELED,
};

struct compaction_status {
	enum compaction_state state;
	uint64_t done_bytes,
		total_bytes; /* progress of COPYING or CLEANING; the total is an estimate */
	uint64_t before_bytes, after_bytes; /* size of the database file; 0 until known */
	struct error error;                 /* set in FAILED */
};

/* The store must outlive the compaction. */
struct compaction *compaction_new(struct store *store);
void compaction_free(struct compaction *compaction);

/*
 * Starts a compaction unless one is running. It begins once Raft index `index` is durable, and fails rather than leave less
 * than `room` bytes of the disk free.
 */
void compaction_request(struct compaction *compaction, uint64_t index, uint64_t room);
/* Abandons the copy. Has no effect once the copy has replaced the database file. */
void compaction_cancel(struct compaction *compaction);
void compaction_get_status(struct compaction *compaction, struct compaction_status *status);

/* ---- for the flush thread ---- */

/* Returns true if steps remain, now or later. */
bool compaction_is_active(struct compaction *compaction);
bool compaction_wants_step(struct compaction *compaction);
/* Returns true while no scrub may start. */
bool compaction_is_copying(struct compaction *compaction);
/* Takes one short step. No scrub may be in progress. After an error, the store must stop. */
int compaction_step(struct compaction *compaction, struct error *error);

#endif
