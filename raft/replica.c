/* The table of states, reviews, and the public doors but for those of an append (replica_append.c). */
#include "raft/replica_inside.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/memory.h"
#include "raft/format/configuration.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

/* ---- states ---- */

static const char *state_name(enum replica_state state)
{
	static const char *const names[] = {"forming", "running", "pulling", "stopped"};

	ASSERT((size_t)state < sizeof names / sizeof names[0]);
	return names[state];
}

void replica_move(struct replica *replica, enum replica_state to)
{
	static const bool allowed[][4] = {
		[REPLICA_FORMING] = {[REPLICA_RUNNING] = true, [REPLICA_STOPPED] = true},
		[REPLICA_RUNNING] = {[REPLICA_PULLING] = true, [REPLICA_STOPPED] = true},
		[REPLICA_PULLING] = {[REPLICA_RUNNING] = true, [REPLICA_STOPPED] = true},
		[REPLICA_STOPPED] = {false},
	};

	ASSERT(allowed[replica->state][to]);
	log_info("replica", "state", "from=%s to=%s", state_name(replica->state), state_name(to));
	replica->state = to;
	replica_wake(replica);
}

const char *member_role_name(enum member_role role)
{
	static const char *const names[] = {"voter", "standby", "spare"};

	ASSERT((size_t)role < sizeof names / sizeof names[0]);
	return names[role];
}

const char *replica_role_name(enum replica_role role)
{
	static const char *const names[] = {"follower", "candidate", "leader", "learner"};

	ASSERT((size_t)role < sizeof names / sizeof names[0]);
	return names[role];
}

void replica_wake(struct replica *replica)
{
	replica->work |= WORK_REVIEW;
	if (!replica->in_turn)
		uv_async_send(&replica->wake);
}

void replica_fail(struct replica *replica, const struct error *error)
{
	if (replica->failed || replica->abandoned)
		return;
	replica->failed = true;
	replica->open = false;
	replica->work |= WORK_REVIEW;
	if (replica->instance != NULL)
		replica->instance->io.muted = true;
	if (replica->starting)
		replica->start_error = *error;
	else
		replica->options.fail(replica->options.arg, error);
}

/* ---- what each turn of the loop does ---- */

bool replica_is_ready(const struct replica *replica)
{
	const struct instance *instance = replica->instance;

	return instance_is_leader(instance) && !replica->pull_wanted && !replica->failed &&
	       replica->leading_term == instance->raft.current_term &&
	       replica->applied_term == replica->leading_term &&
	       replica->proposed_term == replica->leading_term;
}

bool replica_may_propose(const struct replica *replica)
{
	return replica_is_ready(replica) && !members_hold(&replica->members) &&
	       replica->instance->raft.transfer == NULL;
}

static void tell_changed(struct replica *replica)
{
	struct replica_status status;
	struct replica_facts facts;

	if (replica->abandoned)
		return;
	memset(&facts, 0, sizeof facts); /* they are compared as bytes */
	if (replica->instance != NULL) {
		replica_on_raft_event(replica);
		facts.raft = replica->raft_facts;
	}
	facts.state = replica->state;
	facts.removed = replica->removed;
	facts.joining = replica->joining;
	facts.ready = replica_is_ready(replica);
	if (memcmp(&facts, &replica->told, sizeof facts) == 0)
		return;
	replica->told = facts;
	replica_get_status(replica, &status);
	replica->last = status;
	replica_review_peers(replica);
	replica->options.changed(replica->options.arg);
}

static void on_step(uv_timer_t *timer)
{
	struct replica *replica = timer->data;

	replica->work |= WORK_REVIEW;
}

/* While something waits to come to rest, the replica is looked at often, and in each turn. */
static void set_pace(struct replica *replica)
{
	const struct instance *instance = replica->instance;
	bool restless = replica->stop != STOP_NOT || replica->members.kind != MEMBERS_NONE ||
			replica->state == REPLICA_FORMING || replica->state == REPLICA_PULLING ||
			(replica->joining && replica->joined_index != 0) ||
			(instance != NULL &&
			 (instance->raft.transfer != NULL || instance_cuts_log(instance)));
	uint64_t every_ms = restless ? REPLICA_STEP_MS : REPLICA_KEEP_MS;

	if (restless == replica->restless)
		return;
	replica->restless = restless;
	uv_timer_start(&replica->step, on_step, every_ms, every_ms);
}

/* Does the rare things. Each function looks itself whether it has something to do. */
void replica_review(struct replica *replica)
{
	replica->work &= ~WORK_REVIEW;
	replica->open = false; /* nothing is proposed before all is looked at */
	replica_step_form(replica);
	replica_step_pull(replica);
	replica_step_join(replica);
	replica_step_repair(replica);
	replica_step_lead(replica);
	replica_step_move(replica);
	replica_step_ask_itself(replica);
	if (!replica->abandoned) /* otherwise the caller may have closed the store */
		members_step(&replica->members, replica->instance, replica->propose.unsettled == 0,
			     store_head(replica->options.store));
	propose_tell(&replica->propose);
	tell_changed(replica);
	replica_step_barrier(replica);
	replica_keep_connected(replica);
	replica_step_reach(replica);
	slow_leader_step(replica);
	if (replica->instance != NULL) {
		instance_steer(replica->instance);
		guard_give_way(replica->instance->guard, replica->disk.low);
	}
	replica->unmeasured_bytes = 0;
	replica_step_stop(replica);
	if (replica->stop >= STOP_CLOSING)
		return;
	replica->open = replica_may_propose(replica);
	if (replica->open)
		replica->work |= WORK_PROPOSE;
	set_pace(replica);
}

static void on_folder_gone(void *arg)
{
	struct replica *replica = arg;
	struct error error;

	error_set(&error, -ENOENT,
		  "cannot continue: the data directory %s was removed or moved while the node was "
		  "running",
		  replica->data_dir);
	replica_fail(replica, &error);
}

void replica_open_handles(struct replica *replica)
{
	struct propose_options propose = {
		.arg = replica, .submit = replica_submit, .pack = replica->options.pack_log};
	struct uv_loop_s *loop = replica->options.loop;

	replica_begin_turns(replica);
	uv_timer_init(loop, &replica->step);
	uv_timer_init(loop, &replica->campaign);
	uv_timer_init(loop, &replica->news);
	replica->campaign.data = replica;
	replica->news.data = replica;
	replica->step.data = replica;
	uv_timer_start(&replica->step, on_step, REPLICA_KEEP_MS, REPLICA_KEEP_MS);
	propose_init(&replica->propose, &propose);
	barrier_init(&replica->barrier);
	witness_init(&replica->witness);
	disk_watch_start(&replica->disk, loop, replica->data_dir, replica->options.store,
			 replica->options.disk_free_bytes);
	if (replica->options.kept_file != NULL)
		disk_watch_keep(&replica->disk, replica->options.kept_file, on_folder_gone,
				replica);
}

/* ---- status ---- */

static bool is_voter(const struct replica *replica, uint64_t id)
{
	const struct raft_server *server =
		configuration_find(&replica->instance->raft.configuration, id);

	return server != NULL && server->role == RAFT_VOTER;
}

static enum replica_role role_of(const struct replica *replica)
{
	const struct raft *raft = &replica->instance->raft;

	if (raft->state == RAFT_LEADER)
		return REPLICA_LEADER;
	if (!is_voter(replica, raft->id) || replica->removed)
		return REPLICA_LEARNER;
	return raft->state == RAFT_CANDIDATE ? REPLICA_CANDIDATE : REPLICA_FOLLOWER;
}

static void fill_member(struct replica *replica, const struct raft_server *server,
			struct member *member)
{
	const struct raft_progress *progress = instance_progress(replica->instance, server->id);
	struct endpoint endpoint = {0};
	struct error error;

	member->id = server->id;
	member->role = server->role == RAFT_VOTER     ? MEMBER_VOTER
		       : server->role == RAFT_STANDBY ? MEMBER_STANDBY
						      : MEMBER_SPARE;
	if (endpoint_parse(server->address, &endpoint, &error) == 0) {
		memcpy(member->peer_address, endpoint.peer, sizeof member->peer_address);
		memcpy(member->client_address, endpoint.client, sizeof member->client_address);
	}
	member->reached = transport_is_up(replica->transport, server->id);
	member->last_contact_ms = transport_last_contact_ms(replica->transport, server->id);
	member->told = transport_news_of(replica->transport, server->id, &member->head);
	if (progress == NULL)
		return;
	member->known = true;
	member->match_index = progress->match_index;
	if (server->id == replica->options.node_id)
		member->last_contact_ms = 0;
}

static void fill_members(struct replica *replica, struct replica_status *status)
{
	const struct raft_configuration *configuration = &replica->instance->raft.configuration;

	for (unsigned i = 0; i < configuration->n && status->member_count < LIMIT_MEMBERS; i++)
		if (!replica->removed || configuration->servers[i].id != replica->options.node_id)
			fill_member(replica, &configuration->servers[i],
				    &status->members[status->member_count++]);
}

bool replica_standby_lost_leader(const struct replica *replica)
{
	const struct raft *raft = &replica->instance->raft;
	const struct raft_server *self = configuration_find(&raft->configuration, raft->id);

	return raft->state == RAFT_FOLLOWER && self != NULL && self->role == RAFT_STANDBY &&
	       transport_last_contact_ms(replica->transport,
					 raft->follower_state.current_leader.id) >
		       (int64_t)(STANDBY_SILENT_TIMEOUTS * replica->options.election_timeout_ms);
}

static void fill_leader(struct replica *replica, struct replica_status *status)
{
	raft_id leader = 0;
	const char *address;

	raft_leader(&replica->instance->raft, &leader, &address);
	if (replica_standby_lost_leader(replica))
		leader = 0;
	status->leader_id = leader;
	for (uint32_t i = 0; i < status->member_count; i++)
		if (status->members[i].id == leader)
			memcpy(status->leader_address, status->members[i].client_address,
			       sizeof status->leader_address);
}

/* While raft does not run: the members that were known last, or the initial ones. */
static void fill_without_raft(struct replica *replica, struct replica_status *status)
{
	const struct roster *roster = &replica->founding.roster;

	status->role = REPLICA_LEARNER;
	status->term = replica->last.term;
	status->member_count = replica->last.member_count;
	memcpy(status->members, replica->last.members, sizeof status->members);
	if (replica->state != REPLICA_FORMING || founding_is_joining(&replica->founding))
		return;
	status->member_count = roster->count;
	for (uint32_t i = 0; i < roster->count; i++) {
		struct member *member = &status->members[i];

		*member = (struct member){.id = roster->members[i].id, .last_contact_ms = -1};
		memcpy(member->peer_address, roster->members[i].endpoint.peer,
		       sizeof member->peer_address);
		memcpy(member->client_address, roster->members[i].endpoint.client,
		       sizeof member->client_address);
	}
}

uint64_t replica_awaited_index(struct replica *replica)
{
	struct raft *raft = &replica->instance->raft;

	return raft_last_index(raft) +
	       (raft->state == RAFT_FOLLOWER &&
		transport_is_receiving(replica->transport, raft->follower_state.current_leader.id));
}

static void fill_from_raft(struct replica *replica, struct replica_status *status)
{
	struct raft *raft = &replica->instance->raft;

	status->role = role_of(replica);
	status->ready = replica_is_ready(replica);
	status->is_isolated = !replica->has_met_peer;
	status->awaits_repair = guard_awaits_repair(replica->instance->guard);
	status->term = raft->current_term;
	status->has_applied_term = raft->state == RAFT_LEADER
					   ? status->ready
					   : replica->applied_term == raft->current_term;
	status->commit_index = raft->commit_index;
	status->last_index = raft_last_index(raft);
	status->awaited_index = replica_awaited_index(replica);
	status->applying_index = apply_put_index(replica->apply);
	status->unsynced_entries = guard_unsynced_entries(replica->instance->guard);
	status->snapshot_index = instance_snapshot_index(replica->instance);
	status->log_bytes = guard_log_bytes(replica->instance->guard);
	status->wants_cut = replica->state == REPLICA_RUNNING && !replica->pull_wanted &&
			    instance_wants_cut(replica->instance);
	fill_members(replica, status);
	fill_leader(replica, status);
}

void replica_get_status(struct replica *replica, struct replica_status *status)
{
	struct store_status store;

	replica_check(replica);
	memset(status, 0, sizeof *status);
	status->state = replica->state;
	status->removed = replica->removed;
	status->joining = replica->state == REPLICA_FORMING || replica->joining;
	status->awaits_addition =
		replica->state == REPLICA_FORMING && founding_is_joining(&replica->founding);
	status->disk_full = replica->disk.low;
	status->disk_free_bytes = replica->disk.free_bytes;
	status->disk_size_bytes = replica->disk.size_bytes;
	status->pull_lacks_space = replica->disk.low && replica_pull_lacks_reserve(replica);
	if (replica->instance != NULL)
		fill_from_raft(replica, status);
	else
		fill_without_raft(replica, status);
	store_get_status(replica->options.store, &store);
	status->applied_index = store.applied_index;
	status->level = replica_level(replica);
	status->queued_bytes = replica->propose.queue_bytes;
	status->entries_in_flight = replica->propose.unsettled;
}

uint64_t replica_term(const struct replica *replica)
{
	return replica->instance != NULL ? replica->instance->raft.current_term : 0;
}

/* ---- the other doors ---- */

void replica_resume(struct replica *replica)
{
	replica_check(replica);
	if (replica->state != REPLICA_PULLING)
		return;
	flusher_notice(
		replica->options.flusher); /* records that were taken over may be due for a trim */
	replica->resume_wanted = true;
	replica_wake(replica);
}

void replica_read_barrier(struct replica *replica, void (*ready)(void *arg, uint64_t position),
			  void *arg)
{
	replica_check(replica);
	if (replica->stop >= STOP_CLOSING) { /* no further turn would serve it */
		ready(arg, REPLICA_NOT_LEADER);
		return;
	}
	barrier_add(&replica->barrier, ready, arg);
	replica_wake(replica);
}

bool replica_await_applied(struct replica *replica, void (*ready)(void *arg, uint64_t position),
			   void *arg)
{
	if (apply_backlog_bytes(replica->apply) == 0)
		return false;
	struct apply_item *marker = memory_zeroed(1, sizeof *marker);

	marker->passed = ready;
	marker->arg = arg;
	replica_apply(replica, marker);
	replica_wake(replica);
	return true;
}

void replica_set_disk_floor(struct replica *replica, uint64_t bytes)
{
	replica->options.disk_free_bytes = bytes;
	disk_watch_set_floor(&replica->disk, bytes);
}

static void on_level_raised(void *arg, uint64_t position)
{
	const struct replica *replica = arg;

	if (position != REPLICA_NOT_LEADER)
		log_info("replica", "the cluster's feature level was raised", "level=%" PRIu32,
			 store_level(replica->options.store));
}

bool replica_raise_level(struct replica *replica, uint32_t level)
{
	/* A node that is being added must read the new level, too, and may not be in the configuration yet. */
	if (!replica_may_propose(replica) || replica->members.kind != MEMBERS_NONE ||
	    replica->stop != STOP_NOT || level <= replica_level(replica))
		return false;
	replica->raised_level = level;
	/* The marker for this point to read at carries the new level, so a quiet cluster is raised, too. */
	replica_read_barrier(replica, on_level_raised, replica);
	return true;
}

/*
 * Catching up can take the store beyond the Raft log. The leader then still sends the entries in between, and they may hold
 * data that the store has already erased.
 */
static bool log_covers_store(const struct replica *replica)
{
	const struct raft *raft = &replica->instance->raft;
	struct store_status status;

	store_get_status(replica->options.store, &status);
	return raft->last_applied >= status.applied_index &&
	       raft->last_stored >= status.applied_index;
}

bool replica_clean_log(struct replica *replica)
{
	struct instance *instance = replica->instance;

	return instance != NULL && !replica->pull_wanted && replica->stop == STOP_NOT &&
	       (instance->cleaning_since_ms != 0 || log_covers_store(replica)) &&
	       instance_clean_log(instance);
}

/* ---- membership ---- */

struct refused_change {
	uv_timer_t timer;
	member_done done;
	void *arg;
	struct error error;
	int status;
};

static void refused_closed(uv_handle_t *handle)
{
	memory_free(handle->data);
}

static void on_refused(uv_timer_t *timer)
{
	struct refused_change *refused = timer->data;

	refused->done(refused->arg, refused->status, &refused->error);
	uv_close((uv_handle_t *)timer, refused_closed);
}

/* Only one change at a time. Another one is refused, in the next turn of the loop. */
static bool change_is_refused(struct replica *replica, member_done done, void *arg)
{
	struct refused_change *refused;

	replica_check(replica);
	if (replica->members.kind == MEMBERS_NONE && replica->stop == STOP_NOT)
		return false;
	refused = memory_zeroed(1, sizeof *refused);
	refused->done = done;
	refused->arg = arg;
	refused->status = error_set(
		&refused->error, -EBUSY,
		"another membership change is in progress; try again when it has finished");
	uv_timer_init(replica->options.loop, &refused->timer);
	refused->timer.data = refused;
	uv_timer_start(&refused->timer, on_refused, 0, 0);
	return true;
}

static struct instance *instance_for_change(struct replica *replica)
{
	replica_wake(replica);
	return replica_is_ready(replica) ? replica->instance : NULL;
}

void replica_member_add(struct replica *replica, uint64_t id, const char *peer_address,
			const char *client_address, enum member_role role, member_done done,
			void *arg)
{
	struct error error;

	if (change_is_refused(replica, done, arg))
		return;
	members_add(&replica->members, instance_for_change(replica), id, peer_address,
		    client_address, role, done, arg);
	if (members_reaching(&replica->members) == NULL || !founding_knew(&replica->founding, id))
		return;
	/* The log and the vote of that member are gone, or may come back at any time. */
	error_set(&error, -EEXIST,
		  "cannot add node %" PRIu64
		  ": the ID belonged to a former member and cannot be reused; empty the node's "
		  "data directory and give it a new ID",
		  id);
	members_refuse(&replica->members, -EEXIST, &error);
}

void replica_member_move(struct replica *replica, uint64_t id, const char *peer_address,
			 const char *client_address, member_done done, void *arg)
{
	if (!change_is_refused(replica, done, arg))
		members_move(&replica->members, instance_for_change(replica), id, peer_address,
			     client_address, done, arg);
}

/* The connection to a process that has ended breaks at once; a frozen one is noticed by its silence. */
static bool is_heard(const struct replica *replica, const struct member *member)
{
	int64_t silent_ms =
		MEMBERS_SILENT_ELECTIONS * (int64_t)replica->options.election_timeout_ms;

	return (member->reached || member->id == replica->options.node_id) &&
	       member->last_contact_ms >= 0 && member->last_contact_ms <= silent_ms;
}

/*
 * A voter may be removed only if a majority of the remaining ones is heard. Otherwise the cluster could not
 * elect a leader any more.
 */
static void refuse_loss_of_majority(struct replica *replica, uint64_t id)
{
	uint32_t left = 0, heard = 0;
	const struct member *silent = NULL;
	struct replica_status status;
	struct error error;

	replica_get_status(replica, &status);
	for (uint32_t i = 0; i < status.member_count; i++) {
		const struct member *member = &status.members[i];
		int64_t contact_ms = member->last_contact_ms;

		if (member->role != MEMBER_VOTER || member->id == id)
			continue;
		left++;
		if (is_heard(replica, member))
			heard++;
		else if (silent == NULL || contact_ms < 0 || contact_ms > silent->last_contact_ms)
			silent = member;
	}
	if (left == 0 || heard > left / 2)
		return;
	ASSERT(silent != NULL);
	char since[48] = "";

	if (silent->last_contact_ms >= 1000)
		snprintf(since, sizeof since, " for %" PRId64 " s", silent->last_contact_ms / 1000);
	error_set(&error, -EINVAL,
		  "cannot change the membership: only %u of %u voters would be reachable, which is "
		  "not a majority. Node %" PRIu64
		  " has not responded%s; did you mean to specify node %" PRIu64 "?",
		  heard, left, silent->id, since, silent->id);
	members_refuse(&replica->members, -EINVAL, &error);
}

void replica_member_assign(struct replica *replica, uint64_t id, enum member_role role,
			   member_done done, void *arg)
{
	if (change_is_refused(replica, done, arg))
		return;
	members_assign(&replica->members, instance_for_change(replica), id, role, done, arg);
	if (members_goes_on(&replica->members) && role != MEMBER_VOTER && is_voter(replica, id))
		refuse_loss_of_majority(replica, id);
}

void replica_member_remove(struct replica *replica, uint64_t id, member_done done, void *arg)
{
	if (change_is_refused(replica, done, arg))
		return;
	members_remove(&replica->members, instance_for_change(replica), id, done, arg);
	if (members_goes_on(&replica->members) && is_voter(replica, id))
		refuse_loss_of_majority(replica, id);
}

void replica_transfer(struct replica *replica, uint64_t id, member_done done, void *arg)
{
	if (change_is_refused(replica, done, arg))
		return;
	replica_propose_queued(replica);
	members_transfer(&replica->members, instance_for_change(replica), id, done, arg);
}
