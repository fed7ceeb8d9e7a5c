/*
 * Links to peers, listening, and the transport as a whole. A link is what stays of a peer between
 * connections; transport.h draws its states.
 */
#include "raft/peer/transport_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/socket_owner.h"

#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>

#define SWEEP_MS         500
#define BACKLOG          64
#define SEND_QUEUE_BYTES (2 * LIMIT_PEER_IN_FLIGHT_BYTES)

static void link_start(struct link *link);

static void own_handle_closed(uv_handle_t *handle)
{
	transport_handle_closed(handle->data);
}

/* ---- incoming ---- */

static void count_incoming(const struct transport *transport, uint32_t *all, uint32_t *ungreeted)
{
	*all = *ungreeted = 0;
	for (struct connection *at = transport->connections; at != NULL; at = at->next)
		if (at->incoming && !at->closing) {
			++*all;
			*ungreeted += !at->greeted;
		}
}

static bool is_of_allowed_user(const struct transport *transport, const uv_tcp_t *tcp)
{
	int fd = -1;

	return !transport->options.same_user_only ||
	       (uv_fileno((const uv_handle_t *)tcp, &fd) == 0 && socket_peer_is_own_user(fd));
}

static void on_connection(uv_stream_t *listener, int status)
{
	struct transport *transport = listener->data;
	struct connection *connection;
	uint32_t all, ungreeted;

	if (status < 0)
		return;
	count_incoming(transport, &all, &ungreeted);
	connection = transport_connection_new(transport);
	connection->incoming = true;
	connection->deadline_ms = clock_monotonic_ms() + LIMIT_HANDSHAKE_MS;
	if (uv_accept(listener, (uv_stream_t *)&connection->tcp) < 0 || all >= TRANSPORT_INCOMING ||
	    ungreeted >= TRANSPORT_UNGREETED || !is_of_allowed_user(transport, &connection->tcp)) {
		transport_connection_close(connection);
		return;
	}
	transport_socket_setup(connection);
	if (uv_read_start((uv_stream_t *)&connection->tcp, transport_on_alloc, transport_on_read) <
	    0)
		transport_connection_close(connection);
}

static void on_sweep(uv_timer_t *timer)
{
	struct transport *transport = timer->data;
	int64_t now = clock_monotonic_ms();

	for (struct connection *at = transport->connections; at != NULL; at = at->next)
		if (at->incoming && !at->greeted && now >= at->deadline_ms)
			transport_connection_close(at);
		else if (at->tls != NULL && !at->closing &&
			 tls_identity_has_left(transport->options.identity, at->tls))
			transport_connection_fail(at);
	transport_look_for_silence(transport);
}

/* ---- outgoing ---- */

static void link_maybe_free(struct link *link)
{
	struct transport *transport = link->transport;
	struct link **at = &transport->links;

	if (!link->closing || !link->timer_closed || link->resolving)
		return;
	while (*at != link)
		at = &(*at)->next;
	*at = link->next;
	memory_free(link);
	transport_handle_closed(transport);
}

static void on_link_timer_closed(uv_handle_t *handle)
{
	struct link *link = handle->data;

	link->timer_closed = true;
	link_maybe_free(link);
}

void transport_link_close(struct link *link)
{
	if (link->closing)
		return;
	link->closing = true;
	if (link->connection != NULL)
		transport_connection_close(link->connection);
	if (link->resolving)
		(void)uv_cancel(
			(uv_req_t *)&link
				->resolve); /* a lookup that cannot be cancelled ends by itself */
	uv_close((uv_handle_t *)&link->timer, on_link_timer_closed);
}

static void on_link_timer(uv_timer_t *timer)
{
	struct link *link = timer->data;

	if (link->state == LINK_WAITING &&
	    clock_monotonic_ms() - link->wanted_ms > TRANSPORT_IDLE_MS) {
		transport_link_close(link);
	} else if (link->state == LINK_WAITING) {
		link_start(link);
	} else if (link->connection != NULL) {
		if (link->state == LINK_CONNECTING)
			address_walk_postpone(&link->walk);
		transport_link_problem(
			link, link->state == LINK_CONNECTING
				      ? "the connection timed out; check the peer's machine and "
					"any firewall"
				      : "the peer accepts the connection but sends no handshake");
		transport_connection_fail(link->connection);
	}
}

static void link_set_timer(struct link *link, uint64_t after_ms)
{
	int status = uv_timer_start(&link->timer, on_link_timer, after_ms, 0);

	ASSERT(status == 0);
}

/* If the peer is doubted, one more attempt decides whether it is gone. */
static void link_retry(struct link *link, bool was_up)
{
	struct transport *transport = link->transport;
	bool gone = link->doubted && !was_up;

	link->state = LINK_WAITING;
	link_set_timer(link, link->doubted && was_up ? 0 : link->backoff_ms);
	if (link->backoff_ms < TRANSPORT_BACKOFF_MAX_MS)
		link->backoff_ms *= 2;
	if (!gone)
		return;
	link->doubted = false;
	transport->options.gone(transport->options.arg, link->peer);
}

/*
 * Decides whether the next attempt is unencrypted: only with allow-plain, and only right after a failed TLS handshake. Every
 * other attempt uses TLS, because the peer may have been restarted with a key or without allow-plain.
 */
static bool link_tries_plain(struct link *link)
{
	struct tls_identity *identity = link->transport->options.identity;

	link->plain = identity != NULL && tls_identity_allows_plain(identity) && !link->plain &&
		      !link->understood && link->state == LINK_GREETING;
	return link->plain;
}

void transport_link_fail(struct link *link)
{
	bool was_up = link->state == LINK_UP;

	ASSERT(link->connection == NULL);
	if (link->closing)
		return;
	if (link_tries_plain(link)) {
		link->continues_walk = link->walk.taken > 0;
		link->walk.taken -= link->continues_walk; /* the same address again */
		link->state = LINK_WAITING;
		link_set_timer(link, 0);
		return;
	}
	if (link->state == LINK_CONNECTING || (link->state == LINK_GREETING && !link->understood)) {
		address_walk_demote(&link->walk);
		if (link->walk.taken < link->walk.count) {
			link->state = LINK_WAITING;
			link->continues_walk = true;
			link_set_timer(link, 0);
			return;
		}
	}
	if (was_up) {
		log_info("transport", "lost the connection to a peer", "peer=%" PRIu64, link->peer);
		transport_link_problem(link, "the connection broke");
		link->turned_ms = clock_monotonic_ms();
	}
	if (link->purpose == HANDSHAKE_FORMING) {
		/* A node need not be able to reach its own advertised address. */
		if (link->peer != link->transport->options.node_id)
			transport_note_failed_ask(link);
		transport_link_close(link);
		return;
	}
	link_retry(link, was_up);
}

static void on_connected(uv_connect_t *request, int status)
{
	struct connection *connection = (struct connection *)request->handle;
	struct link *link = connection->link;

	if (connection->closing)
		return;
	ASSERT(link != NULL && link->state == LINK_CONNECTING);
	if (status < 0)
		transport_link_problem(link, uv_strerror(status));
	if (status < 0 || uv_read_start((uv_stream_t *)&connection->tcp, transport_on_alloc,
					transport_on_read) < 0) {
		transport_connection_fail(connection);
		return;
	}
	transport_socket_setup(connection);
	link->state = LINK_GREETING;
	link->understood = false;
	link_set_timer(link, LIMIT_HANDSHAKE_MS);
	if (!transport_secure_begin(connection))
		transport_link_greet(link);
}

void transport_link_greet(struct link *link)
{
	const struct transport_options *options = &link->transport->options;
	struct handshake hello = {.purpose = link->purpose};

	ASSERT(link->state == LINK_GREETING);
	options->hello(options->arg, link->peer, &hello);
	transport_handshake_send(link->connection, &hello, WIRE_HELLO);
}

static void link_connect(struct link *link, const struct sockaddr *address)
{
	struct connection *connection = transport_connection_new(link->transport);

	link->state = LINK_CONNECTING;
	link->connection = connection;
	connection->link = link;
	link_set_timer(link, address_walk_is_hurried(&link->walk) ? ADDRESS_WALK_HURRY_MS
								  : TRANSPORT_CONNECT_MS);
	int status =
		uv_tcp_connect(&connection->connecting, &connection->tcp, address, on_connected);

	if (status < 0) {
		transport_link_problem(link, uv_strerror(status));
		transport_connection_fail(connection);
	}
}

static void on_resolved(uv_getaddrinfo_t *request, int status, struct addrinfo *found)
{
	struct link *link = request->data;

	link->resolving = false;
	if (status == 0)
		address_book_update(&link->address, found);
	if (link->closing) {
		link_maybe_free(link);
	} else if (status < 0 || !address_walk_init(&link->walk, &link->address)) {
		transport_link_problem(link, "the peer's host name cannot be resolved");
		transport_complain(link->transport, link->peer, link->endpoint, link->problem);
		transport_link_fail(link);
	} else {
		link_connect(link, address_walk_next(&link->walk));
	}
	uv_freeaddrinfo(found);
}

static void link_resolve(struct link *link)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_protocol = IPPROTO_TCP};
	char port[8];

	snprintf(port, sizeof port, "%u", link->address.port);
	link->state = LINK_RESOLVING;
	link->resolve.data = link;
	if (uv_getaddrinfo(link->transport->options.loop, &link->resolve, on_resolved,
			   link->address.host, port, &hints) < 0)
		transport_link_fail(link);
	else
		link->resolving = true;
}

static void link_start(struct link *link)
{
	struct sockaddr_storage address;

	ASSERT(link->state == LINK_WAITING && !link->closing);
	if (link->continues_walk) {
		link->continues_walk = false;
		link_connect(link, address_walk_next(&link->walk));
		return;
	}
	if (uv_ip4_addr(link->address.host, link->address.port, (struct sockaddr_in *)&address) ==
		    0 ||
	    uv_ip6_addr(link->address.host, link->address.port, (struct sockaddr_in6 *)&address) ==
		    0)
		link_connect(link, (struct sockaddr *)&address);
	else
		link_resolve(link);
}

static void link_check(const struct link *link)
{
	ASSERT((link->connection != NULL) == (link->state >= LINK_CONNECTING));
	ASSERT(link->connection == NULL || link->connection->link == link);
	ASSERT(link->state != LINK_UP || link->connection->greeted);
	ASSERT(!link->resolving || link->state == LINK_RESOLVING);
}

static struct link *link_find(const struct transport *transport, uint64_t peer,
			      enum handshake_purpose purpose)
{
	struct link *link = transport->links;

	while (link != NULL && (link->closing || link->peer != peer || link->purpose != purpose))
		link = link->next;
	return link;
}

void transport_link_doubt(struct transport *transport, uint64_t peer, bool broken)
{
	struct link *link = link_find(transport, peer, HANDSHAKE_RAFT);

	if (link == NULL)
		return;
	link->doubted = broken;
	if (broken && link->state == LINK_WAITING)
		link_set_timer(link, 0);
}

/* A new link, about to connect; NULL when the endpoint is none. */
static struct link *link_new(struct transport *transport, uint64_t peer, const char *text,
			     enum handshake_purpose purpose)
{
	struct endpoint endpoint;
	struct address address;
	struct error error;

	if (endpoint_parse(text, &endpoint, &error) < 0 ||
	    address_parse(endpoint.peer, &address, &error) < 0) {
		transport_complain(transport, peer, text, error.message);
		return NULL;
	}
	struct link *link = memory_zeroed(1, sizeof *link);

	transport_contact_of(transport, peer);

	link->transport = transport;
	link->peer = peer;
	link->purpose = purpose;
	link->address = address;
	link->backoff_ms = TRANSPORT_BACKOFF_MS;
	link->turned_ms = clock_monotonic_ms();
	snprintf(link->endpoint, sizeof link->endpoint, "%s", text);
	uv_timer_init(transport->options.loop, &link->timer);
	link->timer.data = link;
	link->next = transport->links;
	transport->links = link;
	transport->handles++;
	/* The link connects from the loop, so that nothing calls back before the caller has returned. */
	link_set_timer(link, 0);
	return link;
}

/* The link to a peer, made when there is none; NULL when there can be none. */
static struct link *link_wanted(struct transport *transport, uint64_t peer, const char *endpoint)
{
	struct link *link = link_find(transport, peer, HANDSHAKE_RAFT);

	if (transport->closed != NULL || transport->idle != NULL)
		return NULL;
	if (link != NULL && strcmp(link->endpoint, endpoint) != 0) {
		transport_link_close(link);
		link = NULL;
	}
	if (link == NULL)
		link = link_new(transport, peer, endpoint, HANDSHAKE_RAFT);
	if (link == NULL)
		return NULL;
	link_check(link);
	link->wanted_ms = clock_monotonic_ms();
	return link;
}

int transport_send(struct transport *transport, const char *endpoint, struct raft_io_send *request,
		   const struct raft_message *message, raft_io_send_cb done)
{
	struct link *link = link_wanted(transport, message->server_id, endpoint);

	if (link == NULL || link->state != LINK_UP ||
	    uv_stream_get_write_queue_size((uv_stream_t *)&link->connection->tcp) +
			    link->connection->gathered_bytes >
		    SEND_QUEUE_BYTES)
		return RAFT_NOCONNECTION;
	struct sending *sending = memory_zeroed(1, sizeof *sending);

	sending->request = request;
	sending->done = done;
	wire_encode(message, &sending->head);
	transport_sending_put(sending, link->connection, message);
	return 0;
}

static void tell_lost(struct transport *transport)
{
	struct sending *next;

	for (struct sending *sending = transport->lost; sending != NULL; sending = next) {
		next = sending->next;
		transport->sends--;
		if (sending->done != NULL)
			sending->done(sending->request, RAFT_NOCONNECTION);
		memory_free(sending);
	}
	transport->lost = NULL;
}

static void on_late(uv_timer_t *timer)
{
	struct transport *transport = timer->data;

	tell_lost(transport);
	transport_maybe_idle(transport);
}

void transport_send_or_lose(struct transport *transport, const char *endpoint,
			    struct raft_io_send *request, const struct raft_message *message,
			    raft_io_send_cb done)
{
	struct sending *sending;

	if (endpoint != NULL && transport_send(transport, endpoint, request, message, done) == 0)
		return;
	sending = memory_zeroed(1, sizeof *sending);
	sending->request = request;
	sending->done = done;
	sending->next = transport->lost;
	transport->lost = sending;
	transport->sends++;
	uv_timer_start(&transport->late, on_late, 0, 0);
}

void transport_keep(struct transport *transport, uint64_t peer, const char *endpoint)
{
	link_wanted(transport, peer, endpoint);
}

void transport_send_news(struct transport *transport, uint64_t peer, uint64_t head)
{
	struct link *link = link_find(transport, peer, HANDSHAKE_RAFT);

	if (link != NULL && link->state == LINK_UP &&
	    uv_stream_get_write_queue_size((uv_stream_t *)&link->connection->tcp) == 0)
		transport_send_padding(transport, peer, head, 0);
}

void transport_send_padding(struct transport *transport, uint64_t peer, uint64_t head, size_t bytes)
{
	struct link *link = link_find(transport, peer, HANDSHAKE_RAFT);

	if (link == NULL || link->state != LINK_UP)
		return;
	struct sending *sending = memory_zeroed(1, sizeof *sending);

	do
		wire_encode_news(head, &sending->head);
	while (sending->head.size < bytes);
	transport_sending_put(sending, link->connection, NULL);
}

bool transport_news_of(const struct transport *transport, uint64_t peer, uint64_t *head)
{
	for (uint32_t i = 0; i < transport->contact_count; i++)
		if (transport->contacts[i].peer == peer && transport->contacts[i].told) {
			*head = transport->contacts[i].head;
			return true;
		}
	return false;
}

void transport_ask(struct transport *transport, uint64_t peer, const char *endpoint)
{
	struct link *link = link_find(transport, peer, HANDSHAKE_FORMING);

	if (link == NULL && transport->closed == NULL)
		link = link_new(transport, peer, endpoint, HANDSHAKE_FORMING);
	if (link != NULL)
		link->wanted_ms = clock_monotonic_ms();
}

bool transport_is_up(const struct transport *transport, uint64_t peer)
{
	struct link *link = link_find(transport, peer, HANDSHAKE_RAFT);

	return link != NULL && link->state == LINK_UP;
}

void transport_review(struct transport *transport,
		      bool (*stays)(void *arg, const struct handshake *hello), void *arg)
{
	struct connection *at = transport->connections;

	for (; at != NULL; at = at->next)
		if (at->incoming && at->greeted && !stays(arg, &at->hello))
			transport_connection_close(at);
}

/* ---- the end of a turn ---- */

void transport_flush(struct transport *transport)
{
	/* Callbacks of what is written may send more: then all is written once more. */
	while (uv_is_active((uv_handle_t *)&transport->awake)) {
		uv_idle_stop(&transport->awake);
		for (struct connection *at = transport->connections; at != NULL; at = at->next)
			if (at->gathered_bytes > 0)
				transport_connection_flush(at);
	}
}

static void on_awake(uv_idle_t *awake)
{
	transport_flush(awake->data);
}

void transport_stay_awake(struct transport *transport)
{
	ASSERT(transport->closed == NULL);
	uv_idle_start(&transport->awake, on_awake);
	if (transport->options.gathered != NULL)
		transport->options.gathered(transport->options.arg);
}

/* ---- as a whole ---- */

void transport_disconnect(struct transport *transport, void (*idle)(void *arg), void *arg)
{
	ASSERT(transport->idle == NULL);
	for (struct link *link = transport->links; link != NULL; link = link->next)
		transport_link_close(link);
	for (struct connection *at = transport->connections; at != NULL; at = at->next)
		transport_connection_close(at);
	tell_lost(transport);
	transport->idle = idle;
	transport->idle_arg = arg;
	transport_maybe_idle(transport);
}

static int listen_on(struct transport *transport, const struct addrinfo *found)
{
	uv_tcp_t *listener = &transport->listeners[transport->listener_count++];

	uv_tcp_init(transport->options.loop, listener);
	listener->data = transport;
	transport->handles++;
	int status = uv_tcp_bind(listener, found->ai_addr, 0);

	return status == 0 ? uv_listen((uv_stream_t *)listener, BACKLOG, on_connection) : status;
}

static int transport_listen(struct transport *transport, struct error *error)
{
	const struct address *address = &transport->options.listen;
	struct addrinfo *found;
	char text[ADDRESS_TEXT_BYTES];
	int status = address_resolve_to_listen(address, "peer-listen", &found, error), problem = 0;
	bool some = false;

	if (status < 0)
		return status;
	/*
	 * An address that this machine does not have is left out if there is another one. With port 0 only one
	 * address is used, because each would get a port of its own.
	 */
	for (const struct addrinfo *at = found; at != NULL && !(some && address->port == 0) &&
						transport->listener_count < TRANSPORT_LISTENERS;
	     at = at->ai_next) {
		if (address_is_repeated(found, at))
			continue;
		status = listen_on(transport, at);
		some |= status == 0;
		if (status < 0 && (problem == 0 || status == -EADDRINUSE))
			problem = status;
	}
	freeaddrinfo(found);
	if (some && problem != -EADDRINUSE)
		return 0;
	address_format(address, text);
	return error_set(error, problem == -EADDRINUSE ? problem : -EADDRNOTAVAIL,
			 "cannot listen for peers on %s: %s", text, uv_strerror(problem));
}

static void free_when_closed(void *arg)
{
	transport_free(arg);
}

int transport_open(struct transport **into, const struct transport_options *options,
		   struct error *error)
{
	struct transport *transport = memory_zeroed(1, sizeof *transport);

	transport->options = *options;
	uv_timer_init(options->loop, &transport->sweep);
	uv_timer_init(options->loop, &transport->late);
	uv_idle_init(options->loop, &transport->awake);
	transport->late.data = transport;
	transport->awake.data = transport;
	transport->sweep.data = transport;
	transport->handles = 3;
	uv_timer_start(&transport->sweep, on_sweep, SWEEP_MS, SWEEP_MS);
	uv_unref((uv_handle_t *)&transport->sweep);
	int status = transport_listen(transport, error);

	if (status < 0) {
		/* The handles close with the loop's next turn. */
		transport_close(transport, free_when_closed, transport);
		return status;
	}
	*into = transport;
	return 0;
}

uint16_t transport_port(const struct transport *transport)
{
	struct sockaddr_storage address;
	int size = sizeof address;
	int status =
		uv_tcp_getsockname(&transport->listeners[0], (struct sockaddr *)&address, &size);

	ASSERT(status == 0);
	return ntohs(address.ss_family == AF_INET6 ? ((struct sockaddr_in6 *)&address)->sin6_port
						   : ((struct sockaddr_in *)&address)->sin_port);
}

void transport_close(struct transport *transport, void (*closed)(void *arg), void *arg)
{
	ASSERT(transport->closed == NULL && closed != NULL);
	transport->closed = closed;
	transport->closed_arg = arg;
	for (struct link *link = transport->links; link != NULL; link = link->next)
		transport_link_close(link);
	for (struct connection *at = transport->connections; at != NULL; at = at->next)
		transport_connection_close(at);
	for (uint32_t i = 0; i < transport->listener_count; i++)
		uv_close((uv_handle_t *)&transport->listeners[i], own_handle_closed);
	uv_close((uv_handle_t *)&transport->sweep, own_handle_closed);
	tell_lost(transport);
	uv_close((uv_handle_t *)&transport->late, own_handle_closed);
	uv_close((uv_handle_t *)&transport->awake, own_handle_closed);
}

void transport_free(struct transport *transport)
{
	ASSERT(transport->handles == 0);
	memory_free(transport);
}
