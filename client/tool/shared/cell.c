/* Text on its way to a terminal: one function for every cell of a table and every message, one for JSON. */
#include "client/tool/shared/cell.h"

#include "base/memory.h"
#include "base/text.h"

static void append_blanks(struct buffer *into, size_t count)
{
	while (count-- > 0)
		buffer_append(into, " ", 1);
}

void tool_cell(struct buffer *into, struct annal_bytes text, int width)
{
	struct span span = span_of(text.data, text.size);
	const char *quote = text_has_blank_end(span) ? "\"" : "";
	size_t wanted = (size_t)(width < 0 ? -width : width);
	struct buffer cell;

	buffer_init(&cell);
	buffer_append(&cell, quote, strlen(quote));
	size_t count = visible_append(&cell, span) + 2 * strlen(quote);

	buffer_append(&cell, quote, strlen(quote));
	if (width > 0 && count < wanted)
		append_blanks(into, wanted - count);
	buffer_append_span(into, buffer_span(&cell));
	if (width < 0 && count < wanted)
		append_blanks(into, wanted - count);
	buffer_close(&cell);
}

void tool_print_cell(FILE *file, struct annal_bytes text, int width)
{
	struct buffer cell;

	buffer_init(&cell);
	tool_cell(&cell, text, width);
	if (cell.size > 0)
		fwrite(cell.data, 1, cell.size, file);
	buffer_close(&cell);
}

void tool_print_json(const json_t *value, size_t flags)
{
	struct buffer text;
	char *json = json_dumps(value, flags);

	buffer_init(&text);
	if (json != NULL)
		visible_append_json(&text, span_of_string(json));
	if (text.size > 0)
		fwrite(text.data, 1, text.size, stdout);
	memory_free(json);
	buffer_close(&text);
}
