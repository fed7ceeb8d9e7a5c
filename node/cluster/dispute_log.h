/*
 * Records in the log when the cluster's time is disputed (node/core/cluster_clock.h), so that every later leader knows which
 * timestamps may be too early (storage/format/clock_record.h).
 *
 * A leader opens a dispute when it first uses a disputed time, and its record is proposed together with the first writes of that
 * time. The first leader that has a confirmed time closes the dispute.
 *
 * A leader whose machine was paused notices that only with its next ping. A dispute therefore reaches back to the last ping that
 * agreed with the leader's time. Loop thread.
 */
#ifndef NODE_CLUSTER_DISPUTE_LOG_H
#define NODE_CLUSTER_DISPUTE_LOG_H

#include "node/core/cluster_clock.h"
#include "raft/replica.h"

struct node;

/* All zeros, apart from `node`, is the initial state. */
struct dispute_log {
	struct node *node;
	uint64_t term;       /* in which the node's list was loaded from the store */
	int64_t verified_ns; /* the last time that another voter's clock has agreed with; 0: none */
	bool is_unsaved, is_saving;
	struct proposal proposal;
	struct buffer item;
};

/*
 * Updates the node's list of disputes before the leader uses this time, and proposes any change. Returns false if the time must
 * not be used yet, because the list cannot be read or its change must follow an earlier one.
 */
bool dispute_log_note(struct dispute_log *log, const struct cluster_time *now);
/* The replica must have stopped. */
void dispute_log_close(struct dispute_log *log);

#endif
