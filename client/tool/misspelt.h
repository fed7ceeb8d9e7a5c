/*
 * Options, commands and variables that do not exist. argp says that it does not know one, not which was meant, and takes `-type T` for
 * `--timeout ype T`. So the command line is looked at before argp parses it.
 */
#ifndef CLIENT_TOOL_MISSPELT_H
#define CLIENT_TOOL_MISSPELT_H

#include <argp.h>

#define MISSPELT_LISTS 3

/*
 * False after a complaint that names the option which was probably meant. `lists`: all options of the command; each may
 * be NULL. `command`: "annal read", for the complaint. `-h` becomes `--help`. `in_order`: what follows the first operand
 * is not looked at.
 */
bool misspelt_check(const struct argp_option *const lists[MISSPELT_LISTS], const char *command,
		    char **argv, bool in_order);

/* Returns true if `argument` is one of the options in `lists`, such as "-n5", "--limit" or "--lim=5". */
bool misspelt_is_option(const struct argp_option *const lists[MISSPELT_LISTS],
			const char *argument);
/* Returns true if `argument` is an option whose value is the next argument. */
bool misspelt_takes_next(const struct argp_option *const lists[MISSPELT_LISTS],
			 const char *argument);

/* Complains of a command that does not exist, and names the one that was probably meant. The last of `known` is NULL. */
void misspelt_command(const char *name, const char *const *known);

/*
 * False after a complaint of a variable that is nearly ANNAL_URL: whoever has set it means another cluster than the one on
 * this machine.
 */
bool misspelt_check_environment(void);

#endif
