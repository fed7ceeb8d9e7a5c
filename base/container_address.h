/*
 * Tells the health check and the CLI where their container's node listens, since they cannot see the node's arguments.
 * The address is a file in TMPDIR, or else in /dev/shm, which is writable even in a read-only container. Blocking.
 */
#ifndef BASE_CONTAINER_ADDRESS_H
#define BASE_CONTAINER_ADDRESS_H

#include "base/address.h"

/* Records the address, with the loopback address in place of a wildcard. Returns 0 or a negative errno. */
int container_address_write(const struct address *listen, struct error *error);
/* Returns false outside the image, or if no node has recorded an address. */
bool container_address_read(struct address *address);

#endif
