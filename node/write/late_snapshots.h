/*
 * Tells an erasure which streams have got a snapshot since it began. Its plan cannot have seen those snapshots, although they
 * precede its record in the log, and may hold the data. Loop thread.
 */
#ifndef NODE_WRITE_LATE_SNAPSHOTS_H
#define NODE_WRITE_LATE_SNAPSHOTS_H

#include "base/map.h"
#include "node/core/core.h"

struct proposed_snapshot {
	LIST_ENTRY(proposed_snapshot) link;
	struct span stream; /* borrowed */
};

/* Starts zeroed. */
struct late_snapshots {
	LIST_ENTRY(late_snapshots) link;
	bool is_watching;
	struct map streams;
};

/* These enclose the proposal of a snapshot. */
void late_snapshots_begin_put(struct node *node, struct proposed_snapshot *put, struct span stream);
void late_snapshots_end_put(struct node *node, struct proposed_snapshot *put);

void late_snapshots_watch(struct node *node, struct late_snapshots *late);
/* Adds the snapshots that are still being proposed, so that late->streams is complete for a record that is proposed now. */
void late_snapshots_update(struct node *node, struct late_snapshots *late);
void late_snapshots_close(struct late_snapshots *late);

#endif
