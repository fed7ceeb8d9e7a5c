/* Whether this node yields to another cluster that has a member at its address (raft/impostor.c). */
#include "node/core/core.h"

/* A node without events has nothing to serve, so it goes on yielding once its rival has removed it, or has become unreachable. */
bool node_has_rival(const struct node *node)
{
	struct store_status store;

	if (replica_has_rival(node->replica))
		return true;
	if (!replica_had_rival(node->replica))
		return false;
	store_get_status(node->store, &store);
	return store.event_count == 0;
}
