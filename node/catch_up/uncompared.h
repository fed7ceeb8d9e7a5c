/*
 * Local records that a catch-up cannot compare with the cluster's.
 *
 * A peer's hole can begin before this node's head. The store then adopts the running hash after the hole, so no later comparison
 * covers the local records under it. If they are the cluster's records, the cluster has collected them, so they are hidden or
 * superseded here too by the end of the catch-up. A record that is still in effect proves that this node has another history.
 *
 * The range is kept in DIR/uncompared, so that a restart during the catch-up does not skip the check. Both functions block on I/O,
 * and run on the catch-up's worker.
 */
#ifndef NODE_CATCH_UP_UNCOMPARED_H
#define NODE_CATCH_UP_UNCOMPARED_H

#include "base/error.h"
#include "base/span.h"

struct node;

/* Call before the store takes `items`. `horizon` is the peer's. */
int uncompared_note(struct node *node, struct span items, uint64_t horizon, struct error *error);
/* Call when the store has all records of the catch-up. Returns -EBADMSG, and marks the data directory, if the node has diverged. */
int uncompared_check(struct node *node, struct error *error);

#endif
