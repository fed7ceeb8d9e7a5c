/*
 * Step 7 of the data path: committed commands go to store_apply one after the other.
 *
 *   loop: apply_put, apply_flush ─┬─► FIFO ──► apply thread: store_apply ──► done ─┬─► loop: apply_take
 *                                 └─► little, and the thread has nothing ──────────┘
 *
 * Waking a thread and being woken by it takes longer than applying a few events. So the loop applies small commands
 * itself, unless the store would have to look into its tables, which may have to come from the disk.
 *
 * The thread works in slices. It loads the index pages of a slice's commands in parallel, applies the commands, and returns them.
 *
 * After an error of the store nothing more is applied: later items come back with the same error.
 */
#ifndef RAFT_APPLY_H
#define RAFT_APPLY_H

#include "base/mailbox.h"
#include "raft/commit/proposal.h"
#include "storage/flusher.h"

struct apply;
struct batch;

struct apply_item {
	struct mail mail; /* first: a mail is cast to its item */
	uint64_t index;   /* 0: a marker, which is only handed back in its turn */
	uint8_t *body;    /* a command in memory of memory_alloc; the store takes it */
	size_t size;
	bool is_term; /* a COMMAND_TERM, of this term: */
	uint64_t term;
	struct batch *batch;    /* local proposals that wait for the outcomes, or NULL */
	struct apply_sink sink; /* called by the thread that applies */
	/* Filled in by the thread that applies. */
	int status;
	struct error error;
	struct apply_result result;
	uint64_t head; /* of the store after this item */
	uint64_t slice_ns,
		slice_bytes; /* in the last item of a slice; the bytes are uncompressed */
	/* Markers only: the replica calls it when it takes the item. */
	void (*passed)(void *arg, uint64_t head);
	void *arg;
};

/* The apply thread calls `wake` when it has left something for apply_take. The flusher hears of progress. */
struct apply *apply_new(struct store *store, struct flusher *flusher, void (*wake)(void *arg),
			void *arg);
/* Loop. Takes over the item (memory_alloc). It waits for the next apply_flush. */
void apply_put(struct apply *apply, struct apply_item *item);
/* Loop. Applies what was put, or gives it to the thread, all in one go. True: apply_take has something now. */
bool apply_flush(struct apply *apply);
/* Loop. The applied items, oldest first, linked by mail.next; the caller frees them. */
struct apply_item *apply_take(struct apply *apply);
/* Of items that were put and not taken yet. */
uint64_t apply_backlog_bytes(const struct apply *apply);
/* Loop. Sets load->byte_ns and load->pace. */
void apply_get_load(struct apply *apply, struct apply_load *load);
uint64_t apply_put_index(const struct apply *apply); /* of the last command put */
/* The store has got records by store_ingest while no item was under way: go on from where it is now. */
void apply_resync(struct apply *apply);
/* Applies what was put and ends the thread. Items that nobody has taken are freed. */
void apply_free(struct apply *apply);

#endif
