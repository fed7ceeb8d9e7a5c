#include "storage/backup/erased_list.h"

#include "base/base64.h"
#include "base/encoding.h"
#include "base/hex.h"
#include "base/json/scan.h"
#include "base/mp.h"
#include "base/uuid.h"
#include "storage/format/anchor.h"
#include "storage/format/erasure_scope.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CHUNK_BYTES (64 * KIB)

struct line {
	struct span cluster_id, erasure, position, created, fields, snapshots, positions,
		replacement, count, scope, anchors;
};

/* The file as UTF-8, however an editor or a shell has saved it. */
struct text {
	FILE *file;
	struct encoding encoding; /* zero before the first chunk */
	struct buffer raw, decoded;
	size_t taken;  /* bytes of `decoded` that were returned */
	uint64_t line; /* the number of the last line that was returned */
};

/* Returns 1, 0 at the end of the file, or a negative errno. */
static int decode_chunk(struct text *text, struct error *error)
{
	size_t size = fread(buffer_reserve(&text->raw, CHUNK_BYTES), 1, CHUNK_BYTES, text->file);

	if (ferror(text->file))
		return error_set(error, -EIO, "the file is unreadable: %s", strerror(errno));
	if (size == 0)
		return 0;
	text->raw.size += size;
	if (text->encoding.unit_bytes == 0) {
		text->encoding = encoding_find(buffer_span(&text->raw));
		buffer_consume(&text->raw, text->encoding.mark_bytes);
	}
	buffer_consume(&text->decoded, text->taken);
	text->taken = 0;
	if (text->encoding.unit_bytes > 1)
		return encoding_convert(text->encoding, &text->raw, &text->decoded, error) == 0
			       ? 1
			       : -EBADMSG;
	buffer_append_span(&text->decoded, buffer_span(&text->raw));
	buffer_clear(&text->raw);
	return 1;
}

/* Takes the next line that is not blank, without its indentation. Returns 1, 0 at the end, or a negative errno. */
static int next_line(struct text *text, struct span *line, struct error *error)
{
	for (int rc = 1;;) {
		size_t left = text->decoded.size - text->taken;
		const uint8_t *start = left > 0 ? text->decoded.data + text->taken : NULL;
		const uint8_t *end = left > 0 ? memchr(start, '\n', left) : NULL;

		if (end == NULL && rc == 1) {
			rc = decode_chunk(text, error);
			if (rc < 0)
				return rc;
			continue;
		}
		if (left == 0)
			return 0;
		if (end == NULL) /* lines may also end in a carriage return alone */
			end = memchr(start, '\r', left);
		end = end != NULL ? end + 1 : start + left;
		text->taken += (size_t)(end - start);
		text->line++;
		start = scan_space(start, end);
		*line = span_of(start, (size_t)(end - start));
		if (line->size > 0)
			return 1;
	}
}

/* ---- values ---- */

static bool read_number(struct span json, uint64_t *number)
{
	*number = 0;
	for (size_t i = 0; i < json.size; i++) {
		if (json.data[i] < '0' || json.data[i] > '9')
			return false;
		const uint64_t digit = json.data[i] - '0';

		if (*number > (UINT64_MAX - digit) / 10)
			return false;
		*number = *number * 10 + digit;
	}
	return json.size > 0;
}

static struct span inner(struct span json)
{
	return json.size >= 2 && json.data[0] == '"' ? span_of(json.data + 1, json.size - 2)
						     : (struct span){0};
}

/* Takes the next element off an array, which begins at its bracket or behind an element. */
static bool next_element(struct span *array, struct span *element)
{
	const uint8_t *end = array->data + array->size;
	struct scan_problem problem;

	if (array->size < 2 || (array->data[0] != '[' && array->data[0] != ','))
		return false;
	const uint8_t *at = scan_space(array->data + 1, end); /* behind the bracket or comma */

	if (*at == ']')
		return false;
	const uint8_t *behind = scan_value(at, end, &problem);

	*element = span_of(at, (size_t)(behind - at));
	behind = scan_space(behind, end);
	*array = span_of(behind, *behind == ']' ? 0 : (size_t)(end - behind));
	return true;
}

static_assert(CLUSTER_ID_BYTES == UUID_BYTES, "both are 32 digits");

static bool read_cluster_id(struct span json, uint8_t id[CLUSTER_ID_BYTES])
{
	char digits[2 * CLUSTER_ID_BYTES + 1] = "";
	struct span text = inner(json);

	if (text.size != sizeof digits - 1)
		return false;
	memcpy(digits, text.data, text.size);
	return uuid_parse(digits, id);
}

/* Append the bytes of a hexadecimal string. An absent value is valid, and appends nothing. */
static bool read_hex(struct span json, struct buffer *into)
{
	struct span text = inner(json);

	if ((json.size > 0 && (json.data[0] != '"' || text.size % 2 != 0)) ||
	    !hex_parse(text.data, buffer_reserve(into, text.size / 2), text.size / 2))
		return false;
	into->size += text.size / 2;
	return true;
}

static bool read_fields(struct span array, unsigned *fields)
{
	struct span name;

	while (next_element(&array, &name)) {
		const unsigned field = erasure_field_of(inner(name));

		if (field == 0)
			return false;
		*fields |= field;
	}
	return *fields != 0;
}

static bool read_positions(struct span array, struct erasure_record *erasure, struct buffer *packed)
{
	uint64_t position, last = 0;
	struct span number;

	if (array.size == 0 || array.data[0] != '[')
		return false;
	while (next_element(&array, &number)) {
		if (!read_number(number, &position) || position <= last ||
		    ++erasure->count > ERASURE_POSITIONS_MAX)
			return false;
		mp_write_u64(packed, position);
		last = position;
	}
	erasure->packed = buffer_span(packed);
	return true;
}

/* ---- lines ---- */

static bool read_members(struct span json, struct line *line)
{
	const struct {
		const char *name;
		struct span *value;
	} members[] = {
		{"cluster_id", &line->cluster_id}, {"erasure", &line->erasure},
		{"position", &line->position},     {"created", &line->created},
		{"fields", &line->fields},         {"snapshots", &line->snapshots},
		{"positions", &line->positions},   {"replacement_base64", &line->replacement},
		{"erasures", &line->count},        {"scope", &line->scope},
		{"anchors", &line->anchors}};
	struct scan_object object = {.at = json.data, .end = json.data + json.size};
	struct scan_problem problem;
	struct span key, value;
	int rc = json.size > 0 && json.data[0] == '{' ? 1 : -1;

	while (rc == 1 && (rc = scan_member(&object, &key, &value, &problem)) == 1)
		for (size_t i = 0; i < sizeof members / sizeof members[0]; i++)
			if (span_equal_string(key, members[i].name))
				*members[i].value = value;
	return rc == 0 && scan_space(object.at, object.end) == object.end;
}

static bool take_header(struct erased_list *list, const struct line *line)
{
	list->has_count = line->count.size > 0;
	return read_cluster_id(line->cluster_id, list->cluster_id) &&
	       read_number(line->position, &list->position) &&
	       (!list->has_count || read_number(line->count, &list->count));
}

/* *number: that of the erasure. */
static bool take_erasure(const struct erased_list *list, const struct line *line, uint64_t *number)
{
	struct erasure_record erasure = {0};
	struct erasure_scope parsed;
	struct record record = {0};
	struct buffer packed = {0}, replacement = {0}, scope = {0};
	struct span text = inner(line->replacement);
	uint64_t snapshots = 0, created = 0;
	bool valid = read_number(line->erasure, number) &&
		     read_number(line->position, &record.position) &&
		     read_number(line->created, &created) &&
		     read_number(line->snapshots, &snapshots) &&
		     read_fields(line->fields, &erasure.fields) &&
		     read_positions(line->positions, &erasure, &packed) &&
		     (text.size == 0 ||
		      base64_decode((const char *)text.data, text.size, &replacement)) &&
		     replacement.size <= ERASURE_DATA_BYTES_MAX + ERASURE_RULES_BYTES_MAX &&
		     erasure_given(erasure.fields, buffer_span(&replacement)).size <=
			     ERASURE_DATA_BYTES_MAX &&
		     read_hex(line->scope, &scope) && scope.size <= LIMIT_EVENT_BYTES / 2 &&
		     (scope.size > 0 ? erasure_scope_parse(buffer_span(&scope), &parsed)
				     : erasure.count > 0);

	record.version = *number;
	record.created = (int64_t)created;
	erasure.replacement = buffer_span(&replacement);
	erasure.snapshot_count = (uint32_t)snapshots;
	erasure.scope = buffer_span(&scope);
	valid = valid && erasure_has_valid_mask(&erasure);
	if (valid)
		list->take(list->arg, &record, &erasure);
	buffer_close(&packed);
	buffer_close(&replacement);
	buffer_close(&scope);
	return valid;
}

/* The first line is the header, and the Nth after it must be erasure N. */
static int take_line(struct erased_list *list, const char *path, uint64_t index,
		     uint64_t line_number, struct span text, struct error *error)
{
	struct line line = {0};
	uint64_t number = 0;

	if (!read_members(text, &line) || !read_hex(line.anchors, list->anchors) ||
	    list->anchors->size % ANCHOR_BYTES != 0 ||
	    !(index == 0 ? take_header(list, &line) : take_erasure(list, &line, &number)))
		return error_set(error, -EBADMSG,
				 "line %" PRIu64 " of %s is malformed or truncated: expected one "
				 "JSON object per line, as `annal erasures --export` writes it",
				 line_number, path);
	if (number != index)
		return error_set(error, -EBADMSG,
				 "line %" PRIu64 " of %s is out of sequence: found erasure %" PRIu64
				 ", expected erasure %" PRIu64
				 "; export the list again with `annal erasures --export`",
				 line_number, path, number, index);
	return 0;
}

static int read_lines(struct text *text, const char *path, struct erased_list *list,
		      struct error *error)
{
	struct span line = {0};
	uint64_t lines = 0;
	int rc;

	while ((rc = next_line(text, &line, error)) == 1) {
		rc = take_line(list, path, lines++, text->line, line, error);
		if (rc != 0)
			return rc;
	}
	if (rc == 0 && lines == 0)
		rc = error_set(error, -EIO, "the file is empty");
	if (rc != 0)
		error_prefix(error, "cannot read the erasure list %s", path);
	else if (list->has_count && lines - 1 != list->count)
		return error_set(error, -EBADMSG,
				 "%s contains %" PRIu64
				 " erasures, but its first line declares %" PRIu64
				 "; export the list again with `annal erasures --export`",
				 path, lines - 1, list->count);
	return rc;
}

int erased_list_read(FILE *file, const char *path, struct erased_list *list, struct error *error)
{
	struct text text = {.file = file};
	int rc = read_lines(&text, path, list, error);

	buffer_close(&text.raw);
	buffer_close(&text.decoded);
	return rc;
}
