/* A call's messages, timers and status. */
#include "node/grpc/inside.h"

#include "base/base64.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/text.h"
#include "node/core/core.h"
#include "node/net/error_answer.h"
#include "node/net/input_budget.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define KEPT_BYTES (4 * KIB) /* an empty buffer that is larger is freed */
#define PENDING_BYTES                                                                              \
	(2 * KIB) /* what a call costs; counted as input while no handler works for it */
/* Clients accept 8 KiB of trailers, and a value can triple when it is encoded. */
#define STATUS_TEXT_BYTES 1536u
#define TURN_DECODE_BYTES (64 * KIB)

/* ---- accessors ---- */

void *grpc_state(struct grpc_call *call)
{
	return call->state;
}

struct node *grpc_node(const struct grpc_call *call)
{
	return call->host->node;
}

const struct grpc_method *grpc_method_of(const struct grpc_call *call)
{
	return call->method;
}

bool grpc_is_finished(const struct grpc_call *call)
{
	return call->finished;
}

struct span grpc_header(const struct grpc_call *call, const char *name)
{
	if (strcmp(name, "requires-leader") == 0)
		return buffer_span(&call->requires_leader);
	ASSERT(strcmp(name, "connection-name") == 0);
	return buffer_span(&call->connection_name);
}

enum grpc_library grpc_library_of(const struct grpc_call *call)
{
	return call->library;
}

bool grpc_probe(struct grpc_call *call, int64_t since_ms)
{
	bool is_heard = call->host->heard_ms > since_ms;

	call->host->needs_ping |= !is_heard;
	return is_heard;
}

const char *grpc_peer_name(const struct grpc_call *call)
{
	return call->client[0] != '\0' ? call->client : call->host->peer_name;
}

/* ---- waiting ---- */

void call_schedule(struct grpc_call *call)
{
	if (TAILQ_IS_LINKED(call, in_ready))
		return;
	TAILQ_INSERT_TAIL(&call->host->ready, call, in_ready);
	host_wake(call->host);
}

static void on_deadline(struct deadline *deadline)
{
	call_cut_short(CONTAINER_OF(deadline, struct grpc_call, deadline), GRPC_DEADLINE_EXCEEDED,
		       "the call's deadline has passed; a write may still take effect");
}

void call_set_deadline(struct grpc_call *call, int64_t timeout_ms)
{
	deadlines_remove(call->host->node->deadlines, &call->deadline);
	call->deadline.at_ms = clock_monotonic_ms() + timeout_ms;
	call->deadline.expired = on_deadline;
	deadlines_add(call->host->node->deadlines, &call->deadline);
}

static void on_timer(struct deadline *timer)
{
	struct grpc_call *call = CONTAINER_OF(timer, struct grpc_call, timer);

	call->timer_is_due = true;
	call_schedule(call);
}

void grpc_after(struct grpc_call *call, uint32_t delay_ms, grpc_callback *then)
{
	if (call->finished)
		return;
	deadlines_remove(call->host->node->deadlines, &call->timer);
	call->on_timer = then;
	call->timer_is_due = false;
	call->timer.at_ms = clock_monotonic_ms() + delay_ms;
	call->timer.expired = on_timer;
	deadlines_add(call->host->node->deadlines, &call->timer);
}

bool grpc_is_congested(const struct grpc_call *call)
{
	return call_unsent(call) >= GRPC_CONGESTED_BYTES;
}

static void queue_if_drained(struct grpc_call *call)
{
	if (call->on_drained == NULL || grpc_is_congested(call) ||
	    TAILQ_IS_LINKED(call, in_drained))
		return;
	TAILQ_INSERT_TAIL(&call->host->drained, call, in_drained);
	host_wake(call->host);
}

void grpc_when_drained(struct grpc_call *call, grpc_callback *then)
{
	if (call->finished)
		return;
	call->on_drained = then;
	queue_if_drained(call);
}

/* ---- output ---- */

struct buffer *grpc_send_begin(struct grpc_call *call)
{
	call->message_at = call->out.size;
	*buffer_reserve(&call->out, GRPC_PREFIX_BYTES) = 0;
	call->out.size += GRPC_PREFIX_BYTES;
	return &call->out;
}

void call_set_activity(struct grpc_call *call, const struct session *session)
{
	if (call->activity == NULL)
		call->activity = activity_hold(session_activity(session));
}

/* A buffer that has been sent in part counts in full. */
static void count_output(struct grpc_call *call)
{
	if (call->activity != NULL)
		activity_count_output(call->activity, &call->out_counted, call->out.size);
}

/* Sends the output from message_at on. */
static void commit_output(struct grpc_call *call)
{
	size_t size = call->out.size - call->message_at;

	if (call->finished || call->stream_id == 0) {
		call->out.size = call->message_at;
		return;
	}
	call->host->output_bytes += size;
	call->host->node->unsent_bytes += size;
	if (call->link != NULL)
		call_set_activity(call, grpc_session(call));
	count_output(call);
	stream_respond(call);
}

void grpc_send_end(struct grpc_call *call)
{
	bytes_set_be32(call->out.data + call->message_at + 1,
		       (uint32_t)(call->out.size - call->message_at - GRPC_PREFIX_BYTES));
	commit_output(call);
}

void call_send_bytes(struct grpc_call *call, struct span bytes)
{
	call->message_at = call->out.size;
	buffer_append_span(&call->out, bytes);
	commit_output(call);
}

void grpc_send(struct grpc_call *call, const pb_msgdesc_t *fields, const void *message)
{
	proto_encode(grpc_send_begin(call), fields, message);
	grpc_send_end(call);
}

void call_sent(struct grpc_call *call, size_t bytes)
{
	call->out_sent += bytes;
	call->host->output_bytes -= bytes;
	call->host->node->unsent_bytes -= bytes;
	call->stalled_checks = 0;
	if (call_unsent(call) == 0 && call->out.capacity > KEPT_BYTES) {
		buffer_close(&call->out);
		call->out_sent = 0;
	} else if (call->out_sent > 0 && call->out_sent >= 4 * call_unsent(call)) {
		buffer_consume(&call->out, call->out_sent);
		call->out_sent = 0;
	}
	count_output(call);
	queue_if_drained(call);
}

/* ---- the status ---- */

/* A header's value is printable ASCII, without a space at either end. */
static bool is_allowed_at(struct span text, size_t index)
{
	uint8_t byte = text.data[index];

	return byte == ' ' ? index > 0 && index + 1 < text.size : byte > ' ' && byte <= '~';
}

static bool is_allowed(struct span text)
{
	for (size_t i = 0; i < text.size; i++)
		if (!is_allowed_at(text, i))
			return false;
	return true;
}

static void append_percent_encoded(struct buffer *into, struct span text)
{
	for (size_t i = 0; i < text.size; i++) {
		if (is_allowed_at(text, i) && text.data[i] != '%')
			buffer_append(into, &text.data[i], 1);
		else
			buffer_append_format(into, "%%%02X", text.data[i]);
	}
}

void grpc_trailer(struct grpc_call *call, const char *name, struct span value)
{
	size_t size = strlen(name);

	if (call->finished)
		return;
	buffer_append(&call->trailers, name, size + 1);
	if (size > 4 && strcmp(name + size - 4, "-bin") == 0)
		base64_encode(&call->trailers, value);
	else if (strcmp(name, "grpc-message") == 0 || !is_allowed(value))
		append_percent_encoded(&call->trailers, value);
	else
		buffer_append_span(&call->trailers, value);
	buffer_append(&call->trailers, "", 1);
}

static void stop_callbacks(struct grpc_call *call)
{
	call->finished = true;
	call->on_drained = NULL;
	if (TAILQ_IS_LINKED(call, in_drained))
		TAILQ_UNLINK(&call->host->drained, call, in_drained);
	deadlines_remove(call->host->node->deadlines, &call->timer);
	call_schedule(call);
}

void grpc_finish_ok(struct grpc_call *call)
{
	static const char status[] = "grpc-status\0"
				     "0";

	if (call->finished)
		return;
	buffer_append(&call->trailers, status, sizeof status);
	stop_callbacks(call);
	stream_respond(call);
}

static void add_details(struct grpc_call *call, enum grpc_status status, char *text)
{
	if (status == GRPC_OK || call->method == NULL || call->method->add_details == NULL ||
	    (call->trailers.size > 0 &&
	     memmem(call->trailers.data, call->trailers.size, GRPC_DETAILS_TRAILER,
		    sizeof GRPC_DETAILS_TRAILER) != NULL))
		return;
	/* A long message may have been cut within a character. */
	for (size_t size = strlen(text); !text_is_utf8(span_of(text, size));)
		text[--size] = '\0';
	call->method->add_details(call, status, text);
}

void grpc_finish(struct grpc_call *call, enum grpc_status status, const char *format, ...)
{
	char number[8], text[STATUS_TEXT_BYTES];
	va_list arguments;

	if (call->finished)
		return;
	va_start(arguments, format);
	vsnprintf(text, sizeof text, format, arguments);
	va_end(arguments);
	add_details(call, status, text);
	if (call->is_http) {
		bridge_fail(call, status, text);
		return;
	}
	snprintf(number, sizeof number, "%d", (int)status);
	grpc_trailer(call, "grpc-status", span_of_string(number));
	grpc_trailer(call, "grpc-message", span_of_string(text));
	stop_callbacks(call);
	stream_respond(call);
}

void grpc_reply(struct grpc_call *call, const pb_msgdesc_t *fields, const void *message)
{
	grpc_send(call, fields, message);
	grpc_finish_ok(call);
}

void call_cut_short(struct grpc_call *call, enum grpc_status status, const char *message)
{
	call->status_is_urgent = true;
	grpc_finish(call, status, "%s", message);
	stream_respond(call);
}

void call_fail(struct grpc_call *call, enum status_code code, const char *message)
{
	struct buffer error = {0};

	error_answer_begin(&error, 0, code, message);
	call->host->service->fail(call, buffer_span(&error));
	buffer_close(&error);
}

void call_abandon(struct grpc_call *call)
{
	call->stream_id = 0;
	stop_callbacks(call);
	call_sent(call, call_unsent(call));
}

void call_cancel(struct grpc_call *call)
{
	if (!call->has_message || call->in.size == 0) {
		call_abandon(call);
		return;
	}
	call->canceled = true;
	call->stream_id = 0;
	call_sent(call, call_unsent(call));
	call_schedule(call);
}

/* ---- input ---- */

static void count_input(struct grpc_call *call)
{
	size_t bytes = call->in.size + call->kept;

	if ((!call->has_message || call->finished) && call->stream_id != 0)
		bytes += PENDING_BYTES;
	bool grows = bytes > call->counted;
	uint64_t *of_node = &call->host->node->input->grpc_bytes;

	call->host->input_bytes += bytes - call->counted;
	*of_node += bytes - call->counted;
	call->counted = bytes;
	if (grows && call->host->input_bytes > GRPC_INPUT_BYTES)
		grpc_finish(call, GRPC_UNAVAILABLE,
			    "this connection has too much incomplete input; send fewer large "
			    "requests at a time");
	if (grows && *of_node > LIMIT_GRPC_INPUT_BYTES &&
	    call->host->input_bytes > LIMIT_PRESSED_IN_BYTES)
		grpc_finish(
			call, GRPC_UNAVAILABLE,
			"this node has too much incomplete input from its clients; retry later");
}

void grpc_set_kept(struct grpc_call *call, size_t bytes)
{
	call->kept = bytes;
	count_input(call);
}

void call_receive(struct grpc_call *call, struct span bytes)
{
	call->silent_checks = 0;
	call->uncredited += bytes.size;
	call->received += bytes.size;
	if (call->finished)
		stream_respond(call);
	else
		buffer_append_span(&call->in, bytes);
	count_input(call);
	call_schedule(call);
}

void grpc_pause(struct grpc_call *call, bool paused)
{
	if (call->paused && !paused)
		call_schedule(call);
	call->paused = paused;
}

bool grpc_may_decode(struct grpc_call *call, size_t bytes)
{
	call->host->decoded_bytes += bytes;
	return call->host->decoded_bytes <= TURN_DECODE_BYTES;
}

void grpc_set_decoding(struct grpc_call *call, bool is_decoding)
{
	call->host->decoding = is_decoding ? call : NULL;
	grpc_pause(call, is_decoding);
}

bool grpc_try_decode(struct grpc_call *call, struct span bytes, const pb_msgdesc_t *fields,
		     void *message, size_t size)
{
	if (proto_decode_within(&call->decode_budget, bytes, fields, message, size))
		return true;
	if (call->decode_budget < 0)
		grpc_finish(call, GRPC_INVALID_ARGUMENT,
			    "the message has too many fields: their keys, lengths and integers "
			    "exceed %u bytes; split it into smaller messages",
			    LIMIT_PROTOBUF_VARINT_BYTES);
	return false;
}

bool grpc_decode(struct grpc_call *call, struct span bytes, const pb_msgdesc_t *fields,
		 void *message, size_t size)
{
	if (grpc_try_decode(call, bytes, fields, message, size))
		return true;
	grpc_finish(call, GRPC_INVALID_ARGUMENT,
		    "the request is not a valid Protobuf message for %s", call->method->path);
	return false;
}

/* Checks a message's prefix as soon as it has arrived. Returns false after finishing the call. */
static bool accept_prefix(struct grpc_call *call, const uint8_t *prefix)
{
	uint32_t size = bytes_be32(prefix + 1);
	uint64_t limit = (call->method->flags & GRPC_PUBLIC) != 0
				 ? GRPC_PUBLIC_MESSAGE_BYTES
				 : call->host->node->settings.max_message;
	struct buffer error = {0};

	if (prefix[0] != 0) {
		grpc_trailer(call, "grpc-accept-encoding", span_of_string("identity"));
		grpc_finish(call, GRPC_UNIMPLEMENTED,
			    "compressed messages are not supported; turn compression off");
	} else if (size > limit && call_may_idle(call)) {
		/* The call carries many requests, and clients report its status for each of them. */
		grpc_finish(call, GRPC_RESOURCE_EXHAUSTED,
			    "the call has ended because one of its messages has %" PRIu32
			    " bytes, and max-message is %" PRIu64,
			    size, limit);
	} else if (size > limit) {
		error_answer_too_large(&error, limit, size, "the message is too large");
		call->host->service->fail(call, buffer_span(&error));
		buffer_close(&error);
	} else if (call->has_message && (call->method->flags & GRPC_CLIENT_STREAM) == 0) {
		grpc_finish(call, GRPC_INVALID_ARGUMENT, "this call takes only one message");
	}
	return !call->finished;
}

static void deliver_end(struct grpc_call *call)
{
	call->end_delivered = true;
	if (call->in.size > 0)
		grpc_finish(call, GRPC_INVALID_ARGUMENT,
			    "the request ends in the middle of a message");
	else if (!call->has_message && (call->method->flags & GRPC_CLIENT_STREAM) == 0)
		grpc_finish(call, GRPC_INVALID_ARGUMENT, "the request has no message");
	else if (call->method->input_ended != NULL)
		call->method->input_ended(call);
}

/* Passes the complete messages to the handler. Returns false if some input has to wait. */
static bool deliver(struct grpc_call *call)
{
	size_t at = 0;
	bool waits = false;

	while (!call->finished && call->in.size - at >= GRPC_PREFIX_BYTES &&
	       accept_prefix(call, call->in.data + at)) {
		size_t size = bytes_be32(call->in.data + at + 1);

		if (call->in.size - at - GRPC_PREFIX_BYTES < size)
			break;
		waits = call->paused || !link_has_room(call);
		if (waits)
			break;
		call->has_message = true;
		call->host->messages++;
		call->decode_budget = LIMIT_PROTOBUF_VARINT_BYTES;
		call->method->message(call, span_of(call->in.data + at + GRPC_PREFIX_BYTES, size));
		at += GRPC_PREFIX_BYTES + size;
	}
	if (at == call->in.size)
		buffer_close(&call->in);
	else if (at > 0)
		buffer_consume(&call->in, at);
	if (call->canceled)
		call_abandon(call);
	if (call->input_ended && !call->end_delivered && !call->finished && !waits && !call->paused)
		deliver_end(call);
	return !waits;
}

/* ---- beginning and end ---- */

struct grpc_call *call_new(struct host *host)
{
	struct grpc_call *call = memory_zeroed(1, sizeof *call);

	call->host = host;
	LIST_INSERT_HEAD(&host->calls, call, in_host);
	return call;
}

static void begin(struct grpc_call *call)
{
	call->begun = true;
	if (call->method->state_bytes > 0)
		call->state = memory_zeroed(1, call->method->state_bytes);
	if (call->method->begin != NULL)
		call->method->begin(call);
}

static void end(struct grpc_call *call)
{
	call->ended = true;
	if (call->host->decoding == call)
		grpc_set_decoding(call, false);
	if (call->begun && call->method->end != NULL)
		call->method->end(call);
	if (call->begun && call->method->state_bytes > 0)
		memory_free(call->state);
	call->state = NULL;
	call->kept = 0;
	link_detach(call);
	bridge_detach(call);
	buffer_close(&call->request_head);
	buffer_close(&call->in);
}

static void free_call(struct grpc_call *call)
{
	if (TAILQ_IS_LINKED(call, in_ready))
		TAILQ_UNLINK(&call->host->ready, call, in_ready);
	deadlines_remove(call->host->node->deadlines, &call->deadline);
	LIST_REMOVE(call, in_host);
	buffer_close(&call->path);
	buffer_close(&call->authorization);
	buffer_close(&call->requires_leader);
	buffer_close(&call->connection_name);
	buffer_close(&call->out);
	buffer_close(&call->trailers);
	buffer_close(&call->response_fields);
	count_output(call);
	if (call->activity != NULL)
		activity_release(call->activity);
	memory_free(call);
}

void call_serve(struct grpc_call *call)
{
	bool blocked = false;

	if (!call->finished && !call->begun && link_admits(call))
		begin(call);
	if (!call->finished && call->is_http)
		blocked = !bridge_serve(call);
	else if (!call->finished)
		blocked = !call->begun || !deliver(call);
	if (!call->finished && call->timer_is_due) {
		call->timer_is_due = false;
		call->on_timer(call);
	}
	if (call->finished && !call->ended && !call->is_background)
		end(call);
	blocked = blocked && !call->finished;
	call->host->blocked += (uint32_t)blocked - (uint32_t)call->blocked;
	call->blocked = blocked;
	if (!blocked)
		stream_credit(call);
	count_input(call);
	if (call->ended && call->stream_id == 0)
		free_call(call);
}
