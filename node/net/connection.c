/*
 * Sessions gather output. It is sent once, when the loop has handled all that came (on_turn): at once as far as the
 * socket takes it, the rest by uv_write. Connections end there, too, never within a callback of their session; the
 * place that finds a reason marks the connection as dirty.
 */
#include "node/net/connection_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/tls/identity.h"
#include "node/core/core.h"
#include "node/net/session.h"
#include "node/net/socket.h"
#include "node/net/translator.h"
#include <unistd.h>
#include <uv.h>

#define REFUSED_MS 1000 /* within which one that is refused may say that it speaks HTTP */
#define TURN_MS    25   /* for translating, encrypting and sending in one iteration of the loop */
#define TOO_MANY   "this node has reached its connection limit"

static void mark_dirty(struct connection *connection);

/* ---- reading ---- */

static void set_reading(struct connection *connection, bool reading);
static void transport_close(void *arg);

static void go_on_reading(struct connection *connection)
{
	bool may_read =
		connection->speaks == NULL || connection->speaks->may_read(connection->translator);

	if (connection->state == CONNECTION_OPEN && !connection->connections->done_reading)
		set_reading(connection, may_read && !connection->paused);
}

static void begin_session(struct connection *connection);
static void begin_translator(struct connection *connection, const struct translation *kind);

/* Returns false if more bytes are needed to tell the version. */
static bool begin_http(struct connection *connection, struct span bytes)
{
	const struct translation *kind = connection_choose_http(connection, bytes);

	if (kind == NULL)
		return false;
	begin_translator(connection, kind);
	if (connection->preface_seen > 0)
		kind->receive(connection->translator, (const uint8_t *)CONNECTION_HTTP2_PREFACE,
			      connection->preface_seen);
	return true;
}

/* What the other side has said. */
static void take_bytes(struct connection *connection, const uint8_t *bytes, size_t size)
{
	ASSERT(size > 0);
	if (!connection->begun &&
	    (connection->preface_seen > 0 || connection_speaks_http(connection, bytes[0])) &&
	    !begin_http(connection, span_of(bytes, size)))
		return;
	connection->begun = true;
	if (connection->speaks == NULL && connection->refused) {
		session_fail(connection->session, STATUS_OVERLOADED, TOO_MANY);
		return;
	}
	if (connection->speaks == NULL) {
		session_receive(connection->session, bytes, size);
		return;
	}
	connection->speaks->receive(connection->translator, bytes, size);
	go_on_reading(connection);
}

static void decrypt(struct connection *connection, struct span bytes)
{
	struct buffer *plain = &connection->connections->decrypted;
	struct error error;

	connection->connections->handshakes += !tls_is_open(connection->tls);
	int status = tls_receive(connection->tls, bytes, plain, &error);

	if (tls_is_peer(connection->tls))
		session_set_peer(connection->session);
	if (plain->size > 0)
		take_bytes(connection, plain->data, plain->size);
	buffer_clear(plain);
	if (tls_output(connection->tls)->size > 0 || tls_has_ended(connection->tls))
		mark_dirty(connection);
	if (status < 0) {
		log_info("connection", "a client's TLS connection failed", "peer=%s reason=\"%s\"",
			 connection->name, error.message);
		connection->connections->node->counters->connections_cut++;
		transport_close(connection);
	} else if (tls_has_ended(connection->tls)) {
		set_reading(connection, false);
		connection->ended = true;
	}
}

static void receive(struct connection *connection, const uint8_t *bytes, size_t size)
{
	if (!connection->met)
		connection_detect_tls(connection, bytes[0]);
	if (connection->tls == NULL) {
		take_bytes(connection, bytes, size);
	} else if (connection->held.size == 0 && !connection_must_wait(connection)) {
		decrypt(connection, span_of(bytes, size));
	} else {
		buffer_append(&connection->held, bytes, size);
		set_reading(connection, false);
		mark_dirty(connection);
	}
}

/* Continues a postponed handshake, and returns the milliseconds that it took. */
static int64_t take_held(struct connection *connection)
{
	struct buffer held = connection->held;

	if (held.size == 0 || connection->state != CONNECTION_OPEN)
		return 0;
	if (connection_must_wait(connection)) {
		mark_dirty(connection);
		return 0;
	}
	int64_t begun_ms = clock_monotonic_ms();

	buffer_init(&connection->held);
	decrypt(connection, buffer_span(&held));
	buffer_close(&held);
	go_on_reading(connection);
	return clock_monotonic_ms() - begun_ms;
}

static void tell_refusal(struct connection *connection);

/* There are too many connections, but whoever asks whether the node lives must not be told that it does not. */
static void hear_refused(struct connection *connection, const uint8_t *bytes, size_t size)
{
	bool encrypts =
		connection->connections->node->identity != NULL && bytes[0] == TLS_FIRST_BYTE;

	if (!encrypts && !connection_speaks_http(connection, bytes[0]) &&
	    !connection_admit_as_node(connection, bytes, size)) {
		tell_refusal(connection);
		return;
	}
	begin_session(connection);
	connection->state = CONNECTION_OPEN;
	receive(connection, bytes, size);
}

/* An empty buffer postpones the read to the next loop iteration. on_turn renews the read budget. */
static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
	struct connection *connection = handle->data;
	size_t size = connection_read_size(connection);

	(void)suggested;
	if (size <= READ_SMALL_BYTES)
		mark_dirty(connection);
	*buf = uv_buf_init((char *)connection->connections->receive, (unsigned)size);
}

static void on_read(uv_stream_t *tcp, ssize_t count, const uv_buf_t *buf)
{
	struct connection *connection = tcp->data;

	connection_note_read(connection, count, buf->len);
	if (count < 0 && count != UV_ENOBUFS) {
		(void)uv_read_stop(tcp);
		connection->reading = false;
		connection->ended = true;
		connection->broken |= count != UV_EOF;
		mark_dirty(connection);
	} else if (count > 0 && connection->state == CONNECTION_OPEN) {
		receive(connection, (const uint8_t *)buf->base, (size_t)count);
	} else if (count > 0 && connection->state == CONNECTION_REFUSED) {
		hear_refused(connection, (const uint8_t *)buf->base, (size_t)count);
	}
}

static void set_reading(struct connection *connection, bool reading)
{
	if (connection->reading == reading || connection->ended ||
	    connection->state == CONNECTION_GONE)
		return;
	connection->reading = reading;
	if (!reading) {
		(void)uv_read_stop((uv_stream_t *)&connection->tcp);
	} else if (uv_read_start((uv_stream_t *)&connection->tcp, on_alloc, on_read) < 0) {
		connection->broken = true;
		mark_dirty(connection);
	}
}

/* ---- writing ---- */

static void send_pending(struct connection *connection);

static size_t unsent(const struct connection *connection)
{
	size_t waiting =
		connection->writing
			? uv_stream_get_write_queue_size((const uv_stream_t *)&connection->tcp)
			: 0;

	return waiting + connection->pending.bytes;
}

/* What the translator has not translated yet. */
static size_t untranslated(const struct connection *connection)
{
	return connection->speaks != NULL ? connection->speaks->holds(connection->translator) : 0;
}

static void tell_unsent(struct connection *connection)
{
	size_t held = connection->sending.bytes + connection->pending.bytes;

	if (connection->session == NULL)
		return;
	session_set_retained(connection->session, held - unsent(connection));
	session_set_unsent(connection->session, unsent(connection) + untranslated(connection));
}

static void clear_sent(struct connection *connection)
{
	output_clear(&connection->sending, connection->connections->node->page_pool);
}

static void on_written(uv_write_t *write, int status)
{
	struct connection *connection = write->data;

	connection->writing = false;
	if (connection->state == CONNECTION_GONE) { /* the page pool may be gone, too */
		output_close(&connection->sending);
		return;
	}
	clear_sent(connection);
	if (status < 0)
		connection->broken = true;
	else
		send_pending(connection);
	tell_unsent(connection);
	mark_dirty(connection);
}

/* The output without its first `sent` bytes; returns how many buffers. */
static unsigned buffers_of(const struct output *output, size_t sent, uv_buf_t buffers[OUTPUT_PARTS])
{
	struct span spans[OUTPUT_PARTS];
	unsigned count = output_spans(output, sent, spans);

	for (unsigned i = 0; i < count; i++)
		buffers[i] = uv_buf_init((char *)(uintptr_t)spans[i].data, (unsigned)spans[i].size);
	return count;
}

static void write_rest(struct connection *connection, size_t sent)
{
	uv_buf_t buffers[OUTPUT_PARTS];
	unsigned count = buffers_of(&connection->sending, sent, buffers);

	connection->write.data = connection;
	connection->writing = true;
	if (uv_write(&connection->write, (uv_stream_t *)&connection->tcp, buffers, count,
		     on_written) < 0) {
		connection->writing = false;
		clear_sent(connection);
		connection->broken = true;
		mark_dirty(connection);
	}
}

static bool has_pending(const struct connection *connection)
{
	return connection->pending.bytes > 0 ||
	       (connection->tls != NULL && tls_output(connection->tls)->size > 0);
}

/* Puts what has gathered into `sending`, as the socket is to see it. */
static void take_pending(struct connection *connection)
{
	struct output empty = connection->sending;
	struct span spans[OUTPUT_PARTS];

	ASSERT(empty.count == 0);
	connection->sending = connection->pending;
	connection->pending = empty;
	if (connection->tls == NULL)
		return;
	uint32_t count = output_spans(&connection->sending, 0, spans);

	for (uint32_t i = 0; i < count; i++)
		tls_send(connection->tls, spans[i]);
	clear_sent(connection);
	output_add(&connection->sending, tls_output(connection->tls));
}

/* Sends all that has gathered since the last time, in one system call. */
static void send_pending(struct connection *connection)
{
	uv_buf_t buffers[OUTPUT_PARTS];

	if (connection->broken || connection->state == CONNECTION_GONE)
		output_close(&connection->pending);
	if (connection->writing || !has_pending(connection))
		return;
	take_pending(connection);
	if (connection->sending.bytes == 0) /* the handshake is not over */
		return;
	connection->written += connection->sending.bytes;
	unsigned count = buffers_of(&connection->sending, 0, buffers);
	int sent = uv_try_write((uv_stream_t *)&connection->tcp, buffers, count);

	if (sent < 0 || (size_t)sent < connection->sending.bytes)
		write_rest(connection, sent > 0 ? (size_t)sent : 0);
	else
		clear_sent(connection);
	tell_unsent(connection);
}

/* The output is sent when the turn ends, with what else there is by then. */
static void write_out(void *arg, struct buffer *out)
{
	struct connection *connection = arg;

	output_add(&connection->pending, out);
}

static void transport_write(void *arg, struct buffer *out)
{
	struct connection *connection = arg;

	if (connection->speaks == NULL) {
		write_out(connection, out);
		return;
	}
	connection->speaks->answer(connection->translator, out);
	tell_unsent(connection); /* what is sent may be longer, or nothing at all */
}

static void transport_pause(void *arg, bool paused)
{
	struct connection *connection = arg;

	connection->paused = paused;
	go_on_reading(connection);
}

static void transport_close(void *arg)
{
	struct connection *connection = arg;

	if (connection->state == CONNECTION_OPEN || connection->state == CONNECTION_REFUSED)
		connection->state = CONNECTION_CLOSING;
	mark_dirty(connection);
}

static void transport_dirty(void *arg)
{
	mark_dirty(arg);
}

static struct output_progress transport_progress(void *arg)
{
	return connection_output_progress(arg, unsent(arg));
}

/* ---- the session, and what stands before it ---- */

static void begin_session(struct connection *connection)
{
	const struct session_transport transport = {.arg = connection,
						    .shared = &connection->shared,
						    .write = transport_write,
						    .pause = transport_pause,
						    .close = transport_close,
						    .dirty = transport_dirty};

	connection->paused = false;
	connection->session =
		session_new(connection->connections->node, &transport, connection->name);
	if (connection->tls != NULL && tls_is_peer(connection->tls))
		session_set_peer(connection->session);
}

static struct session *renew_session(void *arg)
{
	struct connection *connection = arg;
	struct session *before = connection->session;

	ASSERT(session_requests_in_flight(before) == 0);
	bool is_refused = session_is_refused(before);

	connection->session = NULL;
	session_free(before);
	begin_session(connection);
	if (is_refused)
		session_refuse_plain(connection->session);
	return connection->session;
}

static void begin_translator(struct connection *connection, const struct translation *kind)
{
	const struct translator_way way = {.arg = connection,
					   .write = write_out,
					   .close = transport_close,
					   .dirty = transport_dirty,
					   .renew = renew_session,
					   .progress = transport_progress,
					   .encrypted = connection->tls != NULL,
					   .figures_only = connection->http_only,
					   .refused = connection->refused};

	connection->translator =
		kind->begin(connection->connections->node, connection->session, &way);
	connection->speaks = kind;
	if (kind->multiplexing != NULL)
		socket_limit_unsent(&connection->tcp);
}

/* ---- the end ---- */

static void on_closed(uv_handle_t *handle)
{
	struct connection *connection = handle->data;

	output_close(&connection->sending);
	output_close(&connection->pending);
	buffer_close(&connection->held);
	tls_free(connection->tls);
	memory_free(connection);
}

static void unlink_dirty(struct connection *connection)
{
	if (!TAILQ_IS_LINKED(connection, in_dirty))
		return;
	TAILQ_UNLINK(&connection->connections->dirty, connection, in_dirty);
	connection->connections->node->activities.flushes_done++;
}

/* The session ends before the state changes, so that what it does at its end finds an ordinary connection. */
static void end_connection(struct connection *connection)
{
	struct session *session = connection->session;

	ASSERT(connection->state != CONNECTION_GONE);
	connection->broken = true;
	connection->session = NULL;
	if (session != NULL)
		session_free(session);
	if (connection->speaks != NULL)
		connection->speaks->end(connection->translator);
	connection->speaks = NULL;
	unlink_dirty(connection);
	read_budget_leave(&connection->connections->reads, &connection->reads);
	connection->state = CONNECTION_GONE;
	LIST_REMOVE(connection, entry);
	if (connection->refused)
		connection->connections->refused--;
	else
		connection->connections->count--;
	uv_close((uv_handle_t *)&connection->tcp, on_closed);
}

static void on_shut_down(uv_shutdown_t *shutdown, int status)
{
	struct connection *connection = shutdown->data;

	if (status < 0 && connection->state != CONNECTION_GONE) {
		connection->broken = true;
		mark_dirty(connection);
	}
}

/*
 * A socket that is closed with bytes unread is reset, and the client might never see the last answers. So what it
 * still sends is read and thrown away for a while.
 */
static void linger(struct connection *connection)
{
	connection->state = CONNECTION_LINGERING;
	connection->linger_until_ms = clock_monotonic_ms() + LIMIT_HANDSHAKE_MS;
	connection->shutdown.data = connection;
	if (uv_shutdown(&connection->shutdown, (uv_stream_t *)&connection->tcp, on_shut_down) < 0)
		connection->broken = true;
	set_reading(connection, true);
}

/*
 * A client that has closed only its sending half may still read: each of its requests is answered, and its
 * subscriptions end with the last answer. A client that has gone altogether rejects the first response, which breaks
 * the connection.
 */
static bool is_awaited(const struct connection *connection)
{
	return connection->session != NULL &&
	       (session_requests_in_flight(connection->session) > 0 ||
		connection_owes_response(connection) || untranslated(connection) > 0);
}

static void settle(struct connection *connection)
{
	bool over = connection->state == CONNECTION_CLOSING ||
		    (connection->ended && !is_awaited(connection));

	if (over && connection->tls != NULL && !has_pending(connection) && tls_end(connection->tls))
		send_pending(connection);
	bool all_sent = !connection->writing && !has_pending(connection);

	if (connection->state == CONNECTION_CLOSING && all_sent && !connection->broken)
		linger(connection);
	if ((connection->broken && !connection_has_recent_writes(connection)) ||
	    (connection->ended && connection->state == CONNECTION_LINGERING) ||
	    (connection->ended && all_sent && !is_awaited(connection)))
		end_connection(connection);
}

/* ---- the turn of the loop ---- */

static void on_turn(uv_idle_t *turn);

static void mark_dirty(struct connection *connection)
{
	struct connections *connections = connection->connections;

	if (TAILQ_IS_LINKED(connection, in_dirty) || connection->state == CONNECTION_GONE)
		return;
	if (TAILQ_EMPTY(&connections->dirty))
		uv_idle_start(&connections->turn, on_turn);
	connections->node->activities.flushes_queued++;
	TAILQ_INSERT_TAIL(&connections->dirty, connection, in_dirty);
}

/* A connection that is closing says no more than what was written before. */
static void flush_translator(struct connection *connection)
{
	if (connection->speaks == NULL || connection->state != CONNECTION_OPEN)
		return;
	size_t before = unsent(connection) + untranslated(connection);

	connection->speaks->flush(connection->translator);
	if (unsent(connection) + untranslated(connection) != before)
		tell_unsent(connection);
	go_on_reading(connection);
}

/*
 * Serves the dirty connections in order. Those that become dirty meanwhile, or are left after TURN_MS, are served after the next
 * poll, which then does not wait. Handshakes have their own budget; if they used up this one, responses would wait for them all.
 */
static void on_turn(uv_idle_t *turn)
{
	struct connections *connections = turn->data;
	int64_t until_ms = clock_monotonic_ms() + TURN_MS;
	const struct activities *output = &connections->node->activities;
	uint64_t due = output->flushes_queued;

	connections->handshakes = 0;
	read_budget_renew(&connections->reads);
	while (output->flushes_done < due) {
		struct connection *connection = TAILQ_FIRST(&connections->dirty);

		unlink_dirty(connection);
		connection_check(connection);
		until_ms += take_held(connection);
		if (connection->session != NULL && connection->ended)
			connections->node->session_handlers->input_ended(connection->session);
		if (connection->session != NULL)
			session_flush(connection->session);
		flush_translator(connection);
		send_pending(connection);
		settle(connection);
		if (clock_monotonic_ms() >= until_ms)
			break;
	}
	if (TAILQ_EMPTY(&connections->dirty))
		uv_idle_stop(&connections->turn);
}

/* ---- connections that are stuck ---- */

static void end_if_stuck(struct connection *connection, int64_t now_ms)
{
	if (connection->broken) {
		mark_dirty(connection); /* its writes' grace period may have ended */
	} else if (connection->state == CONNECTION_REFUSED) {
		if (now_ms >= connection->linger_until_ms)
			tell_refusal(connection);
	} else if (connection->state == CONNECTION_LINGERING) {
		if (now_ms >= connection->linger_until_ms)
			end_connection(connection);
	} else if (connection_is_refused_and_silent(connection, now_ms)) {
		session_fail(connection->session, STATUS_OVERLOADED, TOO_MANY);
	} else if (connection_is_out_stuck(connection, unsent(connection), now_ms)) {
		log_info("connection", "disconnected a client because it stopped reading responses",
			 "peer=%s unsent=%zu", connection->name, unsent(connection));
		if (connection->connections->node->activities.is_room_awaited)
			socket_discard_on_close(&connection->tcp);
		connection->connections->node->counters->connections_cut++;
		end_connection(connection);
	} else if (connection_is_in_stuck(connection, now_ms)) {
		session_fail(connection->session, STATUS_INVALID_ARGUMENT,
			     "the client did not finish sending a message in time");
	} else if (connection_is_login_overdue(connection, now_ms)) {
		session_fail(connection->session, STATUS_UNAUTHENTICATED,
			     "the connection did not authenticate in time");
	} else if (connection->writing && connection_multiplexing(connection) == NULL) {
		tell_unsent(connection);
	} else if (connection->speaks != NULL && connection->state == CONNECTION_OPEN) {
		connection->speaks->check(connection->translator);
	}
}

static void on_check(uv_timer_t *timer)
{
	struct connections *connections = timer->data;
	int64_t now_ms = clock_monotonic_ms();
	struct connection *next;

	for (struct connection *connection = LIST_FIRST(&connections->all); connection != NULL;
	     connection = next) {
		next = LIST_NEXT(connection, entry);
		connection_trim(connection);
		connection_end_if_left(connection);
		end_if_stuck(connection, now_ms);
	}
	sessions_offer_room(connections->node);
	if (LIST_EMPTY(&connections->all))
		uv_timer_stop(timer);
}

/* ---- doors ---- */

struct connections *connections_new(struct node *node)
{
	struct connections *connections = memory_zeroed(1, sizeof *connections);

	connections->node = node;
	connections->receive = memory_alloc(CONNECTION_RECEIVE_BYTES);
	TAILQ_INIT(&connections->dirty);
	read_budget_init(&connections->reads);
	uv_idle_init(node->loop, &connections->turn);
	uv_timer_init(node->loop, &connections->check);
	connections->handles = 2;
	connections->turn.data = connections;
	connections->check.data = connections;
	return connections;
}

static void on_connections_closed(uv_handle_t *handle)
{
	struct connections *connections = handle->data;

	ASSERT(connections->handles > 0);
	if (--connections->handles > 0)
		return;
	memory_free(connections->receive);
	buffer_close(&connections->decrypted);
	memory_free(connections);
}

void connections_free(struct connections *connections)
{
	ASSERT(LIST_EMPTY(&connections->all) && TAILQ_EMPTY(&connections->dirty));
	uv_close((uv_handle_t *)&connections->turn, on_connections_closed);
	uv_close((uv_handle_t *)&connections->check, on_connections_closed);
}

/* NULL: libuv has refused the socket, which is closed then. */
static struct connection *new_connection(struct connections *connections, int fd, bool http_only,
					 bool refused)
{
	struct connection *connection = memory_zeroed(1, sizeof *connection);

	connection->connections = connections;
	connection->http_only = http_only;
	connection->refused = refused;
	connection->state = refused ? CONNECTION_REFUSED : CONNECTION_OPEN;
	socket_name_peer(fd, connection->name);
	if (uv_tcp_init(connections->node->loop, &connection->tcp) < 0) {
		close(fd);
		memory_free(connection);
		return NULL;
	}
	connection->tcp.data = connection;
	if (uv_tcp_open(&connection->tcp, fd) < 0) {
		close(fd);
		connection->state = CONNECTION_GONE;
		uv_close((uv_handle_t *)&connection->tcp, on_closed);
		return NULL;
	}
	socket_prepare(&connection->tcp);
	LIST_INSERT_HEAD(&connections->all, connection, entry);
	if (!uv_is_active((uv_handle_t *)&connections->check))
		uv_timer_start(&connections->check, on_check, CONNECTION_CHECK_MS,
			       CONNECTION_CHECK_MS);
	return connection;
}

void connections_open(struct connections *connections, int fd, bool http_only)
{
	struct connection *connection = new_connection(connections, fd, http_only, false);

	if (connection == NULL)
		return;
	begin_session(connection);
	connections->count++;
	set_reading(connection, true);
}

bool connections_make_room(struct connections *connections)
{
	struct connection *oldest = connections_find_dispensable(connections);

	if (oldest == NULL)
		return false;
	connections->node->counters->connections_cut++;
	end_connection(oldest);
	return true;
}

static void tell_refusal(struct connection *connection)
{
	struct buffer refusal;

	buffer_init(&refusal);
	session_write_last_error(&refusal, STATUS_OVERLOADED, TOO_MANY);
	output_add(&connection->pending, &refusal);
	buffer_close(&refusal);
	connection->state = CONNECTION_CLOSING;
	send_pending(connection);
	mark_dirty(connection);
}

void connections_refuse(struct connections *connections, int fd, uint32_t at_once, bool http_only)
{
	if (connections->refused >= CONNECTIONS_REFUSED || connections->refused >= at_once) {
		close(fd);
		return;
	}
	struct connection *connection = new_connection(connections, fd, http_only, true);

	if (connection == NULL)
		return;
	connections->refused++;
	connection->linger_until_ms = clock_monotonic_ms() + REFUSED_MS;
	set_reading(connection, true);
}

void connections_stop_reading(struct connections *connections)
{
	connections->done_reading = true;
	for (struct connection *connection = LIST_FIRST(&connections->all); connection != NULL;
	     connection = LIST_NEXT(connection, entry))
		if (connection->state == CONNECTION_OPEN)
			set_reading(connection, false);
}

void connections_close_all(struct connections *connections)
{
	for (struct connection *connection = LIST_FIRST(&connections->all); connection != NULL;
	     connection = LIST_NEXT(connection, entry)) {
		if (connection_multiplexing(connection) != NULL)
			connection_multiplexing(connection)->stop(connection->translator);
		if (connection->session != NULL)
			session_cut_requests_short(connection->session);
		transport_close(connection);
	}
}

void connections_kill_all(struct connections *connections)
{
	while (!LIST_EMPTY(&connections->all))
		end_connection(LIST_FIRST(&connections->all));
	uv_timer_stop(&connections->check);
}
