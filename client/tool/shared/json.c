/* Bytes as JSON and back. */
#include "client/tool/shared/json.h"

#include "base/base64.h"
#include "base/bytes.h"
#include "base/json/scan.h"
#include "base/mp.h"
#include "base/text.h"
#include "client/tool/shared/cell.h"
#include <inttypes.h>
#include <math.h>

bool tool_is_json(struct annal_bytes payload)
{
	return scan_is_json(span_of(payload.data, payload.size));
}

/* Newlines in JSON are white space between its parts: strings have them escaped. */
static void append_on_one_line(struct buffer *into, struct span json)
{
	size_t begin = into->size;

	tool_json_visible(into, json);
	for (size_t i = begin; i < into->size; i++)
		if (into->data[i] == '\n' || into->data[i] == '\r')
			into->data[i] = ' ';
}

/*
 * Finds the next white space that would be lost if the JSON stood in a line: at its ends, or with
 * the end of a line in it.
 */
static const uint8_t *find_lost(const uint8_t *at, struct span json, const uint8_t **behind)
{
	const uint8_t *begin = json.data, *end = begin + json.size;
	struct scan_problem problem;
	struct span inner;

	while (at < end) {
		*behind = scan_space(at, end);
		size_t size = (size_t)(*behind - at);

		if (size > 0 && (at == begin || *behind == end || memchr(at, '\n', size) != NULL ||
				 memchr(at, '\r', size) != NULL))
			return at;
		at = *behind;
		if (at < end)
			at = *at == '"' ? scan_string(at, end, &inner, &problem) : at + 1;
	}
	return NULL;
}

/*
 * Appends the JSON without white space that would be lost. `space` gets what was left out as
 * [offset, text, ...] (line.h); it stays empty if nothing was.
 */
static void append_for_a_line(struct buffer *into, struct span json, struct buffer *space)
{
	const uint8_t *from = json.data, *behind, *lost;
	size_t taken = 0;
	char offset[32];

	while ((lost = find_lost(from, json, &behind)) != NULL) {
		buffer_append(into, from, (size_t)(lost - from));
		taken += (size_t)(lost - from);
		int size = snprintf(offset, sizeof offset, "%s%zu,", space->size > 0 ? "," : "[",
				    taken);

		buffer_append(space, offset, (size_t)size);
		json_write_string(space, span_of(lost, (size_t)(behind - lost)));
		from = behind;
	}
	buffer_append(into, from, json.size - (size_t)(from - json.data));
	if (space->size > 0)
		buffer_append(space, "]", 1);
}

/* False, with nothing written, if the list of white space would be longer than the JSON itself. */
static bool append_exact(struct buffer *into, const char *name, struct span json)
{
	size_t before = into->size;
	struct buffer space;

	buffer_init(&space);
	buffer_append(into, "\":", 2);
	append_for_a_line(into, json, &space);
	bool fits = space.size <= json.size + 64;

	if (!fits) {
		into->size = before;
	} else if (space.size > 0) {
		buffer_append(into, ",\"", 2);
		buffer_append_span(into, span_of_string(name));
		buffer_append_span(into, span_of_string("_space\":"));
		buffer_append_span(into, buffer_span(&space));
	}
	buffer_close(&space);
	return fits;
}

/* Whether the bytes are shorter as text than as base64, in spite of their escapes. */
static bool is_shorter_as_text(struct span bytes)
{
	size_t size = bytes.size;

	for (size_t i = 0; i < bytes.size; i++)
		size += bytes.data[i] < 0x20 || bytes.data[i] == 0x7f
				? 5
				: bytes.data[i] == '"' || bytes.data[i] == '\\';
	return size <= bytes.size / 3 * 4 + 64;
}

void tool_json_payload(struct buffer *into, const char *name, struct annal_bytes payload,
		       enum tool_payload how)
{
	struct span bytes = span_of(payload.data, payload.size);

	buffer_append(into, "\"", 1);
	buffer_append_span(into, span_of_string(name));
	bool json = scan_is_json(bytes);

	if (json && how == TOOL_PAYLOAD_SHOWN) {
		buffer_append(into, "\":", 2);
		append_on_one_line(into, bytes);
	} else if (json && append_exact(into, name, bytes)) {
		return;
	} else if (text_is_utf8(bytes) && is_shorter_as_text(bytes)) {
		buffer_append_span(into, span_of_string("_text\":"));
		json_write_string(into, bytes);
	} else {
		buffer_append_span(into, span_of_string("_base64\":\""));
		base64_encode(into, bytes);
		buffer_append(into, "\"", 1);
	}
}

json_t *tool_json_number(uint64_t value)
{
	char text[32];

	if (value <= INT64_MAX)
		return json_integer((json_int_t)value);
	snprintf(text, sizeof text, "%" PRIu64, value);
	return json_string(text);
}

/* ---- from msgpack ---- */

static json_t *from_bytes(struct span bytes, bool is_text)
{
	static const char digits[] = "0123456789abcdef";
	struct buffer hex;
	json_t *text;

	if (is_text)
		return json_stringn((const char *)bytes.data, bytes.size);
	buffer_init(&hex);
	for (size_t i = 0; i < bytes.size; i++) {
		buffer_append(&hex, &digits[bytes.data[i] >> 4], 1);
		buffer_append(&hex, &digits[bytes.data[i] & 15], 1);
	}
	text = json_stringn(hex.size > 0 ? (const char *)hex.data : "", hex.size);
	buffer_close(&hex);
	return text;
}

static json_t *from_float(struct mp_reader *reader)
{
	struct span raw;
	double value = 0;
	float narrow;
	uint64_t bits;
	uint32_t narrow_bits;

	if (!mp_read_raw(reader, &raw))
		return NULL;
	if (raw.data[0] == 0xcb) {
		bits = bytes_be64(raw.data + 1);
		memcpy(&value, &bits, sizeof value);
	} else {
		narrow_bits = bytes_be32(raw.data + 1);
		memcpy(&narrow, &narrow_bits, sizeof narrow);
		value = (double)narrow;
	}
	return isfinite(value) ? json_real(value) : json_null();
}

static json_t *from_value(struct mp_reader *reader);

static json_t *from_array(struct mp_reader *reader)
{
	json_t *array = json_array();
	uint32_t count;

	if (!mp_read_array(reader, &count))
		count = 0;
	while (count-- > 0)
		json_array_append_new(array, from_value(reader));
	return array;
}

static json_t *from_map(struct mp_reader *reader)
{
	json_t *object = json_object();
	char key[256];
	uint32_t pairs;
	struct span name;

	if (!mp_read_map(reader, &pairs))
		pairs = 0;
	while (pairs-- > 0) {
		if (!mp_read_str(reader, &name)) {
			json_decref(object);
			return NULL;
		}
		snprintf(key, sizeof key, "%.*s", (int)(name.size < 255 ? name.size : 255),
			 (const char *)name.data);
		json_object_set_new(object, key, from_value(reader));
	}
	return object;
}

static json_t *from_integer(struct mp_reader *reader)
{
	int64_t integer;
	uint64_t large;

	if (mp_read_i64(reader, &integer))
		return json_integer(integer);
	return mp_read_u64(reader, &large) ? json_real((double)large) : NULL;
}

/* A scanner has checked the bytes, which bounds the depth of this recursion. */
static json_t *from_value(struct mp_reader *reader)
{
	struct span bytes;
	bool boolean;

	switch (mp_read_type(reader)) {
	case MP_TYPE_NIL:
		mp_read_nil(reader);
		return json_null();
	case MP_TYPE_BOOL:
		return mp_read_bool(reader, &boolean) ? json_boolean(boolean) : NULL;
	case MP_TYPE_INT:
		return from_integer(reader);
	case MP_TYPE_FLOAT:
		return from_float(reader);
	case MP_TYPE_STR:
		return mp_read_str(reader, &bytes) ? from_bytes(bytes, text_is_utf8(bytes)) : NULL;
	case MP_TYPE_BIN:
		return mp_read_bin(reader, &bytes) ? from_bytes(bytes, false) : NULL;
	case MP_TYPE_ARRAY:
		return from_array(reader);
	case MP_TYPE_MAP:
		return from_map(reader);
	default:
		return mp_read_skip(reader) ? json_null() : NULL;
	}
}

json_t *tool_json_from_msgpack(struct span value)
{
	struct mp_reader reader = mp_reader_of(value);

	return value.size > 0 ? from_value(&reader) : NULL;
}
