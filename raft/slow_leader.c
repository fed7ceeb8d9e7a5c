#include "raft/slow_leader.h"

#include "base/log.h"
#include "raft/format/configuration.h"
#include "raft/replica_inside.h"

#include <inttypes.h>

#define STEP_MS    UINT64_C(200)
#define AVERAGE_MS 1000
/* In bytes per second. A leader that delivers more than RATE_MAX is busy, not cut off. */
#define RATE_MIN KIB
#define RATE_MAX MIB
/* The rounds carry what the leader delivers in 0.5 to 8 seconds. Each must be this many times as fast, apart from the latency. */
#define ROUNDS         5
#define SPEEDUP        8
#define LATENCY_MS     400
#define PAUSE_FIRST_MS 4000 /* between probes; the pause doubles */
#define PAUSE_MAX_MS   16000

static uint64_t now_ms(const struct replica *replica)
{
	return uv_now(replica->options.loop);
}

/* Returns NULL unless the node is a voter other than the leader and this node. */
static struct link_probe *probe_of(struct replica *replica, uint64_t id)
{
	const struct raft *raft = &replica->instance->raft;
	const struct raft_server *server = configuration_find(&raft->configuration, id);

	if (server == NULL || server->role != RAFT_VOTER || id == raft->id ||
	    id == replica->slow_leader.leader ||
	    server - raft->configuration.servers >= LIMIT_MEMBERS)
		return NULL;
	struct link_probe *probe =
		&replica->slow_leader.probes[server - raft->configuration.servers];

	if (probe->voter != id)
		*probe = (struct link_probe){.voter = id};
	return probe;
}

static void send_round(struct replica *replica, struct link_probe *probe)
{
	uint64_t worth_ms = UINT64_C(500) << probe->round;

	transport_send_padding(replica->transport, probe->voter, store_head(replica->options.store),
			       replica->slow_leader.probed_rate * worth_ms / 1000);
	guard_ask_pre_vote(replica->instance->guard, probe->voter);
	probe->due_ms = now_ms(replica) + LATENCY_MS + worth_ms / SPEEDUP;
}

static void begin_probes(struct replica *replica)
{
	const struct raft_configuration *members = &replica->instance->raft.configuration;
	struct slow_leader *slow = &replica->slow_leader;

	if (slow->pause_ms < PAUSE_MAX_MS)
		slow->pause_ms = slow->pause_ms == 0 ? PAUSE_FIRST_MS : 2 * slow->pause_ms;
	slow->probe_at_ms = now_ms(replica) + slow->pause_ms;
	slow->probed_rate = slow->bytes_per_second > RATE_MIN ? slow->bytes_per_second : RATE_MIN;
	for (unsigned i = 0; i < members->n; i++) {
		struct link_probe *probe = probe_of(replica, members->servers[i].id);

		/* The late response to an earlier probe would pass for a quick one. */
		if (probe == NULL ||
		    (probe->due_ms != 0 && now_ms(replica) < probe->due_ms + PAUSE_MAX_MS))
			continue;
		probe->round = 0;
		send_round(replica, probe);
	}
}

bool slow_leader_admits(struct replica *replica, const struct raft_message *message)
{
	const struct slow_leader *slow = &replica->slow_leader;
	struct link_probe *probe = probe_of(replica, message->server_id);

	if (slow->ignore_until_ms != 0)
		return message->server_id != slow->leader;
	if (probe != NULL && message->type == RAFT_IO_REQUEST_VOTE)
		probe->wants_election = true;
	if (probe != NULL && message->type == RAFT_IO_REQUEST_VOTE_RESULT) {
		bool is_in_time = now_ms(replica) <= probe->due_ms;

		probe->due_ms = 0;
		if (is_in_time && ++probe->round < ROUNDS)
			send_round(replica, probe);
	}
	return true;
}

static bool has_faster_majority(struct replica *replica)
{
	const struct raft_configuration *members = &replica->instance->raft.configuration;
	unsigned voters = 0, faster = 1;

	for (unsigned i = 0; i < members->n; i++) {
		const struct link_probe *probe = probe_of(replica, members->servers[i].id);

		voters += members->servers[i].role == RAFT_VOTER;
		faster += probe != NULL && probe->round == ROUNDS && probe->wants_election;
	}
	return faster > voters / 2;
}

static bool could_lead(const struct replica *replica)
{
	const struct raft *raft = &replica->instance->raft;
	const struct raft_server *self = configuration_find(&raft->configuration, raft->id);

	return self != NULL && self->role == RAFT_VOTER && !replica->disk.low &&
	       !guard_awaits_repair(replica->instance->guard);
}

static void measure_rate(struct replica *replica, uint64_t elapsed_ms)
{
	struct slow_leader *slow = &replica->slow_leader;
	uint64_t received = transport_received_bytes(replica->transport, slow->leader);
	uint64_t added = received > slow->received_bytes ? received - slow->received_bytes : 0;

	slow->received_bytes = received;
	slow->bytes_per_second =
		(slow->bytes_per_second * AVERAGE_MS + added * 1000) / (AVERAGE_MS + elapsed_ms);
}

/* Returns whether commits are late. Time does not count while this node waits for its own disk, or while its process is frozen. */
static bool is_starved(struct replica *replica, uint64_t elapsed_ms)
{
	struct raft *raft = &replica->instance->raft;
	struct lag_watch *commit = &replica->slow_leader.commit;

	if (raft->last_stored < commit->goal && raft->last_stored < raft_last_index(raft))
		elapsed_ms = 0;
	return lag_watch_step(commit, raft->commit_index, replica_awaited_index(replica),
			      elapsed_ms < 2 * STEP_MS ? elapsed_ms : 2 * STEP_MS,
			      replica_stall_ms(replica->options.election_timeout_ms));
}

static void follow(struct replica *replica, uint64_t elapsed_ms)
{
	struct slow_leader *slow = &replica->slow_leader;

	measure_rate(replica, elapsed_ms);
	if (!is_starved(replica, elapsed_ms) || !could_lead(replica) ||
	    slow->bytes_per_second > RATE_MAX) {
		slow->pause_ms = 0;
		memset(slow->probes, 0, sizeof slow->probes);
	} else if (has_faster_majority(replica)) {
		log_warn("replica",
			 "the leader cannot commit, and the other voters have much faster links; "
			 "electing another leader",
			 "leader=%" PRIu64 " bytes_per_second=%" PRIu64, slow->leader,
			 slow->bytes_per_second);
		slow->ignore_until_ms =
			now_ms(replica) + PAUSE_FIRST_MS + 6 * replica->options.election_timeout_ms;
	} else if (now_ms(replica) >= slow->probe_at_ms) {
		begin_probes(replica);
	}
}

void slow_leader_step(struct replica *replica)
{
	struct slow_leader *slow = &replica->slow_leader;
	uint64_t now = now_ms(replica), elapsed_ms = now - slow->stepped_ms;
	raft_id leader = 0;
	const char *address;

	if (elapsed_ms < STEP_MS)
		return;
	if (replica->instance != NULL && replica->state == REPLICA_RUNNING &&
	    replica->stop == STOP_NOT)
		raft_leader(&replica->instance->raft, &leader, &address);
	if (now < slow->ignore_until_ms && (leader == 0 || leader == slow->leader))
		return;
	if (slow->ignore_until_ms != 0 || slow->term != replica_term(replica) ||
	    (leader != 0 && leader != slow->leader))
		*slow = (struct slow_leader){
			.leader = leader,
			.term = replica_term(replica),
			.received_bytes = transport_received_bytes(replica->transport, leader)};
	else if (leader != 0 && leader != replica->options.node_id)
		follow(replica, elapsed_ms);
	slow->stepped_ms = now;
}
