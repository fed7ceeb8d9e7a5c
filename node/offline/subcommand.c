/* Arguments and messages that the offline commands have in common. */
#include "node/offline/subcommand.h"

#include "base/assert.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "node/core/container.h"
#include "node/core/data_dir.h"
#include <errno.h>
#include <stdio.h>
#include <string.h>

static void take(int *argc, char **argv, int at, int count)
{
	ASSERT(at + count <= *argc);
	for (int i = at; i + count < *argc; i++)
		argv[i] = argv[i + count];
	*argc -= count;
}

bool subcommand_take_flag(int *argc, char **argv, const char *name)
{
	for (int i = 0; i < *argc; i++) {
		if (strcmp(argv[i], name) != 0)
			continue;
		take(argc, argv, i, 1);
		return true;
	}
	return false;
}

const char *subcommand_take_value(int *argc, char **argv, const char *name)
{
	size_t size = strlen(name);

	for (int i = 0; i < *argc; i++) {
		const char *argument = argv[i], *value;

		if (strncmp(argument, name, size) != 0)
			continue;
		if (argument[size] == '=') {
			take(argc, argv, i, 1);
			return argument + size + 1;
		}
		if (argument[size] != '\0' || i + 1 == *argc)
			continue;
		value = argv[i + 1];
		take(argc, argv, i, 2);
		return value;
	}
	return NULL;
}

const char *subcommand_take_folder(int *argc, char **argv)
{
	const char *folder = subcommand_take_value(argc, argv, "--data");

	return folder != NULL ? folder : subcommand_take_value(argc, argv, "--data-dir");
}

struct given_flag {
	struct span name; /* empty: the argument is not a flag */
	const char *value;
};

static struct given_flag flag_at(int argc, char **argv, int at)
{
	struct given_flag flag = {span_of_string(""), ""};

	if (strncmp(argv[at], "--", 2) != 0)
		return flag;
	const char *name = argv[at] + 2, *equals = strchr(name, '=');

	flag.name = span_of(name, strcspn(name, "="));
	if (span_equal_string(flag.name, "data"))
		flag.name = span_of_string("data-dir");
	if (equals != NULL)
		flag.value = equals + 1;
	else if (at + 1 < argc && strncmp(argv[at + 1], "--", 2) != 0)
		flag.value = argv[at + 1];
	return flag;
}

int subcommand_check_repeated(int argc, char **argv, struct error *error)
{
	for (int i = 0; i < argc; i++) {
		struct given_flag flag = flag_at(argc, argv, i);

		if (flag.name.size == 0 || span_equal_string(flag.name, "config"))
			continue;
		for (int k = 0; k < i; k++) {
			struct given_flag earlier = flag_at(argc, argv, k);

			if (span_equal(earlier.name, flag.name) &&
			    strcmp(earlier.value, flag.value) != 0)
				return error_set(error, -EINVAL,
						 "--%.*s is given twice with different values; "
						 "specify it only once",
						 (int)flag.name.size, (const char *)flag.name.data);
		}
	}
	return 0;
}

int subcommand_read_settings(int argc, char **argv, const char *data_dir,
			     struct node_settings *settings, struct error *error)
{
	char **all = memory_zeroed((size_t)argc + 4, sizeof *all);
	char program[] = "annald", flag[] = "--data-dir", folder[SETTING_TEXT_BYTES];
	int first_operand, count = 0;
	int size = snprintf(folder, sizeof folder, "%s", data_dir);

	if (size >= (int)sizeof folder) {
		memory_free(all);
		return error_set(error, -EINVAL, "the directory path is too long");
	}
	all[count++] = program;
	for (int i = 0; i < argc; i++)
		all[count++] = argv[i];
	all[count++] = flag;
	all[count++] = folder;
	char **given = all;

	all = container_add_config(&count, given);
	memory_free(given);
	container_set_defaults(settings);
	int status = settings_read_arguments(&node_settings_table, settings, count, all,
					     &first_operand, error);

	if (status == 0 && first_operand < count)
		status = error_set(error, -EINVAL, "unexpected argument \"%.100s\"",
				   all[first_operand]);
	memory_free(all);
	if (status == 0)
		status = node_settings_prepare(settings, error);
	if (status == 0)
		memory_budgets = memory_budgets_for(settings->memory_bytes);
	return status;
}

bool subcommand_help(int argc, char **argv, const char *text)
{
	for (int i = 0; i < argc; i++) {
		if (strcmp(argv[i], "--help") != 0 && strcmp(argv[i], "-h") != 0)
			continue;
		puts(text);
		return true;
	}
	return false;
}

int subcommand_complain(enum node_exit code, const char *message)
{
	fprintf(stderr, "annald: %s\n", message);
	return (int)code;
}

enum node_exit subcommand_exit_of(int status)
{
	if (status == -EINVAL)
		return NODE_EXIT_USAGE;
	return status == -EXDEV ? NODE_EXIT_OTHER : node_exit_of_data(status);
}

int subcommand_give_to_owner(const char *data_dir, const struct data_dir_owner *owner, int code)
{
	struct error error;

	if (data_dir_give_to_owner(data_dir, owner, &error) == 0)
		return code;
	fprintf(stderr,
		"annald: %s; before you start the node, give its files to its user with `chown "
		"-R`\n",
		error.message);
	return code != NODE_EXIT_OK ? code : NODE_EXIT_DIRECTORY;
}
