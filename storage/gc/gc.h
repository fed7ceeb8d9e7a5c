/*
 * The collector: records that nobody can read any more are dropped from the tables.
 *
 *   rows "$checkpoint-…" ─► candidates: all that is listed but the last, oldest first
 *   what is hidden ───────► candidates: what is hidden for good and has lost its id (machine.h). The last record of a
 *                           stream stays, and only loses what it says
 *   candidates ─► their blocks, written anew: a hole where each was, neighbours joined when small
 *              └► the lists of their streams: off the front; the ordinals of what stays do not change
 *              └► table time: the entry moves to the next record of the run
 *              └► event_id, or the rows of waiting ids: gone, but for checkpoints, whose ids are not there
 *
 * A pass goes through what is hidden in the order of positions, which is that of time. It ends at the first record whose id
 * still counts. Where many of the records have random IDs, it removes those IDs first (gc_ids.c).
 *
 * An erasure (tables/erasures.h) is completed in two phases. First, steps of their own rewrite the records that all waiting
 * erasures list. An erasure cannot list records that the leader had already collected, but this node may still hold those. Whether a record can be
 * collected depends on the log alone, so a full pass that starts after the erasure is durable collects them here too. Only
 * then does `erased` advance in the durable state. Erasures that arrive close together share one pass. A store that is
 * catching up does not know all such records yet, so its pass waits for the end of the catch-up.
 *
 * The lists of categories, types and tags lose such positions by and by (gc_lists.c), and a list that has no others goes
 * whole. A node that takes over holes does not have these positions at all. So nothing that all nodes decide alike may depend
 * on them. Before a scrub, a sweep removes all of them from the lists of tags (sweep.c).
 *
 * One step is one transaction, so after a crash all of it is there, or nothing. A step reads and writes a bounded amount,
 * so that a flush need not wait long for it.
 */
#ifndef STORAGE_GC_GC_H
#define STORAGE_GC_GC_H

#include "storage/store/gc_pass.h"

#define GC_SUPERSEDED_MIN 1024 /* fewer are not worth a transaction */
/* Of one step: each costs a sync, so few large ones disturb less. */
#define GC_CANDIDATES 32768
/*
 * A step writes the row and the first chunk of each stream anew, for one record as for many. So it goes on until it has so
 * many candidates for each of its streams, unless something waits for it, or it has GC_CANDIDATES lists to write.
 */
#define GC_CANDIDATES_EACH 32
#define GC_CANDIDATES_MAX  (8 * GC_CANDIDATES)
#define GC_BYTES_MAX                                                                               \
	(2 * MIB) /* that one step writes: more in one sync would hold up the raft log */
#define GC_RANDOM_ID_BYTES                                                                         \
	(4 * KIB)          /* a random id that goes: each is on another page of event_id */
#define GC_LOOKS_MAX 65536 /* hidden records or holes looked at in vain, of one step */
/*
 * The pause after a pass is GC_PASS_PART times as long as the pass went on after its last removal, within these limits. The upper
 * limit matters because that time includes waits, for example for a long backup.
 */
#define GC_PASS_PART   4
#define GC_PASS_MS     60000
#define GC_PASS_MS_MAX 3600000
/* So much longer if nothing was hidden since, and nothing is due by its time: a stream that has begun anew is found so. */
#define GC_IDLE_MS (3600 * 1000)
/* Under a steady stream of erasures, their pass starts once this many are waiting for it. */
#define GC_ERASURES_PER_PASS 64

/*
 * Do one step. `state` comes as the durable state and goes as the one that was stored. *again:
 * there is more to drop. The map grows when it must. -EIO, -ENOSPC, -EBADMSG: the tables are as
 * before.
 */
int gc_step(struct kv *kv, struct tables_state *state, struct gc_pass *pass, bool *again,
	    struct error *error);

#endif
