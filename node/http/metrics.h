/*
 * This node's metrics in the Prometheus text format 0.0.4: those of `stats`, and further ones with labels. The names are
 * a public contract. Writing them does no I/O; it uses the last sample (node/metrics/sampler.h). Loop thread.
 */
#ifndef NODE_HTTP_METRICS_H
#define NODE_HTTP_METRICS_H

#include "base/buffer.h"

#define METRICS_TYPE    "text/plain; version=0.0.4; charset=utf-8"
#define METRICS_WAIT_MS 2000u /* how long a scrape waits for a new sample */

struct node;
struct session;

void metrics_write(struct buffer *into, struct node *node, const struct session *session);

#endif
