/*
 * Finds out whether this node is not the one that its address stands for, in which case one URL would reach two histories.
 *
 * - A clone runs on a copy of a member's data directory. It would vote a second time, and lead its clients to the original cluster.
 *   Each node therefore asks its own address in the membership, and stops if another process responds with its identity.
 * - A member that restarts empty without initial-members forms a cluster of its own. The real cluster's members keep connecting to
 *   it, and the node serves no request meanwhile. It does not exit, because a handshake alone must not end a node.
 */
#include "raft/replica_inside.h"

#include "base/clock.h"
#include "base/log.h"
#include "raft/format/configuration.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

void replica_ask_itself(struct replica *replica)
{
	const struct raft_server *own = configuration_find(&replica->instance->raft.configuration,
							   replica->options.node_id);

	replica->self_ms = (int64_t)uv_now(replica->options.loop);
	if (own != NULL)
		transport_ask(replica->transport, own->id, own->address);
}

/* A clone never has a leader, which connects to the original. That node may have been down when the clone started. */
void replica_step_ask_itself(struct replica *replica)
{
	int64_t now = (int64_t)uv_now(replica->options.loop);

	if (replica->instance == NULL || replica->stop != STOP_NOT || replica->removed)
		return;
	if (replica->raft_facts.leader_id != 0)
		replica->self_ms = now;
	else if (now - replica->self_ms >= REPLICA_SELF_MS)
		replica_ask_itself(replica);
}

void replica_meet_itself(struct replica *replica, const struct handshake *welcome,
			 const char *endpoint)
{
	struct error error;

	/* This process responds to its own question with HANDSHAKE_LATER. */
	if (welcome->verdict != HANDSHAKE_MISMATCH || welcome->from != replica->options.node_id ||
	    memcmp(welcome->cluster_id, replica->peers.cluster_id, CLUSTER_ID_BYTES) != 0)
		return;
	error_set(
		&error, -EEXIST,
		"node %" PRIu64
		" of this cluster is already running at %s, and this data directory appears to be "
		"a copy of that node's; start each new node with its own ID and an empty directory",
		welcome->from, endpoint);
	replica_fail(replica, &error);
}

bool replica_had_rival(const struct replica *replica)
{
	return replica->rival_ms != 0 && replica->peers.formed_alone;
}

bool replica_has_rival(const struct replica *replica)
{
	return replica->rival_ms != 0 && clock_monotonic_ms() < replica->rival_ms;
}

/*
 * A node that has just begun empty yields to any member of the other cluster, whose leader it may have been. Any other node yields
 * only to a leader, so that an old node that was started by mistake does not stop it. After that, any member counts, so that an
 * election there opens no gap here.
 */
void replica_meet_rival(struct replica *replica, const struct handshake *hello)
{
	const bool is_young = replica->peers.formed_alone && replica->formed_ms != 0 &&
			      clock_monotonic_ms() - replica->formed_ms < REPLICA_YOUNG_MS;

	if (!replica_has_rival(replica)) {
		if (!hello->leads && !is_young)
			return;
		log_error("replica", "this node rejects all requests: " REPLICA_RIVAL_MESSAGE,
			  "member=%" PRIu64 " endpoint=%s", hello->from, hello->endpoint);
	}
	replica->rival_ms = clock_monotonic_ms() + REPLICA_RIVAL_MS;
}
