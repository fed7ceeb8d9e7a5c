/*
 * Raises the cluster's feature level (base/format/feature_level.h) to the highest one that all members support
 * and that no member's max-feature-level excludes.
 *
 * A leader that supports a higher level than the cluster uses polls the other members with `hello`. A poll counts only if every
 * member has responded in it and the members are still the same. Loop thread.
 */
#ifndef NODE_CLUSTER_LEVEL_WATCH_H
#define NODE_CLUSTER_LEVEL_WATCH_H

#include "base/span.h"

#define LEVEL_POLL_TIMEOUT_MS 2000

struct node;

/* Starts a poll if the level might rise and none is running. Call it periodically, and when the role or the members change. */
void level_watch_check(struct node *node);
/* Returns the highest level that this node lets the cluster reach. */
uint32_t level_watch_allowed_here(const struct node *node);
/* Logs the effect of this node's max-feature-level, if it has one. */
void level_watch_report_hold(struct node *node);
/* Returns the highest level that a node supports, given its result for `hello`. Returns 0 if the result does not state it. */
uint32_t level_watch_parse_hello(struct span hello);

#endif
