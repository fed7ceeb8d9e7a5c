/*
 * Serves the HTTP API over HTTP/2. A stream that is not a gRPC call borrows a bridge, which is an HTTP/1.1 translator with its own
 * session. The complete request is passed to it as HTTP/1.1, and its response is converted back. Both versions therefore have the
 * same routes, limits and permissions.
 *
 * A bridge is used again after its response, like a kept-alive connection, so consecutive requests share a session. It is freed if
 * its stream is canceled, or if the translator closes it.
 */
#include "node/grpc/inside.h"

#include "base/memory.h"
#include "node/core/core.h"
#include "node/net/session.h"
#include <ctype.h>
#include <nghttp2/nghttp2.h>
#include <stdlib.h>

#define IDLE_BRIDGES 16u
/* Headers beyond this are dropped. The translator has a lower limit, so it rejects such a request. */
#define HEAD_BYTES (96 * KIB)

struct bridge {
	struct host *host;
	struct session *session;
	struct translator *translator;
	struct grpc_call *call; /* NULL: the bridge is idle */
	uint64_t body_left;     /* of the response; UINT64_MAX until its length is known */
	bool has_head, is_closed;
	LIST_ENTRY(bridge) in_host;
};

/* ---- the request ---- */

static void replace(struct buffer *buffer, struct span value)
{
	buffer_clear(buffer);
	buffer_append_span(buffer, value);
}

/* A line break in a header could forge another header or request, so each one is checked. */
void bridge_add_header(struct bridge_request *request, struct span name, struct span value)
{
	struct buffer *lines = &request->lines;
	bool is_authority = span_equal_string(name, ":authority");
	bool is_host = is_authority || span_equal_string(name, "host");

	request->is_malformed |= !nghttp2_check_header_name(name.data, name.size) ||
				 !nghttp2_check_header_value(value.data, value.size);
	if (request->is_malformed)
		return;
	if (span_equal_string(name, ":method"))
		replace(&request->method, value);
	else if (span_equal_string(name, ":path"))
		replace(&request->target, value);
	else if (is_authority)
		name = span_of_string("host");
	if (name.data[0] == ':' || span_equal_string(name, "content-length") ||
	    span_equal_string(name, "expect") || (is_host && request->has_host) ||
	    lines->size > HEAD_BYTES)
		return;
	request->has_host |= is_host;
	buffer_append_span(lines, name);
	buffer_append(lines, ": ", 2);
	buffer_append_span(lines, value);
	buffer_append(lines, "\r\n", 2);
}

void bridge_request_clear(struct bridge_request *request)
{
	buffer_clear(&request->method);
	buffer_clear(&request->target);
	buffer_clear(&request->lines);
	request->has_host = request->is_malformed = false;
}

void bridge_request_close(struct bridge_request *request)
{
	buffer_close(&request->method);
	buffer_close(&request->target);
	buffer_close(&request->lines);
}

void bridge_route(struct grpc_call *call, const struct bridge_request *request)
{
	call->is_http = true;
	if (request->is_malformed || request->method.size == 0) {
		stream_reset(call);
		return;
	}
	buffer_append_span(&call->request_head, buffer_span(&request->method));
	buffer_append_string(&call->request_head, " ");
	buffer_append_span(&call->request_head, buffer_span(&request->target));
	/* Only HTTP/1.0 allows a request without a host. */
	buffer_append_string(&call->request_head,
			     request->has_host ? " HTTP/1.1\r\n" : " HTTP/1.0\r\n");
	buffer_append_span(&call->request_head, buffer_span(&request->lines));
	call->kept = call->request_head.size;
}

/* The body of an oversized request was discarded, and the translator rejects it by its length. */
static void send_request(struct bridge *bridge, struct grpc_call *call)
{
	const struct translation *http = bridge->host->node->http;
	struct buffer *head = &call->request_head;

	buffer_append_format(head, "content-length: %zu\r\n\r\n", call->received);
	http->receive(bridge->translator, head->data, head->size);
	if (call->in.size > 0 && !call->finished)
		http->receive(bridge->translator, call->in.data, call->in.size);
	buffer_close(&call->in);
	call->kept = 0;
	call->has_message = true;
	call->host->messages++;
}

/* ---- the response ---- */

static void add_field(struct buffer *fields, struct span name, struct span value)
{
	for (size_t i = 0; i < name.size; i++)
		buffer_append(fields, &(char){(char)tolower(name.data[i])}, 1);
	buffer_append(fields, "", 1);
	buffer_append_span(fields, value);
	buffer_append(fields, "", 1);
}

/* Converts the status line and headers, which the translator writes in one piece. */
static void take_head(struct bridge *bridge, struct buffer *head)
{
	struct grpc_call *call = bridge->call;

	buffer_append(head, "", 1);
	const char *line = (const char *)head->data, *status = line + strlen("HTTP/1.1 ");

	add_field(&call->response_fields, span_of_string(":status"), span_of(status, 3));
	while (*(line = strchr(line, '\n') + 1) != '\r') {
		struct span name = span_of(line, strcspn(line, ":"));
		const char *value = line + name.size + strlen(": ");

		if (span_equal_string(name, "Content-Length"))
			bridge->body_left = strtoull(value, NULL, 10);
		if (!span_equal_string(name, "Connection"))
			add_field(&call->response_fields, name,
				  span_of(value, strcspn(value, "\r")));
	}
	if (strncmp(status, "204", 3) == 0 ||
	    span_begins_with(buffer_span(&call->request_head), span_of_string("HEAD ")))
		bridge->body_left = 0;
	bridge->has_head = true;
}

static void on_turn(struct grpc_call *call);

/* While the client does not read, the session is not flushed, and its limits on unsent output apply. */
static void on_dirty(void *arg)
{
	struct bridge *bridge = arg;

	if (bridge->call != NULL)
		grpc_when_drained(bridge->call, on_turn);
}

static void on_output(void *arg, struct buffer *out)
{
	struct bridge *bridge = arg;

	if (bridge->call == NULL || bridge->call->finished) {
		bridge->is_closed = true;
	} else if (!bridge->has_head) {
		take_head(bridge, out);
	} else {
		call_send_bytes(bridge->call, buffer_span(out));
		bridge->body_left -= out->size;
	}
	if (!bridge->is_closed && bridge->body_left == 0)
		grpc_finish_ok(bridge->call);
	buffer_clear(out);
}

static void on_close(void *arg)
{
	struct bridge *bridge = arg;

	bridge->is_closed = true;
	on_dirty(bridge);
}

/* ---- the session ---- */

static void on_messages(void *arg, struct buffer *messages)
{
	struct bridge *bridge = arg;
	const struct translation *http = bridge->host->node->http;

	http->answer(bridge->translator, messages);
	if (bridge->call != NULL)
		session_set_unsent(bridge->session,
				   call_unsent(bridge->call) + http->holds(bridge->translator));
}

/* A bridge has one complete request at a time, so there is no input to hold back. */
static void on_pause(void *arg, bool paused)
{
	(void)arg;
	(void)paused;
}

static struct session *renew_session(void *arg)
{
	struct bridge *bridge = arg;
	struct host *host = bridge->host;
	const struct session_transport transport = {.arg = bridge,
						    .write = on_messages,
						    .pause = on_pause,
						    .close = on_close,
						    .dirty = on_dirty};

	if (bridge->session != NULL)
		session_free(bridge->session);
	bridge->session = session_new(host->node, &transport, host->peer_name);
	if (host->is_plain_refused)
		session_refuse_plain(bridge->session);
	return bridge->session;
}

static void flush(struct bridge *bridge)
{
	session_flush(bridge->session);
	if (!bridge->is_closed)
		bridge->host->node->http->flush(bridge->translator);
}

static void on_turn(struct grpc_call *call)
{
	struct bridge *bridge = call->bridge;

	session_set_unsent(bridge->session, call->host->node->http->holds(bridge->translator));
	flush(bridge);
	if (bridge->is_closed)
		grpc_finish_ok(call);
}

/* ---- beginning and end ---- */

static struct bridge *new_bridge(struct host *host)
{
	struct bridge *bridge = memory_zeroed(1, sizeof *bridge);
	struct translator_way way = *host->way;

	way.arg = bridge;
	way.write = on_output;
	way.close = on_close;
	way.dirty = on_dirty;
	way.renew = renew_session;
	bridge->host = host;
	bridge->translator = host->node->http->begin(host->node, renew_session(bridge), &way);
	host->bridge_count++;
	return bridge;
}

static void free_bridge(struct bridge *bridge)
{
	session_free(bridge->session);
	bridge->host->node->http->end(bridge->translator);
	bridge->host->bridge_count--;
	LIST_REMOVE(bridge, in_host);
	memory_free(bridge);
}

/* Returns the bridge that was used last, a new one, or NULL if the connection has too many. */
static struct bridge *take_bridge(struct host *host)
{
	struct bridge *bridge;

	while ((bridge = LIST_FIRST(&host->idle_bridges)) != NULL) {
		flush(bridge);
		if (!bridge->is_closed) {
			LIST_REMOVE(bridge, in_host);
			return bridge;
		}
		free_bridge(bridge);
	}
	return host->bridge_count < GRPC_HTTP_REQUESTS ? new_bridge(host) : NULL;
}

static void start(struct grpc_call *call)
{
	struct bridge *bridge = take_bridge(call->host);

	if (bridge == NULL) {
		grpc_finish(call, GRPC_UNAVAILABLE, "this connection has too many open requests");
		return;
	}
	LIST_INSERT_HEAD(&call->host->busy_bridges, bridge, in_host);
	call->bridge = bridge;
	bridge->call = call;
	bridge->has_head = false;
	bridge->body_left = UINT64_MAX;
	send_request(bridge, call);
	on_turn(call);
}

/* Decoding a large request takes time, so the request starts within the host's time limit for a turn. */
void bridge_serve(struct grpc_call *call)
{
	if (call->received > call->host->node->settings.max_message)
		buffer_close(&call->in);
	if (call->input_ended && call->bridge == NULL)
		grpc_when_drained(call, start);
}

void bridge_detach(struct grpc_call *call)
{
	struct bridge *bridge = call->bridge, *other;
	uint32_t idle = 0;

	if (bridge == NULL)
		return;
	call->bridge = NULL;
	bridge->call = NULL;
	LIST_FOREACH (other, &call->host->idle_bridges, in_host)
		idle++;
	if (bridge->is_closed || bridge->body_left > 0 || idle == IDLE_BRIDGES) {
		free_bridge(bridge);
		return;
	}
	session_set_unsent(bridge->session, 0);
	flush(bridge);
	LIST_REMOVE(bridge, in_host);
	LIST_INSERT_HEAD(&call->host->idle_bridges, bridge, in_host);
}

void bridges_check(struct host *host)
{
	struct bridge *bridge, *next;

	LIST_FOREACH (bridge, &host->busy_bridges, in_host)
		if (!bridge->is_closed)
			host->node->http->check(bridge->translator);
	for (bridge = LIST_FIRST(&host->idle_bridges); bridge != NULL; bridge = next) {
		next = LIST_NEXT(bridge, in_host);
		if (!bridge->is_closed)
			host->node->http->check(bridge->translator);
		if (bridge->is_closed)
			free_bridge(bridge);
	}
}

uint32_t bridges_in_flight(const struct host *host)
{
	const struct bridge *bridge;
	uint32_t count = 0;

	LIST_FOREACH (bridge, &host->busy_bridges, in_host)
		count += host->node->http->owes_response(bridge->translator);
	return count;
}

bool bridges_are_translating(const struct host *host)
{
	const struct bridge *bridge;

	LIST_FOREACH (bridge, &host->busy_bridges, in_host)
		if (host->node->http->owes_response(bridge->translator) &&
		    session_requests_in_flight(bridge->session) == 0)
			return true;
	return false;
}

bool bridges_are_authenticated(const struct host *host)
{
	const struct bridge *bridge;

	LIST_FOREACH (bridge, &host->busy_bridges, in_host)
		if (!session_is_stranger(bridge->session))
			return true;
	LIST_FOREACH (bridge, &host->idle_bridges, in_host)
		if (!session_is_stranger(bridge->session))
			return true;
	return false;
}

void bridges_cut_short(struct host *host)
{
	struct bridge *bridge;

	LIST_FOREACH (bridge, &host->busy_bridges, in_host) {
		session_cut_requests_short(bridge->session);
		flush(bridge);
	}
}

void bridges_close(struct host *host)
{
	struct bridge *next;

	ASSERT(LIST_EMPTY(&host->busy_bridges));
	for (struct bridge *bridge = LIST_FIRST(&host->idle_bridges); bridge != NULL;
	     bridge = next) {
		next = LIST_NEXT(bridge, in_host);
		free_bridge(bridge);
	}
}
