/* Keeps annal_call() in the client's session, in which reads include the client's earlier writes. */
#ifndef CLIENT_SESSION_H
#define CLIENT_SESSION_H

#include "client/c/client.h"

/* Returns the position that a call of `method` must see, or 0 if it is not a read or needs none. */
uint64_t session_position_for(const struct annal_client *client, const char *method);
/* Makes later reads include what `method` has read or written, according to its result. */
void session_observe_result(struct annal_client *client, const char *method, struct span result);

#endif
