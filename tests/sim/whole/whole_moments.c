/*
 * Aims faults at moments that are too short or too rare for a fault at a random time to hit. Each moment rests for a while
 * afterward, so that the cluster still makes progress.
 */
#include "raft/log/wal_files.h"
#include "raft/log/wal_format.h"
#include "raft/replica.h"
#include "tests/sim/whole/whole.h"

#define FIRST_REST_MS 3000
#define TORN_BYTES    1024 /* a write of this size has several sectors */

static const struct aim {
	enum whole_fault planned; /* the moment is used only if the seed has planned this kind */
	enum whole_fault fault;
	uint64_t shortest_ms, longest_ms; /* of the fault */
	uint64_t rest_ms;                 /* at most, after each strike */
} aims[WHOLE_MOMENT_COUNT] = {
	[WHOLE_MOMENT_WRITING] = {WHOLE_FAULT_POWER, WHOLE_FAULT_POWER, 20, 200, 6000},
	[WHOLE_MOMENT_RESPONDING] = {WHOLE_FAULT_KILL, WHOLE_FAULT_KILL, 20, 200, 10000},
	[WHOLE_MOMENT_SCRUBBING] = {WHOLE_FAULT_POWER, WHOLE_FAULT_POWER, 20, 200, 10000},
	/* The node has time to scrub before its Raft log arrives. */
	[WHOLE_MOMENT_CAUGHT_UP] = {WHOLE_FAULT_BEHIND, WHOLE_FAULT_PARTITION, 2000, 6000, 15000},
	/* The node then applies the change together with later events. */
	[WHOLE_MOMENT_REVOKING] = {WHOLE_FAULT_PAUSE, WHOLE_FAULT_PAUSE, 50, 250, 500},
};

static struct state {
	uint64_t rests_until;
	struct whole_node *node; /* NULL: no strike is pending */
} states[WHOLE_MOMENT_COUNT];

static void strike(void *arg)
{
	struct state *state = arg;
	const struct aim *aim = &aims[state - states];

	nemesis_strike_node(aim->fault, state->node,
			    os_between(aim->shortest_ms, aim->longest_ms) * OS_MS);
	state->node = NULL;
	state->rests_until = os.now + os_between(0, aim->rest_ms) * OS_MS;
}

void whole_moment(enum whole_moment moment, unsigned node)
{
	struct state *state = &states[moment];

	if (state->rests_until == 0)
		state->rests_until = os_between(1, FIRST_REST_MS) * OS_MS;
	if (!whole.under_faults || whole.outcome->planned[aims[moment].planned] == 0 ||
	    state->node != NULL || os.now < state->rests_until)
		return;
	state->node = &whole.nodes[node - 1];
	/* A power cut waits until the write has reached the disk's queue. */
	os_at(os.now + (aims[moment].fault == WHOLE_FAULT_POWER ? os.profile.disk_low_ns / 2 : 0),
	      strike, state);
	os_yield();
}

WHOLE_WRAP(wal_batch_seal);

struct span wrap_wal_batch_seal(struct wal_batch *batch, uint64_t segment, uint64_t previous,
				uint64_t key, uint64_t *checksum)
{
	if (batch->size >= TORN_BYTES)
		whole_moment(WHOLE_MOMENT_WRITING, os_current()->number);
	return real_wal_batch_seal(batch, segment, previous, key, checksum);
}

WHOLE_WRAP(wal_files_renew);

int wrap_wal_files_renew(struct wal_files *files, struct error *error)
{
	if (files->spare_count > 0)
		whole_moment(WHOLE_MOMENT_SCRUBBING, os_current()->number);
	return real_wal_files_renew(files, error);
}

WHOLE_WRAP(replica_resume);

void wrap_replica_resume(struct replica *replica)
{
	whole_moment(WHOLE_MOMENT_CAUGHT_UP, os_current()->number);
	real_replica_resume(replica);
}
