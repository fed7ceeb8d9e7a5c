/*
 * Rereads the configuration file on request, and applies the settings that the table marks as reloadable.
 *
 * The file is read on libuv's pool and combined with the environment and the flags exactly as at startup. If the result is
 * invalid, nothing changes. Otherwise the log names each setting that changed, that needs a restart, or whose new value in the
 * file is overridden. Loop thread.
 */
#ifndef NODE_RELOAD_H
#define NODE_RELOAD_H

#include <stdbool.h>

struct node;
struct node_settings;
struct reload;

/*
 * Borrows the process's arguments, from which the node's settings were read. Each change is also stored in `next_start`, so that
 * it survives a restart within the process.
 */
struct reload *reload_new(struct node *node, int argc, char **argv,
			  struct node_settings *next_start);
/* Frees the memory once a read in progress has ended. Accepts NULL. */
void reload_free(struct reload *reload);
/* Returns true if the node was started with --config. */
bool reload_has_file(const struct reload *reload);
/* Starts a reload. A request that arrives during one starts another afterward. */
void reload_start(struct reload *reload);

#endif
