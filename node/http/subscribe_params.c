/* The address becomes the JSON that a body would have, and that the arguments. */
#include "node/http/subscribe_params.h"

#include "base/json/scan.h"
#include "base/json/write.h"
#include "base/limits.h"
#include "base/text.h"
#include <stdio.h>

/* The parts of a query that one parameter each adds a name to. */
enum part { PART_TYPES, PART_TAGS, PART_CATEGORIES, PART_STREAMS, PARTS };

static const struct {
	const char *parameter, *key;
} parts[PARTS] = {
	[PART_TYPES] = {"type", "types"},
	[PART_TAGS] = {"tag", "tags"},
	[PART_CATEGORIES] = {"category", "categories"},
	[PART_STREAMS] = {"stream", "streams"},
};

struct writer {
	struct buffer names[PARTS]; /* as JSON strings with commas between them */
	uint32_t counts[PARTS];
	struct buffer prefix; /* a JSON string */
	struct buffer others; /* members of the arguments, each with a comma before it */
	bool has_query, has_last, is_of_log;
	char *problem;
};

/* A value that is JSON stands for itself: 7, true, {"at_least":7}; any other is text: end, linearizable. */
static void add_member(struct buffer *into, const char *name, struct span value)
{
	buffer_append_string(into, ",\"");
	buffer_append_string(into, name);
	buffer_append_string(into, "\":");
	if (scan_is_json(value))
		buffer_append_span(into, value);
	else
		json_write_string(into, value);
}

static bool add_part(struct writer *writer, struct span name, struct span value)
{
	for (size_t i = 0; i < PARTS; i++) {
		if (!span_equal_string(name, parts[i].parameter))
			continue;
		buffer_append_string(&writer->names[i], writer->counts[i]++ > 0 ? "," : "");
		json_write_string(&writer->names[i], value);
		return true;
	}
	if (!span_equal_string(name, "stream_prefix"))
		return false;
	buffer_clear(&writer->prefix);
	json_write_string(&writer->prefix, value);
	return true;
}

static bool add(struct writer *writer, struct span name, struct span value)
{
	static const char *const others[] = {"query",       "after",       "from",   "system",
					     "need_leader", "consistency", "batch",  "life",
					     "erased",      "marks",       "partial"};

	if (!text_is_utf8(value)) {
		snprintf(writer->problem, JSON_PARAMS_PROBLEM_BYTES,
			 "a query parameter is not valid UTF-8");
		return false;
	}
	if (add_part(writer, name, value))
		return true;
	for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
		if (!span_equal_string(name, others[i]))
			continue;
		writer->has_query |= i == 0;
		writer->is_of_log |=
			span_equal_string(name, "life") || span_equal_string(name, "erased");
		if (!writer->has_last || (i != 1 && i != 2))
			add_member(&writer->others, others[i], value);
		return true;
	}
	char shown[64];

	text_copy_printable(name, shown, sizeof shown);
	snprintf(writer->problem, JSON_PARAMS_PROBLEM_BYTES,
		 "there is no parameter '%s'; valid parameters are stream, type, tag, category, "
		 "stream_prefix, query, after, from, system, life, erased, marks, need_leader, "
		 "partial, consistency and batch",
		 shown);
	return false;
}

/* One stream and nothing else is followed by its versions, not by a query. */
static bool is_by_stream(const struct writer *writer)
{
	return writer->counts[PART_STREAMS] == 1 && writer->counts[PART_TYPES] == 0 &&
	       writer->counts[PART_TAGS] == 0 && writer->counts[PART_CATEGORIES] == 0 &&
	       writer->prefix.size == 0 && !writer->has_query && !writer->is_of_log;
}

static void write_item(const struct writer *writer, struct buffer *json)
{
	bool comma = false;

	buffer_append_string(json, "\"query\":[{");
	for (size_t i = 0; i < PARTS; i++) {
		if (writer->counts[i] == 0)
			continue;
		buffer_append_string(json, comma ? ",\"" : "\"");
		buffer_append_string(json, parts[i].key);
		buffer_append_string(json, "\":[");
		buffer_append_span(json, buffer_span(&writer->names[i]));
		buffer_append_string(json, "]");
		comma = true;
	}
	if (writer->prefix.size > 0) {
		buffer_append_string(json, comma ? ",\"stream_prefix\":" : "\"stream_prefix\":");
		buffer_append_span(json, buffer_span(&writer->prefix));
	}
	buffer_append_string(json, "}]");
}

static bool write_json(struct writer *writer, struct buffer *json)
{
	bool has_item = writer->prefix.size > 0;

	for (size_t i = 0; i < PARTS; i++)
		has_item |= writer->counts[i] > 0;
	if (has_item && writer->has_query) {
		snprintf(writer->problem, JSON_PARAMS_PROBLEM_BYTES,
			 "query cannot be combined with type, tag, category, stream or "
			 "stream_prefix");
		return false;
	}
	buffer_append_string(json, "{");
	if (is_by_stream(writer)) {
		buffer_append_string(json, "\"stream\":");
		buffer_append_span(json, buffer_span(&writer->names[PART_STREAMS]));
	} else if (has_item) {
		write_item(writer, json);
	} else if (!writer->has_query) {
		buffer_append_string(json, "\"query\":\"all\"");
	}
	struct span others = buffer_span(&writer->others);

	if (json->size == 1 && others.size > 0) /* without the comma */
		others = span_of(others.data + 1, others.size - 1);
	buffer_append_span(json, others);
	buffer_append_string(json, "}");
	return true;
}

static bool read_all(struct writer *writer, struct http_target target)
{
	struct buffer name, value;
	int found;
	bool good = true;

	buffer_init(&name);
	buffer_init(&value);
	while (good && (found = http_target_next(&target, &name, &value)) != 0) {
		good = found > 0 && add(writer, buffer_span(&name), buffer_span(&value));
		if (found < 0)
			snprintf(writer->problem, JSON_PARAMS_PROBLEM_BYTES,
				 "%% must be followed by two hexadecimal digits");
	}
	buffer_close(&name);
	buffer_close(&value);
	return good;
}

bool subscribe_params_write(struct buffer *into, struct http_target target, struct span last,
			    bool *by_stream, char problem[JSON_PARAMS_PROBLEM_BYTES])
{
	struct writer writer = {.problem = problem, .has_last = last.size > 0};
	struct buffer json;

	buffer_init(&json);
	if (writer.has_last)
		add_member(&writer.others, "after", last);
	bool good = read_all(&writer, target) && write_json(&writer, &json) &&
		    json_params_write(into, buffer_span(&json), LIMIT_DEPTH, problem);

	*by_stream = is_by_stream(&writer);
	buffer_close(&json);
	for (size_t i = 0; i < PARTS; i++)
		buffer_close(&writer.names[i]);
	buffer_close(&writer.prefix);
	buffer_close(&writer.others);
	return good;
}
