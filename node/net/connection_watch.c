/* Which connections take a place for nothing. connection.c asks each of them every CONNECTION_CHECK_MS. */
#include "node/net/connection_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/tls/identity.h"
#include "base/tls/tls.h"
#include "node/core/core.h"
#include "node/net/listener.h"
#include "node/net/session.h"
#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <uv.h>

/* Only a connection that was refused may have no session. */
void connection_check(const struct connection *connection)
{
	ASSERT(connection->state != CONNECTION_GONE && LIST_IS_LINKED(connection, entry));
	ASSERT(connection->session != NULL || connection->state != CONNECTION_OPEN);
	ASSERT(connection->sending.count == 0 || connection->writing || connection->broken);
}

bool connection_has_recent_writes(const struct connection *connection)
{
	if (connection->state != CONNECTION_OPEN)
		return false;
	const struct session_requests *requests = session_requests(connection->session);

	return requests->queued > 0 && clock_monotonic_ms() < requests->grace_ends_ms;
}

bool connection_owes_response(const struct connection *connection)
{
	return connection->speaks != NULL && connection->speaks->owes_response != NULL &&
	       connection->speaks->owes_response(connection->translator);
}

uint32_t connection_requests_in_flight(const struct connection *connection)
{
	const struct multiplexing *multiplexing = connection_multiplexing(connection);

	if (multiplexing != NULL)
		return multiplexing->in_flight(connection->translator);
	if (connection_owes_response(connection))
		return 1;
	return connection->session != NULL ? session_requests_in_flight(connection->session) : 0;
}

uint32_t connections_requests_in_flight(const struct connections *connections)
{
	uint32_t requests = 0;

	for (const struct connection *connection = LIST_FIRST(&connections->all);
	     connection != NULL; connection = LIST_NEXT(connection, entry))
		requests += connection_requests_in_flight(connection);
	return requests;
}

uint32_t connections_count(const struct connections *connections)
{
	return connections->count;
}

void connection_end_if_left(struct connection *connection)
{
	if (connection->tls != NULL && connection->state == CONNECTION_OPEN &&
	    tls_identity_has_left(connection->connections->node->identity, connection->tls))
		session_fail(connection->session, STATUS_UNAUTHENTICATED,
			     "the cluster key was replaced: reconnect with the new key");
}

void connection_trim(struct connection *connection)
{
	output_trim(&connection->sending.spare);
	output_trim(&connection->pending.spare);
	if (connection->session != NULL)
		session_trim(connection->session);
	if (connection->tls != NULL) {
		tls_rest(connection->tls);
		output_trim(tls_output(connection->tls));
	}
}

#define HANDSHAKES_MS 20 /* of one turn of the loop */

bool connection_must_wait(const struct connection *connection)
{
	const struct connections *connections = connection->connections;

	return !tls_is_open(connection->tls) && connections->handshakes > 0 &&
	       clock_monotonic_ms() - (int64_t)uv_now(connections->node->loop) >= HANDSHAKES_MS;
}

bool connection_is_in_stuck(struct connection *connection, int64_t now_ms)
{
	bool in_message = connection->state == CONNECTION_OPEN && connection->reading &&
			  (session_in_message(connection->session) ||
			   (connection->tls != NULL && tls_in_message(connection->tls)));

	if (connection->session == NULL)
		return false;
	if (session_message_count(connection->session) != connection->last_message) {
		connection->last_message = session_message_count(connection->session);
		connection->in_pace.since_ms = 0;
	}
	uint64_t slowest = session_is_admitted(connection->session) ? CONNECTION_SLOWEST_ADMITTED
								    : CONNECTION_SLOWEST;

	return pace_is_too_slow(&connection->in_pace, in_message,
				session_message_bytes(connection->session), slowest, now_ms);
}

/* Returns whether the client has read nothing for a while, and holds memory that other output waits for. */
static bool blocks_others(struct connection *connection, size_t unsent, int64_t now_ms)
{
	const struct session *session = connection->session;

	if (unsent == 0 || session == NULL || session_serves_node(session)) {
		connection->last_read.since_ms = 0;
		return false;
	}
	uint64_t sent = connection_output_progress(connection, unsent).sent;

	if (connection->last_read.since_ms == 0 || sent != connection->last_read.bytes)
		connection->last_read = (struct pace){.since_ms = now_ms, .bytes = sent};
	return now_ms - connection->last_read.since_ms > LIMIT_HANDSHAKE_MS &&
	       activity_must_yield(session_activity(session));
}

bool connection_is_out_stuck(struct connection *connection, size_t unsent, int64_t now_ms)
{
	size_t limit = connection->connections->node->settings.out_queue_bytes;
	bool over = unsent > limit || (connection->state == CONNECTION_CLOSING && unsent > 0);

	return blocks_others(connection, unsent, now_ms) ||
	       pace_is_too_slow(&connection->out_pace, over,
				connection->written + connection->pending.bytes - unsent,
				CONNECTION_SLOWEST, now_ms);
}

struct output_progress connection_output_progress(const struct connection *connection,
						  size_t unsent)
{
	int in_kernel = 0;
	uv_os_fd_t fd;

	if (uv_fileno((const uv_handle_t *)&connection->tcp, &fd) == 0)
		(void)ioctl(fd, SIOCOUTQNSD, &in_kernel);
	size_t waiting = unsent + (size_t)in_kernel;

	return (struct output_progress){.sent = connection->written + connection->pending.bytes -
						waiting,
					.has_more = waiting > 0};
}

bool connection_is_refused_and_silent(const struct connection *connection, int64_t now_ms)
{
	return connection->refused && connection->state == CONNECTION_OPEN && !connection->begun &&
	       connection->tls != NULL && !tls_in_message(connection->tls) &&
	       now_ms >= connection->linger_until_ms;
}

bool connection_is_stranger(const struct connection *connection)
{
	const struct multiplexing *multiplexing = connection_multiplexing(connection);

	if (multiplexing != NULL)
		return multiplexing->is_stranger(connection->translator);
	return connection->session != NULL && session_is_stranger(connection->session);
}

/* HTTP has a login for each request, and its translator ends what is idle. */
bool connection_is_login_overdue(struct connection *connection, int64_t now_ms)
{
	if (connection->state != CONNECTION_OPEN || connection->speaks != NULL ||
	    connection->held.size > 0 || !connection_is_stranger(connection)) {
		connection->stranger_since_ms = 0;
		return false;
	}
	if (connection->stranger_since_ms == 0)
		connection->stranger_since_ms = now_ms;
	return now_ms - connection->stranger_since_ms >= LIMIT_HANDSHAKE_MS &&
	       session_requests_in_flight(connection->session) == 0;
}

bool connection_admit_as_node(struct connection *connection, const uint8_t *bytes, size_t size)
{
	struct connections *connections = connection->connections;
	struct listener_limits limits = listener_limits_of(connections->node);

	if (size < sizeof SESSION_NODE_GREETING - 1 ||
	    memcmp(bytes, SESSION_NODE_GREETING, sizeof SESSION_NODE_GREETING - 1) != 0 ||
	    connection->http_only || connections->count >= limits.clients + limits.reserved)
		return false;
	connection->refused = false;
	connections->refused--;
	connections->count++;
	return true;
}

/* The list starts with the newest connection. */
struct connection *connections_find_dispensable(const struct connections *connections)
{
	struct connection *oldest = NULL, *oldest_waiting = NULL;

	for (struct connection *connection = LIST_FIRST(&connections->all); connection != NULL;
	     connection = LIST_NEXT(connection, entry)) {
		bool lingers = connection->state == CONNECTION_LINGERING;

		if (connection->refused || (!lingers && !connection_is_stranger(connection)))
			continue;
		if (lingers || connection_requests_in_flight(connection) == 0)
			oldest = connection;
		else
			oldest_waiting = connection;
	}
	return oldest != NULL ? oldest : oldest_waiting;
}
