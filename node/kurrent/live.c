/* The part of a catch-up subscription that follows the core's notifications. */
#include "node/kurrent/reader.h"

#include "base/mp_tree.h"
#include "node/access/quota.h"
#include "node/core/core.h"
#include "node/kurrent/errors.h"

#define NS_PER_S 1000000000

/* ---- messages ---- */

static kurrent_Time now(struct grpc_call *call)
{
	int64_t ns = cluster_clock_ns(&grpc_node(call)->clock);

	return (kurrent_Time){.seconds = ns / NS_PER_S, .nanos = (int32_t)(ns % NS_PER_S)};
}

void reader_confirm(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	char text[UUID_TEXT_BYTES];
	uint8_t id[UUID_BYTES];

	if (reader->is_confirmed)
		return;
	reader->is_confirmed = true;
	uuid7_generate(id);
	uuid_format(id, text);
	grpc_send(call, kurrent_ReadResp_fields,
		  &(kurrent_ReadResp){.has_confirmation = true,
				      .confirmation.subscription_id = span_of_string(text)});
}

static void send_checkpoint(struct grpc_call *call, uint64_t position)
{
	struct reader *reader = grpc_state(call);

	reader->checkpoint = position;
	grpc_send(call, kurrent_ReadResp_fields,
		  &(kurrent_ReadResp){.has_checkpoint = true,
				      .checkpoint = {.commit_position = position,
						     .prepare_position = position,
						     .has_timestamp = true,
						     .timestamp = now(call)}});
}

void reader_pass(struct grpc_call *call, uint64_t position)
{
	struct reader *reader = grpc_state(call);

	if (position > reader->head)
		reader->head = position;
	if (!reader_counts_versions(reader) && position >= reader->from)
		reader->from = position + 1;
	if (reader->checkpoint_interval > 0 && position > reader->checkpoint &&
	    position - reader->checkpoint >= reader->checkpoint_interval)
		send_checkpoint(call, position);
}

static void send_caught_up(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	bool is_all = reader->source.kind == KURRENT_SOURCE_ALL;
	uint64_t position = reader->from - 1;

	if (reader->is_caught_up)
		return;
	reader->is_caught_up = true;
	if (reader->checkpoint_interval > 0 && position > 0)
		send_checkpoint(call, position);
	grpc_send(call, kurrent_ReadResp_fields,
		  &(kurrent_ReadResp){.has_caught_up = true,
				      .caught_up = {.has_timestamp = true,
						    .timestamp = now(call),
						    .has_stream_revision =
							    !is_all && reader->last_revision >= 0,
						    .stream_revision = reader->last_revision,
						    .has_position = is_all,
						    .position = {position, position}}});
}

void reader_send_event(struct grpc_call *call, const struct kurrent_event *event)
{
	const struct reader *reader = grpc_state(call);
	struct buffer *out = grpc_send_begin(call);
	size_t begun = proto_begin(out, kurrent_ReadResp_event_tag);

	kurrent_put_event(out, kurrent_ReadEvent_event_tag, event, reader->style.string_ids);
	proto_put_varint(out, kurrent_ReadEvent_commit_position_tag, event->position);
	proto_end(out, begun);
	grpc_send_end(call);
}

/* ---- the limit on subscriptions ---- */

void reader_set_counted(struct grpc_call *call, bool is_counted)
{
	struct reader *reader = grpc_state(call);

	if (is_counted && !reader->is_counted)
		quota_add_subscription(grpc_session(call));
	else if (!is_counted && reader->is_counted)
		quota_remove_subscription(grpc_session(call));
	reader->is_counted = is_counted;
}

bool reader_admit(struct grpc_call *call)
{
	const struct reader *reader = grpc_state(call);
	char message[QUOTA_MESSAGE_BYTES];

	if (reader->is_confirmed)
		return true;
	if (!quota_allows_subscription(grpc_session(call), message)) {
		grpc_finish(call, GRPC_RESOURCE_EXHAUSTED, "%s", message);
		return false;
	}
	reader_set_counted(call, true);
	reader_confirm(call);
	return true;
}

/* ---- notifications ---- */

static void leave_live(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);

	reader->owes_caught_up = false;
	grpc_unsubscribe(call);
	reader_set_counted(call, true);
}

static void fetch_when_drained(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);

	if (grpc_is_congested(call))
		reader->is_caught_up = false;
	grpc_when_drained(call, reader_fetch);
}

static void pass_notified(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);

	reader_pass(call, reader->notified);
	/* A subscription that has caught up stays, because it is owed events that a count limit hides from a new one. */
	if (grpc_is_congested(call) || (reader->is_replaying && selection_is_due(reader))) {
		leave_live(call);
		fetch_when_drained(call);
	} else if (reader->owes_caught_up) {
		reader->owes_caught_up = false;
		send_caught_up(call);
	}
}

static void on_delivered(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	bool is_live = reader->queues_events;

	reader->queues_events = false;
	if (is_live)
		pass_notified(call);
	else
		fetch_when_drained(call);
}

static void take_events(struct grpc_call *call, struct span events, uint64_t position)
{
	struct reader *reader = grpc_state(call);

	reader->notified = position;
	if (reader_deliver(call, mp_elements(events), on_delivered))
		pass_notified(call);
	else
		reader->queues_events = true;
}

static bool is_reported(const struct reader *reader, struct span notice)
{
	MP_UNPACK(map, notice);

	return mp_equals(mp_get(map, "what"), "tombstoned") ||
	       (mp_equals(mp_get(map, "what"), "deleted") && reader_hears_deletions(reader));
}

/* Pages would omit the events that a count limit hides meanwhile, so a suspended reader stays live as long as it can. */
static void take_while_suspended(struct grpc_call *call, struct span name, struct span value,
				 uint64_t position)
{
	struct reader *reader = grpc_state(call);
	enum reader_queued queued = span_equal_string(name, "events")
					    ? reader_queue(reader, mp_elements(value))
					    : READER_FULL;

	if (queued == READER_QUEUED) {
		reader->notified = position;
	} else if (queued == READER_LOST && reader->is_caught_up) {
		reader_fail_as_lost(call);
	} else if (span_equal_string(name, "checkpoint") || span_equal_string(name, "caught_up")) {
		reader->notified = position;
		reader->owes_caught_up |= span_equal_string(name, "caught_up");
	} else if (span_equal_string(name, "fell_behind")) {
		reader->is_caught_up = reader->owes_caught_up = false;
	} else if (!span_equal_string(name, "life") || is_reported(reader, value)) {
		reader->queues_events = false;
		leave_live(call);
	}
}

static void take_life(struct grpc_call *call, struct span notice, uint64_t position)
{
	struct reader *reader = grpc_state(call);
	struct span stream = {0};
	MP_UNPACK(map, notice);

	if (!is_reported(reader, notice))
		return;
	if (!reader_hears_deletions(reader)) {
		reader_send_tombstone(call, position);
		kurrent_fail_stream_deleted(call, reader->source.name);
		return;
	}
	(void)mp_str(mp_get(map, "stream"), &stream);
	reader->notified = position;
	if (reader_send_deletion(call, stream, mp_equals(mp_get(map, "what"), "tombstoned"),
				 position))
		pass_notified(call);
}

static void after_selection(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);

	reader_pass(call, reader->notified);
	selection_close(&reader->selection);
	fetch_when_drained(call);
}

/* Takes the part of a notification that the selection covers, and continues with the source's own query. */
static void leave_selection(struct grpc_call *call, struct span events, uint64_t position)
{
	struct reader *reader = grpc_state(call);
	uint64_t last = reader->selection.last;
	struct span covered = span_of(events.data, 0);
	struct record record;

	leave_live(call);
	if (reader->queues_events) {
		reader->queues_events = false;
		return;
	}
	while (kurrent_next_record(&events, &record) && record.position <= last)
		covered.size += record.bytes.size;
	reader->notified = position < last ? position : last;
	if (reader_deliver(call, covered, after_selection))
		after_selection(call);
}

static void on_notified(struct grpc_call *call, struct span name, struct mp_reader *params,
			uint32_t count)
{
	struct reader *reader = grpc_state(call);
	struct span value = {0};
	uint64_t position = 0;

	if (count > 1)
		(void)mp_read_raw(params, &value);
	(void)mp_read_u64(params, &position);
	if (span_equal_string(name, "caught_up"))
		reader->is_replaying = false;
	if (reader->follows_selection && !span_equal_string(name, "dropped") &&
	    (position > reader->selection.last || !reader->is_replaying)) {
		leave_selection(call,
				span_equal_string(name, "events") ? mp_elements(value)
								  : (struct span){0},
				position);
	} else if (reader->queues_events) {
		take_while_suspended(call, name, value, position);
	} else if (span_equal_string(name, "events")) {
		take_events(call, value, position);
	} else if (span_equal_string(name, "life")) {
		take_life(call, value, position);
	} else if (span_equal_string(name, "dropped")) {
		kurrent_fail(call, value);
	} else if (span_equal_string(name, "fell_behind")) {
		reader->is_caught_up = false;
	} else if (grpc_is_congested(call)) {
		/* Checkpoints must not pile up either. */
		leave_live(call);
		fetch_when_drained(call);
	} else {
		reader_pass(call, position);
		if (span_equal_string(name, "caught_up"))
			send_caught_up(call);
	}
}

static void on_subscribed(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct reader *reader = grpc_state(call);
	MP_UNPACK(result, answer);

	(void)arg;
	if (failed) {
		kurrent_fail(call, answer);
		return;
	}
	if (reader_denies_narrowed(call, result))
		return;
	if (reader->from_end && mp_u64(mp_get(result, "after"), &reader->checkpoint))
		reader->from = reader->checkpoint + 1;
	reader->from_end = false;
	reader_confirm(call);
}

/* A stream is followed by a query, because only queries report tombstones. Queries cannot select metadata streams. */
void reader_go_live(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	enum kurrent_source_kind kind = reader->source.kind;
	struct buffer params = {0};

	if (kind == KURRENT_SOURCE_RESERVED) {
		reader_confirm(call);
		send_caught_up(call);
		return;
	}
	reader_begin_params(reader, &params, 4);
	mp_put_bool(&params, "need_leader", true);
	mp_put_bool(&params, "life",
		    kind == KURRENT_SOURCE_STREAM || reader_hears_deletions(reader));
	if (kind == KURRENT_SOURCE_METADATA) {
		mp_put_str(&params, "stream", reader->source.name);
		mp_put_i64(&params, "after", reader->last_revision + 1);
	} else {
		mp_write_string(&params, "query");
		selection_write_query(reader, &params);
		if (reader->from_end)
			mp_put_string(&params, "after", "end");
		else
			mp_put_u64(&params, "after",
				   kind == KURRENT_SOURCE_STREAM ? reader->head : reader->from - 1);
	}
	reader->is_replaying = true;
	reader->follows_selection = selection_applies(reader);
	reader_set_counted(call, false);
	grpc_subscribe(call, buffer_span(&params), on_subscribed, on_notified);
	buffer_close(&params);
}
