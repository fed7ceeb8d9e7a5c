/*
 * The key `strict` has two meanings. It is an argument of tag_keep. A follower also adds it to each request of a strict connection
 * that it forwards, but only after `forward_turn` (node/leader/forward.c).
 */
#ifndef NODE_REQUEST_OWN_STRICT_H
#define NODE_REQUEST_OWN_STRICT_H

#include "node/request/request.h"

/* Reads the client's own `strict`, which defaults to false. Returns false if it is not a Boolean, without responding. */
bool request_get_own_strict(const struct request *request, bool *is_strict);

#endif
