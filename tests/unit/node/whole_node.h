/*
 * A whole node without sockets, files and raft: real sessions, dispatch, appends, reads, a store in
 * memory and a loop; the replica is played here: it leads, and applies what it is given at the end of a
 * turn. Included by one program each, tests and fuzz targets; stands for node.c and replica.c.
 */
#ifndef TESTS_WHOLE_NODE_H
#define TESTS_WHOLE_NODE_H

#include "base/assert.h"
#include "base/clock.h"
#include "base/format/feature_level.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/backup/backup.h"
#include "node/catch_up/catch_up.h"
#include "node/cluster/stall.h"
#include "node/core/core.h"
#include "node/core/page_pool.h"
#include "node/dispatch.h"
#include "node/group/groups.h"
#include "node/leader/read_point.h"
#include "node/leader/route.h"
#include "node/metrics/sampler.h"
#include "node/net/input_budget.h"
#include "node/net/session.h"
#include "node/read/read_queue.h"
#include "node/request/deadline.h"
#include "node/request/request.h"
#include "node/subscribe/notify.h"
#include "node/timer/scheduler.h"
#include "node/write/append.h"
#include "node/write/pending_write.h"
#include "tests/kv/kv_memory.h"
#include "tests/unit/node/new_member.h"
#include "tests/unit/node/notation.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

/* Who waits for a point to read at. */
struct whole_node_barrier {
	void (*ready)(void *arg, uint64_t position);
	void *arg;
};

struct whole_node {
	struct node node; /* first */
	uv_loop_t loop;
	uv_async_t async;
	struct mailbox posts;
	struct kv_memory_disk *disk;
	struct node_counters counters;
	struct input_budget input;
	struct replica_status status;
	struct proposal *proposals; /* in order */
	struct proposal **proposals_last;
	uint64_t index;
	struct apply_load load;
	enum propose_refusal refusal; /* what replica_propose answers */
	enum proposal_result result;  /* what becomes of proposals */
	uint32_t proposal_count;      /* all that were taken */
	bool has_barriers;            /* else linearizable reads end by their deadline */
	bool holds_barriers;          /* they wait, as on full disks, until the node is closed */
	bool is_applying;       /* committed entries count as applied when the barriers pass */
	struct buffer barriers; /* struct whole_node_barrier */
};

/* replica_* get no node: one at a time. */
static struct whole_node *whole_node_of_replica;

/* ---- node.c ---- */

void node_post(struct node *node, struct node_post *post)
{
	mailbox_put(&((struct whole_node *)node)->posts, &post->mail);
}

const struct replica_status *node_replica_status(struct node *node)
{
	return &((struct whole_node *)node)->status;
}

void node_fail(struct node *node, const struct error *error)
{
	(void)node;
	fprintf(stderr, "the node failed: %s\n", error->message);
	abort();
}

static void whole_node_run_posts(struct whole_node *whole)
{
	struct mail *mail = mailbox_take_all(&whole->posts), *next;

	for (; mail != NULL; mail = next) {
		struct node_post *post = (struct node_post *)mail;

		next = mail->next;
		post->run(post);
	}
}

static void whole_node_on_async(uv_async_t *async)
{
	whole_node_run_posts(async->data);
}

static void whole_node_wake(void *arg)
{
	uv_async_send(arg);
}

/* ---- replica.c ---- */

const char *member_role_name(enum member_role role)
{
	static const char *const names[] = {"voter", "standby", "spare"};

	return names[role];
}

const char *replica_role_name(enum replica_role role)
{
	static const char *const names[] = {"follower", "candidate", "leader", "learner"};

	return names[role];
}

bool replica_had_rival(const struct replica *)
{
	return false;
}

bool replica_has_rival(const struct replica *)
{
	return false;
}

bool replica_is_leader(const struct replica *replica)
{
	(void)replica;
	return whole_node_of_replica->status.role == REPLICA_LEADER;
}

bool replica_is_ready(const struct replica *replica)
{
	return replica_is_leader(replica) && whole_node_of_replica->status.ready;
}

uint64_t replica_term(const struct replica *replica)
{
	(void)replica;
	return whole_node_of_replica->status.term;
}

enum propose_refusal replica_refusal(struct replica *replica, size_t item_bytes, bool uses_reserve)
{
	(void)replica;
	(void)item_bytes;
	(void)uses_reserve;
	return whole_node_of_replica->refusal;
}

void replica_get_load(struct replica *replica, struct apply_load *load)
{
	(void)replica;
	*load = whole_node_of_replica->load;
}

void replica_retry_proposals(struct replica *replica)
{
	(void)replica;
}

enum propose_refusal replica_propose(struct replica *replica, struct proposal *proposal)
{
	struct whole_node *whole = whole_node_of_replica;

	(void)replica;
	if (whole->refusal != PROPOSE_ACCEPTED)
		return whole->refusal;
	proposal->next = NULL;
	*whole->proposals_last = proposal;
	whole->proposals_last = &proposal->next;
	whole->proposal_count++;
	return PROPOSE_ACCEPTED;
}

void replica_read_barrier(struct replica *replica, void (*ready)(void *arg, uint64_t position),
			  void *arg)
{
	struct whole_node_barrier barrier = {ready, arg};

	(void)replica;
	buffer_append(&whole_node_of_replica->barriers, &barrier, sizeof barrier);
}

bool replica_await_applied(struct replica *replica, void (*ready)(void *arg, uint64_t position),
			   void *arg)
{
	if (whole_node_of_replica->is_applying)
		replica_read_barrier(replica, ready, arg);
	return whole_node_of_replica->is_applying;
}

void replica_resume(struct replica *replica)
{
	(void)replica;
	abort(); /* nothing is pulled here */
}

int replica_note_pulled(struct replica *replica, uint64_t index, struct error *error)
{
	(void)replica;
	(void)index;
	(void)error;
	abort(); /* nothing is pulled here */
}

bool replica_raise_level(struct replica *replica, uint32_t level)
{
	(void)replica;
	(void)level;
	return false;
}

void replica_member_add(struct replica *replica, uint64_t id, const char *peer_address,
			const char *client_address, enum member_role role, member_done done,
			void *arg)
{
	struct error error = {.message = "a node of that id is a member already"};

	(void)replica;
	(void)peer_address;
	(void)client_address;
	(void)role;
	done(arg, id == 1 ? -EEXIST : 0, &error);
}

void replica_member_move(struct replica *replica, uint64_t id, const char *peer_address,
			 const char *client_address, member_done done, void *arg)
{
	struct error error = {.message = "nobody answers there"};

	(void)replica;
	(void)peer_address;
	(void)client_address;
	done(arg, id == 1 ? -EHOSTUNREACH : 0, &error);
}

void replica_member_assign(struct replica *replica, uint64_t id, enum member_role role,
			   member_done done, void *arg)
{
	static const int fates[] = {0, -EBUSY, -EINPROGRESS, -EAGAIN};
	struct error error = {.message = "as it is"};

	(void)replica;
	(void)role;
	done(arg, id < sizeof fates / sizeof fates[0] ? fates[id] : 0, &error);
}

void replica_member_remove(struct replica *replica, uint64_t id, member_done done, void *arg)
{
	struct error error = {.message = "no such node"};

	(void)replica;
	done(arg, id == 1 ? -ENOENT : 0, &error);
}

void replica_transfer(struct replica *replica, uint64_t id, member_done done, void *arg)
{
	struct error error = {.message = "too late"};

	(void)replica;
	done(arg, id == 1 ? -ETIMEDOUT : 0, &error);
}

static void whole_node_decided(void *arg, uint32_t item, const struct outcome *outcome)
{
	struct proposal *proposal = arg;

	ASSERT(item == 0);
	proposal->decided(proposal, outcome);
}

static void whole_node_apply(struct whole_node *whole, struct proposal *proposal)
{
	struct apply_sink sink = {.decided = whole_node_decided, .arg = proposal};
	size_t size = COMMAND_HEADER_BYTES + proposal->item.size;
	uint8_t *body = memory_alloc(size);
	struct apply_result result;
	struct error error;

	command_header_write(body, COMMAND_BATCH, 1, clock_realtime_ns());
	command_header_set_level(body, store_level(whole->node.store));
	memcpy(body + COMMAND_HEADER_BYTES, proposal->item.data, proposal->item.size);
	int status =
		store_apply(whole->node.store, ++whole->index, body, size, &sink, &result, &error);

	if (status != 0)
		fprintf(stderr, "apply: %s\n", error.message);
	ASSERT(status == 0);
	if (result.first_position != 0)
		whole->node.applied(&whole->node, result.first_position, result.last_position);
}

/* All is applied: whoever waits may read. What they ask for meanwhile is for the next turn. */
static void whole_node_pass_barriers(struct whole_node *whole)
{
	struct buffer barriers = whole->barriers;
	const struct whole_node_barrier *barrier = (const void *)barriers.data;
	size_t count = barriers.size / sizeof *barrier;

	buffer_init(&whole->barriers);
	for (size_t i = 0; i < count; i++)
		barrier[i].ready(barrier[i].arg, store_head(whole->node.store));
	buffer_close(&barriers);
}

/* One turn of the loop: what was proposed is applied. */
static inline void whole_node_turn(struct whole_node *whole)
{
	struct proposal *proposal = whole->proposals, *next;

	whole->proposals = NULL;
	whole->proposals_last = &whole->proposals;
	for (; proposal != NULL; proposal = next) {
		next = proposal->next;
		if (whole->result == PROPOSAL_DECIDED)
			whole_node_apply(whole, proposal);
		proposal->done(proposal, whole->result);
	}
	if (whole->has_barriers && !whole->holds_barriers)
		whole_node_pass_barriers(whole);
	uv_run(&whole->loop, UV_RUN_NOWAIT);
	deadlines_advance(whole->node.deadlines, clock_monotonic_ms());
}

/* ---- beginning and end ---- */

static void whole_applied(void *arg, uint64_t first, uint64_t last)
{
	struct node *node = arg;

	read_points_advance(node->read_points, last);
	notifier_applied(node->notifier, first, last);
}

/* Applies a leader's first entry, which sets the store's feature level. */
static inline void whole_node_begin_term(struct whole_node *whole)
{
	uint8_t *body = memory_alloc(COMMAND_HEADER_BYTES);
	struct apply_result result;
	struct error error;

	command_header_write(body, COMMAND_TERM, 0, 1);
	command_header_set_level(body, LEVEL_HIGHEST);
	int status = store_apply(whole->node.store, ++whole->index, body, COMMAND_HEADER_BYTES,
				 NULL, &result, &error);

	ASSERT(status == 0);
}

static inline void whole_node_init(struct whole_node *whole)
{
	struct store_options options = {.tail_bytes_max = LIMIT_TAIL_BYTES};
	struct error error;

	memset(whole, 0, sizeof *whole);
	whole_node_of_replica = whole;
	whole->proposals_last = &whole->proposals;
	whole->disk = kv_memory_disk_new();
	options.kv = kv_memory_open(whole->disk);
	int status = store_open(&whole->node.store, &options, &error);

	ASSERT(status == 0);
	whole_node_begin_term(whole);
	uv_loop_init(&whole->loop);
	uv_async_init(&whole->loop, &whole->async, whole_node_on_async);
	whole->async.data = whole;
	mailbox_init(&whole->posts, whole_node_wake, &whole->async);
	settings_set_defaults(&node_settings_table, &whole->node.settings);
	node_settings_resolve_sizes(&whole->node.settings);
	whole->status = (struct replica_status){.state = REPLICA_RUNNING,
						.role = REPLICA_LEADER,
						.ready = true,
						.term = 1,
						.leader_id = 1,
						.leader_address = "127.0.0.1:1"};
	whole->node.loop = &whole->loop;
	whole->node.counters = &whole->counters;
	whole->node.input = &whole->input;
	whole->node.deadlines = deadlines_new(clock_monotonic_ms());
	whole->node.workers = workers_new(1, "test");
	whole->node.appends = append_service_new(&whole->node);
	whole->node.backup = backup_service_new(&whole->node);
	whole->node.sampler = sampler_new(&whole->node);
	whole->node.stall_watch = stall_watch_new(&whole->node);
	whole->node.router = router_new(&whole->node);
	whole->node.page_pool = page_pool_new();
	whole->node.session_handlers = &dispatch_handlers;
	whole->node.applied = whole_applied;
	whole->node.read_points = read_points_new(&whole->node);
	whole->node.read_queue = read_queue_new(&whole->node);
	whole->node.notifier = notifier_new(&whole->node);
	whole->node.catch_up = catch_up_new(&whole->node);
	whole->node.groups = groups_new(&whole->node, NULL); /* no group here has a delay */
	whole->node.scheduler = scheduler_new(&whole->node);
}

/* Sessions are gone. */
static inline void whole_node_close(struct whole_node *whole)
{
	/* Like the real replica, this one calls every barrier's callback, which frees its argument. */
	whole->has_barriers = true;
	whole->holds_barriers = false;
	whole_node_turn(whole);
	backup_service_stop(whole->node.backup);
	backup_service_join(whole->node.backup);
	workers_free(whole->node.workers);
	whole_node_run_posts(whole);
	backup_service_free(whole->node.backup);
	sampler_free(whole->node.sampler);
	stall_watch_free(whole->node.stall_watch);
	catch_up_free(whole->node.catch_up);
	whole->node.stopping = true;
	groups_free(whole->node.groups);
	scheduler_free(whole->node.scheduler);
	read_points_free(whole->node.read_points);
	read_queue_free(whole->node.read_queue);
	page_pool_free(whole->node.page_pool);
	notifier_free(whole->node.notifier);
	router_free(whole->node.router);
	append_service_free(whole->node.appends);
	requests_free_kept(&whole->node);
	pending_writes_free_kept(&whole->node);
	deadlines_free(whole->node.deadlines);
	uv_close((uv_handle_t *)&whole->async, NULL);
	uv_run(&whole->loop, UV_RUN_DEFAULT);
	int status = uv_loop_close(&whole->loop);

	ASSERT(status == 0);
	mailbox_close(&whole->posts);
	store_close(whole->node.store);
	kv_memory_disk_free(whole->disk);
}

/* ---- a client ---- */

struct fake_client {
	struct session *session;
	struct buffer out; /* what the node has sent */
	bool paused, closed;
};

static void fake_client_write(void *arg, struct buffer *out)
{
	struct fake_client *client = arg;

	ASSERT(!client->closed);
	buffer_append_span(&client->out, buffer_span(out));
	buffer_clear(out);
	session_set_unsent(client->session, 0);
}

static void fake_client_pause(void *arg, bool paused)
{
	struct fake_client *client = arg;

	ASSERT(client->paused != paused);
	client->paused = paused;
}

static void fake_client_close(void *arg)
{
	struct fake_client *client = arg;

	ASSERT(!client->closed);
	client->closed = true;
}

static inline void fake_client_open(struct fake_client *client, struct whole_node *whole)
{
	const struct session_transport transport = {.arg = client,
						    .write = fake_client_write,
						    .pause = fake_client_pause,
						    .close = fake_client_close};

	*client = (struct fake_client){0};
	client->session = session_new(&whole->node, &transport, "test");
}

/* Sends a message that is written as in notation.h. */
static inline void fake_client_send(struct fake_client *client, const char *message)
{
	struct buffer in = {0};

	notation_append(&in, message);
	session_receive(client->session, in.data, in.size);
	buffer_close(&in);
}

static inline void fake_client_close_session(struct fake_client *client)
{
	session_free(client->session);
	buffer_close(&client->out);
}

/* Turns until every request is answered, or for about a minute. */
static inline bool fake_client_settle(struct fake_client *client, struct whole_node *whole)
{
	for (int turns = 0; turns < 60000; turns++) {
		whole_node_turn(whole);
		session_flush(client->session);
		if (session_requests_in_flight(client->session) == 0)
			return true;
		usleep(turns < 100 ? 50 : 1000);
	}
	return false;
}

/* Sends a request that must succeed, and waits for its response. */
static inline void fake_client_call(struct fake_client *client, const char *request)
{
	buffer_clear(&client->out);
	fake_client_send(client, request);
	bool is_answered = fake_client_settle(client, whole_node_of_replica);

	ASSERT(is_answered);
	MP_UNPACK(response, buffer_span(&client->out));
	ASSERT(mp_get(mp_at(response, 2), "code") == NULL);
}

#endif
