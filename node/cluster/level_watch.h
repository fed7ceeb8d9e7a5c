/*
 * Learns which level each member reads, and has the leader raise the cluster's level to what all of them read
 * (base/format/feature_level.h). The first release knows nothing of levels, so members are asked over the client protocol: `hello`
 * answers `max_level`, and a node that does not say so reads the first level.
 *
 * While this node leads and reads more than the cluster's level, all other members are asked in rounds. A round
 * counts when every member of the newest configuration has answered in it and the members are still the same. Loop
 * thread.
 */
#ifndef NODE_CLUSTER_LEVEL_WATCH_H
#define NODE_CLUSTER_LEVEL_WATCH_H

#include "node/request/request.h"

struct level_watch;

struct level_watch *level_watch_new(struct node *node);
void level_watch_free(struct level_watch *watch); /* questions that wait are answered 0 */
/* The role of this node or the members have changed. */
void level_watch_changed(struct level_watch *watch);

/*
 * Asks the node with that client address which level it reads. `answered` gets 0 when it does not say so in time,
 * and is never called before this returns.
 */
void level_watch_ask(struct level_watch *watch, const char *client_address,
		     void (*answered)(void *arg, uint32_t level), void *arg);

#endif
