/*
 * Checks that a node which is about to be added has this cluster's history. A node that was made from a copy or a backup skips the
 * Raft entries that its store has applied. A clone of the cluster has the same cluster ID, so only the records tell them apart.
 *
 * The new node's log must be a prefix of the leader's: its head and its applied index are not beyond the leader's, and the running
 * hashes at its head are equal. The head is often a checkpoint, which the leader soon collects. The hashes are then compared at the
 * node's last other record, and the catch-up checks the checkpoints after it (node/catch_up/uncompared.h). If the leader has collected
 * that record too, it rejects the node. If a clone has applied more Raft entries without writing a record, divergence.h finds that.
 * Loop thread.
 */
#ifndef NODE_CLUSTER_JOIN_CHECK_H
#define NODE_CLUSTER_JOIN_CHECK_H

#include "base/buffer.h"

struct node;
struct rejection;
struct request;

#define JOIN_CHECK_PAIRS 5u

/* Writes the pairs with which a node that is joining describes its log in a response to `ping`. */
void join_check_describe(struct node *node, struct buffer *into);

/*
 * Takes the reference to the request, and either responds with an error or hands it to passed(). `pong` is the new node's response
 * to `ping`, and may be empty. A node that is not joining reports only its head.
 */
void join_check_history(struct request *request, struct span pong,
			void (*passed)(struct request *request));

/* Returns the replacement that this leader has rejected within the last seconds, or NULL. A replacement keeps asking. */
const struct rejection *join_check_rejection(struct node *node);

#endif
