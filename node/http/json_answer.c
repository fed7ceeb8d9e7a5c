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

/* An event has three numbers, and snprintf would take a large share of the time for a page. */
static void write_digits(struct buffer *into, uint64_t value)
{
	char text[20];
	size_t first = sizeof text;

	do
		text[--first] = (char)('0' + value % 10);
	while ((value /= 10) > 0);
	buffer_append(into, text + first, sizeof text - first);
}

/* Writes enough digits for the number to be read back exactly. */
static void write_float(struct buffer *into, double value)
{
	char text[40] = "null";

	if (isfinite(value))
		snprintf(text, sizeof text, "%.17g", value);
	buffer_append_string(into, text);
}

static void write_base64(struct buffer *into, struct span bytes)
{
	buffer_append_string(into, "\"");
	base64_encode(into, bytes);
	buffer_append_string(into, "\"");
}

static void write_bytes(struct buffer *into, struct span bytes, bool is_str)
{
	char id[UUID_TEXT_BYTES];

	if (is_str && text_is_utf8(bytes)) {
		json_write_string(into, bytes);
	} else if (!is_str && bytes.size == UUID_BYTES) {
		uuid_format(bytes.data, id);
		json_write_string(into, span_of_string(id));
	} else {
		write_base64(into, bytes);
	}
}

/* ---- data ---- */

/* Ends of lines in JSON are white space between its parts: strings have them escaped. */
static void append_on_one_line(struct buffer *into, struct span json)
{
	size_t begin = into->size;

	buffer_append_span(into, json);
	for (size_t i = begin; i < into->size; i++)
		if (into->data[i] == '\n' || into->data[i] == '\r')
			into->data[i] = ' ';
}

/* The member with its name, and a comma before it where `comma` says so. False: there is nothing to say. */
static bool write_payload(struct buffer *into, struct span name, struct span bytes, bool comma)
{
	if (bytes.size == 0)
		return false;
	bool is_json = scan_is_json(bytes) && scan_depth(bytes) <= DATA_DEPTH_MAX;

	buffer_append_string(into, comma ? ",\"" : "\"");
	buffer_append_span(into, name);
	buffer_append_string(into, is_json ? "\":" : "_base64\":");
	if (is_json)
		append_on_one_line(into, bytes);
	else
		write_base64(into, bytes);
	return true;
}

/* ---- arrays and maps ---- */

static void write_array(struct buffer *into, const msgpack_object *array, bool of_events)
{
	buffer_append_string(into, "[");
	for (uint32_t i = 0; i < mp_count(array); i++) {
		buffer_append_string(into, i > 0 ? "," : "");
		if (of_events && mp_is(mp_at(array, i), MSGPACK_OBJECT_ARRAY))
			json_answer_write_event(into, mp_at(array, i));
		else
			json_answer_write(into, mp_at(array, i));
	}
	buffer_append_string(into, "]");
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

	buffer_append_string(into, "{");
	for (uint32_t i = 0; i < mp_pairs(map) && mp_bytes(&map->via.map.ptr[i].key, &name); i++) {
		const msgpack_object *value = &map->via.map.ptr[i].val;

		if ((span_equal_string(name, "data") || span_equal_string(name, "metadata") ||
		     span_equal_string(name, "replacement")) &&
		    mp_bin(value, &bytes)) {
			comma |= write_payload(into, name, bytes, comma);
			continue;
		}
		buffer_append_string(into, comma ? "," : "");
		json_write_string(into, name);
		buffer_append_string(into, ":");
		write_named(into, name, value);
		comma = true;
	}
	buffer_append_string(into, "}");
}

void json_answer_write_event(struct buffer *into, const msgpack_object *event)
{
	static const char *const names[] = {"position", "version", "created",  "id",  "stream",
					    "type",     "data",    "metadata", "tags"};
	struct span bytes;

	buffer_append_string(into, "{");
	for (uint32_t i = 0; i < mp_count(event) && i < sizeof names / sizeof names[0]; i++) {
		if (strchr("dm", names[i][0]) != NULL && mp_bytes(mp_at(event, i), &bytes)) {
			write_payload(into, span_of_string(names[i]), bytes, true);
			continue;
		}
		buffer_append_string(into, i > 0 ? ",\"" : "\"");
		buffer_append_string(into, names[i]);
		buffer_append_string(into, "\":");
		json_answer_write(into, mp_at(event, i));
	}
	buffer_append_string(into, "}");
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
		write_digits(into, value->via.u64);
		break;
	case MSGPACK_OBJECT_NEGATIVE_INTEGER:
		buffer_append_string(into, "-");
		write_digits(into, -value->via.u64);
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
		buffer_append_string(into, value->via.boolean ? "true" : "false");
		break;
	default:
		buffer_append_string(into, "null");
	}
}
