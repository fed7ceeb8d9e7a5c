/* `annald --check-ready`: the image's health check. It needs no credentials. */
#ifndef NODE_OFFLINE_READY_CHECK_H
#define NODE_OFFLINE_READY_CHECK_H

#include "base/address.h"

/* Requests /readyz from the node that listens on `listen`, and blocks. Returns 0 if the node is ready, and -1 otherwise. */
int ready_check(const struct address *listen, struct error *error);

#endif
