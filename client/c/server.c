/*
 * The nodes of the cluster as this client sees them: which of them can be asked, and which one
 * leads.
 */
#include "client/c/client.h"

#include "base/assert.h"
#include "base/random.h"
#include "client/c/hello.h"
#include "client/c/same_cluster.h"
#include <errno.h>
#include <stdio.h>
#include <string.h>

#define GREETING_MS    2000 /* for each step of connecting, apart from the name lookup */
#define SWAMPED_MS     5000 /* instead, while that is too short for several nodes */
#define PASSWORD_MS    3000 /* in addition, while a password is checked */
#define CONNECT_MS     500  /* for connecting, if the host has an address that was never tried */
#define PING_MS        500  /* of silence while answers are awaited */
#define RETRY_MS_FIRST 25u
#define RETRY_MS_MAX   800u
#define OUTAGE_MS_MIN  1500 /* the range of the delay after SERVER_OUTAGE_FAILURES */
#define OUTAGE_MS_MAX  3500
#define LOOKUP_MS      30000 /* how long an address that was looked up is used */
#define STATUS_MS   1000  /* how often a connection in use asks for the node's state and members */
#define PROBE_BYTES 10000 /* more than a jumbo frame */

static void server_check(const struct annal_client *client, const struct server *server)
{
	ASSERT(server >= client->servers && server < client->servers + client->servers_count);
	ASSERT(!server->greeted || server->link.state == LINK_OPEN);
	ASSERT(server->link.state == LINK_OPEN || !server->owes);
}

static struct server *server_find(struct annal_client *client, const struct address *address)
{
	for (uint32_t i = 0; i < client->servers_count; i++) {
		struct server *server = &client->servers[i];

		if (server->address.port == address->port &&
		    strcmp(server->address.host, address->host) == 0)
			return server;
	}
	return NULL;
}

static struct server *server_init(struct server *server, const struct address *address)
{
	*server = (struct server){.address = *address};
	address_format(address, server->text);
	link_init(&server->link);
	TAILQ_INIT(&server->in_flight);
	return server;
}

struct server *server_add(struct annal_client *client, const struct address *address)
{
	struct server *server = server_find(client, address);

	if (server != NULL || client->servers_count == ANNAL_NODES_MAX)
		return server;
	return server_init(&client->servers[client->servers_count++], address);
}

bool server_usable(const struct annal_client *client, const struct server *server)
{
	return server->link.state != LINK_CLOSED ||
	       (server->retry_ms <= client->now_ms && !server_is_working(server->twin));
}

static bool is_in_use(const struct annal_client *client, const struct server *server)
{
	const struct annal_subscription *subscription;

	LIST_FOREACH (subscription, &client->subscriptions, entry)
		if (subscription->server == server)
			return true;
	return server == client->leader || server->twin != NULL ||
	       server->link.state != LINK_CLOSED || !TAILQ_EMPTY(&server->in_flight);
}

/* Returns the unused server, other than those of the URL, that the cluster has not named for longest. */
static struct server *find_former_member(struct annal_client *client)
{
	struct server *oldest = NULL;

	for (uint32_t i = client->options.count; i < client->servers_count; i++) {
		struct server *server = &client->servers[i];

		if (!is_in_use(client, server) &&
		    (oldest == NULL || server->named_ms < oldest->named_ms))
			oldest = server;
	}
	return oldest;
}

/* Returns the server at an address that the cluster has named, or NULL if it must not be used. */
static struct server *learn(struct annal_client *client, struct span address)
{
	const struct uri *uri = &client->options;
	char text[ADDRESS_TEXT_BYTES];
	struct address parsed;
	struct error error;

	if (address.size == 0 || address.size >= sizeof text)
		return NULL;
	memcpy(text, address.data, address.size);
	text[address.size] = '\0';
	if (strlen(text) != address.size || address_parse(text, &parsed, &error) != 0)
		return NULL;
	if (!uri->follow || uri_exposes_secret_to(uri, &parsed))
		return server_find(client, &parsed);
	struct server *server = server_add(client, &parsed);

	if (server == NULL) {
		server = find_former_member(client);
		if (server == NULL)
			return NULL;
		lookup_release(server->lookup);
		server_init(server, &parsed);
	}
	server->named_ms = client->now_ms;
	return server;
}

void server_learn_leader(struct annal_client *client, struct annal_bytes address)
{
	struct server *server = learn(client, decode_span(address));

	if (server != NULL)
		client->leader = server_has_open_twin(server) ? server->twin : server;
}

void server_learn_members(struct annal_client *client, struct span response)
{
	MP_UNPACK(map, response);
	const msgpack_object *members = mp_get(map, "other_members");
	struct span address;

	if (members == NULL || !client->options.follow)
		return;
	client->members_ms = client->now_ms + STATUS_MS;
	for (uint32_t i = 0; i < mp_count(members); i++)
		if (mp_str(mp_at(members, i), &address))
			learn(client, address);
}

/* Returns true if the URL addresses exactly one node, whatever its state. */
static bool is_pinned(const struct annal_client *client)
{
	return !server_has_alternatives(client) && client->options.read_from == URI_READ_FROM_ANY;
}

/* Allows a second connection to the URL's only address, which a load balancer may lead to another node. */
static void add_twin(struct annal_client *client, struct server *server)
{
	if (client->options.count > 1 || server != client->servers || server->twin != NULL ||
	    is_pinned(client) || client->servers_count == ANNAL_NODES_MAX)
		return;
	server->twin = server_init(&client->servers[client->servers_count++], &server->address);
	server->twin->twin = server;
	server->twin->doubted = true; /* so that no call waits for it */
}

static bool lags(const msgpack_object *status)
{
	return mp_equals(mp_get(status, "stalled"), "behind") || mp_get(status, "spare") != NULL;
}

static bool is_stalled(const msgpack_object *status)
{
	return lags(status) || mp_equals(mp_get(status, "stalled"), "no_leader");
}

/* Takes what a response to hello or ping says about the node and its cluster. */
static void take_status(struct annal_client *client, struct server *server, struct span response)
{
	MP_UNPACK(map, response);
	struct span leader;

	server_learn_members(client, response);
	server->doubted &= mp_get(map, "echo") == NULL;
	server->stalled = is_stalled(map);
	server->is_empty =
		mp_equals(mp_get(map, "role"), "learner") && mp_get(map, "cluster_id") == NULL;
	if (server->stalled)
		add_twin(client, server);
	if (lags(map))
		server_prefer_another(client, server);
	if (mp_equals(mp_get(map, "role"), "leader")) {
		client->leader = server;
		return;
	}
	if (client->leader == server && mp_get(map, "role") != NULL)
		client->leader = NULL;
	if (!server_is_working(client->leader) && mp_str(mp_get(map, "leader"), &leader))
		server_learn_leader(client, (struct annal_bytes){leader.data, leader.size});
}

bool server_take_ping(struct annal_client *client, struct server *server, struct span response)
{
	bool was_stalled = server->stalled;

	take_status(client, server, response);
	return server->stalled && !was_stalled;
}

static void send_status_ping(struct annal_client *client, struct server *server, struct span ping)
{
	server->status_ms = client->now_ms + STATUS_MS;
	server_asked(client, server);
	link_write(&server->link, ping);
}

void server_ask_for_status(struct annal_client *client, struct server *server)
{
	if (client->now_ms >= server->status_ms)
		send_status_ping(client, server, buffer_span(&client->ping));
}

void server_ask_for_members(struct annal_client *client, struct link *link)
{
	if (client->members_ms == 0 || client->now_ms < client->members_ms)
		return;
	client->members_ms = client->now_ms + STATUS_MS;
	link_write(link, buffer_span(&client->ping));
}

void server_prefer_another(struct annal_client *client, const struct server *server)
{
	if (server != &client->servers[client->current] && server != client->chosen)
		return;
	client->current = (uint32_t)(server - client->servers + 1) % client->servers_count;
	client->chosen = NULL;
}

/* Drops addresses that may be outdated. A lookup in progress continues, because it can outlast a call. */
static void forget_lookup(struct server *server)
{
	if (server->lookup == NULL || !lookup_is_done(server->lookup))
		return;
	lookup_release(server->lookup);
	server->lookup = NULL;
}

void server_try_next_address(struct server *server, const struct link *failed)
{
	if (server->turn == failed->turn)
		server->turn++;
	forget_lookup(server);
}

bool server_address_is_slow(const struct annal_client *client, const struct link *link)
{
	return link->state == LINK_CONNECTING && link->first_round &&
	       link->trying->ai_next != NULL && client->now_ms - link->heard_ms > CONNECT_MS;
}

void server_failed(struct annal_client *client, struct server *server, const char *problem)
{
	uint32_t doublings = server->failures < 6 ? server->failures : 6;
	uint32_t delay = RETRY_MS_FIRST << doublings;
	bool is_probe = !server->greeted && client->forwarder != NULL;

	ASSERT(problem != server->problem);
	server_check(client, server);
	link_close(&server->link);
	server_try_next_address(server, &server->link);
	server_heard(server); /* no answer is expected any more */
	server->greeted = server->stalled = server->doubted = server->swamped = false;
	server->is_empty = false;
	server->failures++;
	server->retry_ms = client->now_ms + (delay < RETRY_MS_MAX ? delay : RETRY_MS_MAX);
	snprintf(server->problem, sizeof server->problem, "%s", problem);
	if (client->leader == server && !is_probe)
		client->leader = NULL;
	server_prefer_another(client, server);
}

/* Lengthens the delay after a failure, if the node keeps spending work on handshakes that do not complete. */
static void spare(const struct annal_client *client, struct server *server)
{
	if (server->failures > SERVER_OUTAGE_FAILURES)
		server->retry_ms = client->now_ms + OUTAGE_MS_MIN +
				   (int64_t)(random_u64() % (OUTAGE_MS_MAX - OUTAGE_MS_MIN));
}

static void fail_for_silence(struct annal_client *client, struct server *server,
			     const char *problem)
{
	struct server *leader = client->leader;
	bool is_busy = !server->greeted && server->link.state == LINK_OPEN;

	server_failed(client, server, problem);
	server->doubted = true;
	server->swamped = is_busy;
	if (is_busy)
		spare(client, server);
	/* A failed probe must not interrupt forwarding. The forwarding node's pings will name any new leader. */
	if (TAILQ_EMPTY(&server->in_flight) && client->forwarder != NULL)
		client->leader = leader;
}

int server_connect(struct annal_client *client, struct server *server, struct link *link,
		   struct error *error)
{
	if (client->now_ms - server->lookup_ms > LOOKUP_MS)
		forget_lookup(server);
	if (server->lookup == NULL) {
		server->lookup = lookup_new(&server->address, error);
		server->lookup_ms = client->now_ms;
		if (server->lookup == NULL)
			return -EAGAIN;
	}
	if (!lookup_is_done(server->lookup))
		return 1;
	link->turn = server->turn;
	if (hello_prepare(client, error) != 0)
		return -EAGAIN;
	link->first_round = lookup_rotate(server->lookup, server->turn);
	if (client->trust != NULL)
		link_encrypt(link, client->trust, server->address.host);
	int status = link_connect(link, server->lookup, client->now_ms, error);

	if (status < 0)
		link_close(link);
	return status;
}

void server_open(struct annal_client *client, struct server *server)
{
	struct error error;

	if (server->link.state != LINK_CLOSED)
		return;
	ASSERT(TAILQ_EMPTY(&server->in_flight));
	int status = server_connect(client, server, &server->link, &error);

	if (status < 0)
		server_failed(client, server, error.message);
	if (status != 0)
		return;
	server->opened_ms = client->now_ms;
	server->pinged_ms = 0;
	link_write(&server->link, buffer_span(&client->hello));
}

void server_probe(struct annal_client *client, struct server *server)
{
	struct wire_request ping;
	char echo[PROBE_BYTES + 1];

	server_open(client, server);
	if (!server->greeted || server->owes || client->now_ms < server->status_ms)
		return;
	memset(echo, '.', PROBE_BYTES);
	echo[PROBE_BYTES] = '\0';
	wire_request_init(&ping);
	wire_request_begin(&ping, "ping", server->doubted ? 1 : 0, false);
	if (server->doubted)
		wire_write_text(&ping.bytes, "echo", echo);
	wire_request_patch(&ping, CLIENT_MSGID_PING, LIMIT_HANDSHAKE_MS, false);
	send_status_ping(client, server, buffer_span(&ping.bytes));
	wire_request_close(&ping);
}

static int64_t login_ms(const struct annal_client *client)
{
	return client->options.password[0] != '\0' ? PASSWORD_MS : 0;
}

static bool is_resolving(const struct server *server)
{
	return server->lookup != NULL && !lookup_is_done(server->lookup);
}

bool server_is_working(const struct server *server)
{
	return server != NULL && server->greeted &&
	       !(server->silent || server->doubted || server->stalled);
}

bool server_has_open_twin(const struct server *server)
{
	return server->twin != NULL && server->twin->greeted;
}

static bool is_slow_to_connect(const struct annal_client *client, const struct server *server,
			       int64_t patience_ms)
{
	if (server->link.state != LINK_CLOSED)
		return client->now_ms - server->opened_ms > patience_ms + login_ms(client) / 3;
	return is_resolving(server) &&
	       (server->failures > 0 || client->now_ms - server->lookup_ms > patience_ms);
}

enum server_health server_health(const struct annal_client *client, const struct server *server,
				 int64_t patience_ms)
{
	if (server->greeted ? server->silent
			    : server->doubted || is_slow_to_connect(client, server, patience_ms))
		return SERVER_SILENT;
	if (server->is_empty)
		return SERVER_EMPTY;
	if (server->doubted)
		return SERVER_UNPROVEN;
	return server->stalled ? SERVER_STALLED : SERVER_WORKING;
}

bool server_has_alternatives(const struct annal_client *client)
{
	return client->options.follow || (client->options.count > 1 && client->servers_count > 1);
}

static void greeting_refused(struct annal_client *client, struct server *server, struct span body)
{
	const struct annal_error *error = &client->answer_error.public;
	char problem[256];

	if (!decode_error(body, &client->answer_error)) {
		server_failed(client, server, "the handshake response is not from an annal node");
		return;
	}
	snprintf(problem, sizeof problem, "the node rejected the handshake: %s: %.180s",
		 annal_code_name(error->code), error->message);
	server_failed(client, server, problem);
	if (error->code == ANNAL_NO_LEADER || error->code == ANNAL_NOT_READY ||
	    error->code == ANNAL_OVERLOADED || error->code == ANNAL_TIMEOUT)
		spare(client, server);
}

bool server_is_of_cluster(struct annal_client *client, struct annal_bytes name)
{
	char cluster[sizeof client->cluster];

	snprintf(cluster, sizeof cluster, "%.*s", (int)name.size, (const char *)name.data);
	if (client->cluster[0] == '\0')
		memcpy(client->cluster, cluster, sizeof cluster);
	return strcmp(client->cluster, cluster) == 0;
}

/*
 * An advertised address can lead to another cluster with the same name, as behind a mapped port. So only an address of the
 * URL can bring a new cluster ID, which is the case after a restore, and only once it has no connection to the old store.
 */
static bool may_have_id(const struct annal_client *client, const struct server *server,
			struct annal_bytes id)
{
	bool is_listed = server < client->servers + client->options.count &&
			 !client->keeps_cluster_id && !server_has_open_twin(server);

	return is_listed || id.size == 0 || client->cluster_id[0] == '\0' ||
	       span_equal_string(decode_span(id), client->cluster_id);
}

void client_keep_to_cluster_of(struct annal_client *client, const struct annal_client *other)
{
	memcpy(client->cluster_id, other->cluster_id, sizeof client->cluster_id);
	client->keeps_cluster_id = true;
}

/* Closes the connection and returns true if the node belongs to another cluster, which must not get this one's requests. */
static bool refuse_other_cluster(struct annal_client *client, struct server *server,
				 struct annal_bytes name, struct annal_bytes id)
{
	char problem[sizeof server->problem];

	if (!server_is_of_cluster(client, name))
		snprintf(problem, sizeof problem,
			 "the node belongs to cluster '%.*s', not to '%.100s'",
			 name.size < 100 ? (int)name.size : 100, (const char *)name.data,
			 client->cluster);
	else if (!may_have_id(client, server, id))
		snprintf(problem, sizeof problem,
			 "the node has the cluster ID %.*s, not %s; check the members' "
			 "client-advertise setting",
			 id.size < 40 ? (int)id.size : 40, (const char *)id.data,
			 client->cluster_id);
	else
		return false;
	server_failed(client, server, problem);
	return true;
}

/* Closes the connection and returns true if the node is too old. The waiting calls fail once no other node is left to try. */
static bool refuse_outdated(struct annal_client *client, struct server *server, struct span hello)
{
	char problem[HELLO_PROBLEM_BYTES];

	if (!hello_is_outdated(hello, server->text, problem))
		return false;
	server_failed(client, server, problem);
	for (uint32_t i = 0; i < client->servers_count; i++)
		if (client->servers[i].failures == 0)
			return true;
	call_fail_waiting(client, ANNAL_UNKNOWN_METHOD, problem);
	return true;
}

/*
 * Notices that the store was restored or made anew. Positions that this client has seen in the
 * store before mean nothing in the new one, so reads must not wait for them. Subscriptions end with
 * ANNAL_OTHER_STORE, and nodes refuse conditions with positions that they do not have.
 */
static void note_store(struct annal_client *client, struct annal_bytes id)
{
	if (id.size == 0 || id.size >= sizeof client->cluster_id ||
	    span_equal_string(decode_span(id), client->cluster_id))
		return;
	if (client->cluster_id[0] != '\0') {
		client->position = 0;
		call_forget_position(client);
	}
	memset(client->cluster_id, 0, sizeof client->cluster_id);
	memcpy(client->cluster_id, id.data, id.size);
}

bool server_accept_store(struct annal_client *client, const struct server *server,
			 struct annal_bytes id)
{
	if (!may_have_id(client, server, id))
		return false;
	note_store(client, id);
	return true;
}

/* Closes a new connection and returns true if it is no better than its twin. */
static bool drop_useless_twin(struct annal_client *client, struct server *server, struct span hello)
{
	MP_UNPACK(map, hello);

	(void)mp_u64(mp_get(map, "node_id"), &server->node_id);
	if (!server_has_open_twin(server) ||
	    (!is_stalled(map) && server->twin->node_id != server->node_id))
		return false;
	server_failed(client, server, "the address has led to no other working node");
	spare(client, server);
	server->doubted = true; /* so that no call waits for the next attempt */
	return true;
}

void server_greeting(struct annal_client *client, struct server *server,
		     const struct decode_message *message)
{
	struct annal_bytes product = {0}, cluster = {0}, cluster_id = {0};
	uint64_t protocol = 0;
	struct span limits = {0}, members = {0};
	const struct decode_field limit_fields[] = {
		{"max_message", DECODE_U64, &server->max_message}};
	const struct decode_field fields[] = {
		{"server", DECODE_TEXT, &product},        {"cluster", DECODE_TEXT, &cluster},
		{"cluster_id", DECODE_TEXT, &cluster_id}, {"protocol", DECODE_U64, &protocol},
		{"other_members", DECODE_RAW, &members},  {"limits", DECODE_RAW, &limits}};

	server_check(client, server);
	if (message->failed) {
		greeting_refused(client, server, message->body);
		return;
	}
	if (!DECODE_FIELDS(message->body, fields) ||
	    !span_equal_string(decode_span(product), "annal")) {
		server_failed(client, server, "the handshake response is not from an annal node");
		return;
	}
	if (protocol != 1) {
		server_failed(client, server, "the node does not support protocol version 1");
		return;
	}
	if (refuse_outdated(client, server, message->body) ||
	    refuse_other_cluster(client, server, cluster, cluster_id))
		return;
	note_store(client, cluster_id);
	if (drop_useless_twin(client, server, message->body))
		return;
	server->max_message = LIMIT_MESSAGE_BYTES;
	if (limits.size > 0)
		(void)DECODE_FIELDS(limits, limit_fields);
	server->greeted = true;
	server->distrusted = server->swamped = false;
	server->failures = 0;
	server->problem[0] = '\0';
	server->outsider = false;
	server->status_ms = INT64_MAX;
	if (members.size > 0 && !is_pinned(client))
		server->status_ms = client->now_ms + (server->doubted ? 0 : STATUS_MS);
	take_status(client, server, message->body);
}

void server_asked(struct annal_client *client, struct server *server)
{
	server_check(client, server);
	/*
	 * Silence is counted from the first unanswered request. Counted from the last one, it would
	 * begin anew with every call that is shorter than SERVER_DEAD_MS.
	 */
	if (TAILQ_EMPTY(&server->in_flight) && !server->owes)
		server->busy_ms = client->now_ms;
	server->owes = true;
}

void server_heard(struct server *server)
{
	server->owes = false;
	server->silent = false;
}

/* A NAT that has forgotten one connection has probably forgotten the others, so let them time out together. */
static void check_idle(struct annal_client *client, int64_t since_ms)
{
	for (uint32_t i = 0; i < client->servers_count; i++) {
		struct server *server = &client->servers[i];

		if (!server->greeted || server->owes || !TAILQ_EMPTY(&server->in_flight) ||
		    server->link.heard_ms > since_ms)
			continue;
		server->owes = true;
		server->pinged_ms = client->now_ms;
		server->busy_ms = client->now_ms - SERVER_DEAD_MS / 2;
		link_write(&server->link, buffer_span(&client->ping));
	}
}

/* Several slow nodes are probably overloaded by handshakes. Starting one again would only add to their work. */
static int64_t greeting_ms(const struct annal_client *client, const struct server *server)
{
	uint32_t swamped = 0;

	for (uint32_t i = 0; i < client->servers_count; i++)
		swamped += client->servers[i].swamped;
	return swamped > 1 && server->link.state == LINK_OPEN ? SWAMPED_MS : GREETING_MS;
}

void server_check_silence(struct annal_client *client, struct server *server)
{
	int64_t since = server->link.heard_ms;

	server_check(client, server);
	if (server->link.state == LINK_CLOSED)
		return;
	if (!server->greeted) {
		if (client->now_ms - since > greeting_ms(client, server) + login_ms(client) ||
		    server_address_is_slow(client, &server->link))
			fail_for_silence(client, server, "no response to the handshake");
		return;
	}
	if (TAILQ_EMPTY(&server->in_flight) && !server->owes)
		return;
	if (server->busy_ms > since)
		since = server->busy_ms;
	if (client->now_ms - since > SERVER_DEAD_MS) {
		fail_for_silence(client, server, "the node does not respond");
	} else if (client->now_ms - since > PING_MS && server->pinged_ms <= since) {
		server->pinged_ms = client->now_ms;
		link_write(&server->link, buffer_span(&client->ping));
	} else if (client->now_ms - since > SERVER_DEAD_MS / 2) {
		check_idle(client, since);
	}
}

static const char *describe_problem(const struct server *server)
{
	if (is_resolving(server))
		return "no name server has responded";
	if (server->problem[0] != '\0')
		return server->problem;
	if (server->link.state == LINK_CONNECTING)
		return "the connection is not established yet";
	if (server->link.state == LINK_OPEN)
		return server->greeted ? "connected" : "connected, but the node does not respond";
	return "not tried";
}

void server_describe_problems(const struct annal_client *client, char *text, size_t size)
{
	size_t used = 0;

	text[0] = '\0';
	for (uint32_t i = 0; i < client->servers_count && used < size; i++) {
		const struct server *server = &client->servers[i];

		if (server == client->servers[0].twin)
			continue;
		int wanted = snprintf(text + used, size - used, "%s%s (%s)", i > 0 ? ", " : "",
				      server->text, describe_problem(server));

		ASSERT(wanted > 0);
		used += (size_t)wanted;
	}
}
