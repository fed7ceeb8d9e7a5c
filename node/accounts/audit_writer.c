/* The method `$audit`, and who calls it. */
#include "node/accounts/audit_writer.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/access/audit.h"
#include "node/accounts/admission.h"
#include "node/accounts/audit_spool.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include "node/write/pending_write.h"
#include <uv.h>

#define TICK_MS    250
#define TIMEOUT_MS 5000u

/* ---- the method, on the node that leads ---- */

static bool add_record(struct buffer *item, const msgpack_object *entry)
{
	struct record_fields fields = {.stream = span_of_string(SYSTEM_AUDIT_STREAM)};
	struct span id;

	if (!mp_bin(mp_get(entry, "id"), &id) || id.size != UUID_BYTES ||
	    !mp_str(mp_get(entry, "type"), &fields.type) || fields.type.size == 0 ||
	    fields.type.size > LIMIT_TYPE_BYTES || !mp_bin(mp_get(entry, "data"), &fields.data) ||
	    fields.data.size > LIMIT_EVENT_BYTES)
		return false;
	fields.id = id.data;
	command_item_add_record(item, &fields);
	return true;
}

static bool make_item(struct pending_write *write)
{
	const struct expectation any = {.kind = EXPECTATION_ANY,
					.written = true,
					.stream = span_of_string(SYSTEM_AUDIT_STREAM)};
	struct span raw = {0};
	bool right = arguments_find(&write->request->arguments, "events", &raw);
	MP_UNPACK(entries, raw);
	size_t offset = command_item_begin(&write->item);

	command_item_add_expectation(&write->item, &any);
	right = right && mp_count(entries) > 0;
	for (uint32_t i = 0; right && i < mp_count(entries); i++)
		right = add_record(&write->item, mp_at(entries, i));
	command_item_end(&write->item, offset);
	if (!right)
		request_answer_invalid(
			write->request, "events",
			"invalid parameter 'events': every element must be an audit entry");
	return right;
}

void method_audit(struct request *request)
{
	static const struct write_kind kind = {.make = make_item, .decided = write_decided};

	write_route(request, &kind);
}

/* ---- who calls it ---- */

struct audit_writer {
	struct node *node;
	struct session *session;
	uv_timer_t tick;
	struct buffer
		events; /* an array: what was sent to the leader and is not stored for sure; empty: none */
	int64_t events_ms;      /* since when */
	struct buffer left;     /* further arrays, which were kept when this node was killed */
	struct buffer unstored; /* everything that was not stored when the writer was freed */
	bool asked;
	bool backs_off;  /* the last attempt failed, so the next one waits for the tick */
	bool has_warned; /* about the current series of failures */
	struct audit_spool kept;
	uint64_t taken,
		kept_state;  /* arrays that were stored; state_of() when the file was written */
	uint64_t kept_begun; /* audit_window.begun at that time */
	int64_t kept_ms;
};

/* Receives a response: [1, msgid, error, result]. */
static void on_answer(void *arg, struct buffer *out)
{
	struct audit_writer *writer = arg;
	MP_UNPACK(response, buffer_span(out));
	bool done = mp_count(response) == 4 && mp_is(mp_at(response, 2), MSGPACK_OBJECT_NIL);

	writer->asked = false;
	writer->backs_off = !done;
	if (done) {
		buffer_clear(&writer->events);
		writer->taken++;
	} else if (!writer->has_warned) {
		log_warn("audit",
			 "audit entries have not been stored yet: waiting for the leader to accept "
			 "them",
			 "");
	}
	writer->has_warned = !done;
	buffer_clear(out);
	session_set_unsent(writer->session, 0);
}

static void on_pause(void *arg, bool paused)
{
	(void)arg, (void)paused;
}

/* It sends nothing that would end its session. */
static void on_close(void *arg)
{
	(void)arg;
	ASSERT(false);
}

/*
 * Takes the next batch. A batch from the file is sent unchanged: it may have been stored, and a retry is recognized only if it has
 * the same IDs.
 */
static void take_events(struct audit_writer *writer)
{
	uint64_t values;
	size_t size = mp_measure(buffer_span(&writer->left), &values);

	writer->events_ms = clock_monotonic_ms();
	if (size > 0) {
		buffer_append(&writer->events, writer->left.data, size);
		buffer_consume(&writer->left, size);
		return;
	}
	audit_take(writer->node->access, &writer->events);
}

static void send_events(struct audit_writer *writer)
{
	struct buffer message;

	buffer_init(&message);
	mp_write_array(&message, 4);
	mp_write_u64(&message, 0);
	mp_write_u64(&message, 1);
	mp_write_string(&message, "$audit");
	mp_write_array(&message, 1);
	mp_write_map(&message, 2);
	mp_put_u64(&message, "timeout_ms", TIMEOUT_MS);
	mp_write_string(&message, "events");
	buffer_append_span(&message, buffer_span(&writer->events));
	writer->asked = true;
	session_receive(writer->session, message.data, message.size);
	buffer_close(&message);
}

void audit_writer_flush(struct audit_writer *writer)
{
	if (writer == NULL || writer->asked)
		return;
	if (writer->events.size == 0)
		take_events(writer);
	if (writer->events.size > 0)
		send_events(writer);
}

/* ---- on disk ---- */

/* Returns a number that grows whenever the file's contents become outdated. */
static uint64_t state_of(const struct audit_writer *writer)
{
	const struct audit_window *audit = audit_get(writer->node->access);
	uint64_t ended = audit->begun - audit->promised;

	return writer->taken + audit->noted + audit->begun + ended;
}

static bool must_save_now(const struct audit_writer *writer)
{
	return !writer->kept.working && writer->kept_begun < audit_get(writer->node->access)->begun;
}

static void write_unstored(const struct audit_writer *writer, struct buffer *into)
{
	const struct access *access = writer->node->access;
	struct span entries = buffer_span(&audit_get(access)->entries);

	buffer_append_span(into, buffer_span(&writer->events));
	buffer_append_span(into, buffer_span(&writer->left));
	while (entries.size > 0)
		(void)audit_write_batch(access, &entries, into);
	audit_write_provisionals(access, into);
}

static void keep(struct audit_writer *writer)
{
	int64_t now_ms = clock_monotonic_ms();
	bool waits = writer->events.size > 0 && now_ms - writer->events_ms >= TICK_MS;
	bool is_old = !writer->kept.is_empty && now_ms - writer->kept_ms >= TICK_MS;
	struct buffer all;

	if (writer->kept.working || writer->kept_state == state_of(writer) ||
	    !(waits || is_old || must_save_now(writer)))
		return;
	buffer_init(&all);
	write_unstored(writer, &all);
	writer->kept_state = state_of(writer);
	writer->kept_begun = audit_get(writer->node->access)->begun;
	writer->kept_ms = now_ms;
	audit_spool_save(&writer->kept, buffer_span(&all));
	buffer_close(&all);
}

/* Requests also run after a failed save, because a full disk must not prevent deletions or revocations. */
static void on_saved(struct audit_spool *kept)
{
	struct audit_writer *writer = CONTAINER_OF(kept, struct audit_writer, kept);

	audit_set_saved(writer->node->access, writer->kept_begun);
	admission_wake(writer->node->admission);
	if (must_save_now(writer))
		keep(writer);
}

static void on_tick(uv_timer_t *timer)
{
	struct audit_writer *writer = CONTAINER_OF(timer, struct audit_writer, tick);

	session_flush(writer->session);
	audit_writer_flush(writer);
	keep(writer);
}

/* Runs for a new entry or a response. It defers the work, because the caller is in the middle of a request. */
static void on_entry(void *arg)
{
	struct audit_writer *writer = arg;

	if (!writer->backs_off || must_save_now(writer))
		uv_timer_start(&writer->tick, on_tick, 0, TICK_MS);
}

struct audit_writer *audit_writer_new(struct node *node)
{
	struct audit_writer *writer = memory_zeroed(1, sizeof *writer);
	const struct session_transport transport = {.arg = writer,
						    .write = on_answer,
						    .pause = on_pause,
						    .close = on_close,
						    .dirty = on_entry};

	ASSERT(node->access != NULL);
	writer->node = node;
	writer->session = session_new(node, &transport, "audit");
	session_set_peer(writer->session);
	uv_timer_init(node->loop, &writer->tick);
	uv_timer_start(&writer->tick, on_tick, TICK_MS, TICK_MS);
	audit_spool_load(&writer->kept, node, &writer->left);
	writer->kept.done = on_saved;
	audit_follow(node->access, on_entry, writer);
	return writer;
}

static void on_closed(uv_handle_t *handle)
{
	struct audit_writer *writer = CONTAINER_OF((uv_timer_t *)handle, struct audit_writer, tick);

	audit_spool_close(&writer->kept, buffer_span(&writer->unstored));
	buffer_close(&writer->unstored);
	memory_free(writer);
}

void audit_writer_free(struct audit_writer *writer)
{
	if (writer == NULL)
		return;
	audit_follow(writer->node->access, NULL, NULL);
	session_free(writer->session);
	audit_spool_stop(&writer->kept);
	write_unstored(writer, &writer->unstored);
	buffer_close(&writer->events);
	buffer_close(&writer->left);
	uv_close((uv_handle_t *)&writer->tick, on_closed);
}
