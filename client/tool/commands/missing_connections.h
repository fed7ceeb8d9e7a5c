/* The connections that one node cannot make to other members, for `annal status`. */
#ifndef TOOL_MISSING_CONNECTIONS_H
#define TOOL_MISSING_CONNECTIONS_H

#include "client/c/annal.h"

#include <jansson.h>

struct missing_connections {
	size_t count;
	struct missing_connection {
		uint64_t id;
		char address[ANNAL_ADDRESS_BYTES];
	} members[ANNAL_NODES_MAX];
};

/* Asks the node to which `client` is connected. */
void missing_connections_ask(struct annal_client *client, struct missing_connections *missing);
/* Returns the unreachable address of the member, or NULL. */
const char *missing_connections_find(const struct missing_connections *missing, uint64_t id);
/* Prints an array of {from, to, address}, and frees it. */
void missing_connections_print(json_t *list);

#endif
