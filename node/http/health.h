/*
 * Whether this node should get requests now, for those who send them: load balancers, Kubernetes. It depends on this node and
 * its cluster alone, never on what clients do. Loop thread.
 */
#ifndef NODE_HTTP_HEALTH_H
#define NODE_HTTP_HEALTH_H

#include "base/buffer.h"

struct node;

/* A node may be behind by so much and still be asked: what is newer comes within moments. */
#define HEALTH_BEHIND_POSITIONS 10000u
#define HEALTH_BEHIND_MS        5000

/*
 * {"ready": …, "checks": [{"name", "ok", "reason"}…]}. `write`: also whether an append would be taken. Returns whether all of
 * them hold.
 */
bool health_write(struct buffer *into, struct node *node, bool write);
/* Returns whether the node is ready for KurrentDB's clients, or has been before. Test fixtures make their first call at once. */
bool health_has_started(struct node *node);

#endif
