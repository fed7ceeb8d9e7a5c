#include "tests/clients/c/values.h"

#include "base/assert.h"
#include "base/memory.h"
#include "base/uuid.h"
#include <stdio.h>
#include <stdlib.h>

#define HEX "hex:"

/* ---- to the wire ---- */

static void write_text(struct buffer *into, const char *text)
{
	uint8_t bytes[1024];
	size_t size = 0;
	unsigned byte;

	if (strncmp(text, HEX, strlen(HEX)) != 0) {
		mp_write_string(into, text);
		return;
	}
	for (text += strlen(HEX); sscanf(text, "%2x", &byte) == 1; text += 2) {
		ASSERT(size < sizeof bytes);
		bytes[size++] = (uint8_t)byte;
	}
	mp_write_bin(into, span_of(bytes, size));
}

void values_to_wire(struct buffer *into, const json_t *value)
{
	json_t *part;
	const char *name;
	size_t i;

	switch (json_typeof(value)) {
	case JSON_OBJECT:
		mp_write_map(into, (uint32_t)json_object_size(value));
		json_object_foreach((json_t *)(uintptr_t)value, name, part)
		{
			mp_write_string(into, name);
			values_to_wire(into, part);
		}
		break;
	case JSON_ARRAY:
		mp_write_array(into, (uint32_t)json_array_size(value));
		json_array_foreach(value, i, part) values_to_wire(into, part);
		break;
	case JSON_STRING:
		write_text(into, json_string_value(value));
		break;
	case JSON_INTEGER:
		mp_write_i64(into, json_integer_value(value));
		break;
	case JSON_REAL:
		mp_write_double(into, json_real_value(value));
		break;
	case JSON_NULL:
		mp_write_nil(into);
		break;
	default:
		mp_write_bool(into, json_is_true(value));
		break;
	}
}

/* ---- from the wire ---- */

static json_t *text_of(struct span bytes, bool is_text)
{
	json_t *text = NULL;
	char *hex;

	if (is_text || bytes.size != UUID_BYTES)
		text = json_stringn((const char *)bytes.data, bytes.size);
	if (text != NULL)
		return text;
	hex = memory_zeroed(strlen(HEX) + 2 * bytes.size + 1, 1);
	strcpy(hex, HEX);
	for (size_t i = 0; i < bytes.size; i++)
		sprintf(hex + strlen(HEX) + 2 * i, "%02x", bytes.data[i]);
	text = json_string(hex);
	memory_free(hex);
	return text;
}

static json_t *read_value(struct mp_reader *reader);

static json_t *read_list(struct mp_reader *reader)
{
	json_t *list = json_array();
	uint32_t count = 0;

	mp_read_array(reader, &count);
	while (count-- > 0)
		json_array_append_new(list, read_value(reader));
	return list;
}

static json_t *read_map(struct mp_reader *reader)
{
	json_t *map = json_object();
	uint32_t count = 0;

	mp_read_map(reader, &count);
	while (count-- > 0) {
		json_t *name = read_value(reader);

		json_object_set_new(map, json_string_value(name), read_value(reader));
		json_decref(name);
	}
	return map;
}

static json_t *read_value(struct mp_reader *reader)
{
	struct span bytes;
	int64_t number;
	bool is_true;

	switch (mp_read_type(reader)) {
	case MP_TYPE_ARRAY:
		return read_list(reader);
	case MP_TYPE_MAP:
		return read_map(reader);
	case MP_TYPE_STR:
		mp_read_str(reader, &bytes);
		return text_of(bytes, true);
	case MP_TYPE_BIN:
		mp_read_bin(reader, &bytes);
		return text_of(bytes, false);
	case MP_TYPE_BOOL:
		mp_read_bool(reader, &is_true);
		return json_boolean(is_true);
	case MP_TYPE_INT:
		return mp_read_i64(reader, &number) ? json_integer(number) : NULL;
	case MP_TYPE_NIL:
		mp_read_nil(reader);
		return json_null();
	default: /* nothing else is in an answer */
		ASSERT(false);
		return NULL;
	}
}

json_t *values_from_wire(struct span value)
{
	struct mp_reader reader = mp_reader_of(value);

	return read_value(&reader);
}

json_t *values_of_event(const struct annal_event *event)
{
	json_t *tags = json_array();
	json_t *data = json_loadb(event->data.data, event->data.size, JSON_DECODE_ANY, NULL);

	for (size_t i = 0; i < event->tags_count; i++)
		json_array_append_new(tags, json_stringn(event->tags[i].data, event->tags[i].size));
	return json_pack("{s:I, s:I, s:s%, s:s%, s:o, s:o}", "position",
			 (json_int_t)event->position, "version", (json_int_t)event->version,
			 "stream", event->stream.data, event->stream.size, "type", event->type.data,
			 event->type.size, "data", data != NULL ? data : json_null(), "tags", tags);
}

static json_t *violations(const struct annal_error *error)
{
	json_t *list = json_array();

	for (size_t i = 0; i < error->violations_count; i++) {
		const struct annal_violation *one = &error->violations[i];
		json_t *expected = one->expect.kind == ANNAL_EXPECT_VERSION
					   ? json_integer((json_int_t)one->expect.version)
					   : json_string(one->expect.kind == ANNAL_EXPECT_NO_STREAM
								 ? "no_stream"
								 : "stream_exists");

		json_array_append_new(list,
				      json_pack("{s:s%, s:o, s:I, s:s%}", "stream",
						one->stream.data, one->stream.size, "expected",
						expected, "actual", (json_int_t)one->actual,
						"state", one->state.data, one->state.size));
	}
	return list;
}

static json_t *text_or_null(struct annal_bytes bytes)
{
	return bytes.size > 0 ? json_stringn(bytes.data, bytes.size) : json_null();
}

json_t *values_of_error(const struct annal_error *error)
{
	json_t *events = json_array();
	json_t *told = json_pack("{s:s, s:s, s:I, s:o, s:o}", "code", annal_code_name(error->code),
				 "message", error->message, "position", (json_int_t)error->position,
				 "violations", violations(error), "events", events);

	for (size_t i = 0; i < error->events_count; i++)
		json_array_append_new(events, values_of_event(&error->events[i]));
	json_object_set_new(told, "epoch", json_integer((json_int_t)error->epoch));
	json_object_set_new(told, "stream", text_or_null(error->stream));
	json_object_set_new(told, "consumer", text_or_null(error->consumer));
	json_object_set_new(told, "argument", text_or_null(error->argument));
	return told;
}
