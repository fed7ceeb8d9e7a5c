#include "node/http/event_stream.h"

#include "base/mp.h"
#include "base/text.h"
#include "node/http/json_answer.h"
#include <inttypes.h>
#include <stdio.h>

static void append(struct buffer *into, const char *text)
{
	buffer_append_span(into, span_of_string(text));
}

static void write_id(struct buffer *into, uint64_t id)
{
	char text[40];

	snprintf(text, sizeof text, "id: %" PRIu64 "\n", id);
	append(into, text);
}

/* An event is an array that starts with its position and version. `erased` is at the next erased position, if any. */
static void write_event(struct buffer *into, struct mp_reader *reader, struct mp_reader *erased,
			bool by_stream)
{
	struct mp_reader ahead = *reader;
	uint64_t position = 0, version = 0, marked;
	uint32_t elements;

	if (mp_read_array(&ahead, &elements) && mp_read_u64(&ahead, &position) &&
	    mp_read_u64(&ahead, &version))
		write_id(into, by_stream ? version : position);
	append(into, "data: ");
	json_answer_write_event(into, reader);
	ahead = *erased;
	if (mp_read_u64(&ahead, &marked) && marked == position) {
		*erased = ahead;
		into->size--; /* the closing brace */
		append(into, ",\"erased\":true}");
	}
	append(into, "\n\n");
}

/* Writes the rest of [subscription, [event…], position, [erased position…]?]. */
static void write_events(struct buffer *into, struct mp_reader *reader, bool has_marks,
			 bool by_stream)
{
	struct mp_reader erased = *reader;
	uint32_t count = 0;

	if (!has_marks || !mp_read_skip(&erased) || !mp_read_skip(&erased) ||
	    !mp_read_array(&erased, &count))
		erased.at = erased.end;
	(void)mp_read_array(reader, &count);
	while (count-- > 0)
		write_event(into, reader, &erased, by_stream);
}

/* [subscription, position], or [subscription, a map, position]: an error, or what was done to a stream. */
static void write_state(struct buffer *into, struct span method, struct mp_reader *reader,
			bool by_stream)
{
	struct mp_reader error = *reader;
	uint64_t position = 0;
	char text[64];
	bool failed = mp_read_type(reader) == MP_TYPE_MAP && mp_read_skip(reader);

	(void)mp_read_u64(reader, &position);
	append(into, "event: ");
	buffer_append_span(into, method);
	append(into, "\n");
	if (!by_stream)
		write_id(into, position);
	snprintf(text, sizeof text, "data: {\"position\":%" PRIu64, position);
	append(into, text);
	if (failed) {
		append(into, span_equal_string(method, "life") ? ",\"life\":" : ",\"error\":");
		json_answer_write(into, &error);
	}
	append(into, "}\n\n");
}

bool event_stream_is_accepted(struct span accept)
{
	return text_is_in(span_of_string(EVENT_STREAM_TYPE), accept);
}

void event_stream_begin(struct buffer *into, struct span id)
{
	append(into, "retry: 1000\n");
	if (id.size > 0) {
		append(into, "id: ");
		buffer_append_span(into, id);
		append(into, "\n");
	}
	append(into, "\n");
}

void event_stream_write_failure(struct buffer *into, struct span error)
{
	append(into, "event: dropped\ndata: {\"error\":");
	buffer_append_span(into, text_trim(error));
	append(into, "}\n\n");
}

bool event_stream_write(struct buffer *into, struct span method, struct span params, bool by_stream)
{
	struct mp_reader reader = mp_reader_of(params);
	uint64_t subscription;
	uint32_t elements;

	if (!mp_read_array(&reader, &elements) || !mp_read_u64(&reader, &subscription))
		return true;
	if (span_equal_string(method, "events"))
		write_events(into, &reader, elements > 3, by_stream);
	else
		write_state(into, method, &reader, by_stream);
	return !span_equal_string(method, "dropped");
}
