/* Recognizes a connection's protocol by its first bytes. */
#include "node/net/connection_inside.h"

#include "base/tls/identity.h"
#include "base/tls/tls.h"
#include "node/core/core.h"

void connection_detect_tls(struct connection *connection, uint8_t first)
{
	struct tls_identity *identity = connection->connections->node->identity;

	connection->met = true;
	if (identity != NULL && first == TLS_FIRST_BYTE)
		connection->tls = tls_accept_client(identity);
	else if (identity != NULL && !tls_identity_allows_plain(identity))
		session_refuse_plain(connection->session);
}

/* MessagePack begins with an array, and HTTP with a letter. */
bool connection_speaks_http(const struct connection *connection, uint8_t first)
{
	bool is_letter = (first >= 'A' && first <= 'Z') || (first >= 'a' && first <= 'z');

	return connection->connections->node->http != NULL && (is_letter || connection->http_only);
}

const struct translation *connection_choose_http(struct connection *connection, struct span bytes)
{
	const struct node *node = connection->connections->node;
	struct span rest = span_of_string(&CONNECTION_HTTP2_PREFACE[connection->preface_seen]);

	if (span_begins_with(bytes, rest))
		return node->http2 != NULL ? node->http2 : node->http;
	if (!span_begins_with(rest, bytes))
		return node->http;
	connection->preface_seen = (uint8_t)(connection->preface_seen + bytes.size);
	return NULL;
}
