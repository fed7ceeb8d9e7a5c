#include "client/tool/commands/missing_connections.h"

#include "client/tool/shared/json.h"

#include <stdio.h>

void missing_connections_ask(struct annal_client *client, struct missing_connections *missing)
{
	json_t *status = tool_ask(client, "cluster_status");
	const json_t *members = json_object_get(status, "nodes");

	missing->count = 0;
	for (size_t i = 0; i < json_array_size(members) && i < ANNAL_NODES_MAX; i++) {
		const json_t *member = json_array_get(members, i);
		const char *address =
			json_string_value(json_object_get(member, "unreachable_address"));

		if (address == NULL)
			continue;
		struct missing_connection *added = &missing->members[missing->count++];

		added->id = (uint64_t)json_integer_value(json_object_get(member, "id"));
		(void)snprintf(added->address, sizeof added->address, "%s", address);
	}
	json_decref(status);
}

const char *missing_connections_find(const struct missing_connections *missing, uint64_t id)
{
	for (size_t i = 0; i < missing->count; i++)
		if (missing->members[i].id == id)
			return missing->members[i].address;
	return NULL;
}

void missing_connections_print(json_t *list)
{
	if (json_array_size(list) > 0)
		printf("\nConnections are missing, so a failover may fail. Check the firewalls and "
		       "the advertised addresses:\n");
	for (size_t i = 0; i < json_array_size(list); i++) {
		const json_t *one = json_array_get(list, i);

		printf("  node %lld cannot connect to node %lld at %s\n",
		       json_integer_value(json_object_get(one, "from")),
		       json_integer_value(json_object_get(one, "to")),
		       json_string_value(json_object_get(one, "address")));
	}
	json_decref(list);
}
