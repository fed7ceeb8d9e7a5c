/*
 * Checks for misspelled keys that the general rule (arguments_keep_known) does not cover. Ignoring such a key would drop a
 * guarantee, a login, or the target of a command. Each function returns true if it has responded with INVALID_ARGUMENT.
 * Loop thread.
 */
#ifndef NODE_REQUEST_MISSPELLED_H
#define NODE_REQUEST_MISSPELLED_H

#include "node/request/request.h"

/* Rejects every unknown key of a `consistency` map, even if the connection is not strict. Ignores other types of value. */
bool misspelled_in_consistency(struct request *request, const msgpack_object *consistency);
/* Rejects near misses only, because a client may describe itself with keys of its own, such as `client_version`. */
bool misspelled_in_hello(struct request *request);
/* Rejects other names for the optional `id`. Without an ID, leadership would go to a node that was not meant. */
bool misspelled_in_transfer(struct request *request);

#endif
