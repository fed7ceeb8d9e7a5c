#include "node/http/json_answer.h"

#include "base/base64.h"
#include "base/json/scan.h"
#include "base/json/write.h"
#include "base/text.h"
#include "base/uuid.h"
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

/* Writes enough digits for the number to be read back exactly. */
static void write_float(struct buffer *into, double value)
{
	char text[40] = "null";

	if (isfinite(value))
		snprintf(text, sizeof text, "%.17g", value);
	write_text(into, text);
}

static void write_base64(struct buffer *into, struct span bytes)
{
	write_text(into, "\"");
	base64_encode(into, bytes);
	write_text(into, "\"");
}

static void write_bytes(struct buffer *into, struct span bytes, bool is_str)
{
	char id[UUID_TEXT_BYTES];

	if (is_str && text_is_utf8(bytes)) {
		json_write_string(into, bytes);
	} else if (!is_str && bytes.size == UUID_BYTES) {
		uuid_format(bytes.data, id);
		write_text(into, "\"");
		buffer_append(into, id, sizeof id - 1);
		write_text(into, "\"");
	} else {
		write_base64(into, bytes);
	}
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

static void write_array(struct buffer *into, const msgpack_object *array, bool of_events)
{
	write_text(into, "[");
	for (uint32_t i = 0; i < mp_count(array); i++) {
		write_text(into, i > 0 ? "," : "");
		if (of_events && mp_is(mp_at(array, i), MSGPACK_OBJECT_ARRAY))
			json_answer_write_event(into, mp_at(array, i));
		else
			json_answer_write(into, mp_at(array, i));
	}
	write_text(into, "]");
}

/* Returns whether a member is always base64. Other values of 16 bytes are IDs. */
static bool is_opaque(struct span name)
{
	return span_equal_string(name, "piece") || span_equal_string(name, "scope") ||
	       span_equal_string(name, "anchors");
}

/* The value of a member, by its name where that means more than the value's own type. */
static void write_named(struct buffer *into, struct span name, const msgpack_object *value)
{
	bool is_array = mp_is(value, MSGPACK_OBJECT_ARRAY);
	struct span bytes;

	if (is_array && span_equal_string(name, "events"))
		write_array(into, value, true);
	else if (is_array && span_equal_string(name, "event"))
		json_answer_write_event(into, value);
	else if (is_opaque(name) && mp_bin(value, &bytes))
		write_base64(into, bytes);
	else
		json_answer_write(into, value);
}

static void write_map(struct buffer *into, const msgpack_object *map)
{
	bool comma = false;
	struct span name, bytes;

	write_text(into, "{");
	for (uint32_t i = 0; i < mp_pairs(map) && mp_bytes(&map->via.map.ptr[i].key, &name); i++) {
		const msgpack_object *value = &map->via.map.ptr[i].val;

		if ((span_equal_string(name, "data") || span_equal_string(name, "metadata") ||
		     span_equal_string(name, "replacement")) &&
		    mp_bin(value, &bytes)) {
			comma |= write_payload(into, name, bytes, comma);
			continue;
		}
		write_text(into, comma ? "," : "");
		json_write_string(into, name);
		write_text(into, ":");
		write_named(into, name, value);
		comma = true;
	}
	write_text(into, "}");
}

/* Writes nothing if the event's array ends before this member. */
static inline void write_member(struct buffer *into, const char *key, const msgpack_object *value)
{
	if (value == NULL)
		return;
	write_text(into, key);
	json_answer_write(into, value);
}

void json_answer_write_event(struct buffer *into, const msgpack_object *event)
{
	struct span bytes;

	write_text(into, "{\"position\":");
	json_answer_write(into, mp_at(event, 0));
	write_member(into, ",\"version\":", mp_at(event, 1));
	write_member(into, ",\"created\":", mp_at(event, 2));
	write_member(into, ",\"id\":", mp_at(event, 3));
	write_member(into, ",\"stream\":", mp_at(event, 4));
	write_member(into, ",\"type\":", mp_at(event, 5));
	if (mp_bytes(mp_at(event, 6), &bytes))
		write_payload(into, span_of_string("data"), bytes, true);
	if (mp_bytes(mp_at(event, 7), &bytes))
		write_payload(into, span_of_string("metadata"), bytes, true);
	write_member(into, ",\"tags\":", mp_at(event, 8));
	write_text(into, "}");
}

void json_answer_write(struct buffer *into, const msgpack_object *value)
{
	struct span bytes;

	if (mp_bytes(value, &bytes)) {
		write_bytes(into, bytes, value->type == MSGPACK_OBJECT_STR);
		return;
	}
	switch (value != NULL ? value->type : MSGPACK_OBJECT_NIL) {
	case MSGPACK_OBJECT_POSITIVE_INTEGER:
		json_write_u64(into, value->via.u64);
		break;
	case MSGPACK_OBJECT_NEGATIVE_INTEGER:
		write_text(into, "-");
		json_write_u64(into, -value->via.u64);
		break;
	case MSGPACK_OBJECT_FLOAT32:
	case MSGPACK_OBJECT_FLOAT64:
		write_float(into, value->via.f64);
		break;
	case MSGPACK_OBJECT_ARRAY:
		write_array(into, value, false);
		break;
	case MSGPACK_OBJECT_MAP:
		write_map(into, value);
		break;
	case MSGPACK_OBJECT_BOOLEAN:
		write_text(into, value->via.boolean ? "true" : "false");
		break;
	default:
		write_text(into, "null");
	}
}
