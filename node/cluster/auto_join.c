#include "node/cluster/auto_join.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/file.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "base/random.h"
#include "base/text.h"
#include "node/leader/peer_client.h"
#include "raft/format/endpoint.h"
#include "raft/offline.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>
#include <uv.h>

#define PATH_BYTES (SETTING_TEXT_BYTES + 16)
/* Random IDs have nine digits, which every JSON parser reads exactly. */
#define RANDOM_ID_FIRST   100000000u
#define RANDOM_ID_COUNT   900000000u
#define ROUND_MS          500u
#define STATUS_TIMEOUT_MS 2000u
#define CHANGE_TIMEOUT_MS 20000u
#define RESPONSE_SLACK_MS 3000u
#define WARNING_MS        10000u
/* An initial member that is only late completes its handshake within this many rounds, and keeps its ID. */
#define PATIENT_ROUNDS 4u

struct auto_join {
	struct node *node;
	void (*restart)(struct node *node);
	uv_timer_t timer;
	struct roster roster;
	uint32_t asked;             /* index in the roster */
	struct peer_client *client; /* NULL: the next round asks the next member */
	struct peer_call call;
	bool in_flight, has_failed;
	bool is_added; /* according to the leader's latest status */
	uint64_t give_up_ms, warn_ms;
	uint32_t rounds_left_out;
	char problem[256]; /* the latest reason for waiting */
};

/* ---- the data directory ---- */

static void marker_path(const struct node_settings *settings, char path[PATH_BYTES])
{
	snprintf(path, PATH_BYTES, "%s/joining", settings->data_dir);
}

/* Returns 1, 0 or an error. */
static int has_marker(const struct node_settings *settings, struct error *error)
{
	char path[PATH_BYTES];

	marker_path(settings, path);
	return file_exists(path, error);
}

bool auto_join_is_random_id(uint64_t id)
{
	return id >= RANDOM_ID_FIRST;
}

uint64_t auto_join_draw_id(void)
{
	return RANDOM_ID_FIRST + random_u64() % RANDOM_ID_COUNT;
}

int auto_join_mark(const struct node_settings *settings, struct error *error)
{
	char path[PATH_BYTES];

	marker_path(settings, path);
	return file_replace(path, span_of_string("\n"), error);
}

int auto_join_is_unfinished(const struct node_settings *settings, struct error *error)
{
	return settings->auto_join && auto_join_is_random_id(settings->node_id)
		       ? has_marker(settings, error)
		       : 0;
}

/* A node that the list omits could hold the only data while all listed nodes bootstrap a second cluster. */
int auto_join_check(const struct node_settings *settings, struct error *error)
{
	struct roster roster = {0};

	if (!settings->auto_join)
		return 0;
	if (roster_parse(settings->initial_members, &roster, error) != 0)
		return error_prefix(error, "initial-members"), -EINVAL;
	const struct roster_member *own = roster_find(&roster, settings->node_id);

	if (auto_join_is_random_id(settings->node_id))
		return error_set(error, -EINVAL, "auto-join requires a node-id below %u",
				 RANDOM_ID_FIRST);
	if (roster.count < 3 || own == NULL ||
	    strcmp(own->endpoint.peer, settings->peer_advertise) != 0)
		return error_set(error, -EINVAL,
				 "auto-join requires initial-members to list all nodes (at least "
				 "three), including this one as %" PRIu64 "=%.200s/%.200s",
				 settings->node_id, settings->peer_advertise,
				 settings->client_advertise);
	return 0;
}

int auto_join_choose_id(struct node_settings *settings, struct error *error)
{
	uint64_t id = 0;

	if (!settings->auto_join)
		return 0;
	int status = offline_node_id(settings->data_dir, &id, error);

	if (status == 0 && !auto_join_is_random_id(id))
		status = has_marker(settings, error);
	if (status > 0) {
		id = auto_join_draw_id();
		status = offline_change_node_id(settings->data_dir, id, error);
	}
	if (status == 0 && auto_join_is_random_id(id)) {
		settings->node_id = id;
		log_set_node(id);
	}
	/* -EALREADY: the node completed the bootstrap while it was stopping. */
	return status == -ENOENT || status == -EALREADY ? 0 : status;
}

/* ---- requests ---- */

static void disconnect(struct auto_join *join)
{
	struct peer_client *client = join->client;

	join->client = NULL;
	peer_client_free(client);
}

static void note_problem(struct auto_join *join, struct span problem)
{
	text_copy_printable(problem, join->problem, sizeof join->problem);
}

/* Ends the call in flight. Returns whether it succeeded. */
static bool end_call(struct auto_join *join, enum peer_result result, struct span error)
{
	MP_UNPACK(fields, error);
	struct span message;

	join->in_flight = false;
	join->has_failed = result != PEER_ANSWERED || error.size > 0;
	if (mp_str(mp_get(fields, "message"), &message))
		note_problem(join, message);
	return !join->has_failed;
}

static void on_changed(struct peer_call *call, enum peer_result result, struct span error,
		       struct span value)
{
	(void)value;
	(void)end_call(CONTAINER_OF(call, struct auto_join, call), result, error);
}

/* Appends timeout_ms as the last pair of `params`, sends the request, and closes `params`. */
static void send_request(struct auto_join *join, const char *method, struct buffer *params,
			 uint32_t timeout_ms)
{
	mp_put_u64(params, "timeout_ms", timeout_ms);
	join->in_flight = true;
	join->give_up_ms = uv_now(join->node->loop) + timeout_ms + RESPONSE_SLACK_MS;
	peer_client_call(join->client, &join->call, method, buffer_span(params));
	buffer_close(params);
}

static void remove_member(struct auto_join *join, uint64_t id)
{
	struct buffer params = {0};

	log_info("auto_join", "removing the member that lost its data", "member=%" PRIu64, id);
	mp_write_map(&params, 2);
	mp_put_u64(&params, "id", id);
	join->call.done = on_changed;
	send_request(join, "cluster_remove", &params, CHANGE_TIMEOUT_MS);
}

/* Repeating the request continues an interrupted promotion. */
static void add_self(struct auto_join *join)
{
	const struct node_settings *settings = &join->node->settings;
	struct buffer params = {0};

	mp_write_map(&params, 4);
	mp_put_u64(&params, "id", settings->node_id);
	mp_put_string(&params, "peer_address", settings->peer_advertise);
	mp_put_string(&params, "client_address", settings->client_advertise);
	join->call.done = on_changed;
	send_request(join, "cluster_add", &params, CHANGE_TIMEOUT_MS);
}

/* ---- decisions ---- */

static void give_up_id(struct auto_join *join)
{
	struct error error;

	log_warn("auto_join",
		 "the cluster is running and this node has no data; joining under a new node ID",
		 "");
	if (auto_join_mark(&join->node->settings, &error) != 0)
		node_fail(join->node, &error);
	join->restart(join->node);
}

static void finish(struct auto_join *join)
{
	char path[PATH_BYTES];
	struct error error;

	marker_path(&join->node->settings, path);
	bool is_removed = unlink(path) == 0;

	if (!is_removed && errno != ENOENT) {
		log_warn("auto_join", "cannot remove the marker of the join, and will try again",
			 "path=%s reason=\"%s\"", path, strerror(errno));
		return;
	}
	uv_timer_stop(&join->timer);
	disconnect(join);
	if (is_removed && file_sync_parent(path, &error) != 0)
		node_fail(join->node, &error);
}

/* Returns the member that has this node's peer address in the leader's status, or NULL. */
static const msgpack_object *find_occupant(const struct auto_join *join,
					   const msgpack_object *status)
{
	const msgpack_object *members = mp_get(status, "nodes");

	for (uint32_t i = 0; i < mp_count(members); i++)
		if (mp_equals(mp_get(mp_at(members, i), "address"),
			      join->node->settings.peer_advertise))
			return mp_at(members, i);
	return NULL;
}

static bool is_own_cluster(const struct node *node, const msgpack_object *status)
{
	char id[CLUSTER_ID_TEXT_BYTES];
	struct store_identity identity;
	struct error error;

	if (store_get_identity(node->store, &identity, &error) != 0)
		return mp_equals(mp_get(status, "cluster"), node->settings.cluster_name);
	cluster_id_format(identity.cluster_id, id);
	return mp_equals(mp_get(status, "cluster_id"), id);
}

static void act_on_status(struct auto_join *join, const msgpack_object *status)
{
	const msgpack_object *occupant = find_occupant(join, status);
	uint64_t own_id = join->node->settings.node_id, occupant_id = 0;
	bool has_joining_id = auto_join_is_random_id(own_id);
	bool is_added = mp_u64(mp_get(occupant, "id"), &occupant_id) && has_joining_id &&
			occupant_id == own_id;

	join->is_added = is_added;
	if (!is_own_cluster(join->node, status)) {
		note_problem(join, span_of_string("a listed node belongs to another cluster"));
		join->has_failed = true;
	} else if (is_added && mp_equals(mp_get(occupant, "role"), "voter")) {
		/* The leader lists a role before it is committed. A restart must still find the marker. */
		if (node_replica_status(join->node)->joining)
			return;
		log_info("auto_join", "this node has joined the cluster as a voter", "");
		finish(join);
	} else if (is_added || (occupant == NULL && has_joining_id)) {
		add_self(join);
	} else if (occupant != NULL && !mp_equals(mp_get(occupant, "state"), "unreachable")) {
		note_problem(join, span_of_string("the member with this node's peer address is "
						  "still in contact with the leader"));
	} else if (has_joining_id) {
		remove_member(join, occupant_id);
	} else if (++join->rounds_left_out >= PATIENT_ROUNDS &&
		   node_replica_status(join->node)->state == REPLICA_FORMING) {
		give_up_id(join);
	}
}

static void on_status(struct peer_call *call, enum peer_result result, struct span error,
		      struct span value)
{
	struct auto_join *join = CONTAINER_OF(call, struct auto_join, call);
	MP_UNPACK(status, value);

	if (end_call(join, result, error) && !join->node->stopping)
		act_on_status(join, status);
}

/* ---- rounds ---- */

static void connect_to_next(struct auto_join *join)
{
	const struct node *node = join->node;
	const struct endpoint *endpoint;

	do {
		join->asked = (join->asked + 1) % join->roster.count;
		endpoint = &join->roster.members[join->asked].endpoint;
	} while (strcmp(endpoint->peer, node->settings.peer_advertise) == 0);
	join->client = peer_client_new(node->loop, node->identity, endpoint->client);
}

static void ask_for_status(struct auto_join *join)
{
	struct buffer params = {0};

	mp_write_map(&params, 2);
	mp_put_bool(&params, "of_leader", true);
	join->call.done = on_status;
	send_request(join, "cluster_status", &params, STATUS_TIMEOUT_MS);
}

static void on_round(uv_timer_t *timer)
{
	struct auto_join *join = CONTAINER_OF(timer, struct auto_join, timer);
	struct node *node = join->node;
	uint64_t now_ms = uv_now(node->loop);

	if (node->stopping || node->replica == NULL)
		return;
	const struct replica_status *status = node_replica_status(node);

	if (status->removed ||
	    (status->state != REPLICA_FORMING && !auto_join_is_random_id(node->settings.node_id))) {
		finish(join);
		return;
	}
	if (now_ms >= join->warn_ms && status->state == REPLICA_FORMING) {
		log_warn("auto_join",
			 "this node has no data and is waiting for a leader to add it; if a "
			 "majority "
			 "of the nodes have lost their data, run `annald recover` on a node that "
			 "still has its data",
			 "reason=\"%s\"", join->problem);
		join->warn_ms = now_ms + WARNING_MS;
	} else if (now_ms >= join->warn_ms && join->has_failed && !join->is_added) {
		log_warn("auto_join", "this node has data, but the cluster has not added it",
			 "reason=\"%s\"", join->problem);
		join->warn_ms = now_ms + WARNING_MS;
	}
	if (join->in_flight && now_ms < join->give_up_ms)
		return;
	if (join->in_flight || join->has_failed)
		disconnect(join);
	if (join->client == NULL)
		connect_to_next(join);
	ask_for_status(join);
}

struct auto_join *auto_join_new(struct node *node, void (*restart)(struct node *node))
{
	const struct node_settings *settings = &node->settings;
	struct error error;
	const int is_joining = auto_join_is_unfinished(settings, &error);

	if (is_joining < 0)
		node_fail(node, &error);
	if (!settings->auto_join || (auto_join_is_random_id(settings->node_id) && !is_joining))
		return NULL;
	struct auto_join *join = memory_zeroed(1, sizeof *join);
	int status = roster_parse(settings->initial_members, &join->roster, &error);

	ASSERT(status == 0); /* auto_join_check has parsed it */
	join->node = node;
	join->restart = restart;
	join->warn_ms = uv_now(node->loop) + WARNING_MS;
	note_problem(join, span_of_string("no other node has responded"));
	uv_timer_init(node->loop, &join->timer);
	uv_timer_start(&join->timer, on_round, ROUND_MS, ROUND_MS);
	return join;
}

void auto_join_free(struct auto_join *join)
{
	if (join == NULL)
		return;
	disconnect(join);
	node_free_with_timer(join, &join->timer);
}
