/*
 * From a whole message to the method that answers it. Every request is answered within its
 * timeout_ms, whatever the method does. Loop thread.
 */
#ifndef NODE_DISPATCH_H
#define NODE_DISPATCH_H

#include "node/net/session.h"

extern const struct session_handlers dispatch_handlers;

/* Authorizes a request whose common arguments are valid, and passes it to its method. Takes the reference. */
void dispatch_admitted(struct request *request);

#endif
