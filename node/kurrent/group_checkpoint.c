/*
 * The checkpoint of a persistent subscription is its last event up to which everything is done or parked. annal stores none, and
 * finds it with group_get and a backward read. The stream $persistentsubscription-STREAM::GROUP-checkpoint presents it as an event.
 */
#include "node/kurrent/group.h"
#include "node/kurrent/reader.h"

#include "node/core/core.h"

#include <inttypes.h>
#include <stdio.h>

#define STREAM_PREFIX "$persistentsubscription-"
#define STREAM_SUFFIX "-checkpoint"
#define POLL_MS       1000u

/* ---- finding the checkpoint ---- */

void kurrent_group_format_place(const struct kurrent_group *group, int64_t place,
				char text[KURRENT_PLACE_BYTES])
{
	if (kurrent_group_is_of_all(group))
		snprintf(text, KURRENT_PLACE_BYTES, "C:%" PRId64 "/P:%" PRId64, place, place);
	else
		snprintf(text, KURRENT_PLACE_BYTES, "%" PRId64, place);
}

static bool is_true(const msgpack_object *map, const char *key)
{
	bool value = false;

	return mp_bool(mp_get(map, key), &value) && value;
}

/* Unlike `floor`, KurrentDB's checkpoint passes parked events. */
uint64_t kurrent_group_done(const msgpack_object *map, uint64_t head)
{
	const msgpack_object *details = mp_get(map, "details");
	uint64_t position = 0;

	if (mp_u64(mp_get(mp_get(details, "oldest"), "position"), &position))
		return position - 1;
	(void)mp_u64(mp_get(map, "floor"), &position);
	if (is_true(map, "halted") || is_true(details, "scanning") || is_true(details, "full"))
		return position;
	return position > head ? position : head;
}

/* A read cannot end at position 0, so `ping` stands in for it as a response without events. */
void kurrent_group_read_last(struct grpc_call *call, const struct kurrent_group *group,
			     uint64_t position, grpc_answered *answered)
{
	struct buffer params = {0};

	if (position == 0) {
		grpc_invoke(call, "ping", MP_EMPTY_MAP, answered, NULL);
		return;
	}
	mp_write_map(&params, 3 + (position != UINT64_MAX));
	mp_write_string(&params, "query");
	buffer_append_span(&params, buffer_span(&group->query));
	mp_put_string(&params, "direction", "backward");
	mp_put_u64(&params, "limit", 1);
	if (position != UINT64_MAX)
		mp_put_u64(&params, "from", position);
	grpc_invoke(call, "read_all", buffer_span(&params), answered, NULL);
	buffer_close(&params);
}

int64_t kurrent_group_place_of(const struct kurrent_group *group, struct span answer,
			       bool is_checkpoint)
{
	MP_UNPACK(map, answer);
	const msgpack_object *event = mp_at(mp_get(map, "events"), 0);
	uint64_t position, version;

	if (!mp_u64(mp_at(event, 0), &position) || !mp_u64(mp_at(event, 1), &version) ||
	    (is_checkpoint && (position <= group->after || version <= group->first_revision)))
		return -1;
	return (int64_t)(group->stream.data[0] == '$' ? position : version - 1);
}

/* ---- the checkpoint stream: its only event has the checkpoint as its revision ---- */

static void poll_group(struct grpc_call *call);

static void send_checkpoint(struct grpc_call *call, int64_t place)
{
	struct reader *reader = grpc_state(call);
	char text[KURRENT_PLACE_BYTES], data[KURRENT_PLACE_BYTES + 2];
	struct kurrent_event event = {.stream = reader->source.name,
				      .type = span_of_string("$SubscriptionCheckpoint"),
				      .revision = (uint64_t)place,
				      .position = reader->head,
				      .created_ns = cluster_clock_ns(&grpc_node(call)->clock),
				      .is_json = true};

	kurrent_group_format_place(&reader->group, place, text);
	snprintf(data, sizeof data, "\"%s\"", text);
	event.data = span_of_string(data);
	uuid5_of_name(reader->source.link_mask, event.data, event.id);
	struct buffer *out = grpc_send_begin(call);
	size_t begun = proto_begin(out, kurrent_ReadResp_event_tag);

	kurrent_put_event(out, kurrent_ReadEvent_event_tag, &event, reader->style.string_ids);
	proto_put_varint(out, kurrent_ReadEvent_commit_position_tag, event.position);
	proto_end(out, begun);
	grpc_send_end(call);
}

static void poll_when_drained(struct grpc_call *call)
{
	grpc_when_drained(call, poll_group);
}

/* A reader's `from` is 1 both for the start and for revision 1, so revision 0 counts as 1. */
static bool is_in_range(const struct reader *reader, int64_t place)
{
	uint64_t revision = place > 0 ? (uint64_t)place : 1;

	if (reader->backward)
		return reader->from == 0 || revision <= reader->from;
	return revision >= reader->from;
}

/* `place` is -1 if there is no checkpoint. */
static void present(struct grpc_call *call, int64_t place)
{
	struct reader *reader = grpc_state(call);
	bool is_first = reader->subscribes && !reader->is_confirmed;

	if (is_first && !reader_admit(call))
		return;
	if (place > reader->last_revision && reader->remaining > 0 && is_in_range(reader, place) &&
	    !(is_first && reader->from_end))
		send_checkpoint(call, place);
	if (place > reader->last_revision)
		reader->last_revision = place;
	if (is_first)
		reader_go_live(
			call); /* for a reserved name, this only reports that it has caught up */
	if (reader->subscribes)
		grpc_after(call, POLL_MS, poll_when_drained);
	else if (place < 0)
		reader_send_not_found(call);
	else
		reader_finish(call);
}

static void on_read(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	const struct reader *reader = grpc_state(call);

	(void)arg;
	if (failed)
		kurrent_fail(call, answer);
	else
		present(call, kurrent_group_place_of(&reader->group, answer, true));
}

static void on_group(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct reader *reader = grpc_state(call);
	MP_UNPACK(map, answer);

	(void)arg;
	if (failed && kurrent_error_code(answer, NULL) != STATUS_NOT_FOUND)
		kurrent_fail(call, answer);
	else if (failed || !kurrent_group_decode(&reader->group, map))
		present(call, -1);
	else
		kurrent_group_read_last(call, &reader->group, kurrent_group_done(map, reader->head),
					on_read);
}

static void poll_group(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	struct span name = reader->source.name;

	kurrent_group_close(&reader->group);
	buffer_append_string(&reader->group.name, KURRENT_GROUP_PREFIX);
	buffer_append(&reader->group.name, name.data + strlen(STREAM_PREFIX),
		      name.size - strlen(STREAM_PREFIX STREAM_SUFFIX));
	reader->head = store_head(grpc_node(call)->store);
	kurrent_group_get(call, &reader->group, 0, 1, on_group);
}

bool reader_open_checkpoint(struct grpc_call *call)
{
	const struct reader *reader = grpc_state(call);
	struct span name = reader->source.name, suffix = span_of_string(STREAM_SUFFIX);

	if (name.size <= strlen(STREAM_PREFIX STREAM_SUFFIX) ||
	    !span_extends(name, STREAM_PREFIX) ||
	    !span_equal(span_of(name.data + name.size - suffix.size, suffix.size), suffix))
		return false;
	poll_group(call);
	return true;
}
