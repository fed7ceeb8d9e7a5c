/* Operations on a single setting, for this directory and for the owner of a table. */
#ifndef BASE_SETTINGS_VALUE_H
#define BASE_SETTINGS_VALUE_H

#include "base/settings/settings.h"

#define SETTING_NAME_BYTES 48 /* of names and sections, with the closing zero */

/*
 * Parses the text into the field of the setting, which stays as it is on failure. -EINVAL with a
 * message that begins with the quoted value; the caller puts in front where it came from.
 */
int setting_parse(const struct setting *setting, const char *text, void *into, struct error *error);
/* The text without the blanks and quotes around it, and without a comment: a '#' at its beginning or behind a blank. */
void setting_bare(const char *text, char bare[SETTING_TEXT_BYTES]);
/* The field's value as setting_parse takes it. */
void setting_format(const struct setting *setting, const void *from, char text[SETTING_TEXT_BYTES]);
/* Copies the setting's field. A number is stored atomically, so other threads may load it meanwhile. */
void setting_copy(const struct setting *setting, const void *from, void *into);
/* A number of bytes with the largest unit that leaves no rest: "64 MiB". */
void setting_format_bytes(uint64_t bytes, char text[SETTING_TEXT_BYTES]);
bool setting_parse_bool(const char *text, bool *value);
/* NULL when there is none. */
const struct setting *settings_find(const struct settings_table *table, const char *name);
/* -ENOENT, naming those that come near. */
int settings_refuse_unknown(const struct settings_table *table, const char *name,
			    struct error *error);
/* Whether the text reads `name = …` or `name: …` with a name of the table. */
bool settings_is_assignment(const struct settings_table *table, const char *text);
/* What stands for the value in --help; never NULL. */
const char *setting_placeholder(const struct setting *setting);
/* "ANNAL_CLIENT_LISTEN" */
void settings_environment_name(const struct settings_table *table, const struct setting *setting,
			       struct buffer *into);

#endif
