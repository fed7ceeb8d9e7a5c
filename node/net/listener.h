/*
 * The client port: accepts connections, up to the setting max-connections, and hands them to connection.h. Some of
 * the files that the process may open are kept back for the raft log, snapshots, tables, other nodes and a backup,
 * because a node that cannot open the next file of its log ends. So where the system allows few files, fewer
 * connections are taken. Without file descriptors left the listener pauses, says so once, and goes on later. Loop
 * thread.
 */
#ifndef NODE_LISTENER_H
#define NODE_LISTENER_H

#include "base/address.h"

#define LISTENER_SOCKETS 8u /* of one address */

struct listener;
struct node;
struct node_settings;
struct connections;

/* One socket for each address that a name stands for. */
struct listener_sockets {
	int fds[2 * LISTENER_SOCKETS];
	uint32_t count, http_count; /* the last http_count of them take HTTP alone */
};

/*
 * Makes sockets that listen, before anything else is touched; nobody is accepted yet. 0, or -EADDRINUSE,
 * -EADDRNOTAVAIL, -EACCES, -EINVAL with a message that names the address.
 */
int listener_bind(const struct address *address, const char *setting,
		  struct listener_sockets *sockets, struct error *error);
/* Moves those of a port for HTTP alone behind the others. */
void listener_add_http(struct listener_sockets *sockets, struct listener_sockets *http);
void listener_close_sockets(struct listener_sockets *sockets);
/* Takes the sockets, also when it fails. */
int listener_new(struct listener **listener, struct node *node, struct listener_sockets *sockets,
		 struct error *error);
/* Warns when the limit of open files allows fewer connections than max-connections. */
void listener_warn_of_few_files(const struct node_settings *settings);
/*
 * `clients` is max-connections, or less if the process may not open enough files. `reserved` further connections are accepted for
 * operators and other nodes, so that applications cannot lock them out.
 */
struct listener_limits {
	uint32_t clients, reserved;
};
struct listener_limits listener_limits_of(const struct node *node);
struct connections *listener_connections(struct listener *listener);
/* Accepts no more connections; those that are open stay. */
void listener_stop(struct listener *listener);
/* The connections must be gone. The libuv handles close in a later turn of the loop. */
void listener_free(struct listener *listener);

#endif
