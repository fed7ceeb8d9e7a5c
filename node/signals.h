/*
 * Handles the signals that stop or reload a node. docs/reference/deployment.md lists them.
 *
 * SIGHUP is blocked in every thread and read from a signalfd. A SIGHUP that arrives while the node starts, or restarts within
 * the process, therefore stays pending until the node is serving. From the first start on, SIGTERM and SIGINT set a flag
 * and raise SIGHUP, so they survive a restart too. libuv's signal handles would drop them when the loop is closed.
 */
#ifndef NODE_SIGNALS_H
#define NODE_SIGNALS_H

#include "base/error.h"

struct node;
struct reload_origin;
struct signals;

/* The part that outlives a restart within the process. */
struct signal_source {
	int hangup_fd;
	bool in_terminal; /* the node stops when its terminal closes */
};

/* Blocks SIGHUP for the rest of the process. Call it before any thread starts. Returns 0 or a negative errno. */
int signal_source_init(struct signal_source *source, struct error *error);

/*
 * Calls `stop` on SIGTERM or SIGINT, and ends the process on a second one. SIGHUP reloads the certificates and the settings.
 * A node that logs to a terminal stops on SIGHUP instead if the terminal was closed or there is no configuration file.
 * Borrows `source` and `origin`. Loop thread.
 */
struct signals *signals_new(struct node *node, const struct signal_source *source,
			    const struct reload_origin *origin, void (*stop)(struct node *node));
/* Frees the memory once libuv has closed the handles. Accepts NULL. */
void signals_free(struct signals *signals);

#endif
