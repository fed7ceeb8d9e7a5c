/*
 * Settings from one table. Each line names a field of a struct and gives its kind, bounds, unit,
 * default and description. The configuration file (INI), the environment (PREFIX_NAME), the command
 * line (--name), --help and the page in docs/ all come from it. Later sources win: default < file <
 * environment < flag. Any thread may read the table. After a failure some fields of the struct are
 * set and others are not.
 */
#ifndef BASE_SETTINGS_H
#define BASE_SETTINGS_H

#include "base/buffer.h"
#include "base/error.h"

#define SETTING_TEXT_BYTES 1024

enum setting_kind {
	/* char[SETTING_TEXT_BYTES]: UTF-8 without control characters, without a blank at an end, and without a ';' at the
	 * beginning or behind a blank. Quotes around it and comments are dropped. */
	SETTING_TEXT,
	/* The same with its quotes and '#': earlier versions took them for a part of the value, so the owner decides. */
	SETTING_LITERAL,
	SETTING_U64,   /* uint64_t, decimal */
	SETTING_BYTES, /* uint64_t; "64M", "64 MiB", "1G", "4096" */
	SETTING_BOOL,  /* bool; true/false, yes/no, on/off, 1/0 */
};

struct setting {
	const char *section; /* of the INI file */
	const char *name;    /* "client-listen": the INI key, the flag --client-listen and,
				upper-cased with _, the end of the environment variable */
	enum setting_kind kind;
	size_t offset; /* of the field in the struct */
	const char *
		default_value; /* as text; NULL: no default, must be given when `required`; "auto": a number that is 0 unless it is given */
	uint64_t min, max;     /* SETTING_U64 and SETTING_BYTES; max 0: no upper bound; when
				      `required`, min ≥ 1, so that 0 says that it is missing */
	const char *placeholder; /* in --help: "HOST:PORT" */
	bool required;
	const char *help; /* a sentence or two, with the unit */
	bool reloads;     /* a running program applies a new value from its file */
};

struct settings_table {
	const struct setting *settings;
	size_t count;
	const char *environment_prefix; /* "ANNAL_" */
};

/* Fill in every default. */
void settings_set_defaults(const struct settings_table *table, void *into);
/*
 * Sets a setting by its name. -ENOENT for an unknown name, -EINVAL for a bad value, with a message
 * that says what would be right.
 */
int settings_set(const struct settings_table *table, void *into, const char *name,
		 const char *value, struct error *error);
/*
 * Reads a file of `[section]` and `name = value`; `;` or `#` begins a comment. A line that begins
 * with a blank continues the value before it. A name that comes twice is refused. UTF-8 or UTF-16,
 * with line ends of any system. -errno if the file cannot be read, -EINVAL, -ENOENT; the message
 * names the file and the line.
 */
int settings_read_file(const struct settings_table *table, void *into, const char *path,
		       struct error *error);
/*
 * Reads the variables that begin with the prefix. An empty variable counts as not set. One that is
 * no setting is refused if a setting has a similar name (-ENOENT), and logged as a warning
 * otherwise, except for variables that services and the tools of annal are known to set.
 */
int settings_read_environment(const struct settings_table *table, void *into, struct error *error);
/*
 * Reads flags, `--name VALUE` or `--name=VALUE`; a SETTING_BOOL without a value is true. Flags end
 * before the first argument that is none, or after `--`; the arguments from argv[*first_operand] on
 * are left to the caller. `--config FILE` is read first, then the environment, then the flags, in
 * whatever order they stand. The caller must look for --help and --version before.
 */
int settings_read_arguments(const struct settings_table *table, void *into, int argc, char **argv,
			    int *first_operand, struct error *error);
/*
 * Reads only the files that `argv` names with --config, and returns their number. `argv` must have passed
 * settings_read_arguments. Fails like settings_read_file, and with -EINVAL for a pipe, which can be read only once.
 */
int settings_reread_files(const struct settings_table *table, void *into, char **argv,
			  struct error *error);
/* Returns true if a flag in `argv` or an environment variable sets the setting, and appends the name of the one that wins. */
bool settings_find_override(const struct settings_table *table, const struct setting *setting,
			    char **argv, struct buffer *name);
/* -EINVAL when a required one is missing. */
int settings_check(const struct settings_table *table, const void *from, struct error *error);
void settings_print_help(const struct settings_table *table, struct buffer *into); /* a terminal */
void settings_print_markdown(const struct settings_table *table, struct buffer *into); /* docs/ */

#endif
