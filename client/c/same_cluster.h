/* For the CLI, which creates clients for addresses that a cluster has named. */
#ifndef CLIENT_SAME_CLUSTER_H
#define CLIENT_SAME_CLUSTER_H

struct annal_client;

/* Makes a new client reject every node whose cluster ID differs from the one that `other` has seen, if it has seen one. */
void client_keep_to_cluster_of(struct annal_client *client, const struct annal_client *other);

#endif
