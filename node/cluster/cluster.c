/*
 * What a node says of itself and of its cluster: hello, ping, cluster_status (docs/reference/protocol.md). The handlers
 * are declared in node/request/methods.h.
 */
#include "base/text.h"
#include "base/version.h"
#include "node/access/access.h"
#include "node/backup/backup.h"
#include "node/cluster/join_check.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "node/leader/route.h"
#include "node/net/session.h"
#include "node/read/read_queue.h"
#include "node/request/methods.h"
#include "node/request/misspelled.h"
#include "node/request/needs_level.h"
#include "node/subscribe/notify.h"

#define UNREACHABLE_ELECTIONS                                                                      \
	3 /* election timeouts without a word: the member is told to be unreachable */

/* ---- writing ---- */

static void write_number_or_nil(struct buffer *into, const char *name, bool known, uint64_t value)
{
	mp_write_string(into, name);
	if (known)
		mp_write_u64(into, value);
	else
		mp_write_nil(into);
}

static void write_text_or_nil(struct buffer *into, const char *name, bool known, const char *value)
{
	mp_write_string(into, name);
	if (known)
		mp_write_string(into, value);
	else
		mp_write_nil(into);
}

/*
 * The id is drawn when a cluster is made, also from a backup; clients tell one log from another by it. nil: this
 * node belongs to no cluster yet.
 */
static void write_cluster_id(struct buffer *into, struct node *node)
{
	char text[CLUSTER_ID_TEXT_BYTES] = "";
	struct store_identity identity;
	struct error error;
	bool known = store_get_identity(node->store, &identity, &error) == 0;

	if (known)
		cluster_id_format(identity.cluster_id, text);
	write_text_or_nil(into, "cluster_id", known, text);
}

/* Writes one pair if the node is stalled. */
static void write_stall(struct buffer *into, enum stall stall)
{
	if (stall != STALL_NONE)
		mp_put_string(into, "stalled", stall_name(stall));
}

static void write_leader(struct buffer *into, const struct replica_status *status)
{
	write_text_or_nil(into, "leader",
			  status->leader_id != 0 && status->leader_address[0] != '\0',
			  status->leader_address);
}

static bool is_spare(const struct node *node, const struct replica_status *status)
{
	const struct member *self = replica_find_member(status, node->settings.node_id);

	return self != NULL && self->role == MEMBER_SPARE;
}

static void answer(struct request *request, struct buffer *result)
{
	request_answer_result(request, buffer_span(result));
	buffer_close(result);
	request_release(request);
}

/* ---- hello, ping ---- */

/*
 * Lists the client addresses of the other members that can serve clients. The list is empty before
 * authentication. This node is omitted, because a client behind a proxy knows a better address for it.
 */
static void write_other_members(struct buffer *into, const struct request *request)
{
	const struct node *node = request->node;
	const struct replica_status *status = node_replica_status(request->node);
	bool is_stranger =
		node->access != NULL && access_is_stranger(node->access, request->session);
	/* A cloned machine that a firewall keeps from the peer ports would lead its clients to the original cluster. */
	const bool may_be_clone = status->is_isolated && !status->joining;
	const char *addresses[LIMIT_MEMBERS];
	uint32_t count = 0;

	for (uint32_t i = 0; i < status->member_count && !is_stranger && !may_be_clone; i++) {
		const struct member *member = &status->members[i];

		if (member->id != node->settings.node_id && member->role != MEMBER_SPARE)
			addresses[count++] = member->client_address;
	}
	mp_put_array(into, "other_members", count);
	for (uint32_t i = 0; i < count; i++)
		mp_write_string(into, addresses[i]);
}

static enum stall stall_for(const struct request *request)
{
	return session_is_peer(request->session) ? stall_of(request->node)
						 : stall_for_clients(request->node);
}

static void answer_hello(struct request *request)
{
	struct node *node = request->node;
	const struct replica_status *status = node_replica_status(node);
	enum stall stall = stall_for(request);
	bool resets_login = node->settings.reset_login && node->access != NULL &&
			    !access_is_stranger(node->access, request->session);
	bool allows_plain = node->settings.allow_plain && node->identity != NULL;
	struct buffer result;

	buffer_init(&result);
	mp_write_map(&result, 15u + resets_login + allows_plain +
				      (node->settings.max_feature_level != 0) +
				      (stall != STALL_NONE) + is_spare(node, status));
	mp_put_string(&result, "server", "annal");
	mp_put_string(&result, "version", version_text());
	mp_put_u64(&result, "protocol", 1);
	mp_put_string(&result, "cluster", node->settings.cluster_name);
	write_cluster_id(&result, node);
	mp_put_u64(&result, "node_id", node->settings.node_id);
	mp_put_string(&result, "role", replica_role_name(status->role));
	write_number_or_nil(&result, "leader_id", status->leader_id != 0, status->leader_id);
	write_leader(&result, status);
	mp_put_u64(&result, "head", store_head(node->store));
	mp_put_u64(&result, "last_event", store_last_event(node->store));
	mp_put_map(&result, "limits", 4);
	mp_put_u64(&result, "max_event", node->settings.max_event);
	mp_put_u64(&result, "max_append", node->settings.max_append);
	mp_put_u64(&result, "max_message", node->settings.max_message);
	mp_put_u64(&result, "max_depth", LIMIT_DEPTH);
	mp_put_u64(&result, "max_level", node->settings.level_highest);
	if (node->settings.max_feature_level != 0)
		mp_put_u64(&result, "level_hold", node->settings.max_feature_level);
	write_stall(&result, stall);
	if (is_spare(node, status))
		mp_put_bool(&result, "spare", true);
	if (resets_login)
		mp_put_bool(&result, "reset_login", true);
	if (allows_plain)
		mp_put_bool(&result, "allow_plain", true);
	features_write(&result);
	write_other_members(&result, request);
	answer(request, &result);
}

void method_hello(struct request *request)
{
	struct span client = {0};
	bool strict = session_is_strict(request->session);

	if (misspelled_in_hello(request) || !request_arg_str(request, "client", &client) ||
	    !request_arg_bool(request, "strict", &strict) ||
	    !request_arg_bool(request, "read_ahead",
			      &session_requests(request->session)->wants_read_ahead)) {
		request_release(request);
		return;
	}
	session_set_strict(request->session, strict);
	if (client.size > 0)
		session_set_client(request->session, client);
	if (request->node->access != NULL)
		access_login(request, answer_hello);
	else
		answer_hello(request);
}

void method_ping(struct request *request)
{
	struct node *node = request->node;
	struct span echo = {0};
	struct buffer result;

	if (!request_arg_str(request, "echo", &echo)) {
		request_release(request);
		return;
	}
	buffer_init(&result);
	const struct replica_status *status = node_replica_status(node);

	bool is_corrupt = store_is_corrupt(node->store);
	struct cluster_time now = cluster_clock_now(&node->clock);
	bool has_time = now.is_confirmed && node->clock.count > 0;
	enum stall stall = stall_for(request);
	bool is_joining = status->joining && session_serves_node(request->session);
	struct apply_load load = {0};

	if (session_serves_node(request->session))
		replica_get_load(node->replica, &load);
	mp_write_map(&result, 7u + (load.pace > 0) + status->disk_full + is_corrupt + has_time +
				      (stall != STALL_NONE) + is_spare(node, status) +
				      (echo.size > 0) + (JOIN_CHECK_PAIRS - 1) * is_joining);
	mp_put_i64(&result, "time", cluster_clock_own_ns());
	if (has_time)
		mp_put_i64(&result, "cluster_time", now.ns);
	if (is_joining)
		join_check_describe(node, &result);
	else
		mp_put_u64(&result, "head", store_head(node->store));
	mp_put_u64(&result, "last_event", store_last_event(node->store));
	mp_put_string(&result, "role", replica_role_name(status->role));
	write_leader(&result, status);
	write_cluster_id(&result, node);
	if (echo.size > 0) {
		mp_write_string(&result, "echo");
		mp_write_str(&result, echo);
	}
	if (status->disk_full) {
		mp_put_bool(&result, "disk_full", true);
	}
	if (load.pace > 0)
		mp_put_u64(&result, "pace", load.pace);
	if (is_corrupt)
		mp_put_bool(&result, "corrupt", true);
	write_stall(&result, stall);
	if (is_spare(node, status))
		mp_put_bool(&result, "spare", true);
	write_other_members(&result, request);
	answer(request, &result);
}

/* ---- cluster_status ---- */

static const char *own_state(const struct replica_status *status)
{
	switch (status->state) {
	case REPLICA_FORMING:
		return "forming";
	case REPLICA_PULLING:
		return "catching_up";
	default:
		if (status->joining && !status->removed)
			return "catching_up";
		return status->disk_full ? "disk-full" : replica_role_name(status->role);
	}
}

static const char *member_state(const struct node *node, const struct replica_status *status,
				const struct member *member)
{
	int64_t silent_ms = UNREACHABLE_ELECTIONS * (int64_t)node->settings.election_timeout_ms;

	if (member->id == node->settings.node_id)
		return store_is_corrupt(node->store) ? "corrupt" : own_state(status);
	if (member->id == status->leader_id)
		return "leader";
	if (!member->known)
		return "unknown";
	if (member->last_contact_ms < 0 || member->last_contact_ms > silent_ms)
		return "unreachable";
	const struct member_report *report =
		member_monitor_report(node->member_monitor, member->id);

	if (report->is_current && (report->is_corrupt || report->disk_full))
		return report->is_corrupt ? "corrupt" : "disk-full";
	return member->role == MEMBER_VOTER ? "follower" : "learner";
}

enum { POLLED_HELLO, POLLED_STATS };

static void write_own_metrics(struct buffer *into, const struct node *node,
			      const struct replica_status *status)
{
	struct backup_status backup;
	struct read_queue_status reads;
	struct notifier_status notifier;

	read_queue_get_status(node->read_queue, &reads);
	notifier_get_status(node->notifier, &notifier);
	backup_service_get_status(node->backup, &backup);
	mp_put_string(into, "version", version_text());
	mp_put_u64(into, "disk_free_bytes", status->disk_free_bytes);
	mp_put_u64(into, "disk_size_bytes", status->disk_size_bytes);
	mp_put_u64(into, "last_backup_ms", (uint64_t)(backup.last_ns / 1000000));
	mp_put_u64(into, "append_events", node->counters->append_events);
	mp_put_u64(into, "read_events", reads.events);
	mp_put_u64(into, "subscription_events", notifier.events);
}

/* Writes nil for whatever the member has not reported. */
static void write_polled_metrics(struct buffer *into, const struct member_results *polled,
				 uint64_t id)
{
	static const char *const names[] = {"disk_free_bytes", "disk_size_bytes",
					    "last_backup_ms",  "append_events",
					    "read_events",     "subscription_events"};
	static const struct member_result none;
	const struct member_result *member = &none;
	char version[64] = "";
	struct span text;
	uint64_t number = 0;

	for (uint32_t i = 0; i < polled->count; i++)
		if (polled->members[i].id == id)
			member = &polled->members[i];
	MP_UNPACK(hello, buffer_span(&member->results[POLLED_HELLO]));
	MP_UNPACK(stats, buffer_span(&member->results[POLLED_STATS]));

	if (mp_str(mp_get(hello, "version"), &text))
		text_copy_printable(text, version, sizeof version);
	write_text_or_nil(into, "version", version[0] != '\0', version);
	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
		bool known = mp_u64(mp_get(stats, names[i]), &number);

		write_number_or_nil(into, names[i], known, number);
	}
}

/* Returns the address of the member to which this node cannot connect, or NULL. */
static const char *unreachable_address(const struct node *node, const struct replica_status *status,
				       const struct member *member)
{
	if (member->id == node->settings.node_id || status->state != REPLICA_RUNNING ||
	    status->removed)
		return NULL;
	if (!member->reached)
		return member->peer_address;
	return member_monitor_report(node->member_monitor, member->id)->is_unreachable
		       ? member->client_address
		       : NULL;
}

/* Includes the member's metrics unless `polled` is NULL. */
static void write_member(struct buffer *into, const struct node *node,
			 const struct replica_status *status, const struct member *member,
			 const struct member_results *polled)
{
	bool self = member->id == node->settings.node_id;
	bool known = member->known || (self && status->role == REPLICA_LEADER);
	uint64_t match = self ? status->last_index : member->match_index;
	uint64_t own = store_head(node->store), head = self ? own : member->head;
	bool is_known = self || member->told;
	uint64_t furthest = stall_furthest_head(node, own);
	const char *unreachable = unreachable_address(node, status, member);
	enum stall stall = stall_of_member(node, member->id);

	mp_write_map(into, (polled != NULL ? 17u : 10u) + (stall != STALL_NONE));
	mp_put_u64(into, "id", member->id);
	mp_put_string(into, "address", member->peer_address);
	mp_put_string(into, "client_address", member->client_address);
	mp_put_string(into, "role", member_role_name(member->role));
	mp_put_string(into, "state", member_state(node, status, member));
	write_stall(into, stall);
	write_number_or_nil(into, "match", known, match);
	write_number_or_nil(into, "head", is_known, head);
	write_number_or_nil(into, "lag", self ? replica_knows_lag(status) : member->told,
			    furthest > head ? furthest - head : 0);
	write_number_or_nil(into, "last_contact_ms",
			    self || (known && member->last_contact_ms >= 0),
			    self ? 0 : (uint64_t)member->last_contact_ms);
	write_text_or_nil(into, "unreachable_address", unreachable != NULL, unreachable);
	if (polled != NULL && self)
		write_own_metrics(into, node, status);
	else if (polled != NULL)
		write_polled_metrics(into, polled, member->id);
}

/* Takes the reference. `polled` may be NULL. */
static void answer_status_with(struct request *request, const struct member_results *polled)
{
	struct node *node = request->node;
	const struct replica_status *status = node_replica_status(node);
	const struct rejection *rejection = join_check_rejection(node);
	struct buffer result;

	buffer_init(&result);
	mp_write_map(&result, 9u + (rejection != NULL));
	mp_put_string(&result, "cluster", node->settings.cluster_name);
	write_cluster_id(&result, node);
	/* A level that is only proposed does not apply to requests yet, and may never be committed. */
	mp_put_u64(&result, "level", store_level(request->node->store));
	mp_put_u64(&result, "term", status->term);
	write_number_or_nil(&result, "leader_id", status->leader_id != 0, status->leader_id);
	mp_put_array(&result, "nodes", status->member_count);
	for (uint32_t i = 0; i < status->member_count; i++)
		write_member(&result, node, status, &status->members[i], polled);
	mp_put_u64(&result, "head", store_head(node->store));
	mp_put_u64(&result, "commit_index", status->commit_index);
	mp_put_u64(&result, "applied_index", status->applied_index);
	if (rejection != NULL) {
		mp_write_string(&result, "rejected");
		mp_write_map(&result, 2);
		mp_put_u64(&result, "id", rejection->id);
		mp_put_string(&result, "client_address", rejection->address);
	}
	answer(request, &result);
}

static void answer_status(struct request *request)
{
	answer_status_with(request, NULL);
}

static void on_polled(const struct member_results *polled)
{
	answer_status_with(polled->request, polled);
}

static void ask_members(struct request *request)
{
	static const struct member_poll_kind kind = {
		{[POLLED_HELLO] = "hello", [POLLED_STATS] = "stats"}, 1000, on_polled};

	member_monitor_poll(request->node->member_monitor, &kind, request);
}

void method_cluster_status(struct request *request)
{
	bool of_leader = false, figures = false;

	if (!request_arg_bool(request, "of_leader", &of_leader) ||
	    !request_arg_bool(request, "figures", &figures)) {
		request_release(request);
		return;
	}
	if (of_leader)
		route_to_leader(request, figures ? ask_members : answer_status);
	else if (figures)
		ask_members(request);
	else
		answer_status(request);
}
