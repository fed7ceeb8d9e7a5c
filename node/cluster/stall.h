/*
 * Decides whether this node makes progress. Subscriptions, readiness, `hello`, the cluster's status, the metrics and the log all
 * report this one verdict.
 *
 * A node is stalled if work has waited for replica_stall_ms(), whatever the cause, or if it has had no leader for longer than an
 * election takes. Subscribers are sent away only if another node may have events that this one lacks, so they stay where they are
 * when all nodes are slow. A leader that commits but cannot apply transfers leadership to a voter that is not stalled. Loop thread.
 */
#ifndef NODE_CLUSTER_STALL_H
#define NODE_CLUSTER_STALL_H

#include "base/span.h"

struct node;
struct stall_watch;

enum stall {
	STALL_NONE,
	STALL_NO_LEADER,
	STALL_BEHIND, /* another member has records that do not arrive here */
	STALL_WRITES, /* entries are not committed, or not applied */
};

struct stall_watch *stall_watch_new(struct node *node);
void stall_watch_free(struct stall_watch *watch);
/* Advances the watch, and acts on its verdict. `is_cut_off`: the node has had no leader for longer than an election takes. */
void stall_watch_tick(struct stall_watch *watch, uint64_t elapsed_ms, bool is_cut_off);

/* Returns the verdict. A stall begins only at a tick, but this call notices its end at once. */
enum stall stall_of(const struct node *node);
/*
 * Returns the highest head that a member has reported, and at least `own`. It leaves out a single member that is ahead of the leader
 * and of a majority of the voters: that member is either a moment ahead, or has another history.
 */
uint64_t stall_furthest_head(const struct node *node, uint64_t own);
/* Returns whether this node follows a leader whose client address it has been unable to reach for some seconds. */
bool stall_cannot_forward(const struct node *node);
/*
 * Returns what `hello` and `ping` tell clients. It also covers a node that is not stalled but stays unready, because a load
 * balancer may keep its connections open.
 */
enum stall stall_for_clients(const struct node *node);
/* Returns the verdict of this node, or the one in another member's current report. */
enum stall stall_of_member(const struct node *node, uint64_t id);
/* These convert to and from the names in the protocol. An unknown name gives STALL_NONE. */
const char *stall_name(enum stall stall);
enum stall stall_parse(struct span name);
/* Returns a sentence for operators. */
const char *stall_message(enum stall stall);
/* The same for this node's own stall, with its cause if that is known. It names no account. */
const char *stall_explain(const struct node *node, enum stall stall);

#endif
