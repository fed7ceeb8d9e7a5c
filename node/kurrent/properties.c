#include "node/kurrent/properties.h"

#include "base/json/write.h"
#include "base/limits.h"
#include "base/text.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#define MALFORMED "has a malformed property"

static const char *write_value(const kurrent_Value *value, uint32_t depth, struct buffer *into);

static bool is_full(const struct buffer *into)
{
	return into->size > LIMIT_EVENT_BYTES;
}

static const char *write_text(struct span text, struct buffer *into)
{
	if (!text_is_utf8(text))
		return "has text that is not UTF-8";
	/* Escaping can make text six times as long. */
	if (text.size > LIMIT_EVENT_BYTES)
		text.size = LIMIT_EVENT_BYTES;
	json_write_string(into, text);
	return NULL;
}

static const char *write_number(double number, struct buffer *into)
{
	char text[32];

	if (!isfinite(number))
		return "has a property that is not a finite number";
	(void)snprintf(text, sizeof text, "%.15g", number);
	if (islessgreater(strtod(text, NULL), number))
		(void)snprintf(text, sizeof text, "%.17g", number);
	buffer_append_string(into, text);
	return NULL;
}

static bool is_schema_key(struct span key)
{
	return span_equal_string(key, "$schema.name") || span_equal_string(key, "$schema.format");
}

/* Writes each member with a comma after it. */
static const char *write_members(struct proto_list members, uint32_t depth, struct buffer *into)
{
	const char *problem = NULL;
	kurrent_Property member;
	struct span bytes;

	while (problem == NULL && !is_full(into) && proto_next(&members, &bytes)) {
		if (!PROTO_DECODE(kurrent_Property, bytes, &member))
			return MALFORMED;
		if (depth == 0 && is_schema_key(member.key))
			continue;
		problem = write_text(member.key, into);
		buffer_append_string(into, ":");
		if (problem == NULL)
			problem = write_value(&member.value, depth + 1, into);
		buffer_append_string(into, ",");
	}
	return problem;
}

static void close_with(struct buffer *into, const char *bracket)
{
	into->size -= into->data[into->size - 1] == ',';
	buffer_append_string(into, bracket);
}

static const char *write_struct(struct span bytes, uint32_t depth, struct buffer *into)
{
	kurrent_Struct object;

	if (!PROTO_DECODE(kurrent_Struct, bytes, &object))
		return MALFORMED;
	buffer_append_string(into, "{");
	const char *problem = write_members(object.fields, depth, into);

	close_with(into, "}");
	return problem;
}

static const char *write_list(struct span bytes, uint32_t depth, struct buffer *into)
{
	const char *problem = NULL;
	kurrent_ListValue list;
	kurrent_Value value;

	if (!PROTO_DECODE(kurrent_ListValue, bytes, &list))
		return MALFORMED;
	buffer_append_string(into, "[");
	while (problem == NULL && !is_full(into) && proto_next(&list.values, &bytes)) {
		problem = PROTO_DECODE(kurrent_Value, bytes, &value)
				  ? write_value(&value, depth + 1, into)
				  : MALFORMED;
		buffer_append_string(into, ",");
	}
	close_with(into, "]");
	return problem;
}

static const char *write_value(const kurrent_Value *value, uint32_t depth, struct buffer *into)
{
	if (depth > LIMIT_DEPTH)
		return "has properties that are nested too deeply";
	if (value->has_number_value)
		return write_number(value->number_value, into);
	if (value->string_value.data != NULL)
		return write_text(value->string_value, into);
	if (value->struct_value.data != NULL)
		return write_struct(value->struct_value, depth, into);
	if (value->list_value.data != NULL)
		return write_list(value->list_value, depth, into);
	buffer_append_string(into, !value->has_bool_value ? "null"
				   : value->bool_value    ? "true"
							  : "false");
	return NULL;
}

const char *kurrent_write_properties(const kurrent_AppendRecord *record, struct buffer *into)
{
	static const char *const formats[] = {[KURRENT_FORMAT_JSON] = "Json",
					      [KURRENT_FORMAT_PROTOBUF] = "Protobuf",
					      [KURRENT_FORMAT_AVRO] = "Avro",
					      [KURRENT_FORMAT_BYTES] = "Bytes"};
	int32_t format = record->schema.format;

	if (format < KURRENT_FORMAT_JSON || format > KURRENT_FORMAT_BYTES)
		return "has no valid schema format";
	buffer_append_string(into, "{");
	const char *problem = write_members(record->properties, 0, into);

	buffer_append_format(into, "\"$schema.format\":\"%s\",\"$schema.name\":", formats[format]);
	if (problem == NULL)
		problem = write_text(record->schema.name, into);
	buffer_append_string(into, "}");
	return problem;
}
