/* The first request of every connection, which carries the URL's credentials. */
#ifndef CLIENT_HELLO_H
#define CLIENT_HELLO_H

#include "client/c/client.h"

/* Encodes client->hello with the current contents of any token file. Returns 0, or a negative errno if that has no token. */
int hello_prepare(struct annal_client *client, struct error *error);
/*
 * Returns whether a node's error rejects the token file's JWT for a temporary reason, so that the node counts as unavailable.
 * After a revocation, a missing account is not temporary.
 */
bool hello_may_pass_later(const struct annal_client *client, struct span error, bool was_revoked);

constexpr size_t HELLO_PROBLEM_BYTES = 256;
/* Returns true, and describes the problem, if the response is from a node that is too old for this client. */
bool hello_is_outdated(struct span response, const char *address,
		       char problem[HELLO_PROBLEM_BYTES]);

#endif
