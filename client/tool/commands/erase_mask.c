#include "client/tool/commands/erase_mask.h"

#include "base/json/scan.h"
#include "base/json/write.h"
#include "client/tool/commands/commands.h"
#include "client/tool/shared/output.h"

#include <inttypes.h>

/* Returns the length of the text before the first = that is not in a quoted key. */
static size_t path_length(const char *text)
{
	bool is_quoted = false;
	size_t at = 0;

	for (; text[at] != '\0' && (is_quoted || text[at] != '='); at++)
		if (text[at] == '"')
			is_quoted = !is_quoted;
		else if (is_quoted && text[at] == '\\' && text[at + 1] != '\0')
			at++;
	return at;
}

void tool_mask_add(struct argp_state *state, struct buffer *mask, const char *text)
{
	const size_t length = path_length(text);
	const char *placeholder = text[length] == '=' ? text + length + 1 : "null";

	if (!scan_is_json(span_of_string(placeholder)))
		argp_error(state,
			   "--mask: the placeholder '%s' is not JSON; a string needs double "
			   "quotes, as in "
			   "--mask '%.*s=\"erased\"'",
			   placeholder, (int)length, text);
	if (mask->size == 0)
		buffer_append_string(mask, "{");
	else
		mask->data[mask->size - 1] = ',';
	json_write_string(mask, span_of(text, length));
	buffer_append_format(mask, ":%s}", placeholder);
}

void tool_mask_count(json_t *counts, struct span masked)
{
	json_t *page = masked.size > 0 ? tool_json_from_msgpack(masked) : NULL;
	const char *path = NULL;
	json_t *count = NULL;

	json_object_foreach(page, path, count)
	{
		json_int_t before = json_integer_value(json_object_get(counts, path));

		json_object_set_new(counts, path, json_integer(before + json_integer_value(count)));
	}
	json_decref(page);
}

bool tool_mask_warn_absent(json_t *counts, uint64_t events, uint64_t unmatched)
{
	const char *path = NULL;
	json_t *count = NULL;
	bool has_match = false;
	bool has_absent = false;

	json_object_foreach(counts, path, count)
	{
		const uint64_t found = (uint64_t)json_integer_value(count);

		if (found == 0)
			tool_complain("erase: warning: no selected event contains the path '%s'",
				      path);
		else if (found < events)
			tool_complain("erase: warning: the path '%s' is absent from %" PRIu64
				      " of %" PRIu64 " events",
				      path, events - found, events);
		has_match |= found > 0;
		has_absent |= found < events;
	}
	if (has_match && unmatched > 0)
		tool_complain("erase: warning: no path matches %" PRIu64 " of %" PRIu64 " events",
			      unmatched, events);
	if (has_absent)
		tool_complain(
			"erase: note: a value stays readable if it is stored under another name. "
			"Mask former names too, and pass --allow-absent once the mask is complete");
	return has_absent && !has_match;
}

void tool_mask_show(json_t *counts)
{
	const char *path = NULL;
	json_t *count = NULL;

	json_object_foreach(counts, path, count)
	{
		(void)fprintf(stderr, "%s will be masked in %lld of the events.\n", path,
			      json_integer_value(count));
	}
}
