/* Chooses the server for a call or a subscription. docs/internals/choosing-a-node.md states the rule. */
#include "client/c/client.h"

/* How long a call waits for a new connection before it tries the next server too. */
#define SLOW_MS 250
/* The same for a read from the leader, because other nodes may have older data. */
#define SLOW_READ_MS 1000
/* After these, any node may forward a write: it may know the leader better. */
#define ATTEMPTS_DIRECT 4u

static bool wants_leader(const struct annal_client *client, const struct call *call)
{
	return call->route == CALL_ROUTE_LEADER ||
	       client->options.read_from == URI_READ_FROM_LEADER;
}

/* Lists the usable servers in the order in which the call prefers them. Returns their number. */
static uint32_t list_in_order(struct annal_client *client, const struct call *call,
			      struct server *order[ANNAL_NODES_MAX])
{
	bool is_first = wants_leader(client, call);
	bool is_last = !is_first && client->options.read_from == URI_READ_FROM_FOLLOWER;
	struct server *apart = is_first || is_last ? client->leader : NULL;
	bool has_leader = apart != NULL && server_usable(client, apart);
	uint32_t count = 0;

	if (has_leader && is_first)
		order[count++] = apart;
	for (uint32_t i = 0; i < client->servers_count; i++) {
		struct server *server =
			&client->servers[(client->current + i) % client->servers_count];

		if (server != apart && server_usable(client, server))
			order[count++] = server;
	}
	if (has_leader && is_last)
		order[count++] = apart;
	return count;
}

static enum server_health health_for(const struct annal_client *client, const struct call *call,
				     const struct server *server)
{
	bool reads_leader = server == client->leader && call->route == CALL_ROUTE_READ &&
			    wants_leader(client, call);
	uint32_t half_ms = call->timeout_ms / 2, slow_ms = reads_leader ? SLOW_READ_MS : SLOW_MS;

	return server_health(client, server, half_ms < slow_ms ? half_ms : slow_ms);
}

struct server *choice_for_call(struct annal_client *client, const struct call *call)
{
	struct server *order[ANNAL_NODES_MAX];

	if (call->goes_on && client->backup_source != NULL)
		return client->backup_source;
	if (wants_leader(client, call) && server_is_working(client->leader))
		return client->leader;
	uint32_t count = list_in_order(client, call, order), best = 0;

	if (count == 0)
		return NULL;
	for (uint32_t i = 1; i < count; i++)
		if (health_for(client, call, order[i]) < health_for(client, call, order[best]))
			best = i;
	/* An empty node has nothing to offer, so a slow connection to another one is worth waiting for. */
	for (uint32_t i = 0; i < count && order[best]->is_empty; i++)
		if (server_health(client, order[i], call->timeout_ms / 2) == SERVER_WORKING)
			best = i;
	uint32_t probed = health_for(client, call, order[best]) == SERVER_WORKING ? best : count;

	/* A stalled node may be the only one left, so try the others together. */
	for (uint32_t i = 0; i < count && !order[best]->greeted; i++)
		if (order[i]->stalled)
			probed = count;
	if (order[best] != client->leader)
		client->chosen = order[best];
	server_open(client, order[best]);
	for (uint32_t i = 0; i < probed; i++)
		if (i != best)
			server_probe(client, order[i]);
	return order[best];
}

bool choice_may_forward(const struct annal_client *client, const struct call *call,
			const struct server *server)
{
	bool passes_leader = client->leader != NULL && server != client->leader;
	/* A former leader may be cut off, and would hold the write. */
	uint32_t direct = server == client->last_leader ? 2 * ATTEMPTS_DIRECT : ATTEMPTS_DIRECT;

	return call->route != CALL_ROUTE_LEADER || passes_leader || call->attempts >= direct ||
	       !server_has_alternatives(client);
}

bool choice_would_overtake(const struct annal_client *client, const struct call *call,
			   const struct server *server)
{
	const struct server *other = client->forwarder;
	const struct call *earlier;

	if (other == NULL || other == server || call->events == 0 || call->attempts > 0 ||
	    client->now_ms - client->forwarded_ms > SERVER_DEAD_MS || !server_is_working(other))
		return false;
	TAILQ_FOREACH (earlier, &other->in_flight, entry)
		if (earlier->events > 0)
			return true;
	return false;
}

bool choice_has_working(const struct annal_client *client)
{
	for (uint32_t i = 0; i < client->servers_count; i++)
		if (server_usable(client, &client->servers[i]) &&
		    server_health(client, &client->servers[i], SLOW_MS) == SERVER_WORKING)
			return true;
	return false;
}

/* A server's health can be outdated, so only the first attempt relies on it. */
struct server *choice_for_subscription(struct annal_client *client, uint32_t *cursor,
				       uint32_t failures)
{
	bool avoids_leader = client->options.read_from == URI_READ_FROM_FOLLOWER &&
			     failures < client->servers_count;

	for (int pass = 0; pass < 2; pass++) {
		for (uint32_t i = 0; i < client->servers_count; i++) {
			uint32_t at = (*cursor + i) % client->servers_count;
			struct server *server = &client->servers[at];
			bool is_avoided =
				(avoids_leader && server == client->leader) ||
				(failures == 0 &&
				 server_health(client, server, SLOW_MS) != SERVER_WORKING);

			if ((pass == 0 && is_avoided) || server->retry_ms > client->now_ms)
				continue;
			*cursor = at;
			return server;
		}
	}
	return NULL;
}
