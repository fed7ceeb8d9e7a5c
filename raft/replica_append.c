/*
 * The way of an append through this layer, from top to bottom, and the turn of the loop that moves it on.
 *
 *   replica_propose ────► QUEUED      the appends of one turn of the loop become one entry
 *                            │
 *   propose_flush ──────► PROPOSED    replica_submit seals the entry; libraft has it written here (raft/log) and sends
 *                            │        it to the other members (raft/peer), whose answers come to replica_on_receive
 *                            │
 *   replica_on_command ─► COMMITTED   a majority has stored the entry; it goes into the queue of raft/commit/apply.h
 *                            │
 *   apply_flush ────────► APPLIED     the store has decided the append: decided()
 *                            │
 *   take_applied ───────► DONE        done(PROPOSAL_DECIDED), then applied() for the new records
 *
 * When leadership ends, what is QUEUED is told PROPOSAL_NOT_PROPOSED, and what is PROPOSED is told PROPOSAL_UNKNOWN: the
 * next leader may have it. What is COMMITTED goes on.
 *
 * A turn does only the work that it was asked for (enum replica_work in replica_inside.h says who asks).
 */
#include "raft/replica_inside.h"

#include "base/assert.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "raft/format/configuration.h"

#define TURN_ROUNDS  8  /* rounds of one turn; what is left is done in the next one */
#define MANY_APPENDS 8u /* of one entry */
#define NEWS_WAIT_MS 2

void replica_check(const struct replica *replica)
{
	ASSERT(replica->state <= REPLICA_STOPPED && replica->stop <= STOP_DONE);
	ASSERT(replica->stop == STOP_NOT || replica->stopped != NULL);
	/* Raft runs only on a store that is complete, or for a witness. */
	ASSERT(replica->instance == NULL || replica->state == REPLICA_RUNNING ||
	       replica->state == REPLICA_PULLING);
	ASSERT(!replica->open || (replica->instance != NULL && !replica->failed));
	ASSERT(replica->proposed_term <= replica->leading_term);
	ASSERT(!replica->save_wanted || replica->saving);
}

/* ---- queued ---- */

bool replica_is_leader(const struct replica *replica)
{
	return replica->instance != NULL && replica->instance->raft.state == RAFT_LEADER &&
	       !replica->pull_wanted && replica->state == REPLICA_RUNNING;
}

void replica_set_disk_shortage(struct replica *replica, bool has_shortage)
{
	replica->disk_shortage = has_shortage;
}

enum propose_refusal replica_refusal(struct replica *replica, size_t item_bytes, bool uses_reserve)
{
	uint64_t waiting = replica->propose.queue_bytes + item_bytes;

	replica_check(replica);
	if (replica->stop != STOP_NOT || replica->failed)
		return PROPOSE_STOPPING;
	if (!replica_is_leader(replica))
		return PROPOSE_NOT_LEADER;
	if (waiting + apply_backlog_bytes(replica->apply) > LIMIT_PROPOSE_QUEUE_BYTES)
		return PROPOSE_OVERLOADED_QUEUE;
	if (uses_reserve ? replica->disk.exhausted : replica->disk.low || replica->disk_shortage)
		return PROPOSE_OVERLOADED_DISK;
	/* A small tail fills in ordinary use, so the intake holds writes back instead (node/leader/intake.c). */
	return !memory_budgets.is_small && store_is_exhausted(replica->options.store)
		       ? PROPOSE_OVERLOADED_STORE
		       : PROPOSE_ACCEPTED;
}

void replica_get_load(struct replica *replica, struct apply_load *load)
{
	*load = (struct apply_load){.commit_ms = (uint64_t)replica->propose.commit_ms};
	if (replica->stop != STOP_NOT)
		return;
	apply_get_load(replica->apply, load);
	load->pace = pace_slower(load->pace, store_pace(replica->options.store));
}

enum propose_refusal replica_propose(struct replica *replica, struct proposal *proposal)
{
	enum propose_refusal refusal =
		replica_refusal(replica, proposal->item.size, proposal->uses_reserve);

	if (refusal != PROPOSE_ACCEPTED)
		return refusal;
	propose_add(&replica->propose, proposal);
	replica->work |= WORK_PROPOSE;
	return PROPOSE_ACCEPTED;
}

/* ---- proposed ---- */

struct apply_request {
	struct raft_apply raft; /* first */
	struct replica *replica;
	struct batch *batch; /* NULL: a term marker */
};

/* libraft has applied the entry, or has lost the lead before it was committed. */
static void on_settled(struct raft_apply *raft, int status, void *result)
{
	struct apply_request *request = (struct apply_request *)raft;
	struct replica *replica = request->replica;

	(void)result;
	if (status != 0) /* the owners of lost proposals have to be told */
		replica->work |= WORK_REVIEW;
	else if (replica->propose.queue.first != NULL) /* there is room for the next entry now */
		replica->work |= WORK_PROPOSE;
	replica->propose.now_ms = uv_now(replica->options.loop);
	if (request->batch == NULL)
		memory_free(request);
	else
		propose_settled(&replica->propose, request->batch, status != 0);
}

int replica_submit(void *arg, struct batch *batch, uint8_t *payload, size_t body_bytes)
{
	struct replica *replica = arg;
	struct raft *raft = &replica->instance->raft;
	struct raft_buffer buffer = {.base = payload, .len = payload_bytes(body_bytes)};
	struct apply_request *request = memory_zeroed(1, sizeof *request);
	uint64_t index = raft_last_index(raft) + 1;

	ASSERT(raft->state == RAFT_LEADER);
	request->replica = replica;
	request->batch = batch;
	payload_seal(payload, body_bytes, index, raft->current_term);
	int status = raft_apply(raft, &request->raft, &buffer, 1, on_settled);

	if (status != 0) {
		memory_free(request);
	} else if (batch != NULL) {
		batch->request = request;
		batch->index = index;
	}
	return status;
}

/* ---- between this node and the others ---- */

void replica_on_receive(void *arg, struct raft_message *message)
{
	struct replica *replica = arg;

	/* Storing a snapshot on an exhausted disk could fail and stop the node. The leader sends it again. */
	if (replica->instance == NULL || replica->pull_wanted || replica->failed ||
	    (replica->disk.exhausted && message->type == RAFT_IO_INSTALL_SNAPSHOT) ||
	    (replica->slow_leader.commit.is_late && !slow_leader_admits(replica, message)))
		wire_release(message);
	else
		io_receive(&replica->instance->io, message);
}

const char *replica_on_endpoint_of(void *arg, uint64_t peer)
{
	const struct replica *replica = arg;

	if (replica->instance == NULL)
		return NULL;
	const struct raft_server *server =
		configuration_find(&replica->instance->raft.configuration, peer);

	return server != NULL ? server->address : NULL;
}

void replica_on_sending(void *arg)
{
	struct replica *replica = arg;

	replica->work |= WORK_SEND;
}

void replica_on_raft_event(void *arg)
{
	struct replica *replica = arg;
	const struct raft *raft = &replica->instance->raft;
	struct raft_facts facts;

	memset(&facts, 0, sizeof facts); /* they are compared as bytes */
	facts.state = raft->state;
	facts.term = raft->current_term;
	facts.configuration_index = raft->configuration_index;
	facts.members = raft->configuration.n;
	facts.agreed = raft->configuration_index <= raft->commit_index;
	if (raft->state == RAFT_FOLLOWER && !replica_standby_lost_leader(replica))
		facts.leader_id = raft->follower_state.current_leader.id;
	if (raft->state == RAFT_LEADER)
		replica->work |= WORK_TELL_COMMIT;
	if (memcmp(&facts, &replica->raft_facts, sizeof facts) == 0)
		return;
	replica->raft_facts = facts;
	replica->work |= WORK_REVIEW;
}

/* ---- committed ---- */

void replica_on_command(void *arg, uint64_t index, uint64_t term, struct span body)
{
	struct replica *replica = arg;
	struct apply_item *item;

	/*
	 * Before and during a pull the store takes no commands. They come again from the log when raft starts
	 * anew.
	 */
	if (replica->pull_wanted || replica->abandoned || replica->state == REPLICA_PULLING)
		return;
	ASSERT(body.size >= COMMAND_HEADER_BYTES);
	item = memory_zeroed(1, sizeof *item);
	item->index = index;
	item->term = term;
	item->is_term = body.data[0] == COMMAND_TERM;
	item->body = memory_copy(body.data, body.size);
	item->size = body.size;
	item->batch = propose_take_applying(&replica->propose, index);
	if (item->batch != NULL)
		item->sink = propose_sink(item->batch);
	replica->expects_more = item->batch != NULL && item->batch->count >= MANY_APPENDS;
	if (item->is_term) {
		barrier_committed(&replica->barrier, index, item);
		if (barrier_wants(&replica->barrier))
			replica->work |= WORK_REVIEW;
	}
	replica_apply(replica, item);
	replica->unmeasured_bytes += body.size + REPLICA_ENTRY_BYTES;
	if (replica->unmeasured_bytes >= replica->options.log_retained_bytes / REPLICA_MEASURES)
		replica->work |= WORK_REVIEW;
}

void replica_apply(struct replica *replica, struct apply_item *item)
{
	apply_put(replica->apply, item);
	replica->work |= WORK_APPLY;
}

/* ---- applied, and done ---- */

static void take_one(struct replica *replica, struct apply_item *item)
{
	if (item->status < 0) {
		replica_fail(replica, &item->error);
	} else if (item->is_term && item->term > replica->applied_term &&
		   item->index >= replica->marker_index) {
		replica->applied_term = item->term;
		replica->work |= WORK_REVIEW; /* if this node leads, it is ready now */
	}
	if (item->batch != NULL)
		propose_applied(item->batch,
				item->status < 0 ? PROPOSAL_UNKNOWN : PROPOSAL_DECIDED);
	if (item->passed != NULL)
		item->passed(item->arg, item->status < 0 ? REPLICA_NOT_LEADER : item->head);
}

/* Take what was applied since the last time. Neighbouring positions are told in one call. */
static void take_applied(struct replica *replica)
{
	uint64_t first = 0, last = 0;
	struct apply_item *next;

	if (replica->abandoned)
		return;
	for (struct apply_item *item = apply_take(replica->apply); item != NULL; item = next) {
		next = (struct apply_item *)item->mail.next;
		take_one(replica, item);
		if (item->result.first_position != 0) {
			ASSERT(first == 0 || item->result.first_position == last + 1);
			first = first == 0 ? item->result.first_position : first;
			last = item->result.last_position;
		}
		memory_free(item);
	}
	if (first != 0)
		replica->options.applied(replica->options.arg, first, last);
}

/* ---- the turn ---- */

void replica_retry_proposals(struct replica *replica)
{
	replica->work |= WORK_PROPOSE;
	replica_wake(replica);
}

/* The new entries are on their way to the other members before this node begins to write them: theirs is the longer way. */
static void propose(struct replica *replica)
{
	struct wal *wal = replica->instance->io.wal;

	if (replica->propose.queue.count > 0 &&
	    !replica->options.stamp(replica->options.arg, &replica->propose.time_ns))
		return;
	/* No item was encoded for a higher level than this. */
	replica->propose.level = replica_level(replica);
	replica->propose.now_ms = uv_now(replica->options.loop);
	wal_hold(wal);
	propose_flush(&replica->propose);
	if (replica->work & WORK_SEND)
		transport_flush(replica->transport);
	replica->work &= ~WORK_SEND;
	wal_go_on(wal);
}

void replica_propose_queued(struct replica *replica)
{
	uint32_t eager = replica->propose.eager;

	if (!replica->open || !replica_may_propose(replica) || replica->in_turn)
		return;
	replica->propose.eager = LIMIT_ENTRIES_IN_FLIGHT;
	propose(replica);
	replica->propose.eager = eager;
}

static void turn_round(struct replica *replica)
{
	if (replica->work & WORK_APPLY) {
		replica->work &= ~WORK_APPLY;
		if (apply_flush(replica->apply))
			replica->work |= WORK_TAKE;
	}
	if (replica->work & WORK_TAKE) {
		replica->work &= ~WORK_TAKE;
		take_applied(replica);
	}
	if (replica->work & WORK_REVIEW)
		replica_review(replica);
	if (replica->work & WORK_PROPOSE) {
		replica->work &= ~WORK_PROPOSE;
		if (replica->open)
			propose(replica);
	}
}

static void take_turn(struct replica *replica)
{
	if (replica->in_turn || replica->stop >= STOP_CLOSING)
		return;
	replica->in_turn = true;
	if (replica->restless)
		replica->work |= WORK_REVIEW;
	/* A leader may wait for the answer of this node, so it goes out before anything is applied. */
	if (replica->work & WORK_SEND) {
		transport_flush(replica->transport);
		replica->work &= ~WORK_SEND;
	}
	for (int round = 0; round < TURN_ROUNDS && (replica->work & WORK_ROUND) != 0 &&
			    replica->stop < STOP_CLOSING;
	     round++)
		turn_round(replica);
	replica->in_turn = false;
	if (replica->stop >= STOP_CLOSING)
		return;
	if (replica->work & WORK_SEND)
		transport_flush(replica->transport);
	replica->work &= WORK_ROUND | WORK_TELL_COMMIT;
	if (replica->work & WORK_ROUND)
		uv_async_send(&replica->wake);
}

static void on_news_due(uv_timer_t *timer)
{
	struct replica *replica = timer->data;

	replica->news_due = true;
	replica->work |= WORK_TELL_COMMIT;
}

/*
 * Where many appends come at once, their clients send the next ones as soon as they have an answer, and the entry of those
 * tells of this commit. Messages of their own would cost the leader as much as a dozen events, and wake each follower.
 */
static bool news_can_wait(struct replica *replica)
{
	bool is_due = replica->news_due;

	replica->news_due = false;
	if (is_due || !replica->expects_more || replica->stop != STOP_NOT)
		return false;
	if (!uv_is_active((uv_handle_t *)&replica->news))
		uv_timer_start(&replica->news, on_news_due, NEWS_WAIT_MS, 0);
	return true;
}

/*
 * This comes last: an entry that was proposed meanwhile carries the news of the commit, too, and clients have their
 * answers by now.
 */
static void tell_commit(struct replica *replica)
{
	replica->work &= ~WORK_TELL_COMMIT;
	if (replica->instance == NULL || replica->stop >= STOP_CLOSING || news_can_wait(replica))
		return;
	guard_tell_commit(replica->instance->guard);
	if (replica->work & WORK_SEND)
		transport_flush(replica->transport);
	replica->work &= ~WORK_SEND;
}

static void on_prepare(uv_prepare_t *prepare)
{
	struct replica *replica = prepare->data;

	if (replica->work & ~WORK_TELL_COMMIT)
		take_turn(replica);
	if (replica->work & WORK_TELL_COMMIT)
		tell_commit(replica);
}

static void on_check(uv_check_t *check)
{
	struct replica *replica = check->data;

	if (replica->work & ~WORK_TELL_COMMIT)
		take_turn(replica);
}

/* The apply thread has left something, or another thread asks for a turn. */
static void on_wake(uv_async_t *wake)
{
	struct replica *replica = wake->data;

	replica->work |= WORK_TAKE;
}

/* On the apply thread. */
static void on_apply_done(void *arg)
{
	struct replica *replica = arg;

	uv_async_send(&replica->wake);
}

void replica_begin_turns(struct replica *replica)
{
	struct uv_loop_s *loop = replica->options.loop;

	uv_async_init(loop, &replica->wake, on_wake);
	uv_prepare_init(loop, &replica->prepare);
	uv_check_init(loop, &replica->check);
	replica->wake.data = replica;
	replica->prepare.data = replica;
	replica->check.data = replica;
	uv_prepare_start(&replica->prepare, on_prepare);
	uv_check_start(&replica->check, on_check);
	replica->work = WORK_REVIEW;
	replica->apply =
		apply_new(replica->options.store, replica->options.flusher, on_apply_done, replica);
}
