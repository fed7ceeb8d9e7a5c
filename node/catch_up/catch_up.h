/*
 * Catching up: this node's log no longer connects to the cluster's, and raft is closed until the store covers a manifest
 * (raft/replica.h, PULLING). The missing records are read from other members over the client protocol, and ingested.
 *
 *   pull ─► BEGINNING ─► FETCHING ─► ENDING ─► IDLE          replica_resume()
 *           worker:      pages       worker:
 *           ingest_begin             ingest_end
 *
 * FETCHING: up to LIMIT_PULLS_IN_FLIGHT pages are asked for ahead, each with its own range of positions. The first in order
 * is verified and ingested on a worker, one at a time. A page that was cut short, by its bytes or by the peer's head, is
 * asked for again from where it ended. A page can end inside an append, so the node serves no reads from the first page until
 * its head reaches the manifest (store_complete_from).
 *
 * Pages are raw: they have holes and emptied records, which only later records explain (storage/transfer.h). If those lie
 * beyond the manifest, the peer's own manifest, which comes with each page, becomes the one to reach, and the hard state notes
 * that the store is ahead of what Raft knows (replica_note_pulled).
 *
 * While the disk is full, no page is ingested, and the replica soon votes as a witness. A catch-up that has not begun waits in
 * BEGINNING, where garbage collection still runs and can make room.
 *
 * A peer is left for the next one, followers first, when it cannot be reached, does not answer, answers with an error, does
 * not have the records yet, or sends records that do not parse or do not follow the head. When all have been tried there is
 * a growing pause, and they are tried again, for ever. A node that is killed meanwhile goes on at its head, because the
 * replica asks again. The node ends, with the reason, when no member has records that fit, or when the records lead to
 * another hash than the manifest's. Progress is logged once a second. Loop thread.
 */
#ifndef NODE_CATCH_UP_H
#define NODE_CATCH_UP_H

#include <stdint.h>

struct catch_up;
struct manifest;
struct node;

struct catch_up *catch_up_new(struct node *node);
/*
 * The sessions must be gone, the workers joined, and what they posted must have run. The libuv handles close later.
 */
void catch_up_free(struct catch_up *catch_up);
/* Brings the store to this manifest, then calls replica_resume(). Not while it is at work. */
void catch_up_pull(struct catch_up *catch_up, const struct manifest *manifest);

struct catch_up_status {
	bool active;
	uint64_t from, head, wanted; /* positions: where it began, where it is, where it ends */
	uint64_t records_per_second;
};
void catch_up_get_status(const struct catch_up *catch_up, struct catch_up_status *status);

#endif
