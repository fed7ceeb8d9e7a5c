/* The members of a cluster, as libraft writes them into its log. */
#ifndef RAFT_CONFIGURATION_H
#define RAFT_CONFIGURATION_H

#include "base/error.h"
#include "base/span.h"

#include <raft.h>

/*
 * Whether the bytes are exactly as many as the configuration in them needs: libraft reads them without
 * looking.
 */
bool configuration_is_whole(struct span bytes);
/* Returns the server with this ID, or NULL. `configuration` may be NULL. */
const struct raft_server *configuration_find(const struct raft_configuration *configuration,
					     uint64_t id);
/* Decode a configuration as libraft encodes it, whose addresses must be endpoints; the caller closes it. -EBADMSG. */
int configuration_decode(struct span bytes, struct raft_configuration *configuration,
			 struct error *error);
/*
 * The same for this node's own log. An address in it that cannot be read is no reason to stop, so addresses
 * are not checked.
 */
int configuration_load(struct span bytes, struct raft_configuration *configuration,
		       struct error *error);

#endif
