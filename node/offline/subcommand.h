/*
 * What `annald verify`, `restore` and `recover` share: they take arguments of their own from among the settings,
 * and print messages alike. argv holds neither the program's name nor the command; an argument that is taken is
 * removed from it.
 */
#ifndef NODE_SUBCOMMAND_H
#define NODE_SUBCOMMAND_H

#include "node/core/core.h"

/* Takes `--name`. False: it is not there. */
bool subcommand_take_flag(int *argc, char **argv, const char *name);
/* Takes the value of `--name VALUE` or `--name=VALUE`. NULL: it is not there, or has no value. */
const char *subcommand_take_value(int *argc, char **argv, const char *name);
/* The value of --data, or of --data-dir, which is the name of the setting. NULL: neither is there. */
const char *subcommand_take_folder(int *argc, char **argv);
/*
 * Reads the settings in what is left of argv, over those that `settings` has, and prepares them. -EINVAL and
 * others.
 */
int subcommand_read_settings(int argc, char **argv, const char *data_dir,
			     struct node_settings *settings, struct error *error);
/*
 * Looks for a flag that is given twice with different values, of which one would be dropped. Returns -EINVAL with a message
 * that names the flag. Several --config files add up.
 */
int subcommand_check_repeated(int argc, char **argv, struct error *error);
/* Prints the text if `--help` or `-h` is there, and says so. */
bool subcommand_help(int argc, char **argv, const char *text);
/* Prints the message; returns the code. */
int subcommand_complain(enum node_exit code, const char *message);
/* The exit code for what an operating error is about. */
enum node_exit subcommand_exit_of(int status);

struct data_dir_owner;

/* Calls data_dir_give_to_owner at the end of a command whose exit code is `code` so far. Returns the final exit code. */
int subcommand_give_to_owner(const char *data_dir, const struct data_dir_owner *owner, int code);

#endif
