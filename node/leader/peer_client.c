/*
 * One connection to another node, made when there is something to send:
 *
 *   IDLE ──call──► RESOLVING ──► CONNECTING ──► OPEN
 *     ▲                │              │           │
 *     └────────────────┴──── fail ────┴───────────┘   calls end: UNKNOWN when sent, else NEVER_SENT
 *
 * Where the node has a cluster key, the connection is OPEN once both sides have shown it. While connections without
 * encryption are allowed, one is tried where the other side does not encrypt.
 *
 * A connection is a link of its own, so that a broken one can close in its time while the next one is made. Output is
 * gathered in `out` and becomes `sending` at the end of a turn of the loop, when what was sent before has left; the calls
 * in it count as sent from then on.
 */
#include "node/leader/peer_client.h"

#include "base/address_book.h"
#include "base/assert.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/mp.h"
#include "base/tls/identity.h"
#include "node/net/envelope.h"
#include "node/net/session.h"
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <uv.h>

#define CONNECT_MS      2000
#define CONNECT_TICK_MS 125
#define LOOKUP_MS       500    /* after this, the name's known addresses are tried */
#define SILENT_MS       10000u /* bytes sent and not acknowledged for so long: the peer is gone */
#define RECEIVE_BYTES   (256 * KIB)
#define KEPT_BYTES      (1 * MIB) /* an empty buffer larger than this is given back */
#define ANSWER_BYTES    (LIMIT_MESSAGE_BYTES + 64 * KIB) /* the longest answer that is taken */

enum peer_state { PEER_IDLE, PEER_RESOLVING, PEER_CONNECTING, PEER_OPEN };

struct peer_link {
	uv_tcp_t tcp;
	uv_connect_t connect;
	uv_getaddrinfo_t resolve;
	struct address name; /* being resolved */
	uv_write_t write;
	struct tls *tls;         /* NULL: it is not encrypted */
	struct buffer encrypted; /* what has come */
	struct buffer sending;
	size_t sent;                /* bytes of `sending` that have left */
	struct peer_client *client; /* NULL: the client has given this link up */
	bool resolving, tcp_open;   /* what has to end before the memory goes */
};

struct peer_client {
	uv_loop_t *loop;
	struct tls_identity *identity;
	uv_prepare_t turn; /* active while something waits for the end of this turn */
	uv_timer_t timer;  /* while resolving and connecting */
	char address[ADDRESS_TEXT_BYTES];
	enum peer_state state;
	struct peer_link *link;
	struct address_walk walk; /* while connecting to a name */
	struct peer_call *calls;  /* in flight, in order of their sending */
	struct peer_call **last;
	struct peer_call *unsent; /* the first of them whose bytes are in `out` */
	uint32_t next_msgid;
	uint32_t connect_ticks; /* that are left */
	int64_t heard_ms;
	struct buffer out;
	struct buffer in;
	struct mp_scanner scanner;
	bool plain;   /* the other side did not encrypt, and need not */
	bool failing; /* the address is wrong: fail at the end of this turn */
	bool closing;
	unsigned handles; /* to be closed before the memory goes */
};

static void begin_message(struct peer_client *client)
{
	mp_scanner_init(&client->scanner, ANSWER_BYTES, LIMIT_DEPTH);
}

/* ---- calls ---- */

static void end_call(struct peer_call *call, enum peer_result result)
{
	call->done(call, result, (struct span){0}, (struct span){0});
}

/* Takes calls off the list: all of them, or those that were not sent. */
static struct peer_call *take_calls(struct peer_client *client, bool unsent_only)
{
	struct peer_call **link = &client->calls;

	while (unsent_only && *link != NULL && (*link)->sent)
		link = &(*link)->next;
	struct peer_call *taken = *link;

	*link = NULL;
	client->unsent = NULL;
	client->last = link;
	return taken;
}

static void end_calls(struct peer_client *client, bool unsent_only)
{
	struct peer_call *call = take_calls(client, unsent_only);

	buffer_clear(&client->out);
	while (call != NULL) {
		struct peer_call *next = call->next;

		ASSERT(!unsent_only || !call->sent);
		end_call(call, call->sent ? PEER_UNKNOWN : PEER_NEVER_SENT);
		call = next;
	}
}

/* ---- the link ---- */

static void link_free_if_ended(struct peer_link *link)
{
	if (link->resolving || link->tcp_open)
		return;
	buffer_close(&link->sending);
	buffer_close(&link->encrypted);
	tls_free(link->tls);
	memory_free(link);
}

static void on_link_closed(uv_handle_t *handle)
{
	struct peer_link *link = handle->data;

	link->tcp_open = false;
	link_free_if_ended(link);
}

static void forget_addresses(struct peer_client *client)
{
	client->walk = (struct address_walk){0};
}

static void abandon_link(struct peer_client *client)
{
	struct peer_link *link = client->link;

	if (link == NULL)
		return;
	client->link = NULL;
	link->client = NULL;
	if (link->resolving)
		(void)uv_cancel((uv_req_t *)&link->resolve);
	if (link->tcp_open)
		uv_close((uv_handle_t *)&link->tcp, on_link_closed);
	else
		link_free_if_ended(link);
}

static void fail(struct peer_client *client, const char *what, int status)
{
	if (client->state != PEER_IDLE && client->calls != NULL)
		log_info("peer_client", "connection lost", "peer=%s what=%s reason=\"%s\"",
			 client->address, what, status < 0 ? uv_strerror(status) : "closed");
	client->state = PEER_IDLE;
	client->failing = false;
	client->plain = false;
	if (!client->closing) {
		uv_timer_stop(&client->timer);
		uv_prepare_stop(&client->turn);
	}
	abandon_link(client);
	address_walk_demote(&client->walk);
	forget_addresses(client);
	buffer_close(&client->in);
	end_calls(client, false);
}

/* ---- answers ---- */

static struct peer_call *take_call(struct peer_client *client, uint64_t msgid)
{
	for (struct peer_call **link = &client->calls; *link != NULL; link = &(*link)->next) {
		struct peer_call *call = *link;

		if (call->msgid != msgid)
			continue;
		if (!call->sent)
			return NULL;
		*link = call->next;
		if (call->next == NULL)
			client->last = link;
		return call;
	}
	return NULL;
}

/* False: the message is neither an answer to a call of this client nor a notification. */
static bool handle_message(struct peer_client *client, struct span message)
{
	struct mp_reader reader = mp_reader_of(message);
	struct envelope envelope;

	if (!envelope_read(&reader, &envelope))
		return false;
	if (!envelope.is_response)
		return true;
	struct peer_call *call = take_call(client, envelope.msgid);

	if (call == NULL)
		return false;
	call->done(call, PEER_ANSWERED, envelope.error, envelope.value);
	return true;
}

/* Returns how many bytes were taken. The connection may have failed by then, or the client may be closing. */
static size_t handle_messages(struct peer_client *client, const uint8_t *bytes, size_t size)
{
	size_t taken = 0;
	const struct peer_link *link = client->link;

	while (taken < size && client->link == link) {
		enum mp_scan found = mp_scan(&client->scanner, bytes + taken, size - taken);

		if (found == MP_SCAN_MORE)
			break;
		size_t message = client->scanner.offset;

		begin_message(client);
		if (found != MP_SCAN_VALUE ||
		    !handle_message(client, span_of(bytes + taken, message))) {
			log_warn("peer_client", "received an invalid response from another node",
				 "peer=%s", client->address);
			if (client->link == link)
				fail(client, "read", UV_EPROTO);
			break;
		}
		taken += message;
	}
	return taken;
}

/* `in` is taken away while its messages are handled, since a done() callback may end the connection. */
static void handle_input(struct peer_client *client)
{
	struct peer_link *link = client->link;
	struct buffer in = client->in;

	buffer_init(&client->in);
	size_t taken = handle_messages(client, in.data, in.size);

	if (client->link != link) {
		buffer_close(&in);
		return;
	}
	buffer_consume(&in, taken);
	if (in.size == 0 && in.capacity > KEPT_BYTES)
		buffer_close(&in);
	client->in = in;
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
	struct peer_link *link = handle->data;

	(void)suggested;
	if (link->client == NULL) {
		*buf = uv_buf_init(NULL, 0);
		return;
	}
	struct buffer *into = link->tls != NULL ? &link->encrypted : &link->client->in;

	*buf = uv_buf_init((char *)buffer_reserve(into, RECEIVE_BYTES), RECEIVE_BYTES);
}

static void opened(struct peer_client *client);
static void connect_without_encryption(struct peer_client *client);

static void refuse_handshake(struct peer_client *client, const char *why)
{
	if (client->state == PEER_CONNECTING && tls_identity_allows_plain(client->identity)) {
		connect_without_encryption(client);
		return;
	}
	log_warn("peer_client", "cannot establish a TLS connection to a node",
		 "peer=%s reason=\"%s\"", client->address, why);
	fail(client, "encrypt", UV_EPROTO);
}

/* False: the connection is given up. */
static bool decrypt(struct peer_client *client, size_t count)
{
	struct peer_link *link = client->link;
	struct error error;

	link->encrypted.size = count;
	int status = tls_receive(link->tls, buffer_span(&link->encrypted), &client->in, &error);

	buffer_clear(&link->encrypted);
	if (status < 0) {
		refuse_handshake(client, error.message);
		return false;
	}
	if (client->state == PEER_CONNECTING && tls_is_open(link->tls))
		opened(client);
	return client->link == link && client->state == PEER_OPEN;
}

static void on_read(uv_stream_t *stream, ssize_t count, const uv_buf_t *buf)
{
	struct peer_link *link = stream->data;
	struct peer_client *client = link->client;

	(void)buf;
	if (client == NULL || count == 0)
		return;
	if (count < 0 && client->state == PEER_CONNECTING) {
		refuse_handshake(client, "the peer closed the connection");
		return;
	}
	if (count < 0) {
		fail(client, "read", count == UV_EOF ? 0 : (int)count);
		return;
	}
	client->heard_ms = (int64_t)uv_now(client->loop);
	if (link->tls == NULL)
		client->in.size += (size_t)count;
	else if (!decrypt(client, (size_t)count))
		return;
	handle_input(client);
}

/* ---- output ---- */

static void send_gathered(struct peer_client *client);

static void on_written(uv_write_t *write, int status)
{
	struct peer_link *link = write->data;
	struct peer_client *client = link->client;

	buffer_clear(&link->sending);
	link->sent = 0;
	if (client == NULL)
		return;
	if (status < 0) {
		fail(client, "write", status);
		return;
	}
	send_gathered(client);
}

static void swap_out(struct peer_client *client)
{
	struct buffer empty = client->link->sending;

	client->link->sending = client->out;
	client->link->sent = 0;
	client->out = empty;
	if (client->out.capacity > KEPT_BYTES)
		buffer_close(&client->out);
	for (struct peer_call *call = client->unsent; call != NULL; call = call->next)
		call->sent = true;
	client->unsent = NULL;
	if (client->link->tls == NULL)
		return;
	struct buffer *encrypted = tls_output(client->link->tls), plain = client->link->sending;

	tls_send(client->link->tls, buffer_span(&plain));
	client->link->sending = *tls_output(client->link->tls);
	buffer_clear(&plain);
	*encrypted = plain;
}

static void send_gathered(struct peer_client *client)
{
	struct peer_link *link = client->link;

	if (client->state != PEER_OPEN || link->sending.size > 0 || client->out.size == 0)
		return;
	swap_out(client);
	uv_buf_t buf = uv_buf_init((char *)link->sending.data, (unsigned)link->sending.size);
	int sent = uv_try_write((uv_stream_t *)&link->tcp, &buf, 1);

	if (sent == (int)link->sending.size) {
		buffer_clear(&link->sending);
		return;
	}
	link->sent = sent > 0 ? (size_t)sent : 0;
	buf = uv_buf_init((char *)link->sending.data + link->sent,
			  (unsigned)(link->sending.size - link->sent));
	link->write.data = link;
	int status = uv_write(&link->write, (uv_stream_t *)&link->tcp, &buf, 1, on_written);

	if (status < 0)
		fail(client, "write", status);
}

static void on_turn_end(uv_prepare_t *prepare)
{
	struct peer_client *client = prepare->data;

	uv_prepare_stop(prepare);
	if (client->failing)
		fail(client, "resolve", UV_EAI_NONAME);
	else
		send_gathered(client);
}

/* ---- connecting ---- */

static void set_options(const uv_tcp_t *tcp)
{
	unsigned silent_ms = SILENT_MS;
	uv_os_fd_t fd;

	(void)uv_tcp_nodelay((uv_tcp_t *)(uintptr_t)tcp, 1);
	if (uv_fileno((const uv_handle_t *)tcp, &fd) == 0)
		(void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &silent_ms, sizeof silent_ms);
}

/* A new connection takes so little at once. */
static int write_first(struct peer_link *link, struct span bytes)
{
	const uv_buf_t buf = uv_buf_init((char *)(uintptr_t)bytes.data, (unsigned)bytes.size);
	int sent = uv_try_write((uv_stream_t *)&link->tcp, &buf, 1);

	return sent < 0 || sent == (int)buf.len ? sent : UV_EIO;
}

static int write_output(struct peer_link *link)
{
	struct buffer *output = tls_output(link->tls);
	int status = write_first(link, buffer_span(output));

	buffer_clear(output);
	return status;
}

/*
 * Sends "$node" before anything else, which may be large: the other node then reads this connection however much
 * clients send.
 */
static int say_what_we_are(struct peer_link *link)
{
	static const uint8_t notification[] = SESSION_NODE_GREETING;

	if (link->tls == NULL)
		return write_first(link, span_of(notification, sizeof notification - 1));
	tls_send(link->tls, span_of(notification, sizeof notification - 1));
	return write_output(link);
}

static void on_connected(uv_connect_t *connect, int status);
static void on_connect_timeout(uv_timer_t *timer);

static void on_connect_tick(uv_timer_t *timer)
{
	struct peer_client *client = timer->data;

	if (--client->connect_ticks > 0)
		uv_timer_start(timer, on_connect_tick, CONNECT_TICK_MS, 0);
	else
		on_connect_timeout(timer);
}

/* Counts ticks instead of time, so that a process with little CPU time can finish its handshake. */
static void start_connect_timer(struct peer_client *client, uint32_t timeout_ms)
{
	client->connect_ticks = (timeout_ms + CONNECT_TICK_MS - 1) / CONNECT_TICK_MS;
	uv_timer_start(&client->timer, on_connect_tick, CONNECT_TICK_MS, 0);
}

static struct peer_link *new_link(struct peer_client *client)
{
	abandon_link(client);
	client->link = memory_zeroed(1, sizeof *client->link);
	client->link->client = client;
	client->link->tcp.data = client->link;
	start_connect_timer(client, address_walk_is_hurried(&client->walk) ? ADDRESS_WALK_HURRY_MS
									   : CONNECT_MS);
	return client->link;
}

static int connect_to(struct peer_client *client, const struct sockaddr *address)
{
	struct peer_link *link = new_link(client);
	int status = uv_tcp_init(client->loop, &link->tcp);

	if (status < 0)
		return status;
	client->state = PEER_CONNECTING;
	link->tcp_open = true;
	link->connect.data = link;
	return uv_tcp_connect(&link->connect, &link->tcp, address, on_connected);
}

/* Tries the name's next address. `status` is the previous address's error. */
static void connect_to_next(struct peer_client *client, int status)
{
	for (;;) {
		address_walk_demote(&client->walk);
		const struct sockaddr *address = address_walk_next(&client->walk);

		if (address == NULL)
			break;
		status = connect_to(client, address);
		if (status == 0)
			return;
	}
	fail(client, "connect", status);
}

static void on_connected(uv_connect_t *connect, int status)
{
	struct peer_link *link = connect->data;
	struct peer_client *client = link->client;

	if (client == NULL)
		return;
	ASSERT(client->state == PEER_CONNECTING);
	if (address_walk_is_hurried(&client->walk)) /* the handshake gets the full time */
		start_connect_timer(client, CONNECT_MS);
	if (status == 0 && client->identity != NULL && !client->plain)
		link->tls = tls_connect_to_node(client->identity);
	if (status == 0)
		status = uv_read_start((uv_stream_t *)&link->tcp, on_alloc, on_read);
	if (status == 0 && link->tls != NULL)
		status = write_output(link);
	if (status < 0)
		connect_to_next(client, status);
	else if (link->tls == NULL)
		opened(client);
}

/* Both sides have accepted each other. */
static void opened(struct peer_client *client)
{
	struct peer_link *link = client->link;
	int status = say_what_we_are(link);

	if (status < 0) {
		connect_to_next(client, status);
		return;
	}
	client->state = PEER_OPEN;
	uv_timer_stop(&client->timer);
	forget_addresses(client);
	set_options(&link->tcp);
	begin_message(client);
	send_gathered(client);
}

static void on_connect_timeout(uv_timer_t *timer)
{
	struct peer_client *client = timer->data;

	address_walk_postpone(&client->walk);
	connect_to_next(client, UV_ETIMEDOUT);
}

/* A lookup that nobody waits for any more still serves the next connection. */
static void on_resolved(uv_getaddrinfo_t *resolve, int status, struct addrinfo *found)
{
	struct peer_link *link = resolve->data;
	struct peer_client *client = link->client;

	link->resolving = false;
	if (status == 0 || status == UV_EAI_NONAME)
		address_book_update(&link->name, status == 0 ? found : NULL);
	uv_freeaddrinfo(found);
	if (client == NULL) {
		link_free_if_ended(link);
		return;
	}
	(void)address_walk_init(&client->walk, &link->name);
	connect_to_next(client, status);
}

static int resolve(struct peer_client *client, const struct address *address)
{
	struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
	struct peer_link *link = new_link(client);
	char port[8];

	snprintf(port, sizeof port, "%u", (unsigned)address->port);
	link->name = *address;
	if (address_walk_init(&client->walk, address))
		uv_timer_start(&client->timer, on_connect_timeout, LOOKUP_MS, 0);
	link->resolve.data = link;
	int status = uv_getaddrinfo(client->loop, &link->resolve, on_resolved, address->host, port,
				    &hints);

	link->resolving = status == 0;
	return status;
}

/* A failure in here is reported at the end of this turn, not from within the caller. */
static void begin_connecting(struct peer_client *client)
{
	struct address address;
	struct error error;
	union socket_address to;
	int status = UV_EINVAL;

	ASSERT(client->state == PEER_IDLE && client->link == NULL);
	client->state = PEER_RESOLVING;
	if (address_parse(client->address, &address, &error) == 0)
		status = uv_ip4_addr(address.host, address.port, &to.v4) == 0 ||
					 uv_ip6_addr(address.host, address.port, &to.v6) == 0
				 ? connect_to(client, &to.any)
				 : resolve(client, &address);
	client->failing = status < 0;
}

static void connect_without_encryption(struct peer_client *client)
{
	abandon_link(client);
	forget_addresses(client);
	client->plain = true;
	client->state = PEER_IDLE;
	begin_connecting(client);
	if (client->failing)
		uv_prepare_start(&client->turn, on_turn_end);
}

/* ---- doors ---- */

struct peer_client *peer_client_new(struct uv_loop_s *loop, struct tls_identity *identity,
				    const char *address)
{
	struct peer_client *client = memory_zeroed(1, sizeof *client);

	client->loop = loop;
	client->identity = identity;
	snprintf(client->address, sizeof client->address, "%s", address);
	client->last = &client->calls;
	uv_prepare_init(loop, &client->turn);
	uv_timer_init(loop, &client->timer);
	client->handles = 2;
	client->turn.data = client;
	client->timer.data = client;
	return client;
}

void peer_client_call(struct peer_client *client, struct peer_call *call, const char *method,
		      struct span params)
{
	ASSERT(!client->closing && call->done != NULL && params.size > 0);
	call->next = NULL;
	call->sent = false;
	call->msgid = client->next_msgid++;
	*client->last = call;
	client->last = &call->next;
	if (client->unsent == NULL)
		client->unsent = call;
	mp_write_array(&client->out, 4);
	mp_write_u64(&client->out, 0);
	mp_write_u64(&client->out, call->msgid);
	mp_write_string(&client->out, method);
	mp_write_array(&client->out, 1);
	buffer_append_span(&client->out, params);
	if (client->state == PEER_IDLE)
		begin_connecting(client);
	uv_prepare_start(&client->turn, on_turn_end);
}

int64_t peer_client_heard_ms(const struct peer_client *client)
{
	return client->heard_ms;
}

void peer_client_retire(struct peer_client *client)
{
	ASSERT(!client->closing);
	end_calls(client, true);
}

static void on_client_closed(uv_handle_t *handle)
{
	struct peer_client *client = handle->data;

	ASSERT(client->handles > 0);
	if (--client->handles > 0)
		return;
	buffer_close(&client->out);
	buffer_close(&client->in);
	memory_free(client);
}

void peer_client_free(struct peer_client *client)
{
	if (client == NULL)
		return;
	ASSERT(!client->closing);
	client->closing = true;
	uv_close((uv_handle_t *)&client->turn, on_client_closed);
	uv_close((uv_handle_t *)&client->timer, on_client_closed);
	fail(client, "close", 0);
}
