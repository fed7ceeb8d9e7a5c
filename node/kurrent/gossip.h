/*
 * The cluster's members as KurrentDB's clients discover them. Every node is connected to every other member, so it responds from
 * its own view and needs no leader for that. Spares are left out.
 */
#ifndef NODE_KURRENT_GOSSIP_H
#define NODE_KURRENT_GOSSIP_H

#include "base/buffer.h"

struct node;

/* Appends the body of GET /gossip. */
void kurrent_gossip_write_json(struct buffer *into, struct node *node);
/* Appends the body of GET /info. */
void kurrent_info_write_json(struct buffer *into, struct node *node);

#endif
