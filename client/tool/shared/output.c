/* Results on stdout. */
#include "client/tool/shared/output.h"

#include "base/assert.h"
#include "base/base64.h"
#include "base/text.h"
#include "base/time_text.h"
#include "client/tool/shared/cell.h"
#include <inttypes.h>
#include <stdlib.h>

#define DATA_COLUMN_BYTES 100u

static void append_number(struct buffer *into, const char *name, uint64_t value)
{
	char text[64];
	int size = snprintf(text, sizeof text, "\"%s\":%" PRIu64 ",", name, value);

	buffer_append(into, text, (size_t)size);
}

static void append_string(struct buffer *into, const char *name, struct annal_bytes value)
{
	buffer_append_string(into, "\"");
	buffer_append_string(into, name);
	buffer_append_string(into, "\":");
	json_write_string(into, span_of(value.data, value.size));
	buffer_append_string(into, ",");
}

void tool_event_line(struct buffer *into, const struct annal_event *event, enum tool_payload how)
{
	char id[ANNAL_ID_TEXT_BYTES], created[40];

	annal_id_format(event->id, id);
	time_text_format(event->created_ns, created);
	buffer_append_string(into, "{");
	append_string(into, "stream", event->stream);
	append_string(into, "id", annal_text(id));
	append_string(into, "type", event->type);
	append_number(into, "position", event->position);
	append_number(into, "version", event->version);
	append_string(into, "created", annal_text(created));
	if (how == TOOL_PAYLOAD_EXACT && event->created_ns % 1000 > 0)
		append_number(into, "created_nanoseconds", (uint64_t)(event->created_ns % 1000));
	if (event->data.size > 0) {
		tool_json_payload(into, "data", event->data, how);
		buffer_append_string(into, ",");
	}
	if (event->metadata.size > 0) {
		tool_json_payload(into, "metadata", event->metadata, how);
		buffer_append_string(into, ",");
	}
	buffer_append_string(into, "\"tags\":[");
	for (size_t i = 0; i < event->tags_count; i++) {
		buffer_append_string(into, i > 0 ? "," : "");
		json_write_string(into, span_of(event->tags[i].data, event->tags[i].size));
	}
	buffer_append_string(into, "]}");
}

void tool_mark_erased(struct buffer *line)
{
	ASSERT(line->size > 0 && line->data[line->size - 1] == '}');
	line->size--;
	buffer_append_string(line, ",\"erased\":true}");
}

/* ---- tables ---- */

/* Cuts a text to a number of bytes without splitting a character. */
static struct annal_bytes cut(struct annal_bytes text, size_t most)
{
	const uint8_t *bytes = text.data;

	if (text.size <= most)
		return text;
	while (most > 0 && (bytes[most] & 0xc0) == 0x80)
		most--;
	return (struct annal_bytes){bytes, most};
}

void tool_table_data(struct buffer *into, struct annal_bytes data)
{
	struct span span = span_of(data.data, data.size);

	if (data.size == 0)
		return;
	if (!text_is_utf8(span)) {
		buffer_append_string(into, "base64:");
		span.size = span.size < DATA_COLUMN_BYTES / 2 ? span.size : DATA_COLUMN_BYTES / 2;
		base64_encode(into, span);
		buffer_append_string(into, span.size < data.size ? "..." : "");
		return;
	}
	span.size = span.size < DATA_COLUMN_BYTES ? span.size : DATA_COLUMN_BYTES;
	while (span.size < data.size && span.size > 0 && (span.data[span.size] & 0xc0) == 0x80)
		span.size--;
	uint8_t line[DATA_COLUMN_BYTES];
	size_t size = 0;

	for (size_t i = 0; i < span.size; i++)
		line[size++] = span.data[i] == '\n' || span.data[i] == '\r' || span.data[i] == '\t'
				       ? ' '
				       : span.data[i];
	while (size > 0 && line[size - 1] == ' ') /* such as the last newline of a file */
		size--;
	visible_append(into, span_of(line, size));
	buffer_append_string(into, span.size < data.size ? "..." : "");
}

static void append_row(struct buffer *into, const struct annal_event *event)
{
	char head[128], created[40];

	time_text_format(event->created_ns, created);
	int size = snprintf(head, sizeof head, "%10" PRIu64 " %7" PRIu64 " %.23s  ",
			    event->position, event->version, created);

	buffer_append(into, head, (size_t)size);
	tool_cell(into, cut(event->stream, 120), -30);
	buffer_append_string(into, " ");
	tool_cell(into, cut(event->type, 80), -18);
	buffer_append_string(into, " ");
	tool_table_data(into, event->data);
	/* A timer's time is only in its tag. */
	for (size_t i = 0; i < event->tags_count; i++)
		if (span_extends(span_of(event->tags[i].data, event->tags[i].size), "annal.due:")) {
			buffer_append_string(into, " ");
			tool_cell(into, cut(event->tags[i], 80), 0);
		}
}

void tool_printer_begin(struct tool_printer *printer, enum tool_format format)
{
	ASSERT(format != TOOL_FORMAT_AUTO);
	*printer = (struct tool_printer){.format = format};
	buffer_init(&printer->line);
	if (format == TOOL_FORMAT_TABLE)
		printf("%10s %7s %-23s  %-30s %-18s %s\n", "POSITION", "VERSION", "CREATED",
		       "STREAM", "TYPE", "DATA");
	if (format == TOOL_FORMAT_JSON)
		putchar('[');
}

bool tool_print_event(struct tool_printer *printer, const struct annal_event *event)
{
	buffer_clear(&printer->line);
	if (printer->format == TOOL_FORMAT_TABLE)
		append_row(&printer->line, event);
	else
		tool_event_line(&printer->line, event, TOOL_PAYLOAD_SHOWN);
	if (printer->erased && printer->format != TOOL_FORMAT_TABLE)
		tool_mark_erased(&printer->line);
	else if (printer->erased && event->data.size == 0)
		buffer_append_string(&printer->line, "(erased)");
	if (printer->format == TOOL_FORMAT_JSON)
		fputs(printer->count > 0 ? ",\n" : "\n", stdout);
	else
		buffer_append(&printer->line, "\n", 1);
	printer->count++;
	return fwrite(printer->line.data, 1, printer->line.size, stdout) == printer->line.size;
}

static json_t *life_json(const struct annal_event *event)
{
	json_t *line = json_pack("{s:s%, s:o}", "life", event->type.data, event->type.size,
				 "position", tool_json_number(event->position));

	if (event->data.size > 0) { /* erased */
		json_object_set_new(line, "erasure", tool_json_number(event->version));
		json_object_set_new(
			line, "positions",
			tool_json_from_msgpack(span_of(event->data.data, event->data.size)));
		return line;
	}
	json_object_set_new(line, "stream",
			    json_stringn((const char *)event->stream.data, event->stream.size));
	json_object_set_new(line, "version", tool_json_number(event->version));
	return line;
}

bool tool_print_life(struct tool_printer *printer, const struct annal_event *event)
{
	char head[64];

	buffer_clear(&printer->line);
	if (printer->format == TOOL_FORMAT_TABLE) {
		int size = snprintf(head, sizeof head, "%10" PRIu64 " %7" PRIu64 " %-23s  ",
				    event->position, event->version, "");

		buffer_append(&printer->line, head, (size_t)size);
		if (event->data.size > 0)
			buffer_append_string(&printer->line, "the content of some events");
		else
			tool_cell(&printer->line, cut(event->stream, 120), -30);
		buffer_append_string(&printer->line, " is ");
		buffer_append(&printer->line, event->type.data, event->type.size);
	} else {
		json_t *line = life_json(event);
		char *text = json_dumps(line, JSON_ENSURE_ASCII | JSON_COMPACT);

		buffer_append_string(&printer->line, text != NULL ? text : "{}");
		free(text);
		json_decref(line);
	}
	buffer_append(&printer->line, "\n", 1);
	return fwrite(printer->line.data, 1, printer->line.size, stdout) == printer->line.size;
}

void tool_printer_end(struct tool_printer *printer)
{
	if (printer->format == TOOL_FORMAT_JSON)
		fputs("\n]\n", stdout);
	buffer_close(&printer->line);
}

static struct annal_bytes text_of(const json_t *string)
{
	return (struct annal_bytes){json_string_value(string), json_string_length(string)};
}

static void print_pair(const char *name, const json_t *value)
{
	tool_print_cell(stdout, annal_text(name), -36);
	putchar(' ');
	if (json_is_string(value))
		tool_print_cell(stdout, text_of(value), 0);
	else
		tool_print_json(value, JSON_ENCODE_ANY | JSON_COMPACT | JSON_REAL_PRECISION(9));
	putchar('\n');
}

void tool_print_object(const struct tool *tool, json_t *object)
{
	enum tool_format format = tool_format(tool);
	const char *name;
	json_t *value;

	if (format != TOOL_FORMAT_TABLE || !json_is_object(object)) {
		tool_print_json(object, JSON_ENCODE_ANY | JSON_REAL_PRECISION(15) |
						(format == TOOL_FORMAT_NDJSON ? JSON_COMPACT
									      : JSON_INDENT(2)));
		putchar('\n');
	} else {
		json_object_foreach(object, name, value) print_pair(name, value);
	}
	json_decref(object);
}

/* ---- rows ---- */

void tool_rows_begin(struct tool_rows *rows, const struct tool *tool,
		     const struct tool_column *columns, size_t count)
{
	*rows = (struct tool_rows){
		.format = tool_format(tool), .columns = columns, .columns_count = count};
	if (rows->format == TOOL_FORMAT_JSON)
		putchar('[');
	if (rows->format != TOOL_FORMAT_TABLE)
		return;
	for (size_t i = 0; i < count; i++)
		printf("%s%*s", i > 0 ? " " : "", columns[i].width, columns[i].title);
	putchar('\n');
}

static void print_columns(const struct tool_rows *rows, const json_t *object)
{
	for (size_t i = 0; i < rows->columns_count; i++) {
		const struct tool_column *column = &rows->columns[i];
		const json_t *value = json_object_get(object, column->key);

		printf("%s", i > 0 ? " " : "");
		if (json_is_integer(value))
			printf("%*" PRIu64, column->width, (uint64_t)json_integer_value(value));
		else
			tool_print_cell(stdout,
					json_is_string(value)
						? text_of(value)
						: annal_text(json_is_true(value) ? "yes" : "-"),
					column->width);
	}
	putchar('\n');
}

void tool_rows_print(struct tool_rows *rows, json_t *object)
{
	if (rows->format == TOOL_FORMAT_JSON)
		fputs(rows->count > 0 ? ",\n" : "\n", stdout);
	if (rows->format == TOOL_FORMAT_TABLE)
		print_columns(rows, object);
	else
		tool_print_json(object, JSON_COMPACT);
	if (rows->format == TOOL_FORMAT_NDJSON)
		putchar('\n');
	rows->count++;
	json_decref(object);
}

void tool_rows_end(struct tool_rows *rows)
{
	if (rows->format == TOOL_FORMAT_JSON)
		fputs("\n]\n", stdout);
}

enum tool_exit tool_print_done(const struct tool *tool, const char *verb)
{
	tool_print_object(tool, json_pack("{s:s}", verb, "done"));
	return TOOL_DONE;
}
