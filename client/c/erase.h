/* The counts of a mask, which the CLI shows and struct annal_erasure has no room for. */
#ifndef CLIENT_ERASE_H
#define CLIENT_ERASE_H

#include "base/span.h"
#include "client/c/annal.h"

#define ERASE_MASK_UNMATCHED                                                                       \
	"no selected event contains any of the mask's paths, so nothing was erased; check the "    \
	"paths, or if the values were in truncated or deleted events, erase those by version, "    \
	"without a mask"
#define ERASE_STATE_LOSS                                                                           \
	"this erasure destroys the snapshots that are the only state of truncated streams"

/*
 * Sends one request, without annal_erase's dry run before a mask. Sets *masked to the response's MessagePack map, which is
 * valid until the next call, or to an empty span.
 */
enum annal_code erase_page(struct annal_client *client, const struct annal_erase *erase,
			   struct annal_erasure *erasure, struct span *masked);

#endif
