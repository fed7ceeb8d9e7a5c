/*
 * What lies between the socket and the frames where connections are encrypted. The first byte of an incoming connection
 * tells whether it is: a frame begins otherwise.
 */
#include "raft/peer/transport_inside.h"

#include "base/assert.h"

#include <inttypes.h>
#include <stdio.h>

/* Handshakes alone: a new connection takes so little at once. */
static void write_handshake(struct connection *connection)
{
	struct buffer *output = tls_output(connection->tls);
	uv_buf_t buffer = uv_buf_init((char *)output->data, (unsigned)output->size);

	if (output->size == 0 || connection->closing)
		return;
	int sent = connection->writing.first == NULL
			   ? uv_try_write((uv_stream_t *)&connection->tcp, &buffer, 1)
			   : UV_EBUSY;

	buffer_clear(output);
	if (sent != (int)buffer.len)
		transport_connection_fail(connection);
}

bool transport_secure_begin(struct connection *connection)
{
	struct tls_identity *identity = connection->transport->options.identity;

	if (identity == NULL || connection->link->plain)
		return false;
	connection->tls = tls_connect_to_node(identity);
	write_handshake(connection);
	return true;
}

void transport_secure_parts(struct connection *connection)
{
	const uv_buf_t *parts = (const uv_buf_t *)(void *)connection->parts.data;
	size_t count = connection->parts.size / sizeof *parts;
	struct buffer *output, before = connection->encrypted;

	ASSERT(tls_is_open(connection->tls));
	for (size_t i = 0; i < count; i++)
		tls_send(connection->tls, span_of(parts[i].base, parts[i].len));
	output = tls_output(connection->tls);
	connection->encrypted = *output;
	buffer_clear(&before);
	*output = before;
	uv_buf_t whole = uv_buf_init((char *)connection->encrypted.data,
				     (unsigned)connection->encrypted.size);

	buffer_clear(&connection->parts);
	buffer_append(&connection->parts, &whole, sizeof whole);
	connection->gathered_bytes = whole.len;
}

static void refuse(struct connection *connection, const char *why)
{
	const struct tls_identity *identity = connection->transport->options.identity;

	if (connection->link != NULL)
		transport_link_problem(connection->link, why);
	if (connection->link != NULL && tls_identity_allows_plain(identity) &&
	    !connection->link->understood)
		transport_connection_fail(connection); /* another way is tried */
	else
		transport_connection_refuse(connection, why);
}

/* What the handshake has to say goes out before anything else. */
static void decrypt(struct connection *connection, struct span bytes)
{
	bool was_open = tls_is_open(connection->tls);
	struct error error;
	int status = tls_receive(connection->tls, bytes, &connection->in, &error);

	if (!was_open || status < 0)
		write_handshake(connection);
	if (connection->closing)
		return;
	if (status < 0) {
		refuse(connection, error.message);
	} else if (tls_has_ended(connection->tls)) {
		transport_connection_fail(connection);
	} else if (!was_open && tls_is_open(connection->tls) && connection->link != NULL) {
		connection->link->understood = true;
		transport_link_greet(connection->link);
	}
}

/* Only a peer that connects begins so. */
static bool meet(struct connection *connection, uint8_t first)
{
	struct tls_identity *identity = connection->transport->options.identity;

	connection->met = true;
	if (!connection->incoming || first != TLS_FIRST_BYTE)
		return true;
	if (identity != NULL) {
		connection->tls = tls_accept_node(identity);
		return true;
	}
	transport_connection_refuse(connection, "the peer uses TLS and this node does not: set the "
						"same cluster-key-file on this node");
	return false;
}

void transport_secure_read(struct connection *connection, const uint8_t *bytes, size_t size)
{
	if (!connection->met && !meet(connection, bytes[0]))
		return;
	if (connection->tls == NULL) {
		transport_read_bytes(connection, bytes, size);
		return;
	}
	decrypt(connection, span_of(bytes, size));
	if (!connection->closing && connection->in.size > 0)
		transport_read_bytes(connection, connection->in.data, connection->in.size);
	buffer_clear(&connection->in);
}

bool transport_secure_refuses(const struct connection *connection, const struct handshake *hello,
			      struct handshake *welcome)
{
	const struct tls_identity *identity = connection->transport->options.identity;

	if (identity == NULL || connection->tls != NULL || tls_identity_allows_plain(identity))
		return false;
	welcome->version = HANDSHAKE_VERSION;
	welcome->verdict = HANDSHAKE_MISMATCH;
	welcome->from = hello->to;
	welcome->to = hello->from;
	memcpy(welcome->endpoint, hello->endpoint, sizeof welcome->endpoint);
	snprintf(welcome->reason, sizeof welcome->reason,
		 "this cluster uses TLS: set the same cluster-key-file on node %" PRIu64,
		 hello->from);
	return true;
}
