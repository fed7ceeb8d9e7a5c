/*
 * The members that this node counts (row MEMBERS). In Raft they are those of the newest change in its log,
 * from the moment when it is there until it is truncated, be it agreed upon or not. Two leaders at once are
 * impossible only because every node keeps to that. libraft 0.15 does not:
 *
 *   a change that a follower is sent       libraft uses it when its write has ended, and never if the node
 *                                          stands for election by then
 *   a change that is truncated             it goes back to the entry of the one before, and crashes when
 *                                          that one is compacted away
 *   a start                                it takes the newest change in the log for agreed upon, so that
 *                                          nothing is taken back when that one is truncated
 *   a snapshot that replaces the log       it goes on waiting for a change that the log had
 *
 * So the guard keeps a copy of the members as of the newest change in the log, and of the change before. It
 * puts them in force whenever libraft uses others: after each event, and after each write that has ended.
 * Before libraft sees a message that truncates a change, the guard goes back to the copy before. One step
 * is enough: a leader makes a change only when the one before is committed.
 *
 * A member may be a voter without knowing it yet. A leader counts a new voter as soon as the change is in the
 * leader's log. If that leader ends before the change has reached the new voter, the nodes that have the change
 * may need its vote. libraft 0.15 gives none then, and no node leads until the old leader returns. In Raft the
 * configuration of the candidate alone says who may vote, and libraft, too, does not count a vote of a node that is
 * no voter there. So a standby or spare answers as a voter does. A node that is no member by its own log does
 * not answer like that: it may have lost that log.
 *
 * A voter may lose its vote and stay a member. If it got that change before the other nodes, and the leader then
 * ended for good, its log would be the longest. By that log it may not stand for election, and it would give no other
 * node its vote, which the rest of four needs when another one is gone. So a leader sends this member nothing
 * until the change is agreed upon, as libraft does with a node that is removed.
 */
#include "raft/format/configuration.h"
#include "raft/guard/guard_inside.h"

#include <errno.h>

static void copy_configuration(const struct raft_configuration *from, struct raft_configuration *to)
{
	raft_configuration_init(to);
	for (unsigned i = 0; i < from->n; i++) {
		const struct raft_server *server = &from->servers[i];
		int status = raft_configuration_add(to, server->id, server->address, server->role);

		ASSERT(status == 0);
	}
}

/* Takes over the members as of the newest change in the log. The older of the two copies is freed. */
static void remember(struct guard *guard, struct raft_configuration configuration, raft_index index)
{
	ASSERT(index >= guard->configuration_index[0]);
	raft_configuration_close(&guard->configuration[1]);
	guard->configuration[1] = guard->configuration[0];
	guard->configuration_index[1] = guard->configuration_index[0];
	guard->configuration[0] = configuration;
	guard->configuration_index[0] = index;
}

/* The newest change is not in the log any more. */
static void forget_newest(struct guard *guard)
{
	raft_configuration_close(&guard->configuration[0]);
	guard->configuration[0] = guard->configuration[1];
	guard->configuration_index[0] = guard->configuration_index[1];
	raft_configuration_init(&guard->configuration[1]);
	guard->configuration_index[1] = 0;
}

int guard_members_logged(struct guard *guard, raft_index start, const struct raft_entry entries[],
			 size_t count, struct error *error)
{
	struct raft_configuration configuration;

	for (size_t i = 0; guard_has(guard, GUARD_MEMBERS) && i < count; i++) {
		raft_index index = start + i;

		/* A snapshot may be newer than changes that the log still has. */
		if (entries[i].type != RAFT_CHANGE || index < guard->configuration_index[0])
			continue;
		if (configuration_load(span_of(entries[i].buf.base, entries[i].buf.len),
				       &configuration, error) < 0) {
			error_prefix(error,
				     "invalid membership entry at index %llu of the raft log",
				     index);
			return -EBADMSG;
		}
		/* A copy of the same change is there already. The log counts, because all nodes agree upon it. */
		if (index == guard->configuration_index[0])
			forget_newest(guard);
		remember(guard, configuration, index);
	}
	return 0;
}

void guard_members_restored(struct guard *guard, const struct raft_snapshot *snapshot)
{
	struct raft_configuration configuration;

	forget_newest(guard);
	forget_newest(guard);
	copy_configuration(&snapshot->configuration, &configuration);
	remember(guard, configuration, snapshot->configuration_index);
}

void guard_members_keep(struct guard *guard)
{
	struct raft *raft = guard->raft;
	raft_index newest = guard->configuration_index[0];
	raft_index used = raft->configuration_uncommitted_index != 0
				  ? raft->configuration_uncommitted_index
				  : raft->configuration_index;

	if (!guard_has(guard, GUARD_MEMBERS) || newest == 0)
		return;
	if (used != newest) {
		raft_configuration_close(&raft->configuration);
		copy_configuration(&guard->configuration[0], &raft->configuration);
	}
	if (newest <= raft->last_applied) {
		raft->configuration_uncommitted_index = 0;
		raft->configuration_index = newest;
		return;
	}
	raft->configuration_uncommitted_index = newest;
	if (raft->configuration_index >= newest)
		raft->configuration_index = guard->configuration_index[1];
}

void guard_members_take_back(struct guard *guard, raft_index truncated)
{
	struct error error;

	if (!guard_has(guard, GUARD_MEMBERS) || guard->configuration_index[0] < truncated)
		return;
	forget_newest(guard);
	if (guard->configuration_index[0] == 0 || guard->configuration_index[0] >= truncated) {
		error_set(&error, -1,
			  "cannot truncate the raft log at index %llu: the cluster membership "
			  "before that index is no longer known",
			  truncated);
		guard_fail(guard, &error);
		return;
	}
	guard_members_keep(guard);
}

static bool votes(const struct raft_configuration *configuration, raft_id id)
{
	for (unsigned i = 0; i < configuration->n; i++)
		if (configuration->servers[i].id == id)
			return configuration->servers[i].role == RAFT_VOTER;
	return false;
}

bool guard_members_loses_vote(const struct guard *guard, raft_id id)
{
	return guard_has(guard, GUARD_MEMBERS) &&
	       guard->configuration_index[0] > guard->raft->commit_index &&
	       votes(&guard->configuration[1], id) && !votes(&guard->configuration[0], id);
}

struct raft_server *guard_members_non_voter(struct guard *guard)
{
	struct raft_configuration *configuration = &guard->raft->configuration;

	for (unsigned i = 0; i < configuration->n; i++)
		if (configuration->servers[i].id == guard->raft->id)
			return configuration->servers[i].role == RAFT_VOTER
				       ? NULL
				       : &configuration->servers[i];
	return NULL;
}

void guard_members_close(struct guard *guard)
{
	for (int i = 0; i < 2; i++)
		raft_configuration_close(&guard->configuration[i]);
}
