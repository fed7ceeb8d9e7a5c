#include "client/tool/transfer/line.h"

#include "base/assert.h"
#include "base/base64.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/json/scan.h"
#include "base/limits.h"
#include "base/text.h"
#include "base/time_text.h"
#include "client/tool/shared/json.h"
#include "client/tool/shared/tool.h"
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>

#define WANTED   "expected {\"stream\":...,\"type\":...,\"data\":...}"
#define KEPT_MAX 32u

/* The values of a line as they stand there; no data: absent. */
struct parts {
	struct span values[TOOL_FIELDS];
	struct span kept_names[KEPT_MAX], kept_values[KEPT_MAX];
	size_t kept;
	bool keeps_times; /* an import does, an append does not */
	bool takes_documents;
	size_t settled; /* of position, version and created: those that are kept or dropped */
	size_t unknown;
	char first_unknown[64]; /* or the longest list among them, which may hold the events */
	size_t unknown_list_bytes;
	char map[200]; /* what --map would make of the unknown ones */
};

static const char *const prefixes[TOOL_LINE_KINDS] = {
	"", TOOL_DOCUMENT_PREFIX, TOOL_STREAM_STATE_PREFIX, TOOL_CATEGORY_STATE_PREFIX};

static enum tool_line_kind kind_of(struct span stream)
{
	for (enum tool_line_kind kind = TOOL_LINE_DOCUMENT; kind < TOOL_LINE_KINDS; kind++)
		if (span_extends(stream, prefixes[kind]))
			return kind;
	return TOOL_LINE_EVENT;
}

const char *tool_line_subject(const struct tool_line *line, const uint8_t *bytes)
{
	return (const char *)bytes + line->stream_at + strlen(prefixes[line->kind]);
}

static int wrong(struct error *error, const char *key, const char *problem)
{
	return error_set(error, -EINVAL, "\"%s\" %s: " WANTED, key, problem);
}

/* ---- members ---- */

/*
 * Whether the field has a value. null has none, nor has "", which an empty cell of a table becomes.
 */
static bool is_given(struct span value)
{
	return value.data != NULL && !span_equal_string(value, "null") &&
	       !span_equal_string(value, "\"\"");
}

static void note_unknown(struct parts *parts, struct span name, struct span value)
{
	enum tool_field guess = tool_field_guess(name);
	size_t used = strlen(parts->map), left = sizeof parts->map - used;

	bool list = guess == TOOL_FIELD_UNKNOWN && value.data[0] == '[' && value.size > 2 &&
		    value.size > parts->unknown_list_bytes;

	if (list)
		parts->unknown_list_bytes = value.size;
	if (parts->unknown++ == 0 || list)
		snprintf(parts->first_unknown, sizeof parts->first_unknown, "%.*s",
			 (int)(name.size < 60 ? name.size : 60), (const char *)name.data);
	if (guess == TOOL_FIELD_UNKNOWN || parts->values[guess].data != NULL ||
	    name.size + 32 > left)
		return;
	snprintf(parts->map + used, left, "%s%.*s=%s", used > 0 ? "," : "", (int)name.size,
		 (const char *)name.data, tool_field_names[guess]);
}

/* Fields about the place and time of an event, which the log gives anew. */
static bool is_place(struct span name)
{
	return span_equal_string(name, "position") || span_equal_string(name, "version") ||
	       span_equal_string(name, "created");
}

static int take_member(struct parts *parts, const struct tool_fields *fields, struct span key,
		       struct span value, struct error *error)
{
	struct buffer plain;
	struct span name = key;
	int status = 0;

	buffer_init(&plain);
	if (memchr(key.data, '\\', key.size) != NULL && scan_unescape(key, &plain))
		name = buffer_span(&plain);
	enum tool_field field = tool_field_find(fields, name);

	if (field == TOOL_FIELD_KEPT || field == TOOL_FIELD_DROPPED)
		parts->settled += is_place(name);
	if (field == TOOL_FIELD_KEPT && parts->kept == KEPT_MAX) {
		status = error_set(error, -EINVAL,
				   "too many fields to keep: at most %u fields can be moved into "
				   "an event's metadata",
				   KEPT_MAX);
	} else if (field == TOOL_FIELD_KEPT) {
		parts->kept_names[parts->kept] = key;
		parts->kept_values[parts->kept++] = value;
	} else if (field == TOOL_FIELD_UNKNOWN) {
		note_unknown(parts, name, value);
	} else if (field < TOOL_FIELDS && parts->values[field].data != NULL) {
		status = wrong(error, tool_field_names[field], "appears twice");
	} else if (field < TOOL_FIELDS) {
		parts->values[field] = value;
	}
	buffer_close(&plain);
	return status;
}

/* Refuses unknown fields. Ignored, a misspelt one would lose data or an expectation. */
static int refuse_unknown(const struct parts *parts, struct error *error)
{
	const char *name = parts->first_unknown;

	if (parts->unknown == 0)
		return 0;
	if (parts->unknown_list_bytes > 0 && parts->values[TOOL_FIELD_STREAM].data == NULL)
		return error_set(
			error, -EINVAL,
			"the JSON object is not an event, but its \"%s\" field may contain events; "
			"to import them, run: jq -c '.%s[]' FILE | annal import -",
			name, name);
	if (parts->map[0] != '\0')
		return error_set(error, -EINVAL,
				 "\"%s\" is not a field of an event: " WANTED
				 "; `annal import --map %s` renames it",
				 name, parts->map);
	return error_set(
		error, -EINVAL,
		"\"%s\" is not a field of an event: " WANTED
		"; `annal import --keep %s` moves it into the metadata, and --drop %s ignores it",
		name, name, name);
}

static int no_json(const struct scan_problem *problem, struct span text, struct error *error)
{
	size_t at = (size_t)(problem->at - text.data), left = text.size - at;

	if (left == 0)
		return error_set(error, -EINVAL, "invalid JSON: %s: " WANTED, problem->what);
	return error_set(error, -EINVAL, "invalid JSON at column %zu, '%.*s': %s: " WANTED, at + 1,
			 (int)(left < 12 ? left : 12), (const char *)problem->at, problem->what);
}

static int split(struct span text, const struct tool_fields *fields, struct parts *parts,
		 struct error *error)
{
	const uint8_t *end = text.data + text.size;
	struct scan_object object = {.at = scan_space(text.data, end), .end = end};
	struct scan_problem problem;
	struct span key, value;
	int status = 0, more = 1;

	if (object.at == end || *object.at != '{') {
		if (scan_value(object.at, end, &problem) == NULL)
			return no_json(&problem, text, error);
		return error_set(error, -EINVAL,
				 "invalid event: the JSON value is not an object; " WANTED);
	}
	while (status == 0 && (more = scan_member(&object, &key, &value, &problem)) == 1)
		status = take_member(parts, fields, key, value, error);
	if (status == 0 && more == 0 && scan_space(object.at, end) != end) {
		problem = (struct scan_problem){object.at, "unexpected text after the object"};
		more = -1;
	}
	return more < 0 ? no_json(&problem, text, error) : status;
}

/* ---- texts ---- */

/* Appends the text of a JSON string. */
static int take_string(struct span value, const char *key, struct buffer *bytes,
		       struct error *error)
{
	if (value.data[0] != '"')
		return wrong(error, key, "is not a string");
	if (!scan_unescape(span_of(value.data + 1, value.size - 2), bytes))
		return wrong(error, key, "contains an unpaired surrogate");
	return 0;
}

/* Zero-terminated, as libannal wants names. */
static int take_name(const struct parts *parts, enum tool_field field, size_t *into,
		     struct buffer *bytes, struct error *error)
{
	struct span value = parts->values[field];
	const char *key = tool_field_names[field];
	size_t at = bytes->size;

	if (value.data == NULL || span_equal_string(value, "null"))
		return wrong(error, key, "is missing");
	int status = take_string(value, key, bytes, error);

	if (status != 0)
		return status;
	struct span name = span_of(bytes->data + at, bytes->size - at);
	const size_t prefix = strlen(prefixes[kind_of(name)]);

	if (field == TOOL_FIELD_STREAM && parts->takes_documents)
		name = span_of(name.data + prefix, name.size - prefix);
	const char *problem = field == TOOL_FIELD_STREAM ? text_stream_name_problem(name)
							 : text_new_label_problem(name);

	if (problem != NULL)
		return wrong(error, key, problem);
	buffer_append(bytes, "", 1);
	*into = at;
	return 0;
}

static int take_tag(struct span value, struct buffer *bytes, struct error *error)
{
	size_t at = bytes->size;
	bool good = value.data[0] == '"' && take_string(value, "tags", bytes, error) == 0;
	struct span tag = span_of(bytes->data + at, bytes->size - at);

	if (!good || text_new_label_problem(tag) != NULL)
		return wrong(error, "tags", "must contain only strings of 1 to 255 bytes");
	buffer_append(bytes, "", 1);
	return 0;
}

static int take_tags(const struct parts *parts, struct tool_line *line, struct buffer *bytes,
		     struct error *error)
{
	struct span tags = parts->values[TOOL_FIELD_TAGS];
	struct scan_problem problem;

	line->tags_at = bytes->size;
	if (!is_given(tags))
		return 0;
	const uint8_t *end = tags.data + tags.size, *at = scan_space(tags.data + 1, end);

	if (tags.data[0] != '[')
		return wrong(error, "tags", "is not an array of strings");
	while (*at != ']') {
		const uint8_t *behind = scan_value(at, end, &problem);

		if (line->tags_count++ == LIMIT_TAGS)
			return wrong(error, "tags", "has more than 32 elements");
		int status = take_tag(span_of(at, (size_t)(behind - at)), bytes, error);

		if (status != 0)
			return status;
		at = scan_space(behind, end);
		if (*at == ',')
			at = scan_space(at + 1, end);
	}
	return 0;
}

/* ---- payloads ---- */

/* Appends the JSON with the white space of the list "[offset, text, …]" back in its places. */
static int put_space(struct span json, struct span list, const char *key, struct buffer *bytes,
		     struct error *error)
{
	const uint8_t *end = list.data + list.size, *at = scan_space(list.data + 1, end);
	const uint8_t *from = json.data, *json_end = json.data + json.size;
	struct scan_problem problem;
	struct span space;

	while (list.data[0] == '[' && *at >= '0' && *at <= '9') {
		uint64_t offset = strtoull((const char *)at, NULL, 10);
		const uint8_t *next = scan_value(at, end, &problem);

		next = scan_space(next, end);
		if (*next != ',' || offset > json.size || json.data + offset < from)
			break;
		next = scan_string(scan_space(next + 1, end), end, &space, &problem);
		if (next == NULL)
			break;
		buffer_append(bytes, from, (size_t)(json.data + offset - from));
		from = json.data + offset;
		if (!scan_unescape(space, bytes))
			break;
		at = scan_space(next, end);
		if (*at == ',')
			at = scan_space(at + 1, end);
	}
	if (list.data[0] != '[' || *at != ']')
		return wrong(error, key, "is not a list of offsets and whitespace");
	buffer_append(bytes, from, (size_t)(json_end - from));
	return 0;
}

static int take_json(const struct parts *parts, enum tool_field field, struct buffer *bytes,
		     struct error *error)
{
	struct span json = parts->values[field];
	struct span space = parts->values[field + 3];

	if (space.data != NULL)
		return put_space(json, space, tool_field_names[field + 3], bytes, error);
	/* Line ends belong to the file, not to the event. */
	if (memchr(json.data, '\n', json.size) != NULL ||
	    memchr(json.data, '\r', json.size) != NULL)
		scan_compact(json, bytes);
	else
		buffer_append_span(bytes, json);
	return 0;
}

static int take_base64(struct span value, const char *key, struct buffer *bytes,
		       struct error *error)
{
	struct buffer text;

	buffer_init(&text);
	bool good = value.data[0] == '"' &&
		    scan_unescape(span_of(value.data + 1, value.size - 2), &text) &&
		    (text.size == 0 || base64_decode((const char *)text.data, text.size, bytes));

	buffer_close(&text);
	return good ? 0 : wrong(error, key, "is not base64 (RFC 4648, with padding)");
}

/*
 * Takes the payload from whichever form the line has. `field` is data or metadata; its other forms
 * follow in the enum.
 */
static int take_payload(const struct parts *parts, enum tool_field field, size_t *at, size_t *size,
			struct buffer *bytes, struct error *error)
{
	static_assert(TOOL_FIELD_DATA_TEXT == TOOL_FIELD_DATA + 1 &&
			      TOOL_FIELD_METADATA_BASE64 == TOOL_FIELD_METADATA + 2 &&
			      TOOL_FIELD_METADATA_SPACE == TOOL_FIELD_METADATA + 3,
		      "the forms of a payload, in this order");
	const struct span *forms = &parts->values[field];
	const char *const *names = &tool_field_names[field];
	int status = 0;

	*at = bytes->size;
	if ((forms[0].data != NULL) + (forms[1].data != NULL) + (forms[2].data != NULL) > 1)
		return wrong(error, names[forms[2].data != NULL ? 2 : 1],
			     "cannot be combined with another form of the same payload");
	if (forms[3].data != NULL && forms[0].data == NULL)
		return wrong(error, names[3],
			     "cannot be used without the corresponding JSON payload field");
	if (forms[0].data != NULL)
		status = take_json(parts, field, bytes, error);
	else if (forms[1].data != NULL)
		status = take_string(forms[1], names[1], bytes, error);
	else if (forms[2].data != NULL)
		status = take_base64(forms[2], names[2], bytes, error);
	*size = bytes->size - *at;
	return status;
}

/* ---- fields that go into the metadata ---- */

/*
 * 1 if the metadata has the same member already, 0 if it has none of that name, negative if its
 * value differs.
 */
static int find_kept(struct span metadata, struct span name, struct span value)
{
	struct scan_object object = {.at = metadata.data, .end = metadata.data + metadata.size};
	struct scan_problem problem;
	struct span key, there;

	object.at = scan_space(object.at, object.end);
	while (scan_member(&object, &key, &there, &problem) == 1)
		if (span_equal(key, name))
			return span_equal(there, value) ? 1 : -EEXIST;
	return 0;
}

static void append_member(struct buffer *into, struct span name, struct span value, bool first)
{
	buffer_append(into, first ? "\"" : ",\"", first ? 1 : 2);
	buffer_append_span(into, name);
	buffer_append(into, "\":", 2);
	buffer_append_span(into, value);
}

/* Adds kept fields to the metadata, which is written again behind the bytes that are there. */
static int keep_fields(const struct parts *parts, struct tool_line *line, struct buffer *bytes,
		       struct error *error)
{
	struct span metadata = span_of(bytes->data + line->metadata_at, line->metadata_size);
	bool none = metadata.size == 0 || span_equal_string(metadata, "null"), first = true;
	struct buffer whole;
	int found = 0;

	if (parts->kept == 0)
		return 0;
	if (!none && (!scan_is_json(metadata) ||
		      *scan_space(metadata.data, metadata.data + metadata.size) != (uint8_t)'{'))
		return wrong(error, "metadata",
			     "is not an object, so --keep cannot add fields to it");
	buffer_init(&whole);
	buffer_append(&whole, "{", 1);
	for (size_t i = 0; i < parts->kept && found >= 0; i++) {
		if (!none)
			found = find_kept(metadata, parts->kept_names[i], parts->kept_values[i]);
		if (found != 0)
			continue;
		append_member(&whole, parts->kept_names[i], parts->kept_values[i], first);
		first = false;
	}
	if (!none) {
		const uint8_t *end = metadata.data + metadata.size;
		const uint8_t *rest = scan_space(metadata.data, end) + 1;

		if (!first && *scan_space(rest, end) != '}')
			buffer_append(&whole, ",", 1);
		buffer_append(&whole, rest, (size_t)(end - rest));
	} else {
		buffer_append(&whole, "}", 1);
	}
	line->metadata_at = bytes->size;
	line->metadata_size = whole.size;
	buffer_append_span(bytes, buffer_span(&whole));
	buffer_close(&whole);
	return found >= 0 ? 0
			  : wrong(error, "metadata",
				  "already has a different value for a field named in --keep");
}

/* ---- numbers, times, ids ---- */

/* Reads a whole number, which may be written as 7, "7" or 7.0. */
static bool read_number(struct span value, uint64_t *number)
{
	char text[32];
	char *end;

	if (value.size > 1 && value.data[0] == '"')
		value = span_of(value.data + 1, value.size - 2);
	if (value.size == 0 || value.size >= sizeof text || value.data[0] < '0' ||
	    value.data[0] > '9')
		return false;
	memcpy(text, value.data, value.size);
	text[value.size] = '\0';
	errno = 0;
	*number = strtoull(text, &end, 10);
	if (end[0] == '.')
		end += 1 + strspn(end + 1, "0");
	return errno == 0 && *end == '\0';
}

static int take_expect(struct span value, struct tool_line *line, struct error *error)
{
	static const struct {
		const char *name;
		enum annal_expect_kind kind;
	} words[] = {{"\"any\"", ANNAL_EXPECT_ANY},
		     {"\"no_stream\"", ANNAL_EXPECT_NO_STREAM},
		     {"\"stream_exists\"", ANNAL_EXPECT_STREAM_EXISTS}};
	uint64_t version;

	if (!is_given(value))
		return 0;
	line->has_expect = true;
	if (read_number(value, &version)) {
		line->expect = (struct annal_expect){ANNAL_EXPECT_VERSION, version};
		return 0;
	}
	for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
		line->expect.kind = words[i].kind;
		if (span_equal_string(value, words[i].name))
			return 0;
	}
	return wrong(error, "expected_version",
		     "is not a version number, 'any', 'no_stream' or 'stream_exists'");
}

static int take_id(struct span value, struct tool_line *line, struct error *error)
{
	char text[64];

	line->has_id = is_given(value);
	if (!line->has_id)
		return 0;
	if (value.data[0] == '"' && value.size < sizeof text) {
		snprintf(text, sizeof text, "%.*s", (int)value.size - 2,
			 (const char *)value.data + 1);
		if (annal_id_parse(text, line->id))
			return 0;
	}
	return wrong(error, "id",
		     "is not a UUID (8-4-4-4-12 hexadecimal digits); use --keep id to move it into "
		     "the metadata and generate an ID");
}

static int take_erased(struct span value, struct tool_line *line, struct error *error)
{
	line->erased = span_equal_string(value, "true");
	return line->erased || !is_given(value) || span_equal_string(value, "false")
		       ? 0
		       : wrong(error, "erased", "is neither true nor false");
}

static bool read_created(struct span value, int64_t *created_ns)
{
	char text[64];

	if (value.data[0] != '"' || value.size >= sizeof text)
		return false;
	snprintf(text, sizeof text, "%.*s", (int)value.size - 2, (const char *)value.data + 1);
	return text[0] >= '0' && text[0] <= '9' && time_text_parse(text, 0, created_ns);
}

static bool add_rest(struct span value, int64_t *created_ns)
{
	uint64_t rest;

	if (!read_number(value, &rest) || rest >= 1000)
		return false;
	*created_ns += (int64_t)rest - *created_ns % 1000;
	return true;
}

static int would_be_lost(struct error *error, const char *key)
{
	return error_set(
		error, -EINVAL,
		"field \"%s\" would be lost, because the store assigns its own value; use `annal "
		"import --keep %s` to move it into the metadata, or --drop %s to ignore it",
		key, key, key);
}

/*
 * For exported events the loss of their old positions is expected. For all others a field that the
 * log gives anew must be kept or dropped explicitly.
 */
static int take_place(const struct parts *parts, struct tool_line *line, struct error *error)
{
	struct span position = parts->values[TOOL_FIELD_POSITION];
	struct span version = parts->values[TOOL_FIELD_VERSION];
	struct span created = parts->values[TOOL_FIELD_CREATED];
	struct span rest = parts->values[TOOL_FIELD_CREATED_REST];

	if (is_given(version) && (!read_number(version, &line->version)))
		return wrong(error, "version", "is not an integer of 0 or more");
	line->from_zero = is_given(version) && line->version == 0;
	line->exported = (size_t)is_given(position) + is_given(version) + is_given(created) +
				 parts->settled ==
			 3;
	if (line->exported && is_given(position) && !read_number(position, &line->position))
		return wrong(error, "position", "is not an integer of 0 or more");
	line->has_created = (line->exported || parts->keeps_times) && is_given(created);
	if (line->has_created && isdigit(created.data[0]))
		return error_set(
			error, -EINVAL,
			"\"created\" is a number, whose unit is unknown. Write it as text, such as "
			"2026-01-31T12:00:00.123Z, or use --keep created to move it into the "
			"metadata and give the event the current time");
	if (line->has_created && !read_created(created, &line->created_ns))
		return wrong(error, "created", "is not a time such as 2026-01-31T12:00:00Z");
	if (line->has_created && is_given(rest) && !add_rest(rest, &line->created_ns))
		return wrong(error, "created_nanoseconds", "is not an integer from 0 to 999");
	if (line->exported)
		return 0;
	if (is_given(created) && !parts->keeps_times)
		return would_be_lost(error, "created");
	return is_given(position) ? would_be_lost(error, "position") : 0;
}

/* ---- the whole ---- */

/* Names the first byte that is no UTF-8, and what to do about it. */
static int check_utf8(struct span text, struct error *error)
{
	size_t at = 0;

	if (text_is_utf8(text))
		return 0;
	while (at < text.size) {
		size_t size = 1;

		while (size < 4 && at + size < text.size &&
		       !text_is_utf8(span_of(text.data + at, size)))
			size++;
		if (!text_is_utf8(span_of(text.data + at, size)))
			break;
		at += size;
	}
	return error_set(
		error, -EINVAL,
		"invalid UTF-8: byte 0x%02x at column %zu. If the file is in Latin-1 or "
		"Windows-1252, convert it: iconv -f WINDOWS-1252 -t UTF-8 FILE | annal import -",
		text.data[at], at + 1);
}

static int take_all(const struct parts *parts, struct tool_line *line, struct buffer *bytes,
		    struct error *error)
{
	int status = take_name(parts, TOOL_FIELD_STREAM, &line->stream_at, bytes, error);

	if (status == 0)
		line->kind = kind_of(span_of_string((const char *)bytes->data + line->stream_at));
	if (status == 0)
		status = take_name(parts, TOOL_FIELD_TYPE, &line->type_at, bytes, error);
	if (status == 0)
		status = take_payload(parts, TOOL_FIELD_DATA, &line->data_at, &line->data_size,
				      bytes, error);
	if (status == 0)
		status = take_payload(parts, TOOL_FIELD_METADATA, &line->metadata_at,
				      &line->metadata_size, bytes, error);
	if (status == 0)
		status = keep_fields(parts, line, bytes, error);
	if (status == 0)
		status = take_tags(parts, line, bytes, error);
	if (status == 0)
		status = take_id(parts->values[TOOL_FIELD_ID], line, error);
	if (status == 0)
		status = take_expect(parts->values[TOOL_FIELD_EXPECTED_VERSION], line, error);
	if (status == 0)
		status = take_erased(parts->values[TOOL_FIELD_ERASED], line, error);
	if (status == 0)
		status = take_place(parts, line, error);
	if (status == 0 && line->kind == TOOL_LINE_DOCUMENT &&
	    (!line->has_id || line->version == 0))
		status = wrong(error, "stream",
			       "names a metadata document, which requires \"id\" and \"version\"");
	if (status == 0 && line->data_size + line->metadata_size > LIMIT_EVENT_BYTES)
		status = error_set(error, -EINVAL,
				   "the event is larger than the limit of %llu bytes",
				   (unsigned long long)LIMIT_EVENT_BYTES);
	return status;
}

int tool_line_parse(struct span text, const struct tool_fields *fields, struct tool_line *line,
		    struct buffer *bytes, struct error *error)
{
	struct parts parts = {.keeps_times = fields != NULL,
			      .takes_documents = fields != NULL && fields->takes_documents};
	size_t before = bytes->size;
	int status = check_utf8(text, error);

	*line = (struct tool_line){0};
	buffer_reserve(bytes, 1); /* so that bytes->data is never NULL */
	if (status == 0)
		status = split(text, fields, &parts, error);
	if (status == 0)
		status = refuse_unknown(&parts, error);
	if (status == 0)
		status = take_all(&parts, line, bytes, error);
	if (status != 0)
		bytes->size = before;
	return status;
}

int tool_line_check_version(const struct tool_line *line, const char *stream, uint64_t *next,
			    struct error *error)
{
	if (line->version == 0 && !line->from_zero)
		return 0;
	if (line->version + 1 == *next)
		return error_set(
			error, -EINVAL,
			"version %" PRIu64
			" of stream %.60s occurs twice in the input. If the \"version\" field is "
			"not the stream version, use --keep version to move it into the metadata",
			line->version, stream);
	if (line->version < *next)
		return error_set(
			error, -EINVAL,
			"events are out of order: version %" PRIu64
			" of stream %.60s comes after version %" PRIu64
			". If the file lists the newest events first, reverse it with tac; "
			"otherwise move this line before the stream's later versions",
			line->version, stream, *next - 1);
	*next = line->version + 1;
	return 0;
}

bool tool_line_has_blanks(const struct tool_line *line, const uint8_t *bytes)
{
	const char *tag = (const char *)bytes + line->tags_at;
	bool found = text_has_blank_end(span_of_string((const char *)bytes + line->stream_at)) ||
		     text_has_blank_end(span_of_string((const char *)bytes + line->type_at));

	for (size_t i = 0; i < line->tags_count && !found; i++, tag += strlen(tag) + 1)
		found = text_has_blank_end(span_of_string(tag));
	return found;
}

/* ---- what an event says ---- */

/* Appends a payload so that two that differ only by JSON's white space are equal. */
static void append_meaning(struct buffer *into, struct span payload)
{
	buffer_append_le64(into, payload.size > 0);
	if (scan_is_json(payload))
		scan_compact(payload, into);
	else
		buffer_append_span(into, payload);
}

bool tool_compare_payload(struct span one, struct span other)
{
	struct buffer first, second;

	if (span_equal(one, other))
		return true;
	if (!scan_is_json(one) || !scan_is_json(other))
		return false;
	buffer_init(&first);
	buffer_init(&second);
	scan_compact(one, &first);
	scan_compact(other, &second);
	bool same = span_equal(buffer_span(&first), buffer_span(&second));

	buffer_close(&first);
	buffer_close(&second);
	return same;
}

/* UUID version 8, whose content RFC 9562 leaves open. */
void tool_line_event(const struct tool_line *line, const uint8_t *bytes,
		     struct annal_new_event *event, const char **tags)
{
	const char *text = (const char *)bytes, *tag = text + line->tags_at;

	for (size_t i = 0; i < line->tags_count; i++, tag += strlen(tag) + 1)
		tags[i] = tag;
	*event = (struct annal_new_event){
		.id = line->id,
		.type = text + line->type_at,
		.data = {text + line->data_at, line->data_size},
		.metadata = {text + line->metadata_at, line->metadata_size},
		.tags = tags,
		.tags_count = line->tags_count,
	};
}

void tool_line_derive_id(struct tool_line *line, const uint8_t *bytes, uint64_t number,
			 const char *source)
{
	const char *tag = (const char *)bytes + line->tags_at;
	struct buffer text;

	ASSERT(!line->has_id);
	buffer_init(&text);
	buffer_append(&text, source, strlen(source) + 1);
	buffer_append(&text, bytes + line->stream_at,
		      strlen((const char *)bytes + line->stream_at) + 1);
	buffer_append(&text, bytes + line->type_at,
		      strlen((const char *)bytes + line->type_at) + 1);
	for (size_t i = 0; i < line->tags_count; i++, tag += strlen(tag) + 1)
		buffer_append(&text, tag, strlen(tag) + 1);
	append_meaning(&text, span_of(bytes + line->data_at, line->data_size));
	append_meaning(&text, span_of(bytes + line->metadata_at, line->metadata_size));
	bytes_set_be64(line->id, checksum64_seeded(text.data, text.size, number));
	bytes_set_be64(line->id + 8, checksum64_seeded(text.data, text.size, ~number));
	line->id[6] = (uint8_t)((line->id[6] & 0x0f) | 0x80);
	line->id[8] = (uint8_t)((line->id[8] & 0x3f) | 0x80);
	buffer_close(&text);
}
