/*
 * Group commit: step 5 of the data path. Proposals of one turn of the loop are gathered into one command
 * (storage/format/command.h) of up to LIMIT_ENTRY_BYTES; an append above that makes an entry of its own. While
 * fewer than `eager` entries are in flight, an entry is proposed at once, however small. Else only full
 * ones are, until one completes, and never more than LIMIT_ENTRIES_IN_FLIGHT. Order is kept.
 *
 * More eager entries shorten the wait for a free place, but each costs CPU time on every node. So `eager` is one for each
 * millisecond that the fastest recent commit took, and at least PROPOSE_EAGER. The fastest commit shows the distance between the
 * nodes, while the others also show the load.
 *
 *   proposal ─► queue ─► batch, proposed ─► committed ─► applied (decided) ─► done
 *                │            └─ leadership lost: PROPOSAL_UNKNOWN
 *                └─ PROPOSAL_NOT_PROPOSED
 *
 * This file knows nothing of libraft: `submit` proposes a payload. Loop thread, but for propose_sink.
 */
#ifndef RAFT_PROPOSE_H
#define RAFT_PROPOSE_H

#include "raft/commit/apply.h"
#include "raft/commit/proposal.h"
#include "storage/format/pack.h"

#define PROPOSE_EAGER   2u
#define PROPOSE_SAMPLES 16u /* commits after which `eager` is chosen again */

/* A run of proposals in order. */
struct proposals {
	struct proposal *first;
	struct proposal **last;
	uint32_t count;
};

struct batch {
	struct batch *next; /* the next one in flight, by index */
	uint64_t index;
	uint64_t proposed_ms;
	struct proposal *proposals; /* in order, linked by next */
	struct proposal *undecided; /* the first of them that the store has not decided yet */
	uint32_t count;             /* of them all */
	bool settled;               /* libraft has called back for it */
	bool applying;              /* handed over to apply */
	void *request;              /* memory of `submit`, freed with the batch */
};

struct propose_options {
	void *arg;
	/*
	 * Propose `payload` (raft_malloc, taken when 0 is returned): the body is in place, to be sealed.
	 * Sets batch->index and batch->request. Not 0: not the leader now; then it sets neither.
	 */
	int (*submit)(void *arg, struct batch *batch, uint8_t *payload, size_t body_bytes);
	bool pack; /* commands that get smaller by it */
};

struct propose {
	struct propose_options options;
	struct proposals queue;
	uint64_t queue_bytes;
	struct batch *in_flight; /* oldest first */
	struct batch **in_flight_last;
	uint32_t unsettled;                /* batches that libraft has not called back for */
	struct proposals unknown, refused; /* propose_tell calls their done() */
	uint32_t level;  /* of commands from now on (base/format/feature_level.h); 0: the first */
	int64_t time_ns; /* of commands from now on */
	uint64_t
		now_ms; /* a monotonic time, which the owner sets before propose_flush and propose_settled */
	uint32_t eager, samples;
	uint64_t fastest_ms; /* among the samples */
	double commit_ms;    /* a moving average */
	struct pack pack;
	struct buffer gathered; /* scratch: a batch before it is packed */
};

void proposals_init(struct proposals *proposals);
/* Take the oldest one out. */
struct proposal *proposals_take(struct proposals *proposals);

void propose_init(struct propose *propose, const struct propose_options *options);
void propose_close(struct propose *propose); /* all proposals must have ended */
void propose_add(struct propose *propose, struct proposal *proposal);
/* Propose what may be proposed now. */
void propose_flush(struct propose *propose);
bool propose_is_idle(const struct propose *propose); /* nothing queued, nothing in flight */

/*
 * The command at this index is committed. Takes its batch out of those in flight, if it was proposed here;
 * else NULL.
 */
struct batch *propose_take_applying(struct propose *propose, uint64_t index);
/* Through this the store tells the outcome of each proposal, on the thread that applies. */
struct apply_sink propose_sink(struct batch *batch);
/* libraft has called back for a batch. `lost`: leadership was lost, so nobody here knows what became of it. */
void propose_settled(struct propose *propose, struct batch *batch, bool lost);
/* The batch was applied, or never will be: calls done() for each of its proposals. */
void propose_applied(struct batch *batch, enum proposal_result result);
/*
 * Leadership has ended: what is queued was never proposed; what libraft has called back for and is not being
 * applied is unknown. propose_tell tells the owners.
 */
void propose_drop(struct propose *propose);
/* Call done() for what propose_drop and propose_settled have given up. */
void propose_tell(struct propose *propose);

#endif
