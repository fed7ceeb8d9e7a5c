#include "node/http/json_answer.h"

#include "base/base64.h"
#include "base/json/plain.h"
#include "base/json/scan.h"
#include "base/json/write.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "storage/format/record.h"
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

/* Readers of JSON refuse what is nested more deeply, some from 64 levels on: one event must not hide a whole page. */
#define DATA_DEPTH_MAX 48u

/* ---- scalars ---- */

/* Unlike with buffer_append_string(), the length of a literal is a constant. */
static inline void write_text(struct buffer *into, const char *text)
{
	buffer_append(into, text, strlen(text));
}

/* Writes a number that is negative or not an integer, with enough digits to be read back exactly. Other types give null. */
static void write_rare_scalar(struct buffer *into, struct mp_reader *reader)
{
	char text[40] = "null";
	struct span raw = {0};

	if (!mp_read_raw(reader, &raw))
		reader->at = reader->end;
	MP_UNPACK(value, raw);

	if (mp_is(value, MSGPACK_OBJECT_NEGATIVE_INTEGER))
		snprintf(text, sizeof text, "%" PRId64, value->via.i64);
	else if ((mp_is(value, MSGPACK_OBJECT_FLOAT32) || mp_is(value, MSGPACK_OBJECT_FLOAT64)) &&
		 isfinite(value->via.f64))
		snprintf(text, sizeof text, "%.17g", value->via.f64);
	write_text(into, text);
}

static void write_base64(struct buffer *into, struct span bytes)
{
	write_text(into, "\"");
	base64_encode(into, bytes);
	write_text(into, "\"");
}

static void write_quoted(struct buffer *into, struct span plain)
{
	uint8_t *at = buffer_reserve(into, plain.size + 2);

	at[0] = at[plain.size + 1] = '"';
	memcpy(at + 1, plain.data, plain.size);
	into->size += plain.size + 2;
}

static void write_str(struct buffer *into, struct span text)
{
	if (json_skip_plain(text.data, text.data + text.size) == text.data + text.size)
		write_quoted(into, text);
	else if (text_is_utf8(text))
		json_write_string(into, text);
	else
		write_base64(into, text);
}

static void write_bin(struct buffer *into, struct span bytes)
{
	char id[UUID_TEXT_BYTES];

	if (bytes.size != UUID_BYTES) {
		write_base64(into, bytes);
		return;
	}
	uuid_format(bytes.data, id);
	write_quoted(into, span_of(id, sizeof id - 1));
}

/* ---- data ---- */

/* A line break in JSON is always whitespace, because strings escape it. */
static void append_on_one_line(struct buffer *into, struct span json)
{
	size_t begin = into->size;

	buffer_append_span(into, json);
	if (memchr(json.data, '\n', json.size) == NULL &&
	    memchr(json.data, '\r', json.size) == NULL)
		return;
	for (size_t i = begin; i < into->size; i++)
		if (into->data[i] == '\n' || into->data[i] == '\r')
			into->data[i] = ' ';
}

/* The member with its name, and a comma before it where `comma` says so. False: there is nothing to say. */
static bool write_payload(struct buffer *into, struct span name, struct span bytes, bool comma)
{
	if (bytes.size == 0)
		return false;
	bool is_json = scan_is_shallow_json(bytes, DATA_DEPTH_MAX);

	write_text(into, comma ? ",\"" : "\"");
	buffer_append_span(into, name);
	write_text(into, is_json ? "\":" : "_base64\":");
	if (is_json)
		append_on_one_line(into, bytes);
	else
		write_base64(into, bytes);
	return true;
}

/* ---- arrays and maps ---- */

static void write_array(struct buffer *into, struct mp_reader *reader, uint32_t count,
			void (*write)(struct buffer *into, struct mp_reader *reader))
{
	write_text(into, "[");
	for (uint32_t i = 0; i < count; i++) {
		if (i > 0)
			write_text(into, ",");
		write(into, reader);
	}
	write_text(into, "]");
}

/* Returns whether a member is always base64. Other values of 16 bytes are IDs. */
static bool is_opaque(struct span name)
{
	return span_equal_string(name, "piece") || span_equal_string(name, "scope") ||
	       span_equal_string(name, "anchors");
}

/* Writes the value of a member, whose name can say more than the value's own type. */
static void write_named(struct buffer *into, struct span name, struct mp_reader *reader)
{
	struct span bytes;
	uint32_t count;

	if (span_equal_string(name, "events") && mp_read_array(reader, &count))
		write_array(into, reader, count, json_answer_write_event);
	else if (span_equal_string(name, "event"))
		json_answer_write_event(into, reader);
	else if (is_opaque(name) && mp_read_bin(reader, &bytes))
		write_base64(into, bytes);
	else
		json_answer_write_next(into, reader);
}

static void write_map(struct buffer *into, struct mp_reader *reader, uint32_t pairs)
{
	bool comma = false;
	struct span name, bytes;

	write_text(into, "{");
	for (uint32_t i = 0; i < pairs && mp_read_bytes(reader, &name); i++) {
		if ((span_equal_string(name, "data") || span_equal_string(name, "metadata") ||
		     span_equal_string(name, "replacement")) &&
		    mp_read_bin(reader, &bytes)) {
			comma |= write_payload(into, name, bytes, comma);
			continue;
		}
		write_text(into, comma ? "," : "");
		json_write_string(into, name);
		write_text(into, ":");
		write_named(into, name, reader);
		comma = true;
	}
	write_text(into, "}");
}

static void write_record(struct buffer *into, const struct record *event)
{
	write_text(into, "{\"position\":");
	json_write_u64(into, event->position);
	write_text(into, ",\"version\":");
	json_write_u64(into, event->version);
	write_text(into, event->created < 0 ? ",\"created\":-" : ",\"created\":");
	json_write_u64(into,
		       event->created < 0 ? -(uint64_t)event->created : (uint64_t)event->created);
	write_text(into, ",\"id\":");
	write_bin(into, span_of(event->id, UUID_BYTES));
	write_text(into, ",\"stream\":");
	write_str(into, event->stream);
	write_text(into, ",\"type\":");
	write_str(into, event->type);
	write_payload(into, span_of_string("data"), event->data, true);
	write_payload(into, span_of_string("metadata"), event->metadata, true);
	write_text(into, ",\"tags\":[");
	for (uint32_t i = 0; i < event->tag_count; i++) {
		if (i > 0)
			write_text(into, ",");
		write_str(into, event->tags[i]);
	}
	write_text(into, "]}");
}

void json_answer_write_event(struct buffer *into, struct mp_reader *reader)
{
	struct record event;

	if (record_parse(span_of(reader->at, (size_t)(reader->end - reader->at)), &event) != 0) {
		json_answer_write_next(into, reader);
		return;
	}
	reader->at += event.bytes.size;
	write_record(into, &event);
}

void json_answer_write_next(struct buffer *into, struct mp_reader *reader)
{
	struct span bytes;
	uint64_t number;
	uint32_t count;
	bool is_true;

	if (mp_read_str(reader, &bytes))
		write_str(into, bytes);
	else if (mp_read_bin(reader, &bytes))
		write_bin(into, bytes);
	else if (mp_read_array(reader, &count))
		write_array(into, reader, count, json_answer_write_next);
	else if (mp_read_map(reader, &count))
		write_map(into, reader, count);
	else if (mp_read_bool(reader, &is_true))
		write_text(into, is_true ? "true" : "false");
	else if (mp_read_u64(reader, &number))
		json_write_u64(into, number);
	else
		write_rare_scalar(into, reader);
}

void json_answer_write(struct buffer *into, struct span value)
{
	struct mp_reader reader = mp_reader_of(value);

	json_answer_write_next(into, &reader);
}
