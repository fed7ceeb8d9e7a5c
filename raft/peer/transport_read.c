/*
 * Frames that arrive on a connection: first a handshake, then, on one that a peer made and that was
 * accepted, raft messages. Payloads of some size are read where libraft wants them.
 */
#include "raft/peer/transport_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log.h"

#include <inttypes.h>

#define DIRECT_BYTES (16 * 1024) /* from this size on, a payload is read where it belongs */

#define TAKEOVERS_OF_A_COPY 4 /* a node that moves to another host causes only one */

/* ---- handshakes ---- */

/*
 * A node that connects again does not use its old connection any more. A node with the same id but another
 * instance must not cut it off.
 */
static void close_other_incoming(struct connection *connection)
{
	struct contact *contact = transport_contact_of(connection->transport, connection->peer);
	struct connection *other = connection->transport->connections;
	char address[ADDRESS_TEXT_BYTES], previous[ADDRESS_TEXT_BYTES] = "";

	for (; other != NULL; other = other->next)
		if (other != connection && other->incoming && other->greeted &&
		    other->peer == connection->peer &&
		    other->hello.instance == connection->hello.instance) {
			transport_address_of(other, previous);
			transport_connection_close(other);
		}
	const char *port = strrchr(previous, ':');

	if (port != NULL)
		transport_address_of(connection, address);
	if (port == NULL || strncmp(address, previous, (size_t)(port + 1 - previous)) == 0)
		contact->takeovers = 0;
	else if (++contact->takeovers == TAKEOVERS_OF_A_COPY)
		log_warn("transport",
			 "two machines keep connecting as the same node; if one is a clone, stop "
			 "it and delete its data directory",
			 "peer=%" PRIu64 " address=%s other=%s", connection->peer, address,
			 previous);
}

static void after_welcome_sent(struct connection *connection, const struct handshake *welcome)
{
	if (connection->closing)
		return;
	/* A peer that only asks about forming gets an answer, and sends no raft messages after it. */
	connection->greeted =
		welcome->verdict == HANDSHAKE_ACCEPTED && welcome->purpose == HANDSHAKE_RAFT;
	connection->deadline_ms = clock_monotonic_ms() + LIMIT_HANDSHAKE_MS;
	if (connection->greeted) {
		close_other_incoming(connection);
		transport_link_doubt(connection->transport, connection->peer, false);
	}
	/* A refused peer closes the connection when it has read why. If it does not, the sweep closes it. */
}

static void on_hello(struct connection *connection, const struct handshake *hello)
{
	struct transport *transport = connection->transport;
	struct handshake welcome = {.purpose = hello->purpose};
	char address[ADDRESS_TEXT_BYTES];

	connection->peer = hello->from;
	connection->hello = *hello;
	if (!transport_secure_refuses(connection, hello, &welcome))
		transport->options.judge(transport->options.arg, hello, &welcome);
	ASSERT(welcome.verdict != HANDSHAKE_NONE);
	if (welcome.verdict > HANDSHAKE_LATER) {
		transport_address_of(connection, address);
		transport_complain(transport, hello->from, address, welcome.reason);
	}
	transport_handshake_send(connection, &welcome, WIRE_WELCOME);
	after_welcome_sent(connection, &welcome);
}

static void on_welcome(struct connection *connection, const struct handshake *welcome)
{
	struct link *link = connection->link;
	struct transport *transport = connection->transport;

	ASSERT(link != NULL && link->state == LINK_GREETING);
	char problem[HANDSHAKE_REASON_BYTES] = "";

	link->understood = true;
	bool use = transport->options.welcomed(transport->options.arg, link->peer, link->endpoint,
					       welcome, problem);

	if (connection->closing || connection->link != link)
		return;
	if (problem[0] != '\0' || welcome->verdict > HANDSHAKE_LATER) {
		transport_complain(transport, link->peer, link->endpoint,
				   problem[0] != '\0' ? problem : welcome->reason);
		address_walk_demote(&link->walk); /* it may lead to another node */
	}
	transport_contact_of(transport, link->peer)->warn_ms = 0;
	transport_link_problem(link, problem[0] != '\0' ? problem : welcome->reason);
	if (link->purpose == HANDSHAKE_FORMING) {
		transport_link_close(link);
	} else if (use && welcome->verdict == HANDSHAKE_ACCEPTED) {
		connection->greeted = true;
		connection->peer = link->peer;
		link->state = LINK_UP;
		link->turned_ms = clock_monotonic_ms();
		link->doubted = false;
		link->backoff_ms = TRANSPORT_BACKOFF_MS;
		uv_timer_stop(&link->timer);
		log_info("transport", "connected to peer", "peer=%" PRIu64 " endpoint=%s",
			 link->peer, link->endpoint);
	} else {
		transport_connection_fail(connection);
	}
}

/* ---- reading ---- */

static void on_handshake_frame(struct connection *connection, struct span meta)
{
	struct reader *reader = &connection->reader;
	enum wire_type wanted = connection->incoming ? WIRE_HELLO : WIRE_WELCOME;
	struct handshake handshake;
	struct error error;

	if (reader->header.type != wanted || connection->greeted ||
	    (connection->incoming && connection->peer != 0)) {
		transport_connection_refuse(connection, "unexpected frame type");
		return;
	}
	if (wire_check_meta(&reader->header, meta, &error) < 0 ||
	    handshake_decode(meta, &handshake, &error) < 0) {
		transport_connection_refuse(connection, error.message);
		return;
	}
	if (connection->incoming)
		on_hello(connection, &handshake);
	else
		on_welcome(connection, &handshake);
}

static void on_news(struct connection *connection, struct span meta)
{
	struct contact *contact = transport_contact_of(connection->transport, connection->peer);
	struct error error;

	if (wire_check_meta(&connection->reader.header, meta, &error) < 0 ||
	    wire_decode_news(meta, &contact->head, &error) < 0)
		transport_connection_refuse(connection, error.message);
	else
		contact->told = true;
	contact->heard_ms = clock_monotonic_ms();
}

static void deliver(struct connection *connection, struct raft_message *message)
{
	struct transport *transport = connection->transport;
	struct contact *contact = transport_contact_of(transport, connection->peer);

	message->server_address = connection->hello.endpoint;
	contact->received_ms = contact->heard_ms = clock_monotonic_ms();
	transport->options.receive(transport->options.arg, message);
}

/*
 * More bytes of a payload have arrived. The kernel of a process that has exited still sends the rest, but that process no longer
 * has this node's own connection. An invalid frame is rejected once it is complete.
 */
static void on_partial_payload(struct connection *connection)
{
	struct transport *transport = connection->transport;
	const struct reader *reader = &connection->reader;
	int64_t heartbeat_ms = (int64_t)transport->options.heartbeat_ms;
	struct raft_message message;
	struct error error;

	if (heartbeat_ms > 0 && connection->incoming && connection->greeted &&
	    clock_monotonic_ms() - transport_contact_of(transport, connection->peer)->received_ms >=
		    heartbeat_ms &&
	    transport_is_up(transport, connection->peer) &&
	    wire_decode_heartbeat(&reader->header, buffer_span(&reader->meta), connection->peer,
				  &message, &error) == 0)
		deliver(connection, &message);
}

static void on_raft_frame(struct connection *connection, struct span meta)
{
	struct reader *reader = &connection->reader;
	struct raft_message message;
	struct error error;

	if (wire_decode(&reader->header, meta, reader->payload, connection->peer, &message,
			&error) < 0) {
		transport_connection_refuse(connection, error.message);
		return;
	}
	reader->payload = NULL;
	deliver(connection, &message);
}

void transport_read_header(struct connection *connection)
{
	struct reader *reader = &connection->reader;

	reader->part = READ_HEADER;
	reader->target = reader->header_bytes;
	reader->missing = WIRE_HEADER_BYTES;
}

static void on_frame(struct connection *connection)
{
	struct span meta = buffer_span(&connection->reader.meta);

	if (connection->incoming && connection->greeted &&
	    connection->reader.header.type == WIRE_NEWS)
		on_news(connection, meta);
	else if (connection->incoming && connection->greeted)
		on_raft_frame(connection, meta);
	else
		on_handshake_frame(connection, meta);
	transport_read_header(connection);
}

static bool on_header(struct connection *connection)
{
	struct reader *reader = &connection->reader;
	struct error error;
	bool raft = connection->incoming && connection->greeted;

	if (wire_parse_header(reader->header_bytes, &reader->header, &error) < 0) {
		transport_connection_refuse(connection, error.message);
		return false;
	}
	/* A peer that has not introduced itself gets no memory for anything but a handshake. */
	if (!raft && reader->header.type != WIRE_HELLO && reader->header.type != WIRE_WELCOME) {
		transport_connection_refuse(connection,
					    "a raft message arrived before the handshake");
		return false;
	}
	buffer_clear(&reader->meta);
	buffer_reserve(&reader->meta, reader->header.meta_bytes);
	ASSERT(reader->payload == NULL);
	return true;
}

static void begin_payload(struct reader *reader)
{
	reader->part = READ_PAYLOAD;
	reader->missing = reader->header.payload_bytes;
	reader->payload = reader->target = raft_malloc(reader->missing);
	ASSERT(reader->payload != NULL);
}

/* Nothing of this part is missing: go on to the next one. False: the connection is closed. */
static bool reader_advance(struct connection *connection)
{
	struct reader *reader = &connection->reader;

	switch (reader->part) {
	case READ_HEADER:
		if (!on_header(connection))
			return false;
		reader->part = READ_META;
		reader->target = reader->meta.data;
		reader->missing = reader->header.meta_bytes;
		return true;
	case READ_META:
		reader->meta.size = reader->header.meta_bytes;
		if (reader->header.payload_bytes > 0) {
			begin_payload(reader);
			return true;
		}
		break;
	default:
		break;
	}
	on_frame(connection);
	return !connection->closing;
}

void transport_read_bytes(struct connection *connection, const uint8_t *bytes, size_t size)
{
	struct reader *reader = &connection->reader;

	while (size > 0) {
		size_t take = size < reader->missing ? size : reader->missing;

		memcpy(reader->target, bytes, take);
		reader->target += take;
		reader->missing -= take;
		bytes += take;
		size -= take;
		while (reader->missing == 0)
			if (!reader_advance(connection))
				return;
	}
}

void transport_on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer)
{
	struct connection *connection = (struct connection *)handle;
	const struct reader *reader = &connection->reader;

	(void)suggested;
	if (connection->tls == NULL && reader->part == READ_PAYLOAD &&
	    reader->missing >= DIRECT_BYTES)
		*buffer = uv_buf_init((char *)reader->target, (unsigned)reader->missing);
	else
		*buffer = uv_buf_init((char *)connection->transport->scratch,
				      TRANSPORT_SCRATCH_BYTES);
}

static void take(struct connection *connection, const uint8_t *bytes, size_t size)
{
	if (connection->met && connection->tls == NULL)
		transport_read_bytes(connection, bytes, size);
	else
		transport_secure_read(connection, bytes, size);
}

void transport_on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buffer)
{
	struct connection *connection = (struct connection *)stream;

	if (connection->closing || size == 0)
		return;
	connection->received_bytes += size > 0 ? (uint64_t)size : 0;
	if (size < 0) {
		bool broken = connection->incoming && connection->greeted;

		transport_connection_fail(connection);
		if (broken)
			transport_link_doubt(connection->transport, connection->peer, true);
	} else if (buffer->base == (char *)connection->transport->scratch) {
		take(connection, connection->transport->scratch, (size_t)size);
	} else {
		struct reader *reader = &connection->reader;

		reader->target += size;
		reader->missing -= (size_t)size;
		while (reader->missing == 0 && reader_advance(connection))
			;
	}
	if (!connection->closing && connection->reader.part == READ_PAYLOAD)
		on_partial_payload(connection);
}

static const struct connection *find_incoming(const struct transport *transport, uint64_t peer)
{
	const struct connection *at = transport->connections;

	while (at != NULL && (at->peer != peer || !at->incoming || !at->greeted || at->closing))
		at = at->next;
	return at;
}

bool transport_is_receiving(const struct transport *transport, uint64_t peer)
{
	const struct connection *connection = find_incoming(transport, peer);

	return connection != NULL && connection->reader.part == READ_PAYLOAD;
}

uint64_t transport_received_bytes(const struct transport *transport, uint64_t peer)
{
	const struct connection *connection = find_incoming(transport, peer);

	return connection != NULL ? connection->received_bytes : 0;
}
