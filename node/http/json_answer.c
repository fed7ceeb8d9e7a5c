#include "node/http/json_answer.h"

#include "base/assert.h"
#include "base/base64.h"
#include "base/bytes.h"
#include "base/json/scan.h"
#include "base/json/write.h"
#include "base/text.h"
#include "base/uuid.h"
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

/* Readers of JSON refuse what is nested more deeply, some from 64 levels on: one event must not hide a whole page. */
#define DATA_DEPTH_MAX 48u

static void append(struct buffer *into, const char *text)
{
	buffer_append_span(into, span_of_string(text));
}

/* ---- scalars ---- */

static void write_integer(struct buffer *into, struct mp_reader *reader)
{
	char text[32] = "null";
	uint64_t large;
	int64_t value;

	if (mp_read_u64(reader, &large))
		snprintf(text, sizeof text, "%" PRIu64, large);
	else if (mp_read_i64(reader, &value))
		snprintf(text, sizeof text, "%" PRId64, value);
	append(into, text);
}

/* Nodes answer no fractions today; one that comes is written so that it is read as the same number. */
static void write_float(struct buffer *into, struct mp_reader *reader)
{
	struct span raw = {0};
	char text[40] = "null";
	double value = NAN;
	float narrow;

	if (mp_read_raw(reader, &raw) && raw.size == 9) {
		uint64_t bits = bytes_be64(raw.data + 1);

		memcpy(&value, &bits, sizeof value);
	} else if (raw.size == 5) {
		uint32_t bits = bytes_be32(raw.data + 1);

		memcpy(&narrow, &bits, sizeof narrow);
		value = (double)narrow;
	}
	if (isfinite(value))
		snprintf(text, sizeof text, "%.17g", value);
	append(into, text);
}

static void write_base64(struct buffer *into, struct span bytes)
{
	append(into, "\"");
	base64_encode(into, bytes);
	append(into, "\"");
}

static void write_bytes(struct buffer *into, struct mp_reader *reader)
{
	char id[UUID_TEXT_BYTES];
	struct span bytes = {0};

	if (mp_read_str(reader, &bytes) && text_is_utf8(bytes)) {
		json_write_string(into, bytes);
	} else if (bytes.data == NULL && mp_read_bin(reader, &bytes) && bytes.size == UUID_BYTES) {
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

	append(into, comma ? ",\"" : "\"");
	buffer_append_span(into, name);
	append(into, is_json ? "\":" : "_base64\":");
	if (is_json)
		append_on_one_line(into, bytes);
	else
		write_base64(into, bytes);
	return true;
}

/* ---- arrays and maps ---- */

static void write_array(struct buffer *into, struct mp_reader *reader, bool of_events)
{
	uint32_t count = 0;

	(void)mp_read_array(reader, &count);
	append(into, "[");
	for (uint32_t i = 0; i < count; i++) {
		append(into, i > 0 ? "," : "");
		if (of_events && mp_read_type(reader) == MP_TYPE_ARRAY)
			json_answer_write_event(into, reader);
		else
			json_answer_write(into, reader);
	}
	append(into, "]");
}

/* Returns whether a member is always base64. Other values of 16 bytes are IDs. */
static bool is_opaque(struct span name)
{
	return span_equal_string(name, "piece") || span_equal_string(name, "scope") ||
	       span_equal_string(name, "anchors");
}

/* The value of a member, by its name where that means more than the value's own type. */
static void write_named(struct buffer *into, struct span name, struct mp_reader *reader)
{
	bool is_array = mp_read_type(reader) == MP_TYPE_ARRAY;
	struct span bytes;

	if (is_array && span_equal_string(name, "events"))
		write_array(into, reader, true);
	else if (is_array && span_equal_string(name, "event"))
		json_answer_write_event(into, reader);
	else if (is_opaque(name) && mp_read_bin(reader, &bytes))
		write_base64(into, bytes);
	else
		json_answer_write(into, reader);
}

static void write_map(struct buffer *into, struct mp_reader *reader)
{
	uint32_t pairs = 0;
	bool comma = false;
	struct span bytes;

	(void)mp_read_map(reader, &pairs);
	append(into, "{");
	while (pairs-- > 0) {
		struct span name = {0};

		if (!mp_read_bytes(reader, &name))
			break; /* answers have no other keys */
		if ((span_equal_string(name, "data") || span_equal_string(name, "replacement")) &&
		    mp_read_bin(reader, &bytes)) {
			comma |= write_payload(into, name, bytes, comma);
			continue;
		}
		append(into, comma ? "," : "");
		json_write_string(into, name);
		append(into, ":");
		write_named(into, name, reader);
		comma = true;
	}
	append(into, "}");
}

void json_answer_write_event(struct buffer *into, struct mp_reader *reader)
{
	static const char *const names[] = {"position", "version", "created",  "id",  "stream",
					    "type",     "data",    "metadata", "tags"};
	enum { NAMES = sizeof names / sizeof names[0] };
	uint32_t count = 0;
	struct span bytes;

	(void)mp_read_array(reader, &count);
	append(into, "{");
	for (uint32_t i = 0; i < count; i++) {
		if (i >= NAMES) { /* a later version tells more */
			(void)mp_read_skip(reader);
		} else if (strchr("dm", names[i][0]) != NULL && mp_read_bytes(reader, &bytes)) {
			write_payload(into, span_of_string(names[i]), bytes, true);
		} else {
			append(into, i > 0 ? ",\"" : "\"");
			append(into, names[i]);
			append(into, "\":");
			json_answer_write(into, reader);
		}
	}
	append(into, "}");
}

void json_answer_write(struct buffer *into, struct mp_reader *reader)
{
	bool value = false;

	switch (mp_read_type(reader)) {
	case MP_TYPE_INT:
		write_integer(into, reader);
		break;
	case MP_TYPE_FLOAT:
		write_float(into, reader);
		break;
	case MP_TYPE_STR:
	case MP_TYPE_BIN:
		write_bytes(into, reader);
		break;
	case MP_TYPE_ARRAY:
		write_array(into, reader, false);
		break;
	case MP_TYPE_MAP:
		write_map(into, reader);
		break;
	case MP_TYPE_BOOL:
		(void)mp_read_bool(reader, &value);
		append(into, value ? "true" : "false");
		break;
	default:
		(void)mp_read_skip(reader);
		append(into, "null");
	}
}
