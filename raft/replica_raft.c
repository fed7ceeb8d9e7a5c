/*
 * What libraft, the guard and the peers rarely ask of the replica: terms, snapshots, pulls, connections.
 * Everything here runs in one of their callbacks, or in a review.
 */
#include "raft/replica_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/format/feature_level.h"
#include "base/log.h"
#include "base/memory.h"

#include <errno.h>
#include <inttypes.h>

#define SNAPSHOT_WAIT_MS    60000
#define APPLY_BACKLOG_BYTES (LIMIT_PROPOSE_QUEUE_BYTES / 2)

/* ---- snapshots ---- */

static bool on_snapshot_begin(void *arg, uint64_t index)
{
	struct replica *replica = arg;

	/*
	 * No snapshot is taken inside raft_start, where `instance` is not set yet: there is no need to drop
	 * log at once. At the index of a barrier or a configuration the store has nothing to make durable, and
	 * the next command comes soon. Without a reserve, writing the snapshot's file could fail and stop the node.
	 */
	if (replica->pull_wanted || replica->instance == NULL || witness_runs(replica) ||
	    apply_put_index(replica->apply) != index || replica->disk.exhausted)
		return false;
	instance_set_trailing(replica->instance, index);
	flusher_request(replica->options.flusher, index);
	return true;
}

/* On a thread of libuv's pool. */
static int on_snapshot_wait(void *arg, uint64_t index, struct manifest *manifest)
{
	struct replica *replica = arg;
	int status = flusher_wait(replica->options.flusher, index, SNAPSHOT_WAIT_MS);

	if (status < 0) {
		log_warn("replica",
			 "skipped a raft snapshot because the database flush took too long",
			 "index=%" PRIu64, index);
		return status;
	}
	store_get_manifest(replica->options.store, manifest);
	return 0;
}

static bool store_covers(struct replica *replica, const struct manifest *manifest)
{
	struct store_status status;

	store_get_status(replica->options.store, &status);
	if (status.ingesting)
		return false;
	return manifest->applied_index <= status.applied_index ||
	       manifest->applied_index <= apply_put_index(replica->apply);
}

static void on_restore(void *arg, const struct manifest *manifest)
{
	struct replica *replica = arg;
	struct error error;

	if (memcmp(manifest->cluster_id, replica->peers.cluster_id, CLUSTER_ID_BYTES) != 0) {
		error_set(&error, -EEXIST,
			  "cannot install the raft snapshot: it belongs to another cluster");
		replica_fail(replica, &error);
		return;
	}
	if (replica->state == REPLICA_PULLING) {
		witness_restored(replica, manifest);
		return;
	}
	if (store_covers(replica, manifest) && !replica->pull_wanted)
		return;
	log_info("replica",
		 "this node's data is older than the raft snapshot; catching up from a peer",
		 "index=%" PRIu64 " position=%" PRIu64, manifest->applied_index,
		 manifest->position);
	replica->manifest = *manifest;
	replica->pull_wanted = true;
	/* From now on this run of raft sends nothing, not even the answer that the snapshot is installed. */
	if (replica->instance != NULL)
		replica->instance->io.muted = true;
	replica_wake(replica);
}

static void on_fail(void *arg, const struct error *error)
{
	replica_fail(arg, error);
}

/* ---- leadership ---- */

static void on_became_leader(void *arg, uint64_t term)
{
	struct replica *replica = arg;

	replica->leading_term = term;
	replica->applied_term = 0;
	replica->marker_index = UINT64_MAX;
	log_info("replica", "this node is the leader", "term=%" PRIu64, term);
	replica_wake(replica);
}

static bool on_accepts_entries(void *arg)
{
	struct replica *replica = arg;

	/* The reserve is kept for the time when no majority can commit without it. */
	if (replica->disk_shortage ? replica->disk.exhausted : replica->disk.low)
		return false;
	if (witness_runs(replica))
		return witness_accepts_entries(replica);
	return apply_backlog_bytes(replica->apply) < APPLY_BACKLOG_BYTES &&
	       !store_is_exhausted(replica->options.store);
}

void replica_fill_instance_options(struct replica *replica, struct instance_options *options)
{
	options->arg = replica;
	options->downstream.apply = replica_on_command;
	options->downstream.snapshot_begin = on_snapshot_begin;
	options->downstream.snapshot_wait = on_snapshot_wait;
	options->downstream.restore = on_restore;
	options->downstream.fail = on_fail;
	options->endpoint_of = replica_on_endpoint_of;
	options->became_leader = on_became_leader;
	options->changed = replica_on_raft_event;
	options->fail = on_fail;
	options->accepts_entries = on_accepts_entries;
}

/* ---- proposing ---- */

uint32_t replica_level(const struct replica *replica)
{
	uint32_t level = MAX(store_level(replica->options.store), LEVEL_LOWEST);

	return MAX(replica->raised_level, level);
}

/* Propose a term marker. Returns its index, or 0 when libraft refuses it. */
static uint64_t propose_marker(struct replica *replica)
{
	uint8_t *payload = raft_malloc(payload_bytes(COMMAND_HEADER_BYTES));
	uint64_t index = raft_last_index(&replica->instance->raft) + 1;

	ASSERT(payload != NULL);
	command_header_write(payload + PAYLOAD_HEADER_BYTES, COMMAND_TERM, 0,
			     replica->propose.time_ns);
	command_header_set_level(payload + PAYLOAD_HEADER_BYTES, replica_level(replica));
	if (replica_submit(replica, NULL, payload, COMMAND_HEADER_BYTES) == 0)
		return index;
	raft_free(payload);
	return 0;
}

/* Returns whether no command has been applied, and the initial members are still the only ones. */
static bool is_new_cluster(const struct replica *replica)
{
	const struct raft *raft = &replica->instance->raft;

	return store_level(replica->options.store) < LEVEL_LOWEST &&
	       raft->configuration_index == 1 && raft->configuration_uncommitted_index == 0;
}

/*
 * Proposes a leader's first marker. Once that is applied, so is every earlier entry. The marker is identified by its index,
 * because a sole voter can lead again in the same term, whose earlier markers are still in the log.
 */
static void begin_term(struct replica *replica)
{
	propose_drop(&replica->propose);
	barrier_drop(&replica->barrier);
	if (is_new_cluster(replica))
		replica->raised_level = founding_level(&replica->founding);
	uint64_t index = propose_marker(replica);

	if (index == 0)
		return;
	replica->proposed_term = replica->leading_term;
	replica->marker_index = index;
}

static void end_term(struct replica *replica)
{
	if (replica->leading_term != 0)
		log_info("replica", "this node is no longer the leader", "term=%" PRIu64,
			 replica->leading_term);
	replica->leading_term = 0;
	/* A sole voter may lead again in the same term, and then needs a new marker. */
	replica->proposed_term = 0;
	replica->applied_term = 0;
	replica->marker_index = 0;
	replica->raised_level = 0;
	propose_drop(&replica->propose);
	barrier_drop(&replica->barrier);
}

void replica_step_lead(struct replica *replica)
{
	struct instance *instance = replica->instance;

	if (!instance_is_leader(instance) || replica->pull_wanted)
		end_term(replica);
	else if (witness_runs(replica))
		barrier_drop(&replica->barrier); /* a witness has no records */
	if (instance_is_leader(instance) && !replica->pull_wanted &&
	    replica->leading_term == instance->raft.current_term &&
	    replica->proposed_term != replica->leading_term)
		begin_term(replica);
}

void replica_step_barrier(struct replica *replica)
{
	uint64_t index;

	if (!barrier_wants(&replica->barrier) || !replica_may_propose(replica))
		return;
	index = propose_marker(replica);
	if (index != 0)
		barrier_proposed(&replica->barrier, index);
}

/* ---- pulling ---- */

/*
 * Like log entries, a catch-up may use the reserve only during a shortage, when it brings the operator's deletions to this node.
 * It stops early enough for the node to store entries as a witness.
 */
bool replica_pull_lacks_reserve(const struct replica *replica)
{
	const struct disk_watch *disk = &replica->disk;

	return !replica->disk_shortage || disk->exhausted ||
	       disk->free_bytes < 2 * disk_watch_last_bytes(disk->floor_bytes);
}

static void on_drained(void *arg, uint64_t head)
{
	struct replica *replica = arg;

	(void)head;
	replica->drained = true;
	replica_wake(replica);
}

static void on_closed_for_pull(void *arg)
{
	struct replica *replica = arg;

	replica->raft_closed = true;
	replica_wake(replica);
}

static void pull_begin(struct replica *replica)
{
	struct apply_item *marker = memory_zeroed(1, sizeof *marker);
	struct instance *instance = replica->instance;
	struct replica_status status;

	/* The records are pulled from the members that came with the snapshot. */
	replica_get_status(replica, &status);
	replica->last = status;
	replica_move(replica, REPLICA_PULLING);
	replica->raft_closed = replica->drained = false;
	replica->instance = NULL;
	replica_look_at_configuration(replica);
	instance_close(instance, on_closed_for_pull, replica);
	marker->passed = on_drained;
	marker->arg = replica;
	replica_apply(replica, marker);
}

static void resume(struct replica *replica)
{
	struct error error;

	replica->resume_wanted = false;
	apply_resync(replica->apply);
	if (!store_covers(replica, &replica->manifest)) {
		log_warn(
			"replica",
			"this node's data is still older than the raft snapshot; catching up again",
			"index=%" PRIu64, replica->manifest.applied_index);
		replica->pull_wanted = true;
		return;
	}
	replica_move(replica, REPLICA_RUNNING);
	if (replica_open_instance(replica, false, &error) < 0)
		replica_fail(replica, &error);
}

void replica_step_pull(struct replica *replica)
{
	if (replica->stop != STOP_NOT || replica->failed)
		return;
	if (replica->pull_wanted && replica->state == REPLICA_RUNNING && replica->instance != NULL)
		pull_begin(replica);
	if (replica->state != REPLICA_PULLING)
		return;
	witness_step(replica);
	if (replica->resume_wanted && replica->instance == NULL && replica->raft_closed)
		resume(replica);
	/* Raft may have resumed with a newer snapshot. The next review then closes it again first. */
	if (replica->state == REPLICA_PULLING && replica->pull_wanted && replica->raft_closed &&
	    replica->drained) {
		replica->pull_wanted = false;
		witness_pull_begins(replica);
		replica->options.pull(replica->options.arg, &replica->manifest);
	}
}

/* ---- peers ---- */

void replica_look_at_configuration(struct replica *replica)
{
	const struct instance *instance = replica->instance;
	struct founding *founding = &replica->founding;

	founding->running =
		instance != NULL && !replica->pull_wanted && replica->stop < STOP_CLOSING_RAFT;
	founding->configuration = NULL;
	founding->configuration_settled = founding->configuration_agreed = false;
	founding->configuration_index = 0;
	founding->leads = instance_is_leader(instance);
	if (instance == NULL)
		return;
	const struct raft *raft = &instance->raft;

	founding->configuration = &raft->configuration;
	founding->configuration_settled = raft->configuration_uncommitted_index == 0;
	founding->configuration_index = founding->configuration_settled
						? raft->configuration_index
						: raft->configuration_uncommitted_index;
	founding->configuration_agreed = founding->configuration_settled &&
					 founding->configuration_index <= raft->commit_index;
	if (founding_settle_records(founding))
		replica_save_peers(replica);
}

static void on_hello(void *arg, uint64_t peer, struct handshake *hello)
{
	struct replica *replica = arg;

	replica_look_at_configuration(replica);
	founding_hello(&replica->founding, peer, hello);
}

/*
 * This is kept in a file, because a node that is started again must not answer from old data until it meets a
 * member.
 */
static void note_removed(struct replica *replica, bool removed)
{
	replica->removed = replica->peers.removed = removed;
	replica_save_peers(replica);
	replica_wake(replica);
}

static void act_on(struct replica *replica, unsigned effects, const char *reason)
{
	struct error error;
	bool awaits_new_id = replica->options.auto_join && replica->peers.stage == PEERS_NEW;

	if ((effects & FOUNDING_DATA_LOST) && !awaits_new_id) {
		error_set(&error, -EEXIST, "%s", reason);
		replica_fail(replica, &error);
	}
	if (effects & FOUNDING_RECORDED)
		replica_save_peers(replica);
	if (effects & FOUNDING_CONFIRM) {
		replica->asked_ms = clock_monotonic_ms() - REPLICA_ASK_MS;
		replica_wake(replica);
	}
	if (effects & (FOUNDING_COMPLETE | FOUNDING_ADOPTED)) {
		replica->founding_wanted = true;
		replica_wake(replica);
	}
	if ((effects & FOUNDING_REMOVED) && !replica->removed) {
		log_error("replica", "this node was removed from the cluster and should be stopped",
			  "reason=\"%s\"", reason);
		note_removed(replica, true);
	}
	if ((effects & FOUNDING_USE) && replica->removed)
		note_removed(replica, false);
}

static void on_judge(void *arg, const struct handshake *hello, struct handshake *welcome)
{
	struct replica *replica = arg;

	replica_look_at_configuration(replica);
	unsigned effects = founding_judge(&replica->founding, hello, welcome);

	replica->has_met_peer |= welcome->verdict == HANDSHAKE_ACCEPTED;
	if (effects & FOUNDING_RIVAL)
		replica_meet_rival(replica, hello);
	act_on(replica, effects, welcome->reason);
}

static bool on_welcomed(void *arg, uint64_t peer, const char *endpoint,
			const struct handshake *welcome, char problem[HANDSHAKE_REASON_BYTES])
{
	struct replica *replica = arg;

	replica_look_at_configuration(replica);
	if (peer == replica->options.node_id) {
		replica_meet_itself(replica, welcome, endpoint);
		return false;
	}
	if (welcome->purpose == HANDSHAKE_FORMING && members_reaching(&replica->members) != NULL) {
		founding_judge_new_member(&replica->founding, peer, welcome, problem);
		members_reached(&replica->members, peer, problem);
		replica_wake(replica);
		return false;
	}
	unsigned effects = founding_welcomed(&replica->founding, peer, welcome, problem);

	replica->has_met_peer |= welcome->verdict == HANDSHAKE_ACCEPTED;
	if (!founding_believes(&replica->founding, peer, endpoint))
		effects &= ~(unsigned)(FOUNDING_DATA_LOST | FOUNDING_REMOVED);
	act_on(replica, effects, problem);
	return (effects & FOUNDING_USE) != 0;
}

static void on_campaign(uv_timer_t *timer)
{
	struct replica *replica = timer->data;
	int after_ms = -1;

	if (replica->instance != NULL && !replica->instance->io.muted && replica->stop == STOP_NOT)
		after_ms = guard_campaign(replica->instance->guard);
	if (after_ms >= 0)
		uv_timer_start(timer, on_campaign, (uint64_t)after_ms, 0);
}

static void on_gone(void *arg, uint64_t peer)
{
	struct replica *replica = arg;
	int after_ms = -1;

	if (replica->instance != NULL && !replica->instance->io.muted)
		after_ms = guard_peer_gone(replica->instance->guard, peer);
	if (after_ms < 0)
		return;
	/* Nodes that have the records, and room for new ones, try first. */
	if (witness_runs(replica) || replica->disk.low)
		after_ms += (int)replica->options.election_timeout_ms;
	log_info("replica", "lost the connection to the leader", "leader=%" PRIu64, peer);
	uv_timer_start(&replica->campaign, on_campaign, (uint64_t)after_ms, 0);
}

static bool on_review(void *arg, const struct handshake *hello)
{
	const struct replica *replica = arg;

	return !founding_was_removed(&replica->founding, hello);
}

void replica_review_peers(struct replica *replica)
{
	replica_look_at_configuration(replica);
	transport_review(replica->transport, on_review, replica);
}

/*
 * Stay connected to all members, so that an election does not have to wait for connections, and tell them how
 * far this node is, so that operators see which one lags.
 */
void replica_keep_connected(struct replica *replica)
{
	const struct raft_configuration *configuration;
	/* The clock of the timer that leads here. */
	int64_t now = (int64_t)uv_now(replica->options.loop);

	if (replica->instance == NULL || replica->instance->io.muted ||
	    replica->stop >= STOP_CLOSING_RAFT || now - replica->kept_ms < REPLICA_KEEP_MS)
		return;
	replica->kept_ms = now;
	configuration = &replica->instance->raft.configuration;
	for (unsigned i = 0; i < configuration->n; i++) {
		const struct raft_server *server = &configuration->servers[i];

		if (server->id == replica->options.node_id)
			continue;
		transport_keep(replica->transport, server->id, server->address);
		transport_send_news(replica->transport, server->id,
				    store_head(replica->options.store));
	}
}

/* Ask a new member until it answers, or the change gives up. */
void replica_step_reach(struct replica *replica)
{
	const struct endpoint *endpoint = members_reaching(&replica->members);
	char text[ENDPOINT_TEXT_BYTES];

	if (endpoint == NULL || clock_monotonic_ms() - replica->asked_ms < REPLICA_ASK_MS)
		return;
	replica->asked_ms = clock_monotonic_ms();
	endpoint_format(endpoint, text);
	transport_ask(replica->transport, replica->members.id, text);
}

void replica_fill_transport_options(struct replica *replica, struct transport_options *options)
{
	options->arg = replica;
	options->hello = on_hello;
	options->judge = on_judge;
	options->welcomed = on_welcomed;
	options->gone = on_gone;
	options->receive = replica_on_receive;
	options->gathered = replica_on_sending;
}
