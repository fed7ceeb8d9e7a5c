#include "node/http/event_stream.h"

#include "base/json/write.h"
#include "base/text.h"
#include "node/http/json_answer.h"
#include "storage/format/record.h"

static void write_id(struct buffer *into, uint64_t id)
{
	buffer_append_string(into, "id: ");
	json_write_u64(into, id);
	buffer_append_string(into, "\n");
}

/* Returns a reader at the erased positions, which follow the events and one position. */
static struct mp_reader find_erased(struct mp_reader reader)
{
	uint32_t count;

	return mp_read_skip(&reader) && mp_read_skip(&reader) && mp_read_array(&reader, &count)
		       ? reader
		       : (struct mp_reader){0};
}

/* Reads the rest of [subscription, [event…], position, [erased position…]?]. */
static void write_events(struct buffer *into, struct mp_reader *reader, uint32_t elements,
			 bool by_stream)
{
	struct mp_reader erased = elements > 3 ? find_erased(*reader) : (struct mp_reader){0};
	uint64_t next_erased = 0;
	uint32_t count = 0;

	(void)mp_read_u64(&erased, &next_erased);
	(void)mp_read_array(reader, &count);
	for (uint32_t i = 0; i < count; i++) {
		const uint64_t position = record_position(reader->at);

		write_id(into, by_stream ? record_version(reader->at) : position);
		buffer_append_string(into, "data: ");
		json_answer_write_event(into, reader);
		if (position == next_erased) {
			(void)mp_read_u64(&erased, &next_erased);
			into->size--; /* the closing brace */
			buffer_append_string(into, ",\"erased\":true}");
		}
		buffer_append_string(into, "\n\n");
	}
}

/* Reads the rest of [subscription, position], or of [subscription, map, position]. The map is an error or a lifecycle change. */
static void write_state(struct buffer *into, struct span method, struct mp_reader *reader,
			bool by_stream)
{
	uint64_t position = 0;
	struct span map = {0};

	if (mp_read_type(reader) == MP_TYPE_MAP)
		(void)mp_read_raw(reader, &map);
	(void)mp_read_u64(reader, &position);
	buffer_append_string(into, "event: ");
	buffer_append_span(into, method);
	buffer_append_string(into, "\n");
	if (!by_stream)
		write_id(into, position);
	buffer_append_string(into, "data: {\"position\":");
	json_write_u64(into, position);
	if (map.size > 0) {
		buffer_append_string(into, span_equal_string(method, "life") ? ",\"life\":"
									     : ",\"error\":");
		json_answer_write(into, map);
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
	struct mp_reader reader = mp_reader_of(params);
	uint32_t elements = 0;

	(void)mp_read_array(&reader, &elements);
	(void)mp_read_skip(&reader); /* the subscription */
	if (span_equal_string(method, "events"))
		write_events(into, &reader, elements, by_stream);
	else
		write_state(into, method, &reader, by_stream);
	return !span_equal_string(method, "dropped");
}
