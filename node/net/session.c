/*
 * How bytes become messages. A message that is whole in the bytes that came is read where they lie; only the
 * beginning of a message that is left over is kept in `in`. While the session is stalled (too many requests, too
 * many unsent bytes), whole messages are kept there, too, and the transport is asked to stop reading; session_flush
 * takes them up again.
 */
#include "node/net/session_inside.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/list.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "base/mp_packer.h"
#include "base/text.h"
#include "node/core/core.h"
#include "node/net/error_answer.h"
#include "node/net/input_budget.h"
#include "node/net/output.h"
#include <inttypes.h>
#include <stdio.h>

#define IN_KEPT_BYTES    (64 * KIB) /* an empty buffer larger than this is given back */
#define COPIED_BYTES     (8 * KIB)  /* a page up to so many is sent with the other answers */
#define PROGRESS_MS      250        /* between two `progress` notifications */
#define MESSAGE_REQUEST  0u
#define MESSAGE_RESPONSE 1u
#define MESSAGE_NOTIFY   2u

/* A node adds a few bytes to a message that it forwards. */
static size_t forwarding_bytes(const struct session *session)
{
	return session->input.of_node ? LIMIT_FORWARD_BYTES : 0;
}

/* A node resends stored batches of audit entries unchanged, even if max-message has been lowered since. */
static size_t message_bytes_max(const struct session *session)
{
	size_t bytes = session->node->settings.max_message;

	if ((session->peer || session->input.of_node) && bytes < SESSION_NODE_BYTES_MIN)
		bytes = SESSION_NODE_BYTES_MIN;
	return bytes + forwarding_bytes(session);
}

static void begin_message(struct session *session)
{
	mp_scanner_init(&session->scanner, message_bytes_max(session), LIMIT_DEPTH);
	session->scanner.values_max +=
		forwarding_bytes(session); /* each value takes at least a byte */
}

/*
 * Whether what all clients have sent leaves room for more of this session. Memory that an empty `in` keeps does not
 * count.
 */
static bool has_room(struct session *session)
{
	size_t bytes = session->requests.bytes;
	uint64_t message = 0;

	if (session->in.size > 0)
		bytes += session->in.capacity;
	if (!session->failed)
		bytes += session->kept;
	if (session_in_message(session))
		message = session->message_count + 1;
	return input_may_read(session->node->input, &session->input, bytes, message);
}

static void on_input_goes_on(struct input_share *share);

/* What holds whenever bytes come or go, and nothing of the session is at work. */
static void session_check(const struct session *session)
{
	const struct session_requests *requests = &session->requests;

	ASSERT(!session->working);
	ASSERT(session->unsent == session->out.size + session->given);
	ASSERT(LIST_EMPTY(&requests->waiting) == (requests->count == 0));
	ASSERT(!session->whole_waits || session->in.size > 0);
	ASSERT(!session->failed || session->in.size == 0);
}

static void leave_activity(struct session *session)
{
	LIST_REMOVE(session, in_activity);
	activity_count_output(session->activity, &session->counted, 0);
	activity_release(session->activity);
}

void session_set_activity(struct session *session, struct activity *account)
{
	struct activity *activity =
		activity_hold(account != NULL ? account : session->transport.shared->anonymous);

	if (session->activity != NULL)
		leave_activity(session);
	session->activity = activity;
	activity_count_output(activity, &session->counted, session->unsent + session->retained);
	LIST_INSERT_HEAD(&activity->sessions, session, in_activity);
}

struct session *session_new(struct node *node, const struct session_transport *transport,
			    const char *peer_name)
{
	struct session *session = memory_zeroed(1, sizeof *session);

	ASSERT(transport->write != NULL && transport->pause != NULL && transport->close != NULL);
	session->node = node;
	session->transport = *transport;
	if (transport->shared == NULL)
		session->transport.shared = &session->alone;
	struct session_shared *shared = session->transport.shared;

	if (shared->sessions++ == 0)
		shared->anonymous = activity_new_anonymous(&node->activities);
	if (shared->number == 0)
		shared->number = ++node->activities.connections;
	session->requests.number = shared->number;
	session_set_activity(session, NULL);
	session->usage.session = session;
	session_set_peer_name(session, peer_name);
	buffer_init(&session->in);
	buffer_init(&session->out);
	session->input.go_on = on_input_goes_on;
	begin_message(session);
	return session;
}

void session_set_client(struct session *session, struct span name)
{
	text_copy_printable(name, session->client_name, sizeof session->client_name);
	for (char *at = session->client_name; *at != '\0'; at++)
		if (*at == '"') /* it would end the value in a line of the log */
			*at = '?';
}

void session_set_strict(struct session *session, bool strict)
{
	session->strict = strict;
}

bool session_is_strict(const struct session *session)
{
	return session->strict;
}

void session_set_peer(struct session *session)
{
	session->peer = true;
	session->scanner.bytes_max = message_bytes_max(session);
}

bool session_is_peer(const struct session *session)
{
	return session->peer;
}

bool session_is_stranger(const struct session *session)
{
	return session->node->session_handlers->is_stranger(session->node, session);
}

void session_refuse_plain(struct session *session)
{
	session->refused = true;
}

bool session_is_refused(const struct session *session)
{
	return session->refused;
}

void session_free(struct session *session)
{
	session_check(session);
	session->failed = true;
	session->node->session_handlers->ended(session);
	ASSERT(LIST_EMPTY(&session->requests.waiting) && LIST_EMPTY(&session->requests.answered));
	ASSERT(session->requests.count == 0 && session->requests.bytes == 0);
	ASSERT(LIST_EMPTY(&session->drains) && session->principal == NULL);
	session->node->unsent_bytes -= session->unsent;
	leave_activity(session);
	if (--session->transport.shared->sessions == 0)
		activity_release(session->transport.shared->anonymous);
	input_end(session->node->input, &session->input);
	buffer_close(&session->in);
	buffer_close(&session->out);
	memory_free(session);
}

/* ---- output ---- */

static void count_unsent(struct session *session)
{
	struct node *node = session->node;

	ASSERT(node->unsent_bytes >= session->unsent);
	node->unsent_bytes -= session->unsent;
	session->unsent = session->out.size + session->given;
	activity_count_output(session->activity, &session->counted,
			      session->unsent + session->retained);
	node->unsent_bytes += session->unsent;
}

static void mark_dirty(struct session *session)
{
	if (session->dirty)
		return;
	session->dirty = true;
	if (session->transport.dirty != NULL)
		session->transport.dirty(session->transport.arg);
}

static void on_input_goes_on(struct input_share *share)
{
	mark_dirty(CONTAINER_OF(share, struct session, input));
}

static void give(struct session *session, struct buffer *output)
{
	session->node->counters->bytes_out += output->size;
	if (!session->input.of_node)
		session->activity->used.response_bytes += output->size;
	session->given += output->size;
	session->transport.write(session->transport.arg, output);
	ASSERT(output->size == 0);
	count_unsent(session);
}

static void hand_over(struct session *session)
{
	if (session->out.size > 0)
		give(session, &session->out);
	/* A transport that copies leaves the buffer here, where no limit counts it. */
	if (session->out.capacity > OUTPUT_SPARE_BYTES)
		buffer_close(&session->out);
}

void session_trim(struct session *session)
{
	output_trim(&session->out);
}

static void begin_output(struct session *session, uint32_t elements, uint64_t type)
{
	mark_dirty(session);
	mp_write_array(&session->out, elements);
	mp_write_u64(&session->out, type);
}

/* The answer frees the request's params, which may end a stall: session_flush looks at that. */
void session_answer_result(struct session *session, uint32_t msgid, struct span result)
{
	if (session->failed) {
		mark_dirty(session);
		return;
	}
	begin_output(session, 4, MESSAGE_RESPONSE);
	mp_write_u64(&session->out, msgid);
	mp_write_nil(&session->out);
	buffer_append_span(&session->out, result);
	count_unsent(session);
}

/* The msgid is written in its widest form, so that every header has the same width. */
MP_PACKS static void write_page_header(uint8_t *at, uint32_t msgid)
{
	msgpack_pack_array(MP_PACKER(at), 4);
	msgpack_pack_uint8(MP_PACKER(at), MESSAGE_RESPONSE);
	msgpack_pack_fix_uint32(MP_PACKER(at), msgid);
	msgpack_pack_nil(MP_PACKER(at));
}

/* A page that is nearly empty is copied, so that its memory does not wait for a client that does not read. */
static bool is_worth_taking(const struct buffer *page)
{
	return page->size > COPIED_BYTES && page->size >= page->capacity / 2;
}

void session_answer_page(struct session *session, uint32_t msgid, struct buffer *page)
{
	ASSERT(page->size > SESSION_PAGE_HEADROOM);
	if (!is_worth_taking(page) || session->failed) {
		session_answer_result(session, msgid,
				      span_of(page->data + SESSION_PAGE_HEADROOM,
					      page->size - SESSION_PAGE_HEADROOM));
		buffer_clear(page);
		return;
	}
	mark_dirty(session);
	hand_over(session);
	write_page_header(page->data, msgid);
	give(session, page);
}

void session_answer_error(struct session *session, uint32_t msgid, struct span error)
{
	if (session->failed) {
		mark_dirty(session);
		return;
	}
	begin_output(session, 4, MESSAGE_RESPONSE);
	mp_write_u64(&session->out, msgid);
	buffer_append_span(&session->out, error);
	mp_write_nil(&session->out);
	count_unsent(session);
}

void session_notify(struct session *session, const char *method, struct span params)
{
	if (session->failed)
		return;
	begin_output(session, 3, MESSAGE_NOTIFY);
	mp_write_string(&session->out, method);
	buffer_append_span(&session->out, params);
	count_unsent(session);
}

/* The caller writes the one map that belongs into it. */
static void begin_last_error(struct buffer *into)
{
	mp_write_array(into, 3);
	mp_write_u64(into, MESSAGE_NOTIFY);
	mp_write_string(into, "error");
	mp_write_array(into, 1);
}

void session_write_last_error(struct buffer *into, enum status_code code, const char *message)
{
	begin_last_error(into);
	error_answer_begin(into, 0, code, message);
}

/* Ends the session. The last notification is in `out`. */
static void end_by_error(struct session *session, const char *message)
{
	ASSERT(!session->failed);
	log_info("session", "closing a connection", "peer=%s client=\"%s\" reason=\"%s\"",
		 session->peer_name, session->client_name, message);
	session->node->counters->connections_cut++;
	session->failed = true;
	session->whole_waits = false;
	buffer_close(&session->in);
	(void)has_room(session); /* the session holds less now, and waits for nothing any more */
	hand_over(session);
	session->transport.close(session->transport.arg);
}

void session_fail(struct session *session, enum status_code code, const char *message)
{
	if (session->failed)
		return;
	session_write_last_error(&session->out, code, message);
	end_by_error(session, message);
}

void session_fail_for(struct session *session, enum status_code code, const char *reason,
		      const char *message)
{
	if (session->failed)
		return;
	begin_last_error(&session->out);
	error_answer_begin(&session->out, 1, code, message);
	mp_put_string(&session->out, "reason", reason);
	end_by_error(session, message);
}

size_t session_unsent(const struct session *session)
{
	return session->unsent;
}

bool session_is_pressed(const struct session *session)
{
	return session->node->unsent_bytes > memory_budgets.unsent_bytes ||
	       !session_has_room(session);
}

bool session_has_room(const struct session *session)
{
	/* Without accounts, the reserve is for reads, which slow subscribers must not block. */
	return activity_has_room(session->activity) || session->input.of_node ||
	       (session->activity->number == 0 && LIST_EMPTY(&session->subscriptions) &&
		session->node->activities.output_bytes < memory_budgets.output_bytes);
}

size_t session_unsent_max(const struct session *session)
{
	size_t usual = session->node->settings.out_queue_bytes;

	return session_is_pressed(session) && usual > LIMIT_PRESSED_OUT_BYTES
		       ? LIMIT_PRESSED_OUT_BYTES
		       : usual;
}

/* ---- messages ---- */

/* What is left of the message is its last element: the scanner has passed the whole, so this needs no other walk. */
static struct span what_is_left(const struct mp_reader *reader)
{
	ASSERT(reader->at < reader->end);
	return span_of(reader->at, (size_t)(reader->end - reader->at));
}

static void handle_request(struct session *session, struct mp_reader *reader)
{
	struct span method;
	uint64_t msgid;

	session->request_count++;
	if (!session->input.of_node) {
		session->activity->used.requests++;
		session->activity->used.request_bytes += (size_t)(reader->end - reader->at);
	}
	if (!mp_read_u64(reader, &msgid) || msgid > UINT32_MAX)
		session_fail(
			session, STATUS_INVALID_ARGUMENT,
			"invalid MessagePack-RPC: the msgid of a request must be 0 to 4294967295");
	else if (!mp_read_bytes(reader, &method))
		session_fail(session, STATUS_INVALID_ARGUMENT,
			     "invalid MessagePack-RPC: the method of a request must be a string");
	else if (mp_read_type(reader) != MP_TYPE_ARRAY)
		session_fail(session, STATUS_INVALID_ARGUMENT,
			     "invalid MessagePack-RPC: the params of a request must be an array");
	else
		session->node->session_handlers->request(session->node, session, (uint32_t)msgid,
							 method, what_is_left(reader));
}

static void handle_notification(struct session *session, struct mp_reader *reader)
{
	struct span method;

	if (!mp_read_bytes(reader, &method) || mp_read_type(reader) != MP_TYPE_ARRAY)
		session_fail(
			session, STATUS_INVALID_ARGUMENT,
			"invalid MessagePack-RPC: a notification must be [2, method, [params…]]");
	else
		session->node->session_handlers->notification(session->node, session, method,
							      what_is_left(reader));
}

static void handle_message(struct session *session, struct span message)
{
	struct mp_reader reader = mp_reader_of(message);
	uint32_t elements;
	uint64_t type;

	session->message_count++;
	if (!mp_read_array(&reader, &elements) || elements == 0 || !mp_read_u64(&reader, &type))
		session_fail(session, STATUS_INVALID_ARGUMENT,
			     "invalid MessagePack-RPC: a message must be an array that begins with "
			     "its type");
	else if (type == MESSAGE_REQUEST && elements == 4)
		handle_request(session, &reader);
	else if (type == MESSAGE_NOTIFY && elements == 3)
		handle_notification(session, &reader);
	else
		session_fail(session, STATUS_INVALID_ARGUMENT,
			     "invalid MessagePack-RPC: a client must send [0, msgid, method, "
			     "params] or [2, method, params]");
}

static void refuse_too_large(struct session *session, uint64_t limit, uint64_t size,
			     const char *message)
{
	begin_last_error(&session->out);
	error_answer_too_large(&session->out, limit, size, message);
	end_by_error(session, message);
}

static void refuse_bytes(struct session *session, enum mp_scan found)
{
	uint64_t bytes_max = session->node->settings.max_message;
	char message[128];

	switch (found) {
	case MP_SCAN_TOO_DEEP:
		snprintf(message, sizeof message, "a message is nested deeper than %u levels",
			 LIMIT_DEPTH);
		session_fail(session, STATUS_INVALID_ARGUMENT, message);
		break;
	case MP_SCAN_TOO_LONG:
		snprintf(message, sizeof message,
			 "a message is longer than max_message (%" PRIu64 " bytes)", bytes_max);
		refuse_too_large(session, bytes_max, mp_scan_least(&session->scanner), message);
		break;
	case MP_SCAN_TOO_MANY:
		snprintf(message, sizeof message,
			 "a message contains more than %u values: split it into smaller requests",
			 LIMIT_MESSAGE_VALUES);
		refuse_too_large(session, LIMIT_MESSAGE_VALUES, session->scanner.values, message);
		break;
	default:
		session_fail(session, STATUS_INVALID_ARGUMENT, "the data is not valid MessagePack");
	}
}

/* A request also gets a response, so that its client knows that it was not executed. */
static void reject_anonymous(struct session *session, struct span message)
{
	struct mp_reader reader = mp_reader_of(message);
	struct buffer error = {0};
	uint64_t type, msgid;
	uint32_t elements;

	error_answer_begin(&error, 0, STATUS_UNAUTHENTICATED, SESSION_ANONYMOUS_MESSAGE);
	if (mp_read_array(&reader, &elements) && mp_read_u64(&reader, &type) &&
	    type == MESSAGE_REQUEST && mp_read_u64(&reader, &msgid) && msgid <= UINT32_MAX)
		session_answer_error(session, (uint32_t)msgid, buffer_span(&error));
	buffer_close(&error);
	session_fail(session, STATUS_UNAUTHENTICATED, SESSION_ANONYMOUS_MESSAGE);
}

/*
 * Scans the message at the front of the bytes, and ends the session if the message is too long for a client that has not
 * authenticated. A session whose credentials were revoked is exempt: its requests are rejected one by one, and it ends soon.
 */
static enum mp_scan scan(struct session *session, const uint8_t *bytes, size_t size)
{
	if (size <= SESSION_ANONYMOUS_BYTES || session->principal != NULL ||
	    !session_is_stranger(session))
		return mp_scan(&session->scanner, bytes, size);
	enum mp_scan found = MP_SCAN_MORE;

	if (session->scanner.offset < SESSION_ANONYMOUS_BYTES)
		found = mp_scan(&session->scanner, bytes, SESSION_ANONYMOUS_BYTES);
	if (found == MP_SCAN_MORE)
		reject_anonymous(session, span_of(bytes, size));
	return found;
}

/* Up to LIMIT_PRESSED_OUT_BYTES may always be unsent. */
static bool is_stalled(const struct session *session)
{
	return session->held ||
	       session->requests.count >= LIMIT_REQUESTS_IN_FLIGHT + session->requests.read_ahead ||
	       (session->requests.bytes > 2 * session->node->settings.max_message &&
		(!session->input.of_node || session->requests.bytes > LIMIT_FORWARDED_BYTES)) ||
	       (session->unsent > LIMIT_PRESSED_OUT_BYTES &&
		session->unsent > session_unsent_max(session));
}

/* Handles the whole messages at the front of the bytes; returns how many bytes they took. */
static size_t handle_whole(struct session *session, const uint8_t *bytes, size_t size)
{
	size_t taken = 0;

	while (taken < size && !session->failed && !is_stalled(session)) {
		enum mp_scan found = scan(session, bytes + taken, size - taken);

		if (found == MP_SCAN_MORE)
			break;
		if (found != MP_SCAN_VALUE) {
			refuse_bytes(session, found);
			break;
		}
		size_t message = session->scanner.offset;

		begin_message(session);
		handle_message(session, span_of(bytes + taken, message));
		taken += message;
	}
	session->whole_waits = taken < size && !session->failed && is_stalled(session);
	return taken;
}

static void tell_pause(struct session *session)
{
	bool room = has_room(session);
	bool pause = session->whole_waits || ((is_stalled(session) || !room) && !session->failed);

	if (pause == session->paused)
		return;
	session->paused = pause;
	session->transport.pause(session->transport.arg, pause);
}

/* While messages from `in` are handled nothing else changes it, but for session_fail, which empties it. */
static void handle_kept(struct session *session)
{
	struct buffer in = session->in;

	buffer_init(&session->in);
	size_t taken = handle_whole(session, in.data, in.size);

	if (session->failed) {
		buffer_close(&in);
		return;
	}
	ASSERT(session->in.size == 0);
	if (taken < in.size)
		buffer_consume(&in, taken);
	else if (in.capacity > IN_KEPT_BYTES)
		buffer_close(&in);
	else
		buffer_clear(&in);
	session->in = in;
}

void session_report_progress(struct session *session)
{
	session->progress_ms = clock_monotonic_ms();
}

void session_receive(struct session *session, const uint8_t *bytes, size_t size)
{
	session_check(session);
	session->node->counters->bytes_in += size;
	if (session->failed)
		return;
	session->working = true;
	if (session->in.size > 0) {
		buffer_append(&session->in, bytes, size);
		handle_kept(session);
	} else {
		size_t taken = handle_whole(session, bytes, size);

		if (!session->failed && taken < size)
			buffer_append(&session->in, bytes + taken, size - taken);
	}
	/* A client's pings wait behind its large request, so it would take this node for dead. */
	if (session->progress_ms != 0 && session_in_message(session) &&
	    clock_monotonic_ms() - session->progress_ms >= PROGRESS_MS) {
		session->progress_ms = clock_monotonic_ms();
		session_notify(session, "progress", span_of_string("\x90")); /* an empty array */
	}
	session->working = false;
	tell_pause(session);
}

void session_set_kept(struct session *session, size_t bytes, bool in_message)
{
	ASSERT(!session->working);
	session->message_count += session->kept_in_message && !in_message;
	session->kept = bytes;
	session->kept_in_message = in_message;
	tell_pause(session);
}

bool session_in_message(const struct session *session)
{
	bool kept_here = session->in.size > 0 && !session->whole_waits;

	return (kept_here || session->kept_in_message) && !session->failed;
}

size_t session_message_bytes(const struct session *session)
{
	return session->in.size + session->kept;
}

uint64_t session_message_count(const struct session *session)
{
	return session->message_count;
}

/* ---- back-pressure ---- */

void session_cancel_drain(struct session_drain *drain)
{
	if (LIST_IS_LINKED(drain, entry))
		LIST_UNLINK(drain, entry);
}

void session_await_drain(struct session *session, struct session_drain *drain)
{
	ASSERT(drain->drained != NULL && !LIST_IS_LINKED(drain, entry));
	LIST_INSERT_HEAD(&session->drains, drain, entry);
	session->node->activities.is_room_awaited |= drain->below == SESSION_DRAIN_ROOM;
}

static void offer_room(struct session *session)
{
	const struct session_drain *drain = LIST_FIRST(&session->drains);

	while (drain != NULL && drain->below != SESSION_DRAIN_ROOM)
		drain = LIST_NEXT(drain, entry);
	if (drain == NULL || session->failed)
		return;
	session->node->activities.is_room_awaited = true;
	if (session_has_room(session))
		mark_dirty(session);
}

void sessions_offer_room(struct node *node)
{
	const struct activity *activity;
	struct session *session;

	if (!node->activities.is_room_awaited)
		return;
	node->activities.is_room_awaited = false;
	LIST_FOREACH (activity, &node->activities.all, in_all)
		LIST_FOREACH (session, &activity->sessions, in_activity)
			offer_room(session);
}

/*
 * A drained() callback may cancel other waiters or register again, so those that are due are moved to a local list
 * first.
 */
static void call_drained(struct session *session)
{
	LIST_HEAD(, session_drain) due = {0};
	struct session_drain *drain, *next;

	for (drain = LIST_FIRST(&session->drains); drain != NULL; drain = next) {
		next = LIST_NEXT(drain, entry);
		if (drain->below == SESSION_DRAIN_ROOM ? session_has_room(session)
						       : session_unsent(session) < drain->below) {
			session_cancel_drain(drain);
			LIST_INSERT_HEAD(&due, drain, entry);
		}
	}
	while ((drain = LIST_FIRST(&due)) != NULL) {
		session_cancel_drain(drain);
		drain->drained(drain);
	}
}

void session_set_unsent(struct session *session, size_t bytes)
{
	session->given = bytes;
	count_unsent(session);
	if (!LIST_EMPTY(&session->drains) || session->paused)
		mark_dirty(session);
}

void session_flush(struct session *session)
{
	session_check(session);
	session->dirty = false;
	if (session->failed) {
		(void)has_room(session); /* its requests may hold less by now */
		return;
	}
	hand_over(session);
	while (session->whole_waits && !is_stalled(session) && !session->failed) {
		session->working = true;
		handle_kept(session);
		session->working = false;
		hand_over(session);
	}
	if (!LIST_EMPTY(&session->drains))
		call_drained(session);
	if (!session->failed)
		tell_pause(session);
}

/* ---- requests ---- */

struct session_requests *session_requests(struct session *session)
{
	return &session->requests;
}

bool session_serves_node(const struct session *session)
{
	return session->input.of_node;
}

void session_is_of_node(struct session *session)
{
	input_is_of_node(session->node->input, &session->input);
	begin_message(session);
}

bool session_is_admitted(const struct session *session)
{
	return session->input.state == INPUT_ADMITTED;
}

uint32_t session_requests_in_flight(const struct session *session)
{
	return session->requests.count;
}

void session_cut_requests_short(struct session *session)
{
	ASSERT(!session->working);
	session->node->session_handlers->cut_short(session);
	ASSERT(session->requests.count == 0);
}

void session_hold(struct session *session, bool held)
{
	session->held = held;
	mark_dirty(session);
}
