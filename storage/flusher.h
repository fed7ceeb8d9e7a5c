/*
 * The flush thread of a node. It flushes the store when
 *
 *   - the tail holds half of what it may (options.tail_bytes), or
 *   - the oldest record or command that is not durable is age_ms old, so that an idle node has
 *     little to replay, or
 *   - an index was asked for that is not durable (a snapshot of raft needs that).
 *
 * Between flushes it drops what nobody can read any more (store_gc), compresses older blocks (store_pack), and makes the tables anew when that is asked for
 * (store_scrub, compaction.h), in steps (pace.h). A flush that becomes due waits for the step that is under way.
 *
 * Threads: any, but for new and free. Callbacks come from the flush thread, without any lock held.
 */
#ifndef STORAGE_FLUSHER_H
#define STORAGE_FLUSHER_H

#include "storage/store/store.h"

struct compaction;
struct flusher;

struct flusher_options {
	struct store *store; /* must outlive the flusher */
	uint64_t tail_bytes; /* flush at so many; half of the store's tail_bytes_max */
	uint32_t age_ms;     /* LIMIT_FLUSH_AGE_MS */
	uint64_t room;       /* bytes that stay free on the disk while tables are copied */
	/* A flush has ended: store_get_manifest tells what is durable now. May be NULL. */
	void (*flushed)(void *arg);
	/* A flush or a collection failed: the node must stop. Called once; nothing is flushed from then on. */
	void (*failed)(void *arg, const struct error *error);
	void *arg;
};

/* Starts the thread. */
struct flusher *flusher_new(const struct flusher_options *options);
/* Flush, unless a flush has failed before, and end the thread. No thread may be in flusher_wait any more. */
void flusher_free(struct flusher *flusher);

/* Call after each store_apply that changed something: cheap unless there is something to do. */
void flusher_notice(struct flusher *flusher);

/*
 * Ask that everything up to this raft index becomes durable, and return at once. If the command
 * with this index is not applied yet, the flush comes after it. So the index must be that of a
 * command: barriers and changes of membership are never applied here.
 */
void flusher_request(struct flusher *flusher, uint64_t index);
/* store_ask_scrub, and begin soon. */
void flusher_scrub(struct flusher *flusher, uint64_t erasure);
/* Starts a compaction that covers everything applied so far, unless one is running. See compaction_request for `room`. */
void flusher_compact(struct flusher *flusher, uint64_t room);
struct compaction *flusher_compaction(struct flusher *flusher);
/* Replaces options.room. */
void flusher_set_room(struct flusher *flusher, uint64_t room);
/* flusher_request, then wait: 0, -ETIMEDOUT, or -EIO when a flush failed. */
int flusher_wait(struct flusher *flusher, uint64_t index, uint32_t timeout_ms);

#endif
