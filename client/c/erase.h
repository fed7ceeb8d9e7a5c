/* The parts of an erasure's result that the CLI shows, and that struct annal_erasure has no room for. */
#ifndef CLIENT_ERASE_H
#define CLIENT_ERASE_H

#include "base/span.h"
#include "client/c/annal.h"

/*
 * Works like annal_erase, but keeps to the client's timeout unless `may_take_long` is set. Sets *result to the response, which is
 * valid until the next call.
 */
enum annal_code erase_with_result(struct annal_client *client, const struct annal_erase *erase,
				  bool may_take_long, struct annal_erasure *erasure,
				  struct span *result);

#endif
