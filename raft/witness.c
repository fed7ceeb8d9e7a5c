/*
 * A node that pulls runs no raft, and does not vote. But the nodes that have the missing records may be waiting
 * for this very vote, perhaps because a third node is gone for good. Then the cluster would stand still for ever.
 * So a node whose pull gets nothing for WITNESS_AFTER_MS becomes a witness:
 *
 *   PULLING, raft closed ──── nothing came for a while ────► PULLING, witness: raft runs
 *            ▲                                                   │ votes, stores entries, leads if it must
 *            └── records come, or the store is complete ◄────────┘ applies nothing, takes no snapshot
 *
 * A witness that leads takes no appends, so it should lead only if no other node can. libraft draws an election timeout
 * between one and two times the one that is set. That of a witness is set twice as long, so it begins where those of the
 * other nodes end: the nodes that have the records try first, and fail only if the log of the witness is longer.
 *
 * As a leader the witness proposes its term marker, so that earlier entries are committed. Once the followers
 * have its log, it hands over to one of them, which may have the records.
 *
 * A witness applies nothing: the committed commands come again from the log once the store is complete. Its log
 * cannot be shortened meanwhile, so it refuses entries beyond a bound. Entries from before the term of a new leader are
 * still taken, because without them that leader could never commit anything.
 *
 * Loop thread, but for witness_end_wait.
 */
#include "raft/replica_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#define END_WAIT_NS (UINT64_C(5000) * 1000 * 1000)

void witness_init(struct witness *witness)
{
	*witness = (struct witness){0};
	int status = uv_mutex_init(&witness->lock);

	ASSERT(status == 0);
	status = uv_cond_init(&witness->ended);
	ASSERT(status == 0);
}

void witness_close(struct witness *witness)
{
	ASSERT(!witness->runs);
	uv_cond_destroy(&witness->ended);
	uv_mutex_destroy(&witness->lock);
}

static void note_progress(struct replica *replica)
{
	replica->witness.head = store_head(replica->options.store);
	replica->witness.since_ms = clock_monotonic_ms();
}

void witness_pull_begins(struct replica *replica)
{
	struct witness *witness = &replica->witness;

	uv_mutex_lock(&witness->lock);
	witness->forbidden = false;
	uv_mutex_unlock(&witness->lock);
	witness->after_ms = WITNESS_AFTER_MS;
	note_progress(replica);
}

/* False: the pull is about to end, so raft stays closed. */
static bool try_begin(struct witness *witness)
{
	uv_mutex_lock(&witness->lock);
	bool allowed = !witness->forbidden;

	witness->runs = allowed;
	uv_mutex_unlock(&witness->lock);
	return allowed;
}

static void set_over(struct witness *witness)
{
	uv_mutex_lock(&witness->lock);
	witness->runs = false;
	uv_cond_broadcast(&witness->ended);
	uv_mutex_unlock(&witness->lock);
}

static bool is_unwanted(struct replica *replica)
{
	struct witness *witness = &replica->witness;

	uv_mutex_lock(&witness->lock);
	bool forbidden = witness->forbidden;

	uv_mutex_unlock(&witness->lock);
	return forbidden || replica->resume_wanted ||
	       store_head(replica->options.store) != witness->head;
}

static void on_closed(void *arg)
{
	struct replica *replica = arg;

	set_over(&replica->witness);
	replica->raft_closed = true;
	note_progress(replica);
	/* If records come in long intervals, it is not worth to open the log between any two of them. */
	if (replica->witness.after_ms < WITNESS_AFTER_MAX_MS)
		replica->witness.after_ms *= 2;
	replica_wake(replica);
}

static void end(struct replica *replica)
{
	struct instance *instance = replica->instance;
	struct replica_status status;

	log_info("replica",
		 "leaving witness mode and resuming catch-up: the missing records are now "
		 "available from a peer",
		 "head=%" PRIu64, store_head(replica->options.store));
	replica_get_status(replica, &status);
	replica->last = status;
	replica->raft_closed = false;
	replica->instance = NULL;
	replica_look_at_configuration(replica);
	instance_close(instance, on_closed, replica);
}

static void begin(struct replica *replica)
{
	struct error error;

	if (!try_begin(&replica->witness))
		return;
	replica->witness.log_bytes = 0;
	log_warn("replica",
		 "entering witness mode: the records that this node is missing are unavailable or "
		 "slow to arrive, or its disk is full; the node will vote but will not apply log "
		 "entries until it has the records",
		 "index=%" PRIu64 " position=%" PRIu64, replica->manifest.applied_index,
		 replica->manifest.position);
	if (replica_open_instance(replica, false, &error) == 0)
		return;
	if (replica->instance == NULL)
		set_over(&replica->witness);
	replica_fail(replica, &error);
}

bool witness_runs(const struct replica *replica)
{
	return replica->state == REPLICA_PULLING && replica->instance != NULL;
}

static void on_handed_over(void *arg, int status, const struct error *error)
{
	(void)arg;
	if (status < 0) /* the witness tries again later */
		log_info("replica",
			 "cannot transfer leadership; this node remains the leader but rejects "
			 "writes until it has caught up",
			 "reason=\"%s\"", error->message);
}

static void hand_over(struct replica *replica)
{
	struct instance *instance = replica->instance;
	int64_t now = clock_monotonic_ms(), *since_ms = &replica->witness.leads_since_ms;

	if (!instance_is_leader(instance) ||
	    instance->raft.commit_index < raft_last_index(&instance->raft))
		*since_ms = now;
	if (now - *since_ms < (int64_t)replica->options.election_timeout_ms ||
	    replica->members.kind != MEMBERS_NONE || !members_has_other_voter(instance))
		return;
	*since_ms = now;
	members_transfer(&replica->members, instance, 0, on_handed_over, replica);
}

void witness_step(struct replica *replica)
{
	struct witness *witness = &replica->witness;

	ASSERT(replica->state == REPLICA_PULLING);
	if (replica->instance != NULL) {
		if (is_unwanted(replica))
			end(replica);
		else
			hand_over(replica);
		return;
	}
	if (!replica->raft_closed || replica->pull_wanted || replica->resume_wanted)
		return;
	if (store_head(replica->options.store) != witness->head)
		note_progress(replica);
	if (clock_monotonic_ms() - witness->since_ms >= witness->after_ms)
		begin(replica);
}

bool witness_accepts_entries(struct replica *replica)
{
	struct instance *instance = replica->instance;
	struct witness *witness = &replica->witness;
	struct raft *raft = &instance->raft;
	uint64_t bytes = guard_log_bytes(instance->guard);

	if (raft_last_index(raft) - raft->log.offset >= LIMIT_LOG_ENTRIES)
		return false;
	if (instance_last_term(instance) != raft->current_term)
		return true;
	if (witness->log_bytes == 0)
		witness->log_bytes = bytes;
	return bytes < witness->log_bytes + 2 * replica->options.log_retained_bytes;
}

void witness_restored(struct replica *replica, const struct manifest *manifest)
{
	/* A later snapshot may have an earlier manifest. */
	if (manifest->applied_index > replica->manifest.applied_index)
		replica->manifest = *manifest;
}

void witness_raft_closed(struct replica *replica)
{
	set_over(&replica->witness);
}

int witness_end_wait(struct replica *replica, struct error *error)
{
	struct witness *witness = &replica->witness;
	int status = 0;

	uv_mutex_lock(&witness->lock);
	witness->forbidden = true;
	while (witness->runs && status == 0) {
		uv_async_send(&replica->wake);
		status = uv_cond_timedwait(&witness->ended, &witness->lock, END_WAIT_NS);
	}
	uv_mutex_unlock(&witness->lock);
	if (status != 0)
		return error_set(error, -ETIMEDOUT,
				 "cannot leave witness mode: the raft instance did not shut down "
				 "within 5 seconds");
	return 0;
}

int replica_note_pulled(struct replica *replica, uint64_t index, struct error *error)
{
	char path[REPLICA_PATH_BYTES + sizeof "/hardstate"];
	int status = witness_end_wait(replica, error); /* a witness has the file open */

	if (status < 0)
		return status;
	snprintf(path, sizeof path, "%s/hardstate", replica->data_dir);
	return hardstate_note_pulled(path, index, error);
}
