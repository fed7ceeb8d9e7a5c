/*
 * Starts, runs and stops one node. node.c creates the components and passes the replica's events on to them; dispatch.c
 * hands each request to its method. node/README.md describes the components.
 */
#ifndef NODE_NODE_H
#define NODE_NODE_H

#include "node/core/core.h"
#include "node/reload.h"
#include "node/signals.h"

/*
 * Starts a node whose settings are prepared. Any result but NODE_EXIT_OK comes with a message for the operator, and
 * nothing was touched then, but that an empty data folder may have been made.
 */
enum node_exit node_start(struct node **node, const struct node_settings *settings,
			  struct error *error);
/*
 * Serves until the node has stopped, with the loop in the calling thread, and frees the node. Returns true if the caller must
 * start it again with the same settings (node/cluster/auto_join.h).
 */
bool node_run(struct node *node);
/* Makes the node respond to signals (node/signals.h). Borrows `source` and `origin`. */
void node_handle_signals(struct node *node, const struct signal_source *source,
			 const struct reload_origin *origin);
/*
 * Lets a leader's waiting writes start, for up to LIMIT_TRANSFER_DRAIN_MS. Then finishes what is in flight, transfers leadership and
 * flushes, within NODE_GRACE_MS. Loop thread.
 */
#define NODE_GRACE_MS 5000
void node_stop(struct node *node);

#endif
