#include "node/http/event_stream.h"

#include "base/json/write.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "node/http/json_answer.h"
#include <inttypes.h>
#include <stdio.h>

static void write_id(struct buffer *into, uint64_t id)
{
	buffer_append_string(into, "id: ");
	json_write_u64(into, id);
	buffer_append_string(into, "\n");
}

/* `params` is [subscription, [event…], position, [erased position…]?]. An event starts with its position and version. */
static void write_events(struct buffer *into, const msgpack_object *params, bool by_stream)
{
	const msgpack_object *events = mp_at(params, 1), *erased = mp_at(params, 3);

	for (uint32_t i = 0, next_erased = 0; i < mp_count(events); i++) {
		const msgpack_object *event = mp_at(events, i);
		uint64_t position = 0, version = 0, marked;

		if (mp_u64(mp_at(event, 0), &position) && mp_u64(mp_at(event, 1), &version))
			write_id(into, by_stream ? version : position);
		buffer_append_string(into, "data: ");
		json_answer_write_event(into, event);
		if (mp_u64(mp_at(erased, next_erased), &marked) && marked == position) {
			next_erased++;
			into->size--; /* the closing brace */
			buffer_append_string(into, ",\"erased\":true}");
		}
		buffer_append_string(into, "\n\n");
	}
}

/* [subscription, position], or [subscription, a map, position]: an error, or what was done to a stream. */
static void write_state(struct buffer *into, struct span method, const msgpack_object *params,
			bool by_stream)
{
	uint64_t position = 0;
	char text[64];
	bool has_map = mp_is(mp_at(params, 1), MSGPACK_OBJECT_MAP);

	(void)mp_u64(mp_at(params, has_map ? 2 : 1), &position);
	buffer_append_string(into, "event: ");
	buffer_append_span(into, method);
	buffer_append_string(into, "\n");
	if (!by_stream)
		write_id(into, position);
	snprintf(text, sizeof text, "data: {\"position\":%" PRIu64, position);
	buffer_append_string(into, text);
	if (has_map) {
		buffer_append_string(into, span_equal_string(method, "life") ? ",\"life\":"
									     : ",\"error\":");
		json_answer_write(into, mp_at(params, 1));
	}
	buffer_append_string(into, "}\n\n");
}

bool event_stream_is_accepted(struct span accept)
{
	return text_is_in(span_of_string(EVENT_STREAM_TYPE), accept);
}

void event_stream_begin(struct buffer *into, struct span id)
{
	buffer_append_string(into, "retry: 1000\n");
	if (id.size > 0) {
		buffer_append_string(into, "id: ");
		buffer_append_span(into, id);
		buffer_append_string(into, "\n");
	}
	buffer_append_string(into, "\n");
}

void event_stream_write_failure(struct buffer *into, struct span error)
{
	buffer_append_string(into, "event: dropped\ndata: {\"error\":");
	buffer_append_span(into, text_trim(error));
	buffer_append_string(into, "}\n\n");
}

bool event_stream_write(struct buffer *into, struct span method, struct span params, bool by_stream)
{
	MP_UNPACK(list, params);

	if (list == NULL) /* ending the stream is better than leaving a gap in it */
		return false;
	if (span_equal_string(method, "events"))
		write_events(into, list, by_stream);
	else
		write_state(into, method, list, by_stream);
	return !span_equal_string(method, "dropped");
}
