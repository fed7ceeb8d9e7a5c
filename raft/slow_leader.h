/*
 * Replaces a leader whose link has collapsed, if the other voters would do better without it.
 *
 * Every byte from the leader counts as a heartbeat, so that a large entry survives a slow link. A follower cannot tell from that
 * link alone whether the others are as slow, so it measures them:
 *
 *   1. An entry that is arriving or stored here has not been committed for replica_stall_ms().
 *   2. The follower probes each other voter. It sends padding and then a pre-vote request, and doubles the padding after each
 *      response that comes in time. A probe ends at the first late response, so it occupies a slow link only briefly.
 *   3. A voter counts if its link is much faster than the leader's, and if it has sent a pre-vote request too, which shows that the
 *      leader does not serve it either.
 *   4. If these voters and the follower are a majority, the follower discards the leader's messages, and an ordinary election
 *      follows. If none succeeds in time, it listens to the leader again.
 *
 * This cannot affect safety, because Raft tolerates lost messages, and a pre-vote changes no state. Nodes of every release accept
 * a probe. Loop thread.
 */
#ifndef RAFT_SLOW_LEADER_H
#define RAFT_SLOW_LEADER_H

#include "base/lag_watch.h"
#include "base/limits.h"

struct raft_message;
struct replica;

struct link_probe {
	uint64_t voter;
	uint32_t round;      /* the number of responses that came in time */
	uint64_t due_ms;     /* of the response that is awaited; 0: none */
	bool wants_election; /* the voter has asked for a vote */
};

struct slow_leader {
	uint64_t leader, term;
	struct lag_watch commit;
	uint64_t stepped_ms;
	uint64_t received_bytes,
		bytes_per_second; /* from the leader; the rate is a moving average */
	uint64_t probed_rate;     /* that rate when the probes began */
	uint64_t probe_at_ms, pause_ms;
	uint64_t ignore_until_ms; /* 0: the leader's messages are delivered */
	struct link_probe probes[LIMIT_MEMBERS];
};

/* Call this in each review of the replica. */
void slow_leader_step(struct replica *replica);
/* Observes a message, and returns whether libraft may see it. Needed only while `commit.is_late`. */
bool slow_leader_admits(struct replica *replica, const struct raft_message *message);

#endif
