#include "client/tool/commands/erase_mask.h"

#include "base/json/scan.h"
#include "base/json/write.h"
#include "client/tool/commands/commands.h"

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
