#include "node/lifecycle/document.h"

#include "base/json/scan.h"
#include "base/limits.h"

#include <inttypes.h>

#define SECONDS_MAX UINT64_C(922337203685) /* of a duration in .NET */
#define DEPTH_MAX   64u                    /* of KurrentDB's JSON parser */

/* The members of a valid JSON value, if it is an object. */
struct members {
	struct scan_object object;
	struct buffer name;
	struct span raw_key, key, value;
};

static bool members_begin(struct members *members, struct span json)
{
	*members = (struct members){0};
	if (json.size == 0 || !scan_is_json(json))
		return false;
	members->object.end = json.data + json.size;
	members->object.at = scan_space(json.data, members->object.end);
	return *members->object.at == '{';
}

/* Releases the memory when it returns false. */
static bool members_next(struct members *members)
{
	struct scan_problem problem;

	if (scan_member(&members->object, &members->raw_key, &members->value, &problem) != 1) {
		buffer_close(&members->name);
		return false;
	}
	buffer_clear(&members->name);
	(void)scan_unescape(members->raw_key, &members->name);
	members->key = buffer_span(&members->name);
	return true;
}

/* Returns false unless the value is an integer whose magnitude is at most `most`. A negative one counts as 0. */
static bool read_integer(struct span text, uint64_t most, uint64_t *positive)
{
	bool is_negative = text.data[0] == '-';
	uint64_t value = 0;

	*positive = 0;
	most += is_negative && most == INT64_MAX;
	for (size_t i = is_negative; i < text.size; i++) {
		uint64_t digit = (uint64_t)text.data[i] - '0';

		if (digit > 9 || value > (most - digit) / 10)
			return false;
		value = value * 10 + digit;
	}
	*positive = is_negative ? 0 : value;
	return true;
}

/* Roles are a string or an array of strings. */
static bool are_roles(struct span value)
{
	const uint8_t *at = value.data + 1, *end = value.data + value.size;
	struct scan_problem problem;

	if (value.data[0] != '[')
		return value.data[0] == '"';
	while (*(at = scan_space(at, end)) == '"' || *at == ',')
		at = *at == ',' ? at + 1 : scan_value(at, end, &problem);
	return *at == ']';
}

static bool is_acl(struct span value)
{
	static const char *const rights[] = {"$r", "$w", "$d", "$mr", "$mw"};
	struct members members;
	bool is_valid = true;

	if (!members_begin(&members, value))
		return false;
	while (members_next(&members)) {
		bool is_known = false;

		for (size_t i = 0; i < sizeof rights / sizeof rights[0]; i++)
			is_known |= span_equal_string(members.key, rights[i]);
		is_valid &= is_known && are_roles(members.value);
	}
	return is_valid;
}

/* Returns false if KurrentDB cannot read the value. */
static bool take_member(struct span key, struct span value, struct directives *found)
{
	uint64_t unused;

	if (span_equal_string(key, "$maxAge"))
		return read_integer(value, SECONDS_MAX, &found->max_age_s);
	if (span_equal_string(key, "$maxCount"))
		return read_integer(value, INT64_MAX, &found->max_count);
	if (span_equal_string(key, "$tb"))
		return read_integer(value, INT64_MAX, &found->truncate_before);
	if (span_equal_string(key, "$cacheControl"))
		return read_integer(value, SECONDS_MAX, &unused);
	if (span_equal_string(key, "$tmp"))
		return span_equal_string(value, "true") || span_equal_string(value, "false");
	if (!span_equal_string(key, "$acl"))
		return true;
	found->has_acl |= !span_equal_string(value, "null");
	return is_acl(value);
}

struct directives document_directives(struct span json)
{
	struct directives found = {0};
	struct members members;

	if (!members_begin(&members, json))
		return found;
	found.is_valid = scan_depth(json) <= DEPTH_MAX;
	while (members_next(&members))
		found.is_valid &= take_member(members.key, members.value, &found);
	if (found.max_age_s > LIMIT_RETENTION_AGE_S)
		found.max_age_s = 0;
	if (found.max_count > LIMIT_FIRST_VERSION)
		found.max_count = 0;
	return found;
}

bool document_deletes(struct span json)
{
	const struct directives directives = document_directives(json);

	return directives.is_valid && directives.truncate_before == DOCUMENT_DELETES;
}

bool document_with_truncation(struct span json, uint64_t revision, struct buffer *into)
{
	struct members members;

	if (!members_begin(&members, json))
		return false;
	buffer_append_format(into, "{\"$tb\":%" PRIu64, revision);
	while (members_next(&members)) {
		if (span_equal_string(members.key, "$tb"))
			continue;
		buffer_append_string(into, ",\"");
		buffer_append_span(into, members.raw_key);
		buffer_append_string(into, "\":");
		buffer_append_span(into, members.value);
	}
	buffer_append_string(into, "}");
	return true;
}
