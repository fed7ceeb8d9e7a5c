/*
 * Serves the HTTP API over HTTP/2. A stream that is not a gRPC call borrows a bridge, which is an HTTP translator with its own
 * session. It gets the request's headers, and then its body while that arrives. The head of its response is converted. Both versions therefore
 * have the same routes, limits and permissions. The sessions share what is promised per connection (struct session_shared).
 *
 * The last piece of a request is passed only when its stream has ended with the declared length, and the connection has room for
 * another request in flight. Until then, its input counts for the connection, and flow control holds back the client.
 *
 * A bridge is used again after its response, like a kept-alive connection. It is freed if its stream is canceled, or if the
 * translator closes it.
 */
#include "node/grpc/inside.h"

#include "base/hash.h"
#include "base/memory.h"
#include "node/core/core.h"
#include "node/net/session.h"
#include <ctype.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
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
	uint64_t target;        /* a hash of its last request's method and target */
	bool has_head, is_closed, is_translating;
	LIST_ENTRY(bridge) in_host;
};

/* ---- the request ---- */

static void replace(struct buffer *buffer, struct span value)
{
	buffer_clear(buffer);
	buffer_append_span(buffer, value);
}

static void add_field(struct buffer *fields, struct span name, struct span value)
{
	for (size_t i = 0; i < name.size; i++)
		buffer_append(fields, &(char){(char)tolower(name.data[i])}, 1);
	buffer_append(fields, "", 1);
	buffer_append_span(fields, value);
	buffer_append(fields, "", 1);
}

/* `value` is followed by a zero. */
static void take_length(struct bridge_request *request, struct span value)
{
	const char *digits = (const char *)value.data;

	request->is_malformed |= request->has_length || value.size == 0 || value.size > 18 ||
				 strspn(digits, "0123456789") != value.size;
	request->has_length = true;
	request->content_length = strtoull(digits, NULL, 10);
}

/* A zero byte in a header could forge another one, so each is checked. */
void bridge_add_header(struct bridge_request *request, struct span name, struct span value)
{
	struct buffer *fields = &request->fields;
	bool is_authority = span_equal_string(name, ":authority");
	bool is_host = is_authority || span_equal_string(name, "host");

	request->is_malformed |= span_equal_string(name, "transfer-encoding") ||
				 !nghttp2_check_header_name(name.data, name.size) ||
				 !nghttp2_check_header_value(value.data, value.size);
	if (request->is_malformed)
		return;
	if (span_equal_string(name, ":method"))
		replace(&request->method, value);
	else if (span_equal_string(name, ":path"))
		replace(&request->target, value);
	else if (is_authority)
		name = span_of_string("host");
	if (name.data[0] == ':' || (is_host && !is_authority && request->has_host) ||
	    fields->size > HEAD_BYTES)
		return;
	request->has_host |= is_host;
	add_field(fields, name, value);
	if (span_equal_string(name, "content-length"))
		take_length(request,
			    span_of(fields->data + fields->size - 1 - value.size, value.size));
}

void bridge_request_clear(struct bridge_request *request)
{
	buffer_clear(&request->method);
	buffer_clear(&request->target);
	buffer_clear(&request->fields);
	request->has_host = request->has_length = request->is_malformed = false;
}

void bridge_request_close(struct bridge_request *request)
{
	buffer_close(&request->method);
	buffer_close(&request->target);
	buffer_close(&request->fields);
}

void bridge_route(struct grpc_call *call, const struct bridge_request *request)
{
	struct buffer *head = &call->request_head;

	call->is_http = true;
	call->content_length = request->has_length ? request->content_length : UINT64_MAX;
	if (request->is_malformed || request->method.size == 0) {
		stream_reset(call);
		return;
	}
	buffer_append_span(head, buffer_span(&request->method));
	buffer_append(head, "", 1);
	buffer_append_span(head, buffer_span(&request->target));
	buffer_append(head, "", 1);
	if (!request->has_host) /* HAProxy's health checks have none */
		add_field(head, span_of_string("host"), span_of_string("localhost"));
	buffer_append_span(head, buffer_span(&request->fields));
	call->kept = head->size;
}

static struct translator_head head_of(const struct grpc_call *call)
{
	const struct buffer *head = &call->request_head;
	const struct span method = span_of_string((const char *)head->data);
	const struct span target = span_of_string((const char *)head->data + method.size + 1);
	const size_t before = method.size + target.size + 2;

	return (struct translator_head){method, target,
					span_of(head->data + before, head->size - before),
					call->content_length};
}

/* ---- requests in flight ---- */

static bool has_room(const struct host *host)
{
	return host->requests < LIMIT_REQUESTS_IN_FLIGHT && !host_is_backlogged(host) &&
	       host->request_bytes <= 2 * host->node->settings.max_message;
}

static void set_in_flight(struct grpc_call *call, bool in_flight)
{
	struct host *host = call->host;

	if (call->in_flight == in_flight)
		return;
	call->in_flight = in_flight;
	host->requests += in_flight ? 1 : -1u;
	host->request_bytes += in_flight ? call->received : -call->received;
}

static void set_translating(struct bridge *bridge, bool is_translating)
{
	bridge->host->translating += (uint32_t)is_translating - (uint32_t)bridge->is_translating;
	bridge->is_translating = is_translating;
}

void bridges_work(struct host *host)
{
	struct grpc_call *call;

	while ((call = TAILQ_FIRST(&host->queued_requests)) != NULL && has_room(host)) {
		TAILQ_UNLINK(&host->queued_requests, call, in_waiting);
		set_in_flight(call, true);
		call_schedule(call);
	}
}

/* ---- the response ---- */

/* Converts the status line and headers, which the translator writes in one piece. */
static void take_head(struct bridge *bridge, struct buffer *head)
{
	struct grpc_call *call = bridge->call;

	buffer_append(head, "", 1);
	const char *line = (const char *)head->data, *status = line + strlen("HTTP/1.1 ");

	if (strncmp(status, "100", 3) == 0) {
		stream_continue(call);
		return;
	}
	set_in_flight(call, false);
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
	    span_begins_with(buffer_span(&call->request_head), span_of("HEAD", sizeof "HEAD")))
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
		call_set_activity(bridge->call, bridge->session);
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
	/* on_turn tells the session when the output has been sent. */
	if (session_unsent(bridge->session) > LIMIT_SMALL_OUTPUT_BYTES)
		on_dirty(bridge);
}

/* The connection counts and holds back incomplete input, and a bridge has only one request at a time. */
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
						    .shared = &host->shared,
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
	way.shared = &host->shared;
	bridge->host = host;
	bridge->translator = host->node->http->begin(host->node, renew_session(bridge), &way);
	return bridge;
}

static void free_bridge(struct bridge *bridge)
{
	session_free(bridge->session);
	bridge->host->node->http->end(bridge->translator);
	LIST_REMOVE(bridge, in_host);
	memory_free(bridge);
}

/* Returns whether a method keeps state in the session between requests, as backup_read does. */
static bool is_reserved(const struct bridge *bridge)
{
	return !LIST_EMPTY(&session_requests(bridge->session)->answered);
}

/* Returns the bridge that is reserved for this target, the one that was used last, or a new one. */
static struct bridge *take_bridge(struct host *host, uint64_t target)
{
	struct bridge *found = NULL, *next;

	for (struct bridge *bridge = LIST_FIRST(&host->idle_bridges); bridge != NULL;
	     bridge = next) {
		next = LIST_NEXT(bridge, in_host);
		if (bridge->is_closed)
			free_bridge(bridge);
		else if (is_reserved(bridge) ? bridge->target == target : found == NULL)
			found = bridge;
	}
	if (found == NULL)
		return new_bridge(host);
	LIST_REMOVE(found, in_host);
	return found;
}

static void attach(struct grpc_call *call, struct bridge *bridge)
{
	LIST_INSERT_HEAD(&call->host->busy_bridges, bridge, in_host);
	call->bridge = bridge;
	bridge->call = call;
	bridge->has_head = false;
	bridge->body_left = UINT64_MAX;
}

static void start(struct grpc_call *call)
{
	const struct translator_head head = head_of(call);
	const uint64_t target = hash64(head.method.data, head.method.size + 1 + head.target.size);

	attach(call, take_bridge(call->host, target));
	call->bridge->target = target;
	if (!call->finished)
		call->host->node->http->receive_head(call->bridge->translator, &head);
}

static bool may_read(const struct grpc_call *call)
{
	return call->bridge == NULL || call->host->node->http->may_read(call->bridge->translator);
}

static bool has_input_to_pass(const struct grpc_call *call)
{
	if (call->has_message || !may_read(call))
		return false;
	if (call->input_ended)
		return call->in_flight;
	return call->received < call->content_length && (call->bridge == NULL || call->in.size > 0);
}

static void pass_input(struct grpc_call *call)
{
	call->has_message = call->input_ended;
	call->host->messages += call->has_message;
	if (call->bridge == NULL)
		start(call);
	if (!call->finished)
		call->host->node->http->receive_body(call->bridge->translator,
						     buffer_span(&call->in), call->input_ended);
	buffer_close(&call->in);
	call->kept = call->has_message ? 0 : call->request_head.size + call->received;
	call_schedule(call);
}

static void on_turn(struct grpc_call *call)
{
	const struct translation *http = call->host->node->http;

	if (has_input_to_pass(call))
		pass_input(call);
	struct bridge *bridge = call->bridge;

	if (bridge == NULL)
		return;
	session_set_unsent(bridge->session, http->holds(bridge->translator));
	flush(bridge);
	set_translating(bridge, http->owes_response(bridge->translator) &&
					session_requests_in_flight(bridge->session) == 0);
	if (bridge->is_closed)
		grpc_finish_ok(call);
	else if (call->blocked)
		call_schedule(call);
}

/* Decoding a large request takes time, so input is passed within the host's time limit for a turn. */
bool bridge_serve(struct grpc_call *call)
{
	if (call->has_message)
		return true;
	if (call->received > call->content_length ||
	    (call->input_ended && call->content_length != UINT64_MAX &&
	     call->received != call->content_length)) {
		stream_reset(call);
		return true;
	}
	if (call->input_ended && !call->in_flight && !TAILQ_IS_LINKED(call, in_waiting))
		TAILQ_INSERT_TAIL(&call->host->queued_requests, call, in_waiting);
	if (has_input_to_pass(call))
		grpc_when_drained(call, on_turn);
	return may_read(call) && !TAILQ_IS_LINKED(call, in_waiting);
}

void bridge_fail(struct grpc_call *call, enum grpc_status status, const char *message)
{
	const struct node *node = call->host->node;

	if (call->has_message && !call->bridge->has_head) {
		stream_reset(call);
		return;
	}
	if (call->bridge == NULL)
		attach(call, new_bridge(call->host));
	if (!call->has_message && status == GRPC_DEADLINE_EXCEEDED)
		node->http->reject(call->bridge->translator, 408, STATUS_INVALID_ARGUMENT, message);
	else if (!call->has_message)
		node->http->reject(call->bridge->translator, 503,
				   node->stopping ? STATUS_SHUTTING_DOWN : STATUS_OVERLOADED,
				   message);
	grpc_finish_ok(call);
}

void bridge_detach(struct grpc_call *call)
{
	struct bridge *bridge = call->bridge, *other;
	uint32_t idle = 0;

	if (TAILQ_IS_LINKED(call, in_waiting))
		TAILQ_UNLINK(&call->host->queued_requests, call, in_waiting);
	set_in_flight(call, false);
	if (bridge == NULL)
		return;
	call->host->was_stranger = session_is_stranger(bridge->session);
	call->bridge = NULL;
	bridge->call = NULL;
	set_translating(bridge, false);
	LIST_FOREACH (other, &call->host->idle_bridges, in_host)
		idle++;
	if (bridge->is_closed || bridge->body_left > 0 ||
	    (idle >= IDLE_BRIDGES && !is_reserved(bridge))) {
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
