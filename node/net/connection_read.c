/*
 * Decides how much each read takes from a connection. Connections of other nodes are exempt from these rules, because each
 * carries the requests of many clients.
 */
#include "node/net/connection_inside.h"

#include "node/core/core.h"
#include "node/net/input_budget.h"
#include "node/net/session.h"

static bool is_client(const struct connection *connection)
{
	return connection->session == NULL || !session_serves_node(connection->session);
}

size_t connection_read_size(struct connection *connection)
{
	struct connections *connections = connection->connections;
	size_t wanted = connections->node->input->pressed ? LIMIT_PRESSED_IN_BYTES
							  : CONNECTION_RECEIVE_BYTES;

	if (connection->yields)
		return 0;
	if (!is_client(connection))
		return wanted;
	size_t held = connection->session != NULL ? session_message_bytes(connection->session) : 0;

	return read_budget_allow(&connections->reads, &connection->reads, held, wanted);
}

/*
 * libuv would read up to 32 full buffers from one connection before it serves anything else. Under input pressure, reads are
 * smaller and need not yield, because the input budget already makes clients take turns.
 */
void connection_note_read(struct connection *connection, ssize_t count, size_t size)
{
	connection->yields = false;
	if (count <= 0 || !is_client(connection))
		return;
	read_budget_charge(&connection->connections->reads, &connection->reads, (size_t)count,
			   size);
	connection->yields = (size_t)count == size && size != LIMIT_PRESSED_IN_BYTES;
}
