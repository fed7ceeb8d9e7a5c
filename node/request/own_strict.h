/*
 * The key `strict` has two meanings. It is an argument of tag_keep. A follower also adds it to each request of a strict connection
 * that it forwards, but only after `forward_turn` (node/leader/forward.c).
 */
#ifndef NODE_REQUEST_OWN_STRICT_H
#define NODE_REQUEST_OWN_STRICT_H

#include "node/request/request.h"

/* Returns whether the client itself has passed `strict: true`. */
bool request_asks_for_strict(const struct request *request);

#endif
