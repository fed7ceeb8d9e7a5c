#include "raft/members/members.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/random.h"
#include "raft/format/configuration.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

static int role_in_raft(enum member_role role)
{
	switch (role) {
	case MEMBER_VOTER:
		return RAFT_VOTER;
	case MEMBER_STANDBY:
		return RAFT_STANDBY;
	default:
		ASSERT(role == MEMBER_SPARE);
		return RAFT_SPARE;
	}
}

static enum member_role role_from_raft(int role)
{
	return role == RAFT_VOTER     ? MEMBER_VOTER
	       : role == RAFT_STANDBY ? MEMBER_STANDBY
				      : MEMBER_SPARE;
}

static const struct raft_server *server_of(const struct instance *instance, uint64_t id)
{
	return configuration_find(&instance->raft.configuration, id);
}

bool members_has_other_voter(const struct instance *instance)
{
	const struct raft_configuration *configuration = &instance->raft.configuration;

	for (unsigned i = 0; i < configuration->n; i++)
		if (configuration->servers[i].role == RAFT_VOTER &&
		    configuration->servers[i].id != instance->raft.id)
			return true;
	return false;
}

bool members_hold(const struct members *members)
{
	return members->kind != MEMBERS_NONE &&
	       (members->phase == PHASE_SETTLE || members->phase == PHASE_TAKING_OVER);
}

/* ---- the phases ---- */

static void over(struct members *members, int status)
{
	ASSERT(members->kind != MEMBERS_NONE);
	members->status = status;
	members->phase = PHASE_OVER;
}

static void enter(struct members *members, enum members_phase phase, uint32_t limit_ms)
{
	members->phase = phase;
	members->deadline_ms = clock_monotonic_ms() + limit_ms;
}

static void settle(struct members *members)
{
	enter(members, PHASE_SETTLE, MEMBERS_SETTLE_MS);
}

static bool begin(struct members *members, struct instance *instance, enum members_kind kind,
		  uint64_t id, member_done done, void *arg)
{
	struct members begun = {.kind = kind, .id = id, .done = done, .arg = arg};

	ASSERT(members->kind == MEMBERS_NONE);
	*members = begun;
	members->error.message[0] = '\0';
	settle(members);
	if (!instance_is_leader(instance)) {
		over(members, error_set(&members->error, -EPERM, "this node is not the leader"));
		return false;
	}
	members->term = instance->raft.current_term;
	return true;
}

static void on_confirmed(struct raft_barrier *barrier, int status)
{
	struct members *members = barrier->data;

	members->confirmed |= status == 0 && members->phase == PHASE_CONFIRM;
	memory_free(barrier);
}

/*
 * Nothing has to change. But the members in use are those of the newest change in the log, and that may not be
 * committed yet. So the answer waits until an entry behind it is. Loss of the lead ends the wait.
 */
static void confirm(struct members *members, struct instance *instance, int status)
{
	struct raft_barrier *barrier = memory_zeroed(1, sizeof *barrier);

	members->status = status;
	members->phase = PHASE_CONFIRM;
	barrier->data = members;
	if (raft_barrier(&instance->raft, barrier, on_confirmed) == 0)
		return;
	memory_free(barrier);
	over(members, error_set(&members->error, -EBUSY, "%s", raft_errmsg(&instance->raft)));
}

/* The change of this phase is committed: go on with the next step, if there is one. */
static void after_change(struct members *members, struct instance *instance)
{
	const struct raft_server *server = server_of(instance, members->id);

	log_info("members", "membership changed", "member=%" PRIu64 " members=%u", members->id,
		 instance->raft.configuration.n);
	if (server == NULL || server->role == role_in_raft(members->role))
		over(members, 0);
	else if (members->role == MEMBER_VOTER && server->role == RAFT_STANDBY)
		enter(members, PHASE_CATCH_UP, MEMBERS_CATCH_UP_MS);
	else
		settle(members);
}

static void on_changed(struct raft_change *change, int status)
{
	struct members *members = change->data;

	if (members->kind == MEMBERS_NONE || members->phase != PHASE_IN_LOG)
		return;
	if (status == 0)
		members->status =
			1; /* it is committed; members_step goes on, because this is a callback of libraft */
	else
		over(members, error_set(&members->error, -EINPROGRESS,
					"leadership was lost during the membership change; the "
					"outcome is unknown, and the change may still happen (%s)",
					raft_strerror(status)));
}

static void refused_by_raft(struct members *members, struct instance *instance, int status)
{
	ASSERT(status != RAFT_NOTLEADER);
	over(members, error_set(&members->error, -EBUSY, "%s", raft_errmsg(&instance->raft)));
}

/*
 * The role that the next step gives. A spare becomes a standby before it becomes a voter, so that it has the
 * data.
 */
static int next_role(const struct members *members, const struct raft_server *server)
{
	if (members->role == MEMBER_VOTER && server->role == RAFT_SPARE)
		return RAFT_STANDBY;
	return role_in_raft(members->role);
}

/*
 * libraft 0.15 can change the role of a member, but not its address. So the new address is put into the
 * members that libraft is about to write, together with another role, and libraft is asked for the role that
 * the member has. For a role that votes libraft demands the whole log. The member has that role already, so
 * its progress is raised for the time of the call.
 */
static int change_address(struct members *members, struct instance *instance)
{
	struct raft *raft = &instance->raft;
	unsigned place = (unsigned)(server_of(instance, members->id) - raft->configuration.servers);
	struct raft_server *server = &raft->configuration.servers[place];
	struct raft_progress *progress = &raft->leader_state.progress[place];
	raft_index match = progress->match_index;
	char *before = server->address, *address = raft_malloc(ENDPOINT_TEXT_BYTES);
	int role = server->role;

	ASSERT(address != NULL);
	endpoint_format(&members->endpoint, address);
	server->address = address;
	server->role = role == RAFT_SPARE ? RAFT_STANDBY : RAFT_SPARE;
	progress->match_index = raft_last_index(raft);
	int status = raft_assign(raft, &instance->change, members->id, role, on_changed);

	ASSERT(server == &raft->configuration.servers[place]);
	raft->leader_state.progress[place].match_index = match;
	server->role = role;
	if (status != 0)
		server->address = before;
	raft_free(status != 0 ? address : before);
	return status;
}

static void change_in_log(struct members *members, struct instance *instance)
{
	struct raft *raft = &instance->raft;
	const struct raft_server *server = server_of(instance, members->id);
	char text[ENDPOINT_TEXT_BYTES];
	int status;

	members->status = 0;
	members->phase = PHASE_IN_LOG;
	instance->change.data = members;
	if (members->kind == MEMBERS_REMOVE) {
		status = raft_remove(raft, &instance->change, members->id, on_changed);
	} else if (members->kind == MEMBERS_MOVE) {
		status = change_address(members, instance);
	} else if (server == NULL) {
		endpoint_format(&members->endpoint, text);
		status = raft_add(raft, &instance->change, members->id, text, on_changed);
	} else {
		status = raft_assign(raft, &instance->change, members->id,
				     next_role(members, server), on_changed);
	}
	if (status != 0)
		refused_by_raft(members, instance, status);
	else
		members->proposed = true;
}

static void on_transferred(struct raft_transfer *transfer)
{
	struct members *members = transfer->data;

	if (members->kind != MEMBERS_NONE && members->phase == PHASE_TAKING_OVER)
		members->status = 1; /* members_step looks at what came of it */
}

static void hand_over(struct members *members, struct instance *instance)
{
	members->status = 0;
	members->hand_overs++;
	enter(members, PHASE_TAKING_OVER, MEMBERS_SETTLE_MS);
	instance->transfer.data = members;
	int status =
		raft_transfer(&instance->raft, &instance->transfer, members->id, on_transferred);

	if (status == RAFT_NOCONNECTION)
		over(members, error_set(&members->error, -EBUSY,
					"cannot transfer leadership: there is no connection to "
					"node %llu; check that it is running, and retry",
					(unsigned long long)members->id));
	else if (status != 0)
		refused_by_raft(members, instance, status);
	else if (!members->removing_self)
		members->proposed = true;
}

/* ms since the last message of a member; -1: none has come since this node was started. */
static int64_t contact_of(const struct instance *instance, uint64_t id)
{
	const struct transport *transport = instance->io.options.transport;

	return transport != NULL ? transport_last_contact_ms(transport, id) : 0;
}

static bool is_heard(const struct instance *instance, uint64_t id)
{
	int64_t contact_ms = contact_of(instance, id);

	return contact_ms >= 0 &&
	       contact_ms <= MEMBERS_SILENT_ELECTIONS * (int64_t)instance->raft.election_timeout;
}

/* A transfer that names no successor goes to the voter that has most of the log, of those that are heard. */
static uint64_t furthest_voter(const struct instance *instance)
{
	const struct raft_configuration *configuration = &instance->raft.configuration;
	uint64_t best = 0, best_match = 0;
	bool best_is_heard = false;

	for (unsigned i = 0; i < configuration->n; i++) {
		const struct raft_server *server = &configuration->servers[i];
		const struct raft_progress *progress = instance_progress(instance, server->id);

		if (server->role != RAFT_VOTER || server->id == instance->raft.id ||
		    progress == NULL)
			continue;
		bool heard = is_heard(instance, server->id);

		if (best != 0 &&
		    (heard == best_is_heard ? progress->match_index <= best_match : best_is_heard))
			continue;
		best = server->id;
		best_match = progress->match_index;
		best_is_heard = heard;
	}
	return best;
}

/*
 * A successor that is frozen or cut off would let the cluster wait, with intake held. Another one is taken where none was
 * named. A member may be there and not have connected yet, when this node has just begun to lead: so one that was
 * never heard has a moment to say something.
 */
static bool has_successor(struct members *members, const struct instance *instance)
{
	int64_t left_ms = members->deadline_ms - clock_monotonic_ms();
	char since[32] = "";

	if (members->any_successor || members->removing_self)
		members->id = furthest_voter(instance);
	int64_t contact_ms = contact_of(instance, members->id);

	if (is_heard(instance, members->id) ||
	    (contact_ms < 0 && left_ms > MEMBERS_SETTLE_MS - MEMBERS_GREET_MS))
		return true;
	if (contact_ms >= 0)
		snprintf(since, sizeof since, " for %.1f s", (double)contact_ms / 1000);
	over(members, error_set(&members->error, -EINVAL,
				"cannot transfer leadership: node %" PRIu64
				" has not responded%s; the leader is unchanged",
				members->id, since));
	return false;
}

/* A new voter, or a successor, must have the whole log at the moment of the change. */
static bool needs_whole_log(const struct members *members, const struct instance *instance)
{
	const struct raft_server *server = server_of(instance, members->id);

	return members->kind == MEMBERS_TRANSFER ||
	       (members->kind != MEMBERS_REMOVE && members->role == MEMBER_VOTER &&
		server != NULL && server->role == RAFT_STANDBY);
}

static bool has_whole_log(const struct members *members, struct instance *instance)
{
	const struct raft_progress *progress = instance_progress(instance, members->id);

	return progress != NULL && progress->match_index == raft_last_index(&instance->raft);
}

static void step_settle(struct members *members, struct instance *instance, bool idle)
{
	if (members->kind == MEMBERS_TRANSFER && !has_successor(members, instance))
		return;
	bool whole = !needs_whole_log(members, instance) || has_whole_log(members, instance);

	if (idle && whole && guard_is_quiet(instance->guard)) {
		if (members->kind == MEMBERS_TRANSFER)
			hand_over(members, instance);
		else
			change_in_log(members, instance);
	} else if (clock_monotonic_ms() >= members->deadline_ms) {
		over(members, error_set(&members->error, -ETIMEDOUT,
					whole ? "the operation timed out: the pending log entries "
						"were not committed within %d ms; try again"
					      : "the member did not receive the complete log "
						"within %d ms; try again",
					MEMBERS_SETTLE_MS));
	}
}

/* A member that does not run would be counted by the cluster, and never vote. So it has to answer first. */
static void step_reach(struct members *members)
{
	if (clock_monotonic_ms() >= members->deadline_ms)
		over(members, error_set(&members->error, -EHOSTUNREACH,
					"no node responds at the peer address %s, so the "
					"membership is unchanged; start node %" PRIu64
					" at that address, then try to %s it again",
					members->endpoint.peer, members->id,
					members->kind == MEMBERS_MOVE ? "move" : "add"));
}

bool members_goes_on(const struct members *members)
{
	return members->kind != MEMBERS_NONE && members->phase != PHASE_OVER;
}

void members_refuse(struct members *members, int status, const struct error *error)
{
	members->error = *error;
	over(members, status);
}

const struct endpoint *members_reaching(const struct members *members)
{
	return members->kind != MEMBERS_NONE && members->phase == PHASE_REACH ? &members->endpoint
									      : NULL;
}

void members_reached(struct members *members, uint64_t id, const char *problem)
{
	if (members_reaching(members) == NULL || id != members->id)
		return;
	if (problem[0] == '\0')
		settle(members);
	else
		over(members,
		     error_set(&members->error, -EHOSTUNREACH,
			       "peer %s cannot be %s: %s; nothing was changed",
			       members->endpoint.peer,
			       members->kind == MEMBERS_MOVE ? "used as the new address" : "added",
			       problem));
}

/*
 * Returns whether the member has stored the records that the leader had a moment ago. Its log index does not show that: a
 * witness has the log without the records, and a few large entries can take minutes on a slow link.
 */
static bool has_recent_records(struct members *members, const struct instance *instance,
			       uint64_t head)
{
	const struct transport *transport = instance->io.options.transport;
	int64_t now = clock_monotonic_ms();
	uint64_t reached = 0;

	if (now >= members->recent_until_ms) {
		members->recent_head = head;
		members->recent_until_ms = now + MEMBERS_LAG_MS;
	}
	if (transport != NULL)
		(void)transport_news_of(transport, members->id, &reached);
	return reached >= members->recent_head;
}

static void step_catch_up(struct members *members, struct instance *instance, uint64_t head)
{
	const struct raft_progress *progress = instance_progress(instance, members->id);
	uint64_t last = raft_last_index(&instance->raft);

	if (progress == NULL)
		over(members,
		     error_set(&members->error, -ENOENT,
			       "cannot complete the membership change: the member was removed"));
	else if (has_recent_records(members, instance, head) &&
		 progress->match_index + MEMBERS_CATCH_UP_ENTRIES >= last &&
		 progress->match_index > 0)
		settle(members);
	else if (clock_monotonic_ms() >= members->deadline_ms)
		over(members, error_set(&members->error, -ETIMEDOUT,
					"node %" PRIu64 " is now a standby and still catching up; "
					"promote it to voter when it has caught up",
					members->id));
}

/*
 * A new voter may still lack connections to the nodes whose votes it needs. It has them when it is asked
 * again.
 */
static void not_taken_over(struct members *members)
{
	members->proposed = false;
	if (members->hand_overs < MEMBERS_HAND_OVERS_MAX)
		settle(members);
	else
		over(members, error_set(&members->error, -ETIMEDOUT,
					"leadership transfer failed: node %" PRIu64
					" did not take over leadership",
					members->id));
}

static void step_taking_over(struct members *members, struct instance *instance)
{
	raft_id leader = 0;
	const char *address;

	raft_leader(&instance->raft, &leader, &address);
	if (leader != 0 && leader != instance->raft.id) {
		if (members->removing_self || (leader != members->id && !members->any_successor))
			over(members,
			     error_set(&members->error, -EAGAIN,
				       "node %llu is now the leader; send the request to that node",
				       leader));
		else
			over(members, 0);
	} else if (members->status == 1 && instance_is_leader(instance)) {
		not_taken_over(members);
	} else if (clock_monotonic_ms() >= members->deadline_ms) {
		over(members, error_set(&members->error, -ETIMEDOUT,
					"leadership transfer timed out: node %" PRIu64
					" did not take over leadership",
					members->id));
	}
}

static void step_leader(struct members *members, struct instance *instance, bool idle,
			uint64_t head)
{
	switch (members->phase) {
	case PHASE_REACH:
		step_reach(members);
		break;
	case PHASE_SETTLE:
		step_settle(members, instance, idle);
		break;
	case PHASE_CATCH_UP:
		step_catch_up(members, instance, head);
		break;
	case PHASE_IN_LOG:
		if (members->status == 1)
			after_change(members, instance);
		break;
	case PHASE_CONFIRM:
		if (members->confirmed)
			over(members, members->status);
		break;
	default:
		break;
	}
}

static void tell_if_over(struct members *members)
{
	struct members told = *members;

	if (members->phase != PHASE_OVER)
		return;
	/* The struct is free before the callback, because the next change may begin in it. */
	members->kind = MEMBERS_NONE;
	told.done(told.arg, told.status, &told.error);
}

/* Once something was proposed, this node cannot tell whether it will still happen. */
static void leadership_lost(struct members *members)
{
	if (members->proposed)
		over(members, error_set(&members->error, -EINPROGRESS,
					"leadership was lost during the operation; the outcome is "
					"unknown, and all or part of the change may still happen"));
	else
		over(members, error_set(&members->error, -EAGAIN,
					"leadership was lost before the operation made any change; "
					"retry on the new leader"));
}

static void members_check(const struct members *members)
{
	ASSERT(members->kind > MEMBERS_NONE && members->kind <= MEMBERS_TRANSFER);
	ASSERT(members->phase <= PHASE_OVER && members->done != NULL);
	ASSERT(members->phase != PHASE_TAKING_OVER || members->kind == MEMBERS_TRANSFER);
	ASSERT(members->phase != PHASE_IN_LOG || members->kind != MEMBERS_TRANSFER);
	ASSERT(members->hand_overs <= MEMBERS_HAND_OVERS_MAX);
}

void members_step(struct members *members, struct instance *instance, bool idle, uint64_t head)
{
	if (members->kind == MEMBERS_NONE)
		return;
	members_check(members);
	bool leads = instance_is_leader(instance) && instance->raft.current_term == members->term;

	if (instance != NULL && members->phase == PHASE_TAKING_OVER)
		step_taking_over(members, instance);
	else if (leads)
		step_leader(members, instance, idle, head);
	else if (members->phase != PHASE_OVER)
		leadership_lost(members);
	tell_if_over(members);
}

/* ---- the requests ---- */

/* Whether the peer address of the request is that of another member. */
static int find_address(struct members *members, const struct instance *instance)
{
	const struct raft_configuration *configuration = &instance->raft.configuration;
	struct endpoint endpoint;
	struct error ignored;

	for (unsigned i = 0; i < configuration->n; i++)
		if (configuration->servers[i].id != members->id &&
		    endpoint_parse(configuration->servers[i].address, &endpoint, &ignored) == 0 &&
		    strcmp(endpoint.peer, members->endpoint.peer) == 0)
			return error_set(&members->error, -EEXIST,
					 "address conflict: %s is already the address of node %llu",
					 endpoint.peer, configuration->servers[i].id);
	return 0;
}

void members_add(struct members *members, struct instance *instance, uint64_t id, const char *peer,
		 const char *client, enum member_role role, member_done done, void *arg)
{
	struct error *error = &members->error;
	int status = 0;

	if (!begin(members, instance, MEMBERS_ADD, id, done, arg))
		return;
	members->role = role;
	if (id == 0)
		status = error_set(error, -EINVAL, "0 is not a valid node ID");
	else if (server_of(instance, id) != NULL)
		status = error_set(error, -EEXIST,
				   "cannot add the node: node %" PRIu64 " is a member already", id);
	else if (instance->raft.configuration.n >= LIMIT_MEMBERS)
		status = error_set(error, -EINVAL,
				   "cannot add the node: a cluster can have at most %u members",
				   LIMIT_MEMBERS);
	else
		status = endpoint_set(&members->endpoint, peer, client, random_u64() | 1, error);
	if (status == 0)
		status = find_address(members, instance);
	if (status == -EEXIST)
		confirm(members, instance, status);
	else if (status < 0)
		over(members, status);
	else
		enter(members, PHASE_REACH, MEMBERS_REACH_MS);
}

void members_move(struct members *members, struct instance *instance, uint64_t id, const char *peer,
		  const char *client, member_done done, void *arg)
{
	struct error *error = &members->error;
	struct endpoint known;

	if (!begin(members, instance, MEMBERS_MOVE, id, done, arg))
		return;
	const struct raft_server *server = server_of(instance, id);

	if (server == NULL) {
		over(members, error_set(error, -ENOENT,
					"node %" PRIu64 " is not a member of the cluster", id));
		return;
	}
	members->role = role_from_raft(server->role);
	int status = endpoint_parse(server->address, &known, error);

	if (status == 0) /* the nonce stays, because it is the same node */
		status = endpoint_set(&members->endpoint, peer, client, known.nonce, error);
	if (status == 0)
		status = find_address(members, instance);
	if (status < 0 || (strcmp(known.peer, members->endpoint.peer) == 0 &&
			   strcmp(known.client, members->endpoint.client) == 0))
		over(members, status);
	else if (id != instance->raft.id)
		enter(members, PHASE_REACH, MEMBERS_REACH_MS);
}

/* A cluster must keep its last voter. */
static bool is_last_voter(const struct instance *instance, const struct raft_server *server)
{
	unsigned voters = 0;

	for (unsigned i = 0; i < instance->raft.configuration.n; i++)
		voters += instance->raft.configuration.servers[i].role == RAFT_VOTER;
	return server->role == RAFT_VOTER && voters == 1;
}

/* The change is about the leader itself: it hands over, and the next leader has to be asked. */
static void step_aside(struct members *members, const struct instance *instance)
{
	members->kind = MEMBERS_TRANSFER;
	members->removing_self = true;
	members->id = furthest_voter(instance);
	ASSERT(members->id != 0);
}

void members_assign(struct members *members, struct instance *instance, uint64_t id,
		    enum member_role role, member_done done, void *arg)
{
	if (!begin(members, instance, MEMBERS_ASSIGN, id, done, arg))
		return;
	const struct raft_server *server = server_of(instance, id);

	members->role = role;
	if (server == NULL)
		confirm(members, instance,
			error_set(&members->error, -ENOENT,
				  "node %" PRIu64 " is not a member of the cluster", id));
	else if (server->role == role_in_raft(role))
		confirm(members, instance, 0);
	else if (is_last_voter(instance, server))
		over(members, error_set(&members->error, -EINVAL,
					"cannot remove or demote the member: node %" PRIu64
					" is the only voter",
					id));
	else if (id == instance->raft.id)
		step_aside(members, instance);
	else if (role == MEMBER_VOTER && server->role == RAFT_STANDBY)
		enter(members, PHASE_CATCH_UP, MEMBERS_CATCH_UP_MS);
}

void members_remove(struct members *members, struct instance *instance, uint64_t id,
		    member_done done, void *arg)
{
	if (!begin(members, instance, MEMBERS_REMOVE, id, done, arg))
		return;
	const struct raft_server *server = server_of(instance, id);

	if (server == NULL)
		confirm(members, instance,
			error_set(&members->error, -ENOENT,
				  "node %" PRIu64 " is not a member of the cluster", id));
	else if (is_last_voter(instance, server))
		over(members, error_set(&members->error, -EINVAL,
					"cannot remove or demote the member: node %" PRIu64
					" is the only voter",
					id));
	else if (id == instance->raft.id)
		step_aside(members, instance);
}

void members_transfer(struct members *members, struct instance *instance, uint64_t id,
		      member_done done, void *arg)
{
	if (!begin(members, instance, MEMBERS_TRANSFER, id, done, arg))
		return;
	const struct raft_server *server;

	if (id == 0) {
		members->id = furthest_voter(instance);
		members->any_successor = true;
	}
	server = server_of(instance, members->id);
	if (members->id == 0)
		over(members, error_set(&members->error, -EINVAL,
					"cannot transfer leadership: there is no other voter"));
	else if (server == NULL)
		over(members, error_set(&members->error, -ENOENT,
					"node %" PRIu64 " is not a member of the cluster", id));
	else if (server->role != RAFT_VOTER)
		over(members,
		     error_set(&members->error, -EINVAL,
			       "cannot transfer leadership: node %" PRIu64 " is not a voter", id));
	else if (id == instance->raft.id)
		over(members, 0);
}
