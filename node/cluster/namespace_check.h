/*
 * Keeps a copied volume from running in another Kubernetes namespace or release. The chart's peer addresses omit the namespace, so
 * the copies would elect a leader, but send their clients to the stored client addresses, which are the original's.
 */
#ifndef NODE_CLUSTER_NAMESPACE_CHECK_H
#define NODE_CLUSTER_NAMESPACE_CHECK_H

#include "node/core/settings.h"

/*
 * Returns -EXDEV if the node has addresses like the chart's, and every stored member belongs to a Service that its settings do not
 * name. Call it before the node listens or prints its members.
 */
int namespace_check(const struct node_settings *settings, struct error *error);

#endif
