/*
 * Bytes become requests (read_requests), routes.c serves each, and what the session answers becomes its reply (answer).
 * Nothing is called on the session from within answer(): what is to follow then waits for flush(), in the same turn of the
 * loop.
 */
#include "node/http/exchange.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/json/write.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/access/session_expiry.h"
#include "node/core/core.h"
#include "node/http/conversion.h"
#include "node/http/event_stream.h"
#include "node/http/json_answer.h"
#include "node/http/login.h"
#include "node/http/rendering.h"
#include "node/http/routes.h"
#include "node/http/site.h"
#include "node/net/envelope.h"
#include "node/net/error_answer.h"
#include "node/net/session.h"
#include <stdio.h>

struct translator {
	struct http_exchange exchange;
};

static struct http_exchange *exchange_of(struct translator *translator)
{
	return &translator->exchange;
}

/* Who may move where. */
static void move_to(struct http_exchange *exchange, enum exchange_state state)
{
	static const unsigned from[] = {
		[EXCHANGE_READING] = 1u << EXCHANGE_SERVING | 1u << EXCHANGE_CALLING,
		[EXCHANGE_SERVING] = 1u << EXCHANGE_READING,
		[EXCHANGE_CALLING] = 1u << EXCHANGE_SERVING,
		[EXCHANGE_STREAMING] = 1u << EXCHANGE_CALLING,
		[EXCHANGE_CLOSING] = 1u << EXCHANGE_READING | 1u << EXCHANGE_SERVING |
				     1u << EXCHANGE_CALLING | 1u << EXCHANGE_STREAMING,
	};

	ASSERT((from[state] >> exchange->state & 1u) != 0);
	exchange->state = state;
}

/* ---- replies ---- */

static void write_out(struct http_exchange *exchange, struct buffer *bytes)
{
	exchange->way.write(exchange->way.arg, bytes);
	exchange->way.dirty(exchange->way.arg);
	exchange->quiet_checks = 0;
	buffer_close(bytes);
}

static void end(struct http_exchange *exchange)
{
	move_to(exchange, EXCHANGE_CLOSING);
	buffer_close(&exchange->ahead);
	exchange->way.close(exchange->way.arg);
}

static void write_head(struct http_exchange *exchange, struct http_head head)
{
	const struct http_request *request = &exchange->reader.request;
	struct buffer out;

	head.is_http_1_0 = request->is_http_1_0;
	if (exchange->is_allowed)
		head.allowed = buffer_span(&request->origin);
	buffer_init(&out);
	http_head_write(&out, &head);
	write_out(exchange, &out);
}

/* Sends the head of an event stream and, unless the method is HEAD, its first `events`, which it takes. */
static void begin_stream(struct http_exchange *exchange, struct buffer *events)
{
	write_head(exchange, (struct http_head){.status = 200,
						.type = EVENT_STREAM_TYPE,
						.endless = true,
						.more = "X-Accel-Buffering: no\r\n"});
	if (exchange->reader.request.method != HTTP_HEAD)
		write_out(exchange, events);
	buffer_close(events);
}

/* Sends an event stream that reports `error` and ends, so that the EventSource reconnects. */
static void reply_dropped(struct http_exchange *exchange, struct buffer *error)
{
	struct buffer events;

	buffer_init(&events);
	event_stream_begin(&events, buffer_span(&exchange->reader.request.last_event_id));
	event_stream_write_failure(&events, buffer_span(error));
	buffer_close(error);
	begin_stream(exchange, &events);
	end(exchange);
}

void http_exchange_reply(struct http_exchange *exchange, unsigned status, const char *type,
			 struct buffer *body, const char *more)
{
	const struct http_request *request = &exchange->reader.request;
	struct http_head head = {.status = status,
				 .type = type,
				 .body_bytes = body->size,
				 .keep_alive = request->keep_alive && exchange->reader.whole &&
					       !exchange->way.refused,
				 .more = more};

	if (exchange->is_event_source && status >= 500) {
		reply_dropped(exchange, body);
		return;
	}
	write_head(exchange, head);
	if (request->method != HTTP_HEAD && body->size > 0)
		write_out(exchange, body);
	buffer_close(body);
	if (!head.keep_alive) {
		end(exchange);
		return;
	}
	move_to(exchange, EXCHANGE_READING);
	http_reader_next(&exchange->reader);
	exchange->is_allowed = false;
	exchange->is_authenticated = false;
	exchange->is_event_source = false;
}

void http_exchange_refuse(struct http_exchange *exchange, enum status_code code,
			  const char *message)
{
	struct buffer body;

	buffer_init(&body);
	http_error_write(&body, code, message);
	http_exchange_reply(exchange, http_status_of(code), HTTP_JSON, &body, NULL);
}

static unsigned status_of(struct span answer)
{
	MP_UNPACK(error, answer);
	struct span code = {0};

	if (mp_equals(mp_get(error, "reason"), ERROR_REASON_ACCOUNT_LIMIT))
		return 429;
	(void)mp_bytes(mp_get(error, "code"), &code);
	return http_status_of_name(code);
}

void http_exchange_reply_json(struct http_exchange *exchange, bool failed, struct span answer)
{
	struct buffer body = {0};

	json_answer_write(&body, answer);
	buffer_append(&body, "\n", 1);
	http_exchange_reply(exchange, failed ? status_of(answer) : 200, HTTP_JSON, &body, NULL);
}

/* ---- bodies ---- */

void http_exchange_convert(struct http_exchange *exchange, uint32_t depth_max,
			   exchange_converted *converted)
{
	struct buffer *body = &exchange->reader.request.body, params = {0};
	char problem[JSON_PARAMS_PROBLEM_BYTES];

	if (body->size > EXCHANGE_LOOP_BYTES) {
		exchange->converted = converted;
		exchange->conversion = conversion_start(exchange->node, body, depth_max,
							exchange->way.dirty, exchange->way.arg);
	} else if (json_params_write(&params, buffer_span(body), depth_max, problem)) {
		converted(exchange, buffer_span(&params));
	} else {
		http_exchange_refuse(exchange, STATUS_INVALID_ARGUMENT, problem);
	}
	buffer_close(&params);
}

static void serve_if_converted(struct http_exchange *exchange)
{
	struct conversion *conversion = exchange->conversion;

	if (exchange->state != EXCHANGE_SERVING || conversion == NULL || !conversion->is_done)
		return;
	exchange->conversion = NULL;
	/* The body counts against the node's input limit until the request ends. */
	exchange->reader.request.body = conversion->json;
	buffer_init(&conversion->json);
	if (conversion->is_valid)
		exchange->converted(exchange, buffer_span(&conversion->params));
	else
		http_exchange_refuse(exchange, STATUS_INVALID_ARGUMENT, conversion->problem);
	conversion_free(conversion);
	/* If the client has closed its half meanwhile, the next turn tells the new request. */
	exchange->way.dirty(exchange->way.arg);
}

/* A node that is stopping would close the connection before a long conversion has finished. */
static void cancel_conversion(struct http_exchange *exchange)
{
	if (exchange->state != EXCHANGE_SERVING || exchange->conversion == NULL)
		return;
	conversion_free(exchange->conversion);
	exchange->conversion = NULL;
	http_exchange_refuse(exchange, STATUS_SHUTTING_DOWN,
			     "this node is stopping; the request was not executed");
}

/* ---- calls ---- */

static void write_request(struct buffer *into, uint32_t msgid, struct span method)
{
	mp_write_array(into, 4);
	mp_write_u64(into, 0);
	mp_write_u64(into, msgid);
	mp_write_str(into, method);
	mp_write_array(into, 1);
}

static void send_call(struct http_exchange *exchange)
{
	struct buffer call = exchange->call;

	buffer_init(&exchange->call);
	session_receive(exchange->session, call.data, call.size);
	buffer_close(&call);
}

static void log_in(struct http_exchange *exchange)
{
	struct buffer hello;

	exchange->logging_in = true;
	session_expiry(exchange->session)->stays_open = true;
	buffer_init(&hello);
	write_request(&hello, exchange->msgid, span_of_string("hello"));
	http_login_write_hello(&hello, buffer_span(&exchange->token));
	session_receive(exchange->session, hello.data, hello.size);
	buffer_close(&hello);
}

/* Returns the peer name of the request's client, which may be stored in `client`, or NULL without a trusted proxy. */
static const char *find_proxied_client(const struct http_exchange *exchange,
				       char client[PROXIES_CLIENT_BYTES])
{
	const struct buffer *header = &exchange->reader.request.forwarded_for;

	if (exchange->proxy[0] == '\0')
		return NULL;
	client[0] = '\0';
	if (header->size > 0)
		proxies_find_client(&exchange->node->settings.proxies, buffer_span(header), client);
	return client[0] != '\0' ? client : exchange->proxy;
}

/*
 * A proxy sends the requests of several clients on one connection. A login is reused only for the same credentials and address,
 * so that each address is throttled and audited separately.
 */
static void see_to_session(struct http_exchange *exchange)
{
	char name[PROXIES_CLIENT_BYTES];
	const char *client = find_proxied_client(exchange, name);
	bool same_address =
		client == NULL || strcmp(client, session_peer_name(exchange->session)) == 0;
	struct buffer token;

	buffer_init(&token);
	http_login_token(exchange, &token);
	if (!exchange->spoilt && same_address && !expiry_needs_login(exchange->session) &&
	    span_equal(buffer_span(&token), buffer_span(&exchange->token))) {
		buffer_close(&token);
		return;
	}
	if (exchange->spoilt || exchange->token.size > 0)
		exchange->session = exchange->way.renew(exchange->way.arg);
	if (client != NULL)
		session_set_peer_name(exchange->session, client);
	exchange->spoilt = false;
	buffer_close(&exchange->token);
	exchange->token = token;
	if (token.size > 0)
		log_in(exchange);
}

void http_exchange_call(struct http_exchange *exchange, struct span method, struct span params,
			exchange_answered *answered)
{
	move_to(exchange, EXCHANGE_CALLING);
	exchange->answered = answered;
	exchange->msgid++;
	ASSERT(exchange->call.size == 0);
	write_request(&exchange->call, exchange->msgid, method);
	buffer_append_span(&exchange->call, params);
	see_to_session(exchange);
	/* People write this JSON by hand: a name that would be passed over is a mistake of theirs. */
	session_set_strict(exchange->session, true);
	session_set_http(exchange->session);
	if (exchange->state == EXCHANGE_CALLING && !exchange->logging_in)
		send_call(exchange);
}

/* ---- what the session says ---- */

static void take_response(struct http_exchange *exchange, const struct envelope *response)
{
	bool failed = response->error.size > 0;

	if (exchange->state != EXCHANGE_CALLING || response->msgid != exchange->msgid)
		return;
	if (exchange->logging_in && !failed) {
		exchange->logging_in = false; /* flush() sends the call */
		return;
	}
	if (exchange->logging_in) {
		exchange->logging_in = false;
		exchange->spoilt = true;
		buffer_clear(&exchange->call);
		http_exchange_reply_json(exchange, true, response->error);
		return;
	}
	exchange->answered(exchange, failed, failed ? response->error : response->value);
}

/* The session has ended: what it says last is the answer to what was under way. */
static void take_last_words(struct http_exchange *exchange, struct span params)
{
	struct mp_reader reader = mp_reader_of(params);
	struct span error = {0};
	struct buffer body;
	uint32_t count;

	if (mp_read_array(&reader, &count))
		(void)mp_read_raw(&reader, &error);
	if (exchange->state == EXCHANGE_STREAMING) {
		end(exchange);
		return;
	}
	if (exchange->state == EXCHANGE_CLOSING)
		return;
	unsigned status = exchange->state == EXCHANGE_READING ? 408 : status_of(error);

	buffer_init(&body);
	json_answer_write(&body, error);
	exchange->reader.request.keep_alive = false;
	http_exchange_reply(exchange, status, HTTP_JSON, &body, NULL);
}

static void take_notification(struct http_exchange *exchange, struct span method,
			      struct span params, struct buffer *events)
{
	if (span_equal_string(method, "error"))
		take_last_words(exchange, params);
	else if (exchange->state == EXCHANGE_STREAMING &&
		 !event_stream_write(events, method, params, exchange->by_stream))
		exchange->spoilt = true; /* the subscription is over */
}

static void send_events(struct http_exchange *exchange, struct buffer *events)
{
	if (events->size > 0 && exchange->state == EXCHANGE_STREAMING)
		write_out(exchange, events);
	buffer_close(events);
	if (exchange->state == EXCHANGE_STREAMING && exchange->spoilt)
		end(exchange);
}

/* Handles up to `count` messages on the loop, and returns their size. A session writes only whole, valid messages. */
static size_t translate(struct http_exchange *exchange, struct span messages, size_t count)
{
	struct mp_reader reader = mp_reader_of(messages);
	struct buffer events = {0};
	struct envelope message;

	for (; count > 0 && reader.at < reader.end; count--) {
		const bool is_valid = envelope_read(&reader, &message);

		ASSERT(is_valid);
		if (message.is_response)
			take_response(exchange, &message);
		else
			take_notification(exchange, message.method, message.value, &events);
	}
	send_events(exchange, &events);
	return (size_t)(reader.at - messages.data);
}

/* Returns whether a read thread now converts the waiting messages. Other responses than a method's result are small. */
static bool start_rendering(struct http_exchange *exchange)
{
	const bool is_streaming = exchange->state == EXCHANGE_STREAMING;
	const bool awaits_result = exchange->state == EXCHANGE_CALLING && !exchange->logging_in &&
				   exchange->answered == http_exchange_reply_json;

	if (exchange->later.size <= EXCHANGE_LOOP_BYTES || exchange->node->stopping ||
	    !(is_streaming || awaits_result))
		return false;
	exchange->rendering =
		rendering_start(exchange->node, session_activity(exchange->session),
				awaits_result         ? RENDERING_RESULT
				: exchange->by_stream ? RENDERING_BY_VERSION
						      : RENDERING_BY_POSITION,
				&exchange->later, exchange->way.dirty, exchange->way.arg);
	return true;
}

/* Sends what is rendered, and handles the other messages. A node that is stopping cannot wait for a read thread. */
static void finish_rendering(struct http_exchange *exchange)
{
	struct rendering *rendering = exchange->rendering;

	if (rendering == NULL || !(rendering->is_done || exchange->node->stopping))
		return;
	const size_t consumed = rendering->is_done ? rendering->consumed : 0;

	exchange->rendering = NULL;
	if (consumed > 0 && exchange->state == EXCHANGE_CALLING) {
		http_exchange_reply(exchange, 200, HTTP_JSON, &rendering->text, NULL);
	} else if (consumed > 0) {
		exchange->spoilt |= rendering->ends_subscription;
		send_events(exchange, &rendering->text);
	}
	(void)translate(
		exchange,
		span_of(rendering->messages.data + consumed, rendering->messages.size - consumed),
		SIZE_MAX);
	rendering_free(rendering);
}

static void translate_waiting(struct http_exchange *exchange)
{
	struct buffer *later = &exchange->later;

	finish_rendering(exchange);
	/* The response to `subscribe` can share a buffer with many events. */
	while (exchange->rendering == NULL && later->size > 0 && !start_rendering(exchange)) {
		const bool is_first = exchange->state == EXCHANGE_CALLING;

		buffer_consume(later,
			       translate(exchange, buffer_span(later), is_first ? 1 : SIZE_MAX));
	}
	if (later->size == 0)
		buffer_close(later);
}

static void answer(struct translator *translator, struct buffer *messages)
{
	struct http_exchange *exchange = exchange_of(translator);

	if (exchange->rendering == NULL && messages->size <= EXCHANGE_LOOP_BYTES) {
		(void)translate(exchange, buffer_span(messages), SIZE_MAX);
	} else if (exchange->later.size == 0) {
		exchange->later = *messages;
		buffer_init(messages);
	} else {
		buffer_append_span(&exchange->later, buffer_span(messages));
	}
	buffer_clear(messages);
	translate_waiting(exchange);
}

static size_t holds(const struct translator *translator)
{
	const struct http_exchange *exchange = &translator->exchange;

	return exchange->later.size +
	       (exchange->rendering != NULL ? exchange->rendering->messages.size : 0);
}

/*
 * The stream begins with the ID that a reconnect must resume after. Without it, a client that subscribed with
 * after=end would subscribe from the new end and miss the events in between.
 */
void http_exchange_stream(struct http_exchange *exchange, struct span result)
{
	const struct http_request *request = &exchange->reader.request;
	MP_UNPACK(map, result);
	struct buffer id, events;
	uint64_t after;

	buffer_init(&id);
	if (mp_u64(mp_get(map, "after"), &after))
		json_write_u64(&id, after);
	buffer_init(&events);
	event_stream_begin(&events, buffer_span(id.size > 0 ? &id : &request->last_event_id));
	buffer_close(&id);
	begin_stream(exchange, &events);
	if (request->method == HTTP_HEAD)
		end(exchange);
	else
		move_to(exchange, EXCHANGE_STREAMING);
}

/* ---- what the client says ---- */

static void reject(struct translator *translator, unsigned status, enum status_code code,
		   const char *message)
{
	struct http_exchange *exchange = exchange_of(translator);
	struct buffer body = {0};

	if (exchange->state == EXCHANGE_CLOSING)
		return;
	http_error_write(&body, code, message);
	exchange->reader.request.keep_alive = false;
	http_exchange_reply(exchange, status, HTTP_JSON, &body, NULL);
}

static void refuse_bytes(struct http_exchange *exchange)
{
	const struct http_reader *reader = &exchange->reader;

	reject(CONTAINER_OF(exchange, struct translator, exchange), reader->status,
	       reader->status == 413 ? STATUS_TOO_LARGE : STATUS_INVALID_ARGUMENT, reader->problem);
}

static void on_authenticated(struct http_exchange *exchange, bool failed, struct span answer)
{
	if (failed) {
		http_exchange_reply_json(exchange, true, answer);
	} else if (session_is_stranger(exchange->session)) {
		http_exchange_refuse(exchange, STATUS_UNAUTHENTICATED, SESSION_ANONYMOUS_MESSAGE);
	} else {
		exchange->is_authenticated = true;
		move_to(exchange, EXCHANGE_READING); /* flush() continues with the request */
	}
}

/* Checks the credentials of a large request before the rest of its body is read or decoded. Returns whether it does. */
static bool authenticates_first(struct http_exchange *exchange)
{
	const struct http_request *request = &exchange->reader.request;
	size_t bytes = request->body.size;

	if (exchange->node->access == NULL || exchange->is_authenticated || bytes == 0)
		return false;
	if (!exchange->reader.whole && exchange->way.shared != NULL)
		bytes += exchange->way.shared->anonymous_bytes - exchange->anonymous_bytes;
	if (bytes <= SESSION_ANONYMOUS_BYTES)
		return false;
	exchange->is_allowed =
		site_origin_of(&exchange->node->settings, buffer_span(&request->host),
			       buffer_span(&request->origin)) == SITE_ALLOWED;
	move_to(exchange, EXCHANGE_SERVING);
	http_exchange_call(exchange, span_of_string("ping"), MP_EMPTY_MAP, on_authenticated);
	return true;
}

static void serve_if_complete(struct http_exchange *exchange)
{
	if (exchange->state != EXCHANGE_READING || !exchange->reader.whole)
		return;
	move_to(exchange, EXCHANGE_SERVING);
	http_serve(exchange);
}

/* Returns how many of the bytes were taken. */
static size_t read_requests(struct http_exchange *exchange, const uint8_t *bytes, size_t size)
{
	size_t at = 0, taken;
	struct buffer go_on;

	while (exchange->state == EXCHANGE_READING && !exchange->reader.whole &&
	       (at < size || http_reader_has_news(&exchange->reader))) {
		enum http_reading found =
			http_reader_take(&exchange->reader, bytes + at, size - at, &taken);

		at += taken;
		if (found == HTTP_READ_BAD) {
			refuse_bytes(exchange);
		} else if (found == HTTP_READ_ASKS) {
			buffer_init(&go_on);
			buffer_append_span(&go_on, span_of_string("HTTP/1.1 100 Continue\r\n\r\n"));
			write_out(exchange, &go_on);
		} else if (!authenticates_first(exchange)) {
			serve_if_complete(exchange);
		}
	}
	return at;
}

static void set_anonymous(struct http_exchange *exchange, size_t bytes)
{
	if (exchange->way.shared == NULL)
		return;
	exchange->way.shared->anonymous_bytes += bytes - exchange->anonymous_bytes;
	exchange->anonymous_bytes = bytes;
}

static void tell_kept(struct http_exchange *exchange)
{
	const struct http_reader *reader = &exchange->reader;
	bool in_message = exchange->state == EXCHANGE_READING && reader->begun;
	size_t kept = http_reader_kept(reader) + exchange->ahead.size;

	if (exchange->conversion != NULL)
		kept += exchange->conversion->json.size;
	set_anonymous(exchange,
		      in_message && !exchange->is_authenticated ? reader->request.body.size : 0);
	if (exchange->way.shared != NULL && !reader->whole)
		session_set_kept(exchange->session, 0, false);
	else if (exchange->state != EXCHANGE_CLOSING)
		session_set_kept(exchange->session, kept, in_message);
}

static void receive(struct translator *translator, const uint8_t *bytes, size_t size)
{
	struct http_exchange *exchange = exchange_of(translator);
	size_t taken = 0;

	if (exchange->ahead.size == 0)
		taken = read_requests(exchange, bytes, size);
	if (exchange->state != EXCHANGE_STREAMING && exchange->state != EXCHANGE_CLOSING)
		buffer_append(&exchange->ahead, bytes + taken, size - taken);
	tell_kept(exchange);
}

static void receive_head(struct translator *translator, const struct translator_head *head)
{
	http_reader_take_head(&exchange_of(translator)->reader, head);
}

static void receive_body(struct translator *translator, struct span bytes, bool is_last)
{
	struct http_exchange *exchange = exchange_of(translator);

	if (is_last)
		http_reader_end_after(&exchange->reader, exchange->ahead.size + bytes.size);
	receive(translator, bytes.data, bytes.size);
}

static void flush(struct translator *translator)
{
	struct http_exchange *exchange = exchange_of(translator);

	translate_waiting(exchange);
	serve_if_converted(exchange);
	serve_if_complete(exchange);
	if (exchange->state == EXCHANGE_CALLING && !exchange->logging_in && exchange->call.size > 0)
		send_call(exchange);
	if (exchange->state == EXCHANGE_READING &&
	    (exchange->ahead.size > 0 || http_reader_has_news(&exchange->reader))) {
		struct buffer ahead = exchange->ahead;

		buffer_init(&exchange->ahead);
		size_t taken = read_requests(exchange, ahead.data, ahead.size);

		if (exchange->state != EXCHANGE_STREAMING && exchange->state != EXCHANGE_CLOSING)
			buffer_append(&exchange->ahead, ahead.data + taken, ahead.size - taken);
		buffer_close(&ahead);
	}
	tell_kept(exchange);
}

static bool owes_response(const struct translator *translator)
{
	enum exchange_state state = translator->exchange.state;

	return state == EXCHANGE_SERVING || state == EXCHANGE_CALLING;
}

static bool may_read(const struct translator *translator)
{
	return translator->exchange.ahead.size < EXCHANGE_AHEAD_BYTES;
}

/* ---- beginning, silence and end ---- */

static void end_if_idle(struct http_exchange *exchange)
{
	uint32_t most = session_is_stranger(exchange->session) ? EXCHANGE_STRANGER_CHECKS
							       : EXCHANGE_IDLE_CHECKS;

	if (exchange->reader.begun || exchange->ahead.size > 0)
		exchange->quiet_checks = 0;
	else if (exchange->quiet_checks >= most)
		end(exchange);
}

static void check(struct translator *translator)
{
	struct http_exchange *exchange = exchange_of(translator);
	struct buffer comment;

	exchange->quiet_checks++;
	if (exchange->node->stopping) {
		cancel_conversion(exchange);
		translate_waiting(exchange);
	}
	if (exchange->state == EXCHANGE_READING)
		end_if_idle(exchange);
	if (exchange->state != EXCHANGE_STREAMING ||
	    exchange->quiet_checks < EXCHANGE_COMMENT_CHECKS)
		return;
	buffer_init(&comment);
	buffer_append_span(&comment, span_of_string(":\n\n"));
	write_out(exchange, &comment);
}

static struct translator *begin(struct node *node, struct session *session,
				const struct translator_way *way)
{
	struct translator *translator = memory_zeroed(1, sizeof *translator);
	struct http_exchange *exchange = &translator->exchange;

	exchange->node = node;
	exchange->session = session;
	exchange->way = *way;
	if (proxies_include(&node->settings.proxies, session_peer_name(session)))
		snprintf(exchange->proxy, sizeof exchange->proxy, "%s", session_peer_name(session));
	http_reader_init(&exchange->reader, node->settings.max_message);
	session_set_client(session, span_of_string("HTTP"));
	return translator;
}

static void finish(struct translator *translator)
{
	struct http_exchange *exchange = exchange_of(translator);

	set_anonymous(exchange, 0);
	conversion_free(exchange->conversion);
	rendering_free(exchange->rendering);
	http_reader_close(&exchange->reader);
	buffer_close(&exchange->ahead);
	buffer_close(&exchange->token);
	buffer_close(&exchange->call);
	buffer_close(&exchange->later);
	memory_free(translator);
}

const struct translation http_translation = {
	.begin = begin,
	.receive = receive,
	.receive_head = receive_head,
	.receive_body = receive_body,
	.answer = answer,
	.holds = holds,
	.owes_response = owes_response,
	.reject = reject,
	.flush = flush,
	.may_read = may_read,
	.check = check,
	.end = finish,
};
