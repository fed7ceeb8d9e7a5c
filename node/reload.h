/*
 * Rereads the configuration file on request, and applies the settings that the table marks as reloadable.
 *
 * The file is read on libuv's pool and combined with the environment and the flags exactly as at startup. If the result is
 * invalid, nothing changes. Otherwise the log names each setting that changed, that needs a restart, or whose new value in the
 * file is overridden. Loop thread.
 */
#ifndef NODE_RELOAD_H
#define NODE_RELOAD_H

#include "node/core/settings.h"

struct node;
struct reload;

/* Where the process's settings came from. It outlives a restart within the process. */
struct reload_origin {
	int argc;
	char **argv;
	struct node_settings *next_start; /* receives each change */
	bool has_file;
	struct node_settings file; /* the defaults and the file, without overrides */
};

/*
 * Borrows the arguments and `next_start`. Call it before the node starts: a start can take minutes, and an edit made during that
 * time must count as a change.
 */
void reload_origin_init(struct reload_origin *origin, int argc, char **argv,
			struct node_settings *next_start);
/* Borrows `origin`. */
struct reload *reload_new(struct node *node, const struct reload_origin *origin);
/* Frees the memory once a read in progress has ended. */
void reload_free(struct reload *reload);
/* Returns true if the node was started with --config. */
bool reload_has_file(const struct reload *reload);
/* Returns true if a reload is in progress, or was dropped because the node is stopping. */
bool reload_is_unfinished(const struct reload *reload);
/* Starts a reload. A request that arrives during one starts another afterward. */
void reload_start(struct reload *reload);

#endif
