/*
 * Settings, their file: sections, `name = value`, comments, values that go on over several lines. Files are taken as
 * people and their editors save them: with a byte order mark, with the line ends of other systems, with lines of any
 * length.
 */
#include "base/assert.h"
#include "base/encoding.h"
#include "base/memory.h"
#include "base/settings/settings.h"
#include "base/settings/settings_value.h"
#include "base/text.h"
#include <errno.h>
#include <stdio.h>

#define BLANKS " \t\v\f"

struct reading {
	const struct settings_table *table;
	void *into;
	int line;
	char section[SETTING_NAME_BYTES];
	const struct setting *previous; /* that a line that begins with a blank goes on with */
	char value[SETTING_TEXT_BYTES]; /* of `previous`, so far */
	bool *seen;                     /* one for each setting of the table */
	struct error *error;
};

/* ---- one line ---- */

static char *trim(char *text)
{
	struct span bare = text_trim(span_of_string(text));

	text += bare.data - (const uint8_t *)text;
	text[bare.size] = '\0';
	return text;
}

/*
 * Cuts the text at a ';' that follows a blank: that begins a comment everywhere, even in quotes.
 * setting_bare() judges '#'.
 */
static void cut_comment(char *text)
{
	for (char *at = text; *at != '\0'; at++)
		if (*at == ';' && at > text && strchr(BLANKS, at[-1]) != NULL) {
			*at = '\0';
			return;
		}
}

/* Sets `reading->previous` from the text gathered so far plus `more`. */
static int take_value(struct reading *reading, const char *more)
{
	char piece[SETTING_TEXT_BYTES];
	size_t size = strlen(reading->value);

	/* A comment ends with its line, not with the value. */
	if (reading->previous->kind != SETTING_LITERAL && strchr(more, '#') != NULL &&
	    strlen(more) < sizeof piece && more[0] != '"' && more[0] != '\'') {
		setting_bare(more, piece);
		more = piece;
	}
	size_t more_size = strlen(more);

	if (size + more_size >= sizeof reading->value)
		return error_set(reading->error, -EINVAL, "%s: the value is longer than %d bytes",
				 reading->previous->name, SETTING_TEXT_BYTES - 1);
	memcpy(reading->value + size, more, more_size + 1);
	int status =
		setting_parse(reading->previous, reading->value, reading->into, reading->error);

	if (status != 0)
		error_prefix(reading->error, "%s", reading->previous->name);
	return status;
}

static int take_continuation(struct reading *reading, char *more)
{
	/* An indented `name = …` would silently become part of the value before it. */
	if (settings_is_assignment(reading->table, more))
		return error_set(reading->error, -EINVAL,
				 "'%.80s' is indented, so it would be read as a continuation "
				 "of setting '%s'; remove the indentation",
				 more, reading->previous->name);
	return take_value(reading, more);
}

static int take_setting(struct reading *reading, const char *name, const char *value)
{
	const struct setting *setting = settings_find(reading->table, name);

	if (setting == NULL)
		return settings_refuse_unknown(reading->table, name, reading->error);
	if (reading->section[0] == '\0')
		return error_set(reading->error, -EINVAL,
				 "setting '%s' is outside any section; begin the file with [%s]",
				 name, setting->section);
	if (strcmp(setting->section, reading->section) != 0)
		return error_set(reading->error, -EINVAL,
				 "setting '%s' belongs in section [%s], not in [%s]", name,
				 setting->section, reading->section);
	bool *seen = &reading->seen[setting - reading->table->settings];

	if (*seen)
		return error_set(reading->error, -EINVAL,
				 "setting '%s' is given twice; remove one of the entries", name);
	*seen = true;
	reading->previous = setting;
	reading->value[0] = '\0';
	return take_value(reading, value);
}

static int refuse_line(struct reading *reading)
{
	return error_set(reading->error, -EINVAL,
			 "invalid syntax: expected '[section]', 'name = value' or a comment");
}

static int take_section(struct reading *reading, char *line)
{
	char *end = strchr(line, ']');

	if (end == NULL)
		return refuse_line(reading);
	*end = '\0';
	snprintf(reading->section, sizeof reading->section, "%s", trim(line + 1));
	reading->previous = NULL;
	return 0;
}

static int take_line(struct reading *reading, char *line)
{
	bool indented = line[0] != '\0' && strchr(BLANKS, line[0]) != NULL;

	reading->line++;
	line = trim(line);
	if (line[0] == '\0' || line[0] == ';' || line[0] == '#')
		return 0;
	cut_comment(line);
	line = trim(line);
	if (indented && reading->previous != NULL)
		return take_continuation(reading, line);
	if (line[0] == '[')
		return take_section(reading, line);
	char *end = strpbrk(line, "=:");

	if (end == NULL)
		return refuse_line(reading);
	*end = '\0';
	return take_setting(reading, trim(line), trim(end + 1));
}

/* ---- the whole file ---- */

/* Line by line, by the line ends of any system; `text` has a zero behind its end. */
static int take_text(struct reading *reading, char *text, size_t size)
{
	char *end = text + size;
	int status = 0;

	while (status == 0 && text < end) {
		char *line = text;

		text += strcspn(text, "\r\n");
		if (text < end && *text == '\0') {
			reading->line++;
			status = error_set(
				reading->error, -EINVAL,
				"invalid configuration line: the line contains a zero byte");
			break;
		}
		if (text[0] == '\r' && text[1] == '\n')
			*text++ = '\0';
		*text++ = '\0';
		status = take_line(reading, line);
	}
	if (status != 0)
		error_prefix(reading->error, "line %d", reading->line);
	return status;
}

int settings_read_file(const struct settings_table *table, void *into, const char *path,
		       struct error *error)
{
	struct reading reading = {.table = table, .into = into, .error = error};
	struct buffer text;

	buffer_init(&text);
	int status = encoding_read_file(path, "configuration file", &text, error);

	if (status == 0) {
		buffer_append(&text, "", 1); /* each line ends with a zero, the last one too */
		reading.seen = memory_zeroed(table->count, sizeof reading.seen[0]);
		status = take_text(&reading, (char *)text.data, text.size - 1);
		memory_free(reading.seen);
		if (status != 0)
			error_prefix(error, "%.300s", path);
	}
	ASSERT(status <= 0);
	buffer_close(&text);
	return status;
}
