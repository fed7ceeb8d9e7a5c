/* Prints the table as --help and as a page of documentation. */
#include "base/settings/settings.h"
#include "base/settings/settings_value.h"
#include <stdio.h>

#define COLUMNS     80
#define HELP_INDENT "        "

/* Words of `text`, each line behind `indent` and within 80 columns, as far as words allow. */
static void add_wrapped(struct buffer *into, const char *indent, struct span text)
{
	const char *at = (const char *)text.data;
	const char *end = at + text.size;
	size_t column = 0;

	while (at < end) {
		size_t size = 0;

		while (at + size < end && at[size] != ' ')
			size++;
		if (column > 0 && column + 1 + size > COLUMNS) {
			buffer_append_string(into, "\n");
			column = 0;
		}
		buffer_append_string(into, column == 0 ? indent : " ");
		buffer_append(into, at, size);
		column += size + (column == 0 ? strlen(indent) : 1);
		at += size < (size_t)(end - at) ? size + 1 : size;
	}
	buffer_append_string(into, "\n");
}

/* "from 1 to 64 MiB", "at least 1", or nothing. */
static void add_bounds(struct buffer *into, const struct setting *setting)
{
	char min[SETTING_TEXT_BYTES], max[SETTING_TEXT_BYTES];

	if (setting->kind != SETTING_U64 && setting->kind != SETTING_BYTES)
		return;
	if (setting->kind == SETTING_BYTES) {
		setting_format_bytes(setting->min, min);
		setting_format_bytes(setting->max, max);
	} else {
		snprintf(min, sizeof min, "%llu", (unsigned long long)setting->min);
		snprintf(max, sizeof max, "%llu", (unsigned long long)setting->max);
	}
	if (setting->max > 0)
		buffer_append_format(into, "from %s to %s", min, max);
	else if (setting->min > 0)
		buffer_append_format(into, "at least %s", min);
}

/* Whether no setting before this one is of its section. */
static bool begins_section(const struct settings_table *table, size_t index)
{
	for (size_t i = 0; i < index; i++)
		if (strcmp(table->settings[i].section, table->settings[index].section) == 0)
			return false;
	return true;
}

/* Calls `print` for each setting, section by section, in the order of the table. */
static void for_each_by_section(const struct settings_table *table, struct buffer *into,
				void (*begin)(const char *section, struct buffer *into),
				void (*print)(const struct settings_table *table,
					      const struct setting *setting, struct buffer *into))
{
	for (size_t i = 0; i < table->count; i++) {
		if (!begins_section(table, i))
			continue;
		begin(table->settings[i].section, into);
		for (size_t j = i; j < table->count; j++)
			if (strcmp(table->settings[j].section, table->settings[i].section) == 0)
				print(table, &table->settings[j], into);
	}
}

/* ---- --help ---- */

static void begin_help(const char *section, struct buffer *into)
{
	buffer_append_format(into, "\n[%s]\n", section);
}

static void print_help(const struct settings_table *table, const struct setting *setting,
		       struct buffer *into)
{
	struct buffer prose;

	buffer_init(&prose);
	buffer_append_format(&prose, "%s (", setting->help);
	if (setting->default_value != NULL && setting->default_value[0] != '\0')
		buffer_append_format(&prose, "default %s; ", setting->default_value);
	else if (setting->required)
		buffer_append_string(&prose, "required; ");
	if (setting->reloads)
		buffer_append_string(&prose, "reloads on SIGHUP; ");
	size_t before = prose.size;

	add_bounds(&prose, setting);
	if (prose.size > before)
		buffer_append_string(&prose, "; ");
	settings_environment_name(table, setting, &prose);
	buffer_append_string(&prose, ")");
	buffer_append_format(into, "  --%s %s\n", setting->name, setting_placeholder(setting));
	add_wrapped(into, HELP_INDENT, buffer_span(&prose));
	buffer_close(&prose);
}

void settings_print_help(const struct settings_table *table, struct buffer *into)
{
	buffer_append_string(
		into,
		"Settings: flags override environment variables, which override the configuration\n"
		"file (--config FILE, with [section] and name = value lines).\n");
	for_each_by_section(table, into, begin_help, print_help);
}

/* ---- the documentation page ---- */

static void begin_markdown(const char *section, struct buffer *into)
{
	buffer_append_format(into, "\n## `[%s]`\n\n", section);
	buffer_append_string(into, "| name | default | bounds | environment | reloads | meaning |\n"
				   "|---|---|---|---|---|---|\n");
}

static void add_cell_text(struct buffer *into, const char *text)
{
	for (; *text != '\0'; text++) {
		if (*text == '|')
			buffer_append_string(into, "\\");
		buffer_append(into, text, 1);
	}
}

static void print_markdown(const struct settings_table *table, const struct setting *setting,
			   struct buffer *into)
{
	buffer_append_format(into, "| `%s` | ", setting->name);
	if (setting->default_value != NULL && setting->default_value[0] != '\0')
		buffer_append_format(into, "`%s`", setting->default_value);
	else if (setting->required)
		buffer_append_string(into, "required");
	buffer_append_string(into, " | ");
	add_bounds(into, setting);
	buffer_append_string(into, " | `");
	settings_environment_name(table, setting, into);
	buffer_append_string(into, setting->reloads ? "` | yes | " : "` |  | ");
	add_cell_text(into, setting->help);
	buffer_append_string(into, " |\n");
}

void settings_print_markdown(const struct settings_table *table, struct buffer *into)
{
	for_each_by_section(table, into, begin_markdown, print_markdown);
}
