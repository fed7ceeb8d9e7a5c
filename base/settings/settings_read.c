/*
 * Reads settings from the environment and the command line, and decides the order of all sources.
 */
#include "base/assert.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/near.h"
#include "base/settings/settings.h"
#include "base/settings/settings_value.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

/* ---- the environment ---- */

/*
 * Whether Kubernetes or a link of Docker has set the variable for a service named annal, annal-peer
 * or annal-0: ANNAL_ENV_…, ANNAL_SERVICE_HOST, ANNAL_PEER_PORT=tcp://…, ANNAL_PORT_7001_TCP_ADDR.
 */
static bool is_of_service(const char *name, const char *value)
{
	return strstr(name, "ENV_") != NULL || strstr(name, "SERVICE_HOST") != NULL ||
	       strstr(name, "SERVICE_PORT") != NULL || strstr(name, "_TCP") != NULL ||
	       strstr(name, "_UDP") != NULL ||
	       (strstr(name, "PORT") != NULL && strstr(value, "://") != NULL);
}

/* Whether the variable is meant for the tool, for an image or for annal's own scripts. */
static bool is_of_others(const char *name)
{
	static const char *const others[] = {"URL",       "VERSION",      "BIN_DIR", "CONTAINER",
					     "DEMO_PORT", "DEMO_SECONDS", "IMAGE"};

	for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
		if (strcmp(name, others[i]) == 0)
			return true;
	return false;
}

/*
 * Refuses a variable whose name is near to a setting, and warns of any other. A misspelt variable
 * that is ignored makes another node than its owner wanted. `name` is what stands behind the
 * prefix.
 */
static int judge_variable(const struct settings_table *table, const char *name, struct error *error)
{
	const char **known = memory_zeroed(table->count + 1, sizeof *known);
	struct buffer meant;
	int status = 0;

	for (size_t i = 0; i < table->count; i++)
		known[i] = table->settings[i].name;
	const char *near = near_find(span_of_string(name), known);

	memory_free(known);
	buffer_init(&meant);
	if (near != NULL) {
		settings_environment_name(table, settings_find(table, near), &meant);
		status =
			strlen(name) + strlen(table->environment_prefix) == meant.size &&
					memcmp(name, meant.data + strlen(table->environment_prefix),
					       strlen(name)) == 0
				? 0
				: error_set(error, -ENOENT,
					    "environment variable %s%.100s does not match any "
					    "setting; did you mean %.*s?",
					    table->environment_prefix, name, (int)meant.size,
					    (const char *)meant.data);
	} else {
		log_warn("settings",
			 "ignoring an environment variable that does not match any setting",
			 "name=%s%.100s", table->environment_prefix, name);
	}
	buffer_close(&meant);
	return status;
}

static int judge_environment(const struct settings_table *table, struct error *error)
{
	size_t prefix = strlen(table->environment_prefix);
	int status = 0;

	for (char **at = environ; *at != NULL && status == 0; at++) {
		const char *name = *at + prefix, *equals = strchr(*at, '=');
		char copy[128];

		if (equals == NULL || equals < name || equals[1] == '\0' ||
		    strncasecmp(*at, table->environment_prefix, prefix) != 0)
			continue;
		snprintf(copy, sizeof copy, "%.*s", (int)(equals - name), name);
		if (!is_of_others(copy) && !is_of_service(copy, equals + 1))
			status = judge_variable(table, copy, error);
	}
	return status;
}

int settings_read_environment(const struct settings_table *table, void *into, struct error *error)
{
	struct buffer variable;
	int status = 0;

	ASSERT(table->environment_prefix != NULL);
	if (judge_environment(table, error) != 0)
		return -ENOENT;
	buffer_init(&variable);
	for (size_t i = 0; i < table->count && status == 0; i++) {
		buffer_clear(&variable);
		settings_environment_name(table, &table->settings[i], &variable);
		buffer_append(&variable, "", 1);
		const char *value = getenv((const char *)variable.data);

		/*
		 * An empty variable counts as not set: Docker Compose, for one, passes unset
		 * variables on like that.
		 */
		if (value == NULL || value[0] == '\0')
			continue;
		status = setting_parse(&table->settings[i], value, into, error);
		if (status != 0)
			error_prefix(error, "environment variable %s", (char *)variable.data);
	}
	buffer_close(&variable);
	return status;
}

/* A flag with its value. `used`: how many arguments it takes; 0: there are no more flags. */
struct flag {
	char name[SETTING_NAME_BYTES];
	const char *value;
	int used;
};

/* Finds the value of a flag without a `=`: the next argument, or "true" for a switch. */
static int find_value(const struct settings_table *table, const char *next, struct flag *flag,
		      struct error *error)
{
	const struct setting *setting = settings_find(table, flag->name);
	bool value;

	if (setting == NULL && strcmp(flag->name, "config") != 0)
		return settings_refuse_unknown(table, flag->name, error);
	if (setting != NULL && setting->kind == SETTING_BOOL &&
	    (next == NULL || !setting_parse_bool(next, &value))) {
		flag->value = "true";
		return 0;
	}
	if (next == NULL)
		return error_set(error, -EINVAL, "--%s needs a value: %s", flag->name,
				 setting == NULL ? "FILE" : setting_placeholder(setting));
	flag->value = next;
	flag->used = 2;
	return 0;
}

static int read_flag(const struct settings_table *table, char **argv, struct flag *flag,
		     struct error *error)
{
	const char *argument = argv[0];

	*flag = (struct flag){.used = 0};
	if (argument == NULL || argument[0] != '-' || argument[1] == '\0')
		return 0;
	if (argument[1] != '-')
		return error_set(error, -EINVAL,
				 "invalid flag '%.100s': expected a name that begins with '--'",
				 argument);
	size_t size = strcspn(argument + 2, "=");

	if (size >= sizeof flag->name)
		return settings_refuse_unknown(table, argument + 2, error);
	memcpy(flag->name, argument + 2, size);
	flag->used = 1;
	if (size == 0 && argument[2] == '\0')
		return 0; /* "--": the caller sees an empty name */
	if (argument[2 + size] != '=')
		return find_value(table, argv[1], flag, error);
	flag->value = argument + 2 + size + 1;
	if (strcmp(flag->name, "config") != 0 && settings_find(table, flag->name) == NULL)
		return settings_refuse_unknown(table, flag->name, error);
	return 0;
}

static int apply_flag(const struct settings_table *table, void *into, const struct flag *flag,
		      bool config, struct error *error)
{
	if ((strcmp(flag->name, "config") == 0) != config)
		return 0;
	if (config)
		return settings_read_file(table, into, flag->value, error);
	int status = setting_parse(settings_find(table, flag->name), flag->value, into, error);

	if (status != 0)
		error_prefix(error, "--%s", flag->name);
	return status;
}

/* Goes through all flags and applies either those named --config or all others. */
static int read_flags(const struct settings_table *table, void *into, char **argv, bool config,
		      int *first_operand, struct error *error)
{
	int at = 1;

	for (;;) {
		struct flag flag;
		int status = read_flag(table, argv + at, &flag, error);

		if (status != 0)
			return status;
		at += flag.used;
		if (flag.value == NULL)
			break;
		status = apply_flag(table, into, &flag, config, error);
		if (status != 0)
			return status;
	}
	*first_operand = at;
	return 0;
}

int settings_read_arguments(const struct settings_table *table, void *into, int argc, char **argv,
			    int *first_operand, struct error *error)
{
	static char no_name[] = "";
	char *nothing[] = {no_name, NULL};
	char **arguments = argc > 0 ? argv : nothing;
	int operand;

	ASSERT(argc <= 0 || argv[argc] == NULL);
	int status = read_flags(table, into, arguments, true, &operand, error);

	if (status == 0)
		status = settings_read_environment(table, into, error);
	if (status == 0)
		status = read_flags(table, into, arguments, false, &operand, error);
	if (status == 0)
		*first_operand = operand;
	return status;
}

/* ---- reloading ---- */

/* Returns the value of the next flag of this name and moves *argv past it, or returns NULL. */
static const char *next_value(const struct settings_table *table, char ***argv, const char *name)
{
	struct error ignored;
	struct flag flag;

	while (read_flag(table, *argv, &flag, &ignored) == 0 && flag.value != NULL) {
		*argv += flag.used;
		if (strcmp(flag.name, name) == 0)
			return flag.value;
	}
	return NULL;
}

int settings_reread_files(const struct settings_table *table, void *into, char **argv,
			  struct error *error)
{
	const char *path;
	int count = 0;

	for (argv++; (path = next_value(table, &argv, "config")) != NULL; count++) {
		struct stat found;

		if (stat(path, &found) == 0 && !S_ISREG(found.st_mode))
			return error_set(error, -EINVAL, "%.300s is not a regular file", path);
		int status = settings_read_file(table, into, path, error);

		if (status != 0)
			return status;
	}
	return count;
}

bool settings_find_override(const struct settings_table *table, const struct setting *setting,
			    char **argv, struct buffer *name)
{
	struct buffer variable;

	argv++;
	if (next_value(table, &argv, setting->name) != NULL) {
		buffer_append_format(name, "--%s", setting->name);
		return true;
	}
	buffer_init(&variable);
	settings_environment_name(table, setting, &variable);
	buffer_append(&variable, "", 1);
	const char *value = getenv((const char *)variable.data);
	bool is_set = value != NULL && value[0] != '\0';

	if (is_set)
		buffer_append_string(name, (const char *)variable.data);
	buffer_close(&variable);
	return is_set;
}
