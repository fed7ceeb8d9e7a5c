/*
 * The addresses of a host. The system's resolver may wait for a name server far beyond the deadline
 * of a call, so a name is looked up on a thread of its own. An IP address needs no lookup and is
 * there at once. The thread and the client each hold a reference.
 */
#ifndef CLIENT_LOOKUP_H
#define CLIENT_LOOKUP_H

#include "base/address.h"
#include "base/error.h"

#include <netdb.h>

struct lookup;

/* NULL with a message when there is no thread for it. */
struct lookup *lookup_new(const struct address *address, struct error *error);
/* Waits for the name server: the lookup is done when this returns. */
struct lookup *lookup_now(const struct address *address);
struct lookup *lookup_hold(struct lookup *lookup);
void lookup_release(struct lookup *lookup); /* NULL is allowed; a thread under way ends by itself */

bool lookup_is_done(const struct lookup *lookup);
/*
 * After lookup_is_done(): the addresses, valid while the lookup is held. NULL with a message if
 * there are none.
 */
const struct addrinfo *lookup_result(const struct lookup *lookup, struct error *error);
/*
 * Makes the result of a finished lookup start at address number `turn`, wrapping around. Returns
 * whether this is still the first round through the addresses.
 */
bool lookup_rotate(struct lookup *lookup, uint32_t turn);

#endif
