/*
 * Changes of the cluster's members, which the leader makes (docs/reference/protocol.md): the methods cluster_add,
 * cluster_move, cluster_assign, cluster_remove and cluster_transfer. The handlers are declared in
 * node/request/methods.h.
 *
 * To become a voter a member needs all records first, which takes minutes where there are many. Meanwhile it is a standby,
 * and other changes go on:
 *
 *   cluster_add     ─► a standby in the log ─► promote
 *   cluster_assign  ─► promote, if a standby is to be a voter
 *   promote         ─► WAITING, until raft runs on the member ─► CHANGING: a voter in the log ─► answered
 *                         ▲  '─ deadline, session gone: it stays a standby  │
 *                         '──────── another change is under way, the log did not come to rest
 */
#include "base/address.h"
#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/cluster/join_check.h"
#include "node/cluster/level_watch.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "node/leader/intake.h"
#include "node/leader/route.h"
#include "node/request/methods.h"
#include "node/request/misspelled.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define PROMOTE_AGAIN_MS 200
#define PROMOTE_ENTRIES  10000u

/* ---- answers ---- */

static void answer_empty(struct request *request)
{
	request_answer_result(request, MP_EMPTY_MAP);
}

/*
 * Nothing was changed, because another node leads, or this one does not quite yet: the request is sent to the
 * leader again.
 */
static void ask_again(struct request *request, int status, void (*here)(struct request *request))
{
	request->maybe_proposed = false;
	if (request->answered) {
		request_release(request);
	} else if (status == -EPERM && !request->forward) {
		route_answer_no_leader(request);
		request_release(request);
	} else {
		route_again(request, here);
	}
}

static void change_done(struct request *request, int status, const struct error *error,
			void (*here)(struct request *request))
{
	switch (status) {
	case 0:
		answer_empty(request);
		break;
	case -EPERM:
	case -EAGAIN:
		ask_again(request, status, here);
		return;
	case -ENOENT:
		request_answer_not_found(request, "node", error->message);
		break;
	case -EHOSTUNREACH:
		request_answer_invalid(request, "peer_address", "%s", error->message);
		break;
	case -EINVAL:
	case -EEXIST:
		request_answer_invalid(request, "id", "%s", error->message);
		break;
	case -EBUSY:
		request_answer_retry(request, STATUS_OVERLOADED, "membership", error->message);
		break;
	case -EINPROGRESS: /* it may still happen */
	default:
		request_answer_unknown(request);
	}
	request_release(request);
}

static bool need_id(struct request *request, uint64_t *id)
{
	*id = 0;
	if (!request_arg_u64(request, "id", 1, INT64_MAX, id))
		return false;
	if (*id == 0)
		request_answer_invalid(request, "id",
				       "missing required parameter 'id': expected a node ID");
	return *id != 0;
}

static bool read_role(struct request *request, bool required, enum member_role *role)
{
	struct span name = {0};

	if (!request_arg_str(request, "role", &name))
		return false;
	if (name.data == NULL && !required)
		return true;
	if (name.data == NULL) {
		request_answer_invalid(
			request, "role",
			"missing required parameter 'role': expected voter, standby or spare");
		return false;
	}
	for (int each = MEMBER_VOTER; each <= MEMBER_SPARE; each++)
		if (span_equal_string(name, member_role_name((enum member_role)each))) {
			*role = (enum member_role)each;
			return true;
		}
	request_answer_invalid(request, "role", "invalid role: expected voter, standby or spare");
	return false;
}

static bool need_address(struct request *request, const char *name, char text[ADDRESS_TEXT_BYTES])
{
	struct span given = {0};
	struct address address;
	struct error error;

	if (!request_arg_str(request, name, &given))
		return false;
	if (given.data == NULL) {
		request_answer_invalid(request, name,
				       "required parameter %s is missing: expected an address in "
				       "the form HOST:PORT",
				       name);
		return false;
	}
	if (given.size == 0 || given.size >= ADDRESS_TEXT_BYTES ||
	    memchr(given.data, '\0', given.size) != NULL) {
		request_answer_invalid(request, name, "%s must be HOST:PORT", name);
		return false;
	}
	memcpy(text, given.data, given.size);
	text[given.size] = '\0';
	if (address_parse(text, &address, &error) != 0 || address.port == 0) {
		request_answer_invalid(request, name, "%s must be HOST:PORT, not \"%s\"", name,
				       text);
		return false;
	}
	return true;
}

/* ---- a standby becomes a voter ---- */

struct promotion {
	struct request *request;
	struct deadline again; /* WAITING */
	bool changing;
	bool changed; /* it was made a standby, or has waited: to be asked again would begin anew */
	uint64_t id;
	void (*here)(struct request *request); /* begins anew at the next leader */
};

static const struct member *find_member(const struct request *request, uint64_t id)
{
	return replica_find_member(node_replica_status(request->node), id);
}

static void answer_still_standby(struct request *request, uint64_t id)
{
	char message[256];

	snprintf(message, sizeof message,
		 "node %" PRIu64 " is a standby and does not have all records yet: promote it to "
		 "voter with cluster_assign once it has caught up",
		 id);
	request_answer_error_about(request, STATUS_TIMEOUT, message, "outcome",
				   span_of_string("unknown"));
}

static struct request *end_promotion(struct promotion *promotion)
{
	struct request *request = promotion->request;

	deadlines_remove(request->node->deadlines, &promotion->again);
	request->handler = NULL;
	request->ended = NULL;
	memory_free(promotion);
	return request;
}

/* While the change is in the log, its end is waited for. */
static void on_given_up(struct request *request)
{
	struct promotion *promotion = request->handler;

	if (promotion->changing)
		return;
	if (!request->answered)
		answer_still_standby(request, promotion->id);
	request_release(end_promotion(promotion));
}

static void go_on(struct promotion *promotion);

static void on_again(struct deadline *deadline)
{
	go_on(CONTAINER_OF(deadline, struct promotion, again));
}

static void wait_for_member(struct promotion *promotion)
{
	promotion->changing = false;
	promotion->changed = true;
	promotion->again.at_ms = clock_monotonic_ms() + PROMOTE_AGAIN_MS;
	promotion->again.expired = on_again;
	deadlines_add(promotion->request->node->deadlines, &promotion->again);
}

static void on_promoted(void *arg, int status, const struct error *error)
{
	struct promotion *promotion = arg;
	void (*here)(struct request *request) = promotion->here;
	bool again = status == -ETIMEDOUT || (status == -EBUSY && promotion->changed);

	if (again && !promotion->request->answered)
		wait_for_member(promotion);
	else
		change_done(end_promotion(promotion), status, error, here);
}

/*
 * While a change waits for the last entries of a member, no other change is possible. So that begins when the member is
 * heard and lacks little; one that pulls records has no log yet.
 */
static bool is_near(struct node *node, const struct member *member)
{
	int64_t silent_ms = 3 * (int64_t)node->settings.election_timeout_ms;

	return member->match_index > 0 && member->last_contact_ms >= 0 &&
	       member->last_contact_ms <= silent_ms &&
	       member->match_index + PROMOTE_ENTRIES >= node_replica_status(node)->last_index;
}

static void go_on(struct promotion *promotion)
{
	struct request *request = promotion->request;
	const struct member *member = find_member(request, promotion->id);

	if (node_replica_status(request->node)->role == REPLICA_LEADER && member != NULL &&
	    member->role == MEMBER_STANDBY && !is_near(request->node, member)) {
		wait_for_member(promotion);
		return;
	}
	promotion->changing = true;
	replica_member_assign(request->node->replica, promotion->id, MEMBER_VOTER, on_promoted,
			      promotion);
}

static void promote(struct request *request, uint64_t id, bool changed,
		    void (*here)(struct request *request))
{
	struct promotion *promotion = memory_zeroed(1, sizeof *promotion);

	promotion->request = request;
	promotion->id = id;
	promotion->changed = changed;
	promotion->here = here;
	request->handler = promotion;
	request->ended = on_given_up;
	go_on(promotion);
}

/* ---- the methods ---- */

static void admit_here(struct request *request);

/* Sent again after an outcome that was not known: the member is the one that is meant. */
static bool is_there(const struct request *request, uint64_t id, const char *peer,
		     const char *client)
{
	const struct member *member = find_member(request, id);

	return member != NULL && strcmp(member->peer_address, peer) == 0 &&
	       strcmp(member->client_address, client) == 0;
}

static void on_added(void *arg, int status, const struct error *error)
{
	struct request *request = arg;
	char peer[ADDRESS_TEXT_BYTES], client[ADDRESS_TEXT_BYTES];
	enum member_role role = MEMBER_VOTER;
	uint64_t id;
	bool read = need_id(request, &id) && need_address(request, "peer_address", peer) &&
		    need_address(request, "client_address", client) &&
		    read_role(request, false, &role);

	ASSERT(read); /* add_here has read them */
	if (role == MEMBER_VOTER && !request->answered &&
	    (status == 0 || (status == -EEXIST && is_there(request, id, peer, client))))
		promote(request, id, true, admit_here);
	else
		change_done(request, status, error, admit_here);
}

static void add_here(struct request *request)
{
	char peer[ADDRESS_TEXT_BYTES], client[ADDRESS_TEXT_BYTES];
	enum member_role role = MEMBER_VOTER;
	uint64_t id;

	if (!need_id(request, &id) || !need_address(request, "peer_address", peer) ||
	    !need_address(request, "client_address", client) || !read_role(request, false, &role)) {
		request_release(request);
		return;
	}
	request->maybe_proposed = true;
	replica_member_add(request->node->replica, id, peer, client,
			   role == MEMBER_VOTER ? MEMBER_STANDBY : role, on_added, request);
}

static void move_here(struct request *request);

static void on_moved(void *arg, int status, const struct error *error)
{
	change_done(arg, status, error, move_here);
}

static void move_here(struct request *request)
{
	char peer[ADDRESS_TEXT_BYTES], client[ADDRESS_TEXT_BYTES];
	uint64_t id;

	if (!need_id(request, &id) || !need_address(request, "peer_address", peer) ||
	    !need_address(request, "client_address", client)) {
		request_release(request);
		return;
	}
	request->maybe_proposed = true;
	replica_member_move(request->node->replica, id, peer, client, on_moved, request);
}

enum { POLLED_HELLO, POLLED_PING };

static void on_new_node_polled(const struct member_results *results)
{
	struct request *request = results->request;
	const struct buffer *polled = results->members[0].results;
	uint32_t reads = level_watch_parse_hello(buffer_span(&polled[POLLED_HELLO]));
	uint32_t level = node_replica_status(request->node)->level;
	struct span address = {0};

	if (reads >= level) {
		join_check_history(request, buffer_span(&polled[POLLED_PING]), add_here);
		return;
	}
	(void)request_arg_str(request, "client_address", &address);
	/* Whoever adds a node that does not run has both addresses to look at; the first one is named. */
	if (reads == 0)
		request_answer_invalid(
			request, "peer_address",
			"cannot add the node: it does not respond at its peer address or its "
			"client address (%.*s), so its support for feature level %u cannot be "
			"verified; make sure that the new node is running",
			(int)address.size, (const char *)address.data, level);
	else
		request_answer_invalid(request, "id",
				       "cannot add the node: it supports feature levels only up to "
				       "%u, but the cluster is at level %u; upgrade it to the same "
				       "annald version as the other nodes",
				       reads, level);
	request_release(request);
}

/* Checks first that the new node supports the cluster's feature level, and has its history. Otherwise it would stop or diverge. */
static void admit_here(struct request *request)
{
	static const struct member_poll_kind kind = {
		{[POLLED_HELLO] = "hello", [POLLED_PING] = "ping"},
		LEVEL_POLL_TIMEOUT_MS,
		on_new_node_polled};
	char peer[ADDRESS_TEXT_BYTES], client[ADDRESS_TEXT_BYTES];
	enum member_role role = MEMBER_VOTER;
	uint64_t id;

	if (!need_id(request, &id) || !need_address(request, "peer_address", peer) ||
	    !need_address(request, "client_address", client) || !read_role(request, false, &role))
		request_release(request);
	else if (role == MEMBER_VOTER && is_there(request, id, peer, client)) /* it goes on */
		promote(request, id, true, admit_here);
	else if (find_member(request, id) != NULL)
		add_here(request);
	else
		member_monitor_poll_address(request->node->member_monitor, &kind, request, client);
}

static void assign_here(struct request *request);

static void on_assigned(void *arg, int status, const struct error *error)
{
	change_done(arg, status, error, assign_here);
}

static void assign_here(struct request *request)
{
	enum member_role role = MEMBER_VOTER;
	uint64_t id;

	if (!need_id(request, &id) || !read_role(request, true, &role)) {
		request_release(request);
		return;
	}
	request->maybe_proposed = true;
	if (role == MEMBER_VOTER)
		promote(request, id, false, assign_here);
	else
		replica_member_assign(request->node->replica, id, role, on_assigned, request);
}

static void remove_here(struct request *request);

static void on_removed(void *arg, int status, const struct error *error)
{
	change_done(arg, status, error, remove_here);
}

static void remove_here(struct request *request)
{
	uint64_t id;

	if (!need_id(request, &id)) {
		request_release(request);
		return;
	}
	request->maybe_proposed = true;
	replica_member_remove(request->node->replica, id, on_removed, request);
}

static void transfer_here(struct request *request);

static void on_transferred(void *arg, int status, const struct error *error)
{
	change_done(arg, status, error, transfer_here);
}

static bool get_transferee(struct request *request, uint64_t *id)
{
	*id = 0;
	return request_arg_u64(request, "id", 1, INT64_MAX, id);
}

static void on_drained(void *arg)
{
	struct request *request = arg;
	uint64_t id;

	if (request->answered || !get_transferee(request, &id)) {
		request_release(request);
		return;
	}
	request->maybe_proposed = true;
	replica_transfer(request->node->replica, id, on_transferred, request);
}

static void transfer_here(struct request *request)
{
	int64_t longest_ms = request_left_ms(request) / 2; /* the rest is for the transfer itself */
	uint64_t id;

	if (!get_transferee(request, &id)) {
		request_release(request);
		return;
	}
	intake_drain(router_intake(request->node->router),
		     longest_ms < LIMIT_TRANSFER_DRAIN_MS ? longest_ms : LIMIT_TRANSFER_DRAIN_MS,
		     on_drained, request);
}

/* A node that is still bootstrapping may be the very one to add, so it does not hold the request until it has a leader. */
static void route_change(struct request *request, void (*here)(struct request *request))
{
	if (request->forward && node_replica_status(request->node)->state == REPLICA_FORMING) {
		route_answer_no_leader(request);
		request_release(request);
	} else {
		route_to_leader(request, here);
	}
}

void method_cluster_add(struct request *request)
{
	route_change(request, admit_here);
}

void method_cluster_move(struct request *request)
{
	route_change(request, move_here);
}

void method_cluster_assign(struct request *request)
{
	route_change(request, assign_here);
}

void method_cluster_remove(struct request *request)
{
	route_change(request, remove_here);
}

void method_cluster_transfer(struct request *request)
{
	if (misspelled_in_transfer(request))
		request_release(request);
	else
		route_change(request, transfer_here);
}
