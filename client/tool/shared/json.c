/* Bytes as JSON and back. */
#include "client/tool/shared/json.h"

#include "base/base64.h"
#include "base/hex.h"
#include "base/json/scan.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "client/tool/shared/cell.h"
#include <inttypes.h>
#include <math.h>

/* Newlines in JSON are white space between its parts: strings have them escaped. */
static void append_on_one_line(struct buffer *into, struct span json)
{
	size_t begin = into->size;

	visible_append_json(into, json);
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
	if (is_text)
		return json_stringn((const char *)bytes.data, bytes.size);
	char *digits = memory_alloc(2 * bytes.size + 1);

	hex_format(bytes, digits);
	json_t *text = json_string(digits);

	memory_free(digits);
	return text;
}

static json_t *from_array(const msgpack_object *list)
{
	json_t *array = json_array();

	for (uint32_t i = 0; i < mp_count(list); i++)
		json_array_append_new(array, tool_json_from_tree(mp_at(list, i)));
	return array;
}

static json_t *from_map(const msgpack_object *map)
{
	json_t *object = json_object();
	struct span name;

	for (uint32_t i = 0; i < mp_pairs(map); i++) {
		if (!mp_str(&map->via.map.ptr[i].key, &name)) {
			json_decref(object);
			return NULL;
		}
		json_object_setn_new(object, (const char *)name.data, name.size,
				     tool_json_from_tree(&map->via.map.ptr[i].val));
	}
	return object;
}

json_t *tool_json_from_tree(const msgpack_object *value)
{
	struct span bytes;
	int64_t integer;

	if (value == NULL)
		return NULL;
	if (mp_bytes(value, &bytes))
		return from_bytes(bytes, value->type == MSGPACK_OBJECT_STR && text_is_utf8(bytes));
	if (mp_i64(value, &integer))
		return json_integer(integer);
	switch (value->type) {
	case MSGPACK_OBJECT_BOOLEAN:
		return json_boolean(value->via.boolean);
	case MSGPACK_OBJECT_POSITIVE_INTEGER:
		return json_real((double)value->via.u64);
	case MSGPACK_OBJECT_FLOAT32:
	case MSGPACK_OBJECT_FLOAT64:
		return isfinite(value->via.f64) ? json_real(value->via.f64) : json_null();
	case MSGPACK_OBJECT_ARRAY:
		return from_array(value);
	case MSGPACK_OBJECT_MAP:
		return from_map(value);
	default:
		return json_null();
	}
}

json_t *tool_json_from_msgpack(struct span value)
{
	MP_UNPACK(unpacked, value);

	return tool_json_from_tree(unpacked);
}

json_t *tool_ask(struct annal_client *client, const char *method)
{
	struct annal_bytes result;

	if (annal_call(client, ANNAL_TARGET_READ, method, (struct annal_bytes){0}, &result) !=
	    ANNAL_OK)
		return NULL;
	return tool_json_from_msgpack(span_of(result.data, result.size));
}
