/* Moves bytes between a connection and nghttp2, and ends the calls and connections that are stuck. */
#include "node/grpc/inside.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/core/core.h"
#include "node/net/connection.h"
#include "node/net/input_budget.h"
#include "node/net/session.h"
#include <nghttp2/nghttp2.h>

/* Further output stays with its calls while the socket has this much, so that the response to a PING can overtake it. */
#define SOCKET_BYTES   (256 * KIB)
#define CLOSING_BYTES  (1 * MIB) /* of output before the last GOAWAY, and again with it */
#define GRACE_CHECKS   (LIMIT_HANDSHAKE_MS / CONNECTION_CHECK_MS)
#define SILENCE_CHECKS (GRPC_SILENCE_MS / CONNECTION_CHECK_MS)
#define PING_CHECKS    (GRPC_PING_MS / CONNECTION_CHECK_MS)
#define REFUSED_CHECKS                                                                             \
	4u /* for which a connection beyond the limit can ask for the node's health */
#define TOO_MANY "this node has reached its connection limit"

struct translator {
	struct stream_sink sink;
	struct session
		*session; /* has no requests; it stands for the connection in the node's budgets */
	struct translator_way way;
	uint64_t messages_told;
	uint32_t stranger_checks; /* without a login that the node requires */
	uint32_t leaving_checks;  /* since the client was asked to reconnect */
	uint32_t quiet_checks;  /* with open calls, since the client last showed that it is alive */
	uint32_t idle_checks;   /* without calls, since the last one began */
	int32_t last_stream_id; /* at the previous check */
	uint64_t data_sent;     /* likewise */
	struct output_progress output; /* at the previous check with open calls */
	uint32_t refused_checks;
	bool closed;
};

static void wake(struct host *host)
{
	struct translator *channel = CONTAINER_OF(host, struct translator, sink.host);

	channel->way.dirty(channel->way.arg);
}

/* ---- output ---- */

static void write_frames(struct translator *channel, size_t room)
{
	struct stream_sink *sink = &channel->sink;

	sink->room = room;
	if (nghttp2_session_send(sink->host.http2) != 0)
		channel->closed = true;
	if (sink->out.size > 0)
		channel->way.write(channel->way.arg, &sink->out);
}

/* Sends the status of every call and a GOAWAY, and closes the connection. */
static void shut_down(struct translator *channel, uint32_t error, const char *reason)
{
	struct host *host = &channel->sink.host;
	struct grpc_call *call;

	if (channel->closed)
		return;
	channel->closed = true;
	LIST_FOREACH (call, &host->calls, in_host)
		call_cut_short(call, GRPC_UNAVAILABLE, reason);
	host_work(host);
	write_frames(channel, CLOSING_BYTES);
	(void)nghttp2_submit_goaway(host->http2, NGHTTP2_FLAG_NONE,
				    nghttp2_session_get_last_proc_stream_id(host->http2), error,
				    (const uint8_t *)reason, strlen(reason));
	write_frames(channel, CLOSING_BYTES);
	channel->way.close(channel->way.arg);
}

/* ---- input ---- */

/*
 * A call may pause in its input for a while. Only when the node is short of memory does the input count as a message, which the
 * connection must then complete quickly (node/net/connection.h).
 */
static void report_input(struct translator *channel)
{
	const struct host *host = &channel->sink.host;

	if (host->messages != channel->messages_told)
		session_set_kept(channel->session, host->input_bytes, false);
	channel->messages_told = host->messages;
	session_set_kept(channel->session, host->input_bytes,
			 host->node->input->pressed && host->input_bytes > LIMIT_PRESSED_IN_BYTES);
}

static bool is_stranger(const struct translator *channel)
{
	return session_is_stranger(channel->session) &&
	       !links_are_authenticated(&channel->sink.host) &&
	       !bridges_are_authenticated(&channel->sink.host);
}

/* Credit is withheld only while that helps. Incomplete messages need more input before their memory can be freed. */
static bool withholds_credit(const struct stream_sink *sink)
{
	size_t window =
		sink->has_full_window ? GRPC_CONNECTION_WINDOW_BYTES : GRPC_STRANGER_WINDOW_BYTES;

	return sink->host.translating > 0 ||
	       (sink->host.blocked > 0 && sink->host.input_bytes > window);
}

static void credit_connection(struct translator *channel)
{
	struct stream_sink *sink = &channel->sink;

	if (!sink->has_full_window && !is_stranger(channel)) {
		sink->has_full_window = true;
		(void)nghttp2_session_set_local_window_size(sink->host.http2, NGHTTP2_FLAG_NONE, 0,
							    GRPC_CONNECTION_WINDOW_BYTES);
	}
	if (sink->uncredited == 0 || withholds_credit(sink))
		return;
	(void)nghttp2_session_consume_connection(sink->host.http2, sink->uncredited);
	sink->uncredited = 0;
}

static void receive(struct translator *channel, const uint8_t *bytes, size_t size)
{
	struct host *host = &channel->sink.host;

	if (channel->closed)
		return;
	channel->quiet_checks = 0;
	host->heard_ms = clock_monotonic_ms();
	ssize_t taken = nghttp2_session_mem_recv(host->http2, bytes, size);

	wake(host);
	if (taken >= 0 && channel->way.refused && channel->sink.has_routed_grpc) {
		shut_down(channel, NGHTTP2_ENHANCE_YOUR_CALM, TOO_MANY);
		return;
	}
	/* The response to a canceled call stays queued, so the limit on calls does not bound the queue. */
	if (taken >= 0 &&
	    nghttp2_session_get_outbound_queue_size(host->http2) <= GRPC_QUEUED_FRAMES)
		return;
	log_info("grpc", "closing a connection", "peer=%s reason=\"%s\"", host->peer_name,
		 taken < 0 ? nghttp2_strerror((int)taken)
			   : "the client does not read its responses");
	host->node->counters->connections_cut++;
	channel->closed = true; /* nghttp2 must not be used after an error */
	channel->way.close(channel->way.arg);
}

static void flush(struct translator *channel)
{
	struct host *host = &channel->sink.host;
	size_t unsent = session_unsent(channel->session);

	if (channel->closed)
		return;
	host_work(host);
	credit_connection(channel);
	bool was_backlogged = host_is_backlogged(host);

	write_frames(channel, unsent < SOCKET_BYTES ? SOCKET_BYTES - unsent : 0);
	bool has_more = nghttp2_session_want_write(host->http2);

	/* If the socket is still sending, its completion brings the next turn. */
	if ((has_more && unsent == 0) || was_backlogged != host_is_backlogged(host))
		wake(host);
	channel->closed |= !has_more && !nghttp2_session_want_read(host->http2);
	if (channel->closed)
		channel->way.close(channel->way.arg);
	report_input(channel);
}

/* The connection's own session sends only its last error. */
static void answer(struct translator *channel, struct buffer *messages)
{
	buffer_clear(messages);
	shut_down(channel, NGHTTP2_NO_ERROR, "the node has closed the connection; see its log");
}

static size_t holds(const struct translator *channel)
{
	(void)channel;
	return 0;
}

/* Flow control holds back messages. The socket must still be read, for pings and window updates. */
static bool may_read(const struct translator *channel)
{
	(void)channel;
	return true;
}

/* ---- calls and connections that are stuck ---- */

static bool is_mid_input(const struct grpc_call *call)
{
	if (call->input_ended || call->blocked || call->paused)
		return false;
	return !call_may_idle(call) || call->in.size > 0 || (call->finished && !call->responding);
}

/*
 * Applies HTTP/1's rule for slow requests. A client may send its bodies one after another, so the progress of all streams counts.
 * While the node holds the client back, slowness proves nothing.
 */
static bool arrives_too_slowly(const struct stream_sink *sink, struct grpc_call *call)
{
	bool is_due = !call->input_ended && !call->blocked && !withholds_credit(sink) &&
		      !sink->host.node->input->pressed;

	return pace_is_too_slow(&call->pace, is_due, sink->data_received, CONNECTION_SLOWEST,
				clock_monotonic_ms());
}

static void check_input(const struct stream_sink *sink, struct grpc_call *call)
{
	/* If its headers are still incomplete, a request is taken for HTTP until it says otherwise. */
	bool is_http = call->is_http ||
		       (!call->is_grpc && !call->finished && sink->host.node->http != NULL);

	call->silent_checks =
		is_mid_input(call) && !withholds_credit(sink) ? call->silent_checks + 1 : 0;
	bool is_overdue = call->silent_checks >= SILENCE_CHECKS ||
			  (is_http && arrives_too_slowly(sink, call));

	if (!is_overdue)
		return;
	if (is_http && call->finished) {
		/* A rejected body has as much time as any other, because some clients read the response only after sending all of it. */
		if (++call->lingering_checks > GRACE_CHECKS && call_unsent(call) == 0)
			stream_reset(call);
	} else {
		call->is_http = is_http;
		call_cut_short(call, GRPC_DEADLINE_EXCEEDED,
			       "the client did not finish sending its request in time");
	}
}

/* A stream that only waits for its turn on a busy connection is not stalled. */
static void check_output(struct grpc_call *call, bool others_move)
{
	struct host *host = call->host;
	bool is_stalled = call_unsent(call) > 0 &&
			  (!others_move || nghttp2_session_get_stream_remote_window_size(
						   host->http2, call->stream_id) <= 0);
	bool is_over = host_is_backlogged(host) ||
		       (call->activity != NULL && activity_must_yield(call->activity)) ||
		       (call->is_http && call_unsent(call) > host->node->settings.out_queue_bytes);

	call->stalled_checks = is_stalled ? call->stalled_checks + 1 : 0;
	if (call->stalled_checks < GRACE_CHECKS || !is_over)
		return;
	log_info("grpc", "reset a call because its client stopped reading it", "peer=%s unsent=%zu",
		 host->peer_name, call_unsent(call));
	host->node->counters->connections_cut += call->is_http;
	stream_reset(call);
}

/* Applies HTTP/1's rule for idle connections, unless the client has used gRPC. Its libraries expect a connection to last. */
static void end_if_idle(struct translator *channel)
{
	const struct host *host = &channel->sink.host;
	int32_t last_stream_id = nghttp2_session_get_last_proc_stream_id(host->http2);
	bool is_idle = LIST_EMPTY(&host->calls) && last_stream_id == channel->last_stream_id;

	channel->last_stream_id = last_stream_id;
	channel->idle_checks =
		is_idle && !channel->sink.has_routed_grpc ? channel->idle_checks + 1 : 0;
	if (channel->idle_checks >=
	    (host->was_stranger ? EXCHANGE_STRANGER_CHECKS : EXCHANGE_IDLE_CHECKS))
		shut_down(channel, NGHTTP2_NO_ERROR, "the connection was idle");
}

/*
 * The first GOAWAY makes the client use another connection, and rejects none of the calls that are on their way. A busy client may
 * not read it for a long time, so the connection stays open. At its connection limit, the node closes unauthenticated ones sooner.
 */
static void leave(struct translator *channel)
{
	struct host *host = &channel->sink.host;

	if (channel->leaving_checks++ == 0)
		(void)nghttp2_submit_shutdown_notice(host->http2);
	if (channel->leaving_checks <= SILENCE_CHECKS)
		return;
	if (is_stranger(channel))
		shut_down(channel, NGHTTP2_NO_ERROR, "the connection did not authenticate in time");
	else if (LIST_EMPTY(&host->calls))
		shut_down(channel, NGHTTP2_NO_ERROR, "the client was asked to reconnect");
}

/*
 * Returns whether the client is working through a queue of output, behind which a PING would wait. Output that does not queue up
 * proves nothing, because the kernel of a frozen client accepts it too.
 */
static bool is_draining(struct translator *channel)
{
	struct output_progress before = channel->output;

	channel->output = channel->way.progress(channel->way.arg);
	return before.has_more && channel->output.sent > before.sent;
}

/*
 * PINGs keep proxies from ending idle subscriptions, and reveal a client that is frozen or gone. Under input pressure the node may
 * not be reading the socket, so silence then proves nothing.
 */
static void keep_alive(struct translator *channel, bool has_calls)
{
	struct host *host = &channel->sink.host;

	channel->quiet_checks = has_calls && !is_draining(channel) ? channel->quiet_checks + 1 : 0;
	if (channel->quiet_checks > PING_CHECKS && host->node->input->pressed)
		channel->quiet_checks = 0;
	if (channel->quiet_checks == PING_CHECKS || host->needs_ping) {
		host->needs_ping = false;
		(void)nghttp2_submit_ping(host->http2, NGHTTP2_FLAG_NONE, NULL);
		wake(host);
	}
	if (channel->quiet_checks < 2 * PING_CHECKS)
		return;
	log_info("grpc", "closing a connection whose client does not respond to pings", "peer=%s",
		 host->peer_name);
	host->node->counters->connections_cut++;
	shut_down(channel, NGHTTP2_NO_ERROR, "the client did not respond to a ping in time");
}

static void check(struct translator *channel)
{
	struct host *host = &channel->sink.host;
	struct grpc_call *call;
	bool has_calls = false;

	if (channel->closed)
		return;
	LIST_FOREACH (call, &host->calls, in_host) {
		has_calls |= call->stream_id != 0 && !call->is_http;
		if (call->stream_id != 0)
			check_input(&channel->sink, call);
		if (call->stream_id != 0)
			check_output(call, channel->sink.data_sent != channel->data_sent);
	}
	channel->data_sent = channel->sink.data_sent;
	bridges_check(host);
	end_if_idle(channel);
	keep_alive(channel, has_calls);
	if (channel->way.refused && ++channel->refused_checks > REFUSED_CHECKS)
		shut_down(channel, NGHTTP2_ENHANCE_YOUR_CALM, TOO_MANY);
	bool is_http = channel->sink.has_routed_http && !channel->sink.has_routed_grpc;

	channel->stranger_checks =
		!is_http && is_stranger(channel) ? channel->stranger_checks + 1 : 0;
	if (channel->leaving_checks > 0 || host->node->stopping ||
	    channel->stranger_checks > GRACE_CHECKS)
		leave(channel);
	/* The node's budgets may have changed. */
	if (host->input_bytes > 0 || host->output_bytes > 0 || channel->leaving_checks == 1)
		wake(host);
}

/* ---- beginning and end ---- */

static uint32_t in_flight(const struct translator *channel)
{
	const struct host *host = &channel->sink.host;

	if (channel->closed)
		return 0;
	return links_in_flight(host) + bridges_in_flight(host) + (host->decoding != NULL);
}

static void stop(struct translator *channel)
{
	if (channel->closed)
		return;
	links_cut_short(&channel->sink.host);
	bridges_cut_short(&channel->sink.host);
	host_work(&channel->sink.host);
	shut_down(channel, NGHTTP2_NO_ERROR, "this node is stopping");
}

static struct translator *begin(struct node *node, struct session *session,
				const struct translator_way *way)
{
	struct translator *channel = memory_zeroed(1, sizeof *channel);

	channel->session = session;
	channel->way = *way;
	host_init(&channel->sink.host, node, session_peer_name(session), wake);
	channel->sink.host.service = node->grpc_service;
	channel->sink.host.way = &channel->way;
	channel->sink.host.is_plain_refused = session_is_refused(session);
	streams_open(&channel->sink);
	session_set_client(session, span_of_string("gRPC"));
	session_usage(session)->is_internal = true; /* the sessions of its calls count instead */
	return channel;
}

static void end(struct translator *channel)
{
	host_close(&channel->sink.host);
	nghttp2_session_del(channel->sink.host.http2);
	buffer_close(&channel->sink.out);
	bridge_request_close(&channel->sink.request);
	memory_free(channel);
}

static const struct multiplexing multiplexing = {
	.in_flight = in_flight,
	.is_stranger = is_stranger,
	.stop = stop,
};

const struct translation grpc_translation = {
	.begin = begin,
	.receive = receive,
	.answer = answer,
	.holds = holds,
	.flush = flush,
	.may_read = may_read,
	.check = check,
	.end = end,
	.multiplexing = &multiplexing,
};
