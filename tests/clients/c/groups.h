/* The operations `group_put`, `group_get`, `group_fetch` and so on. */
#ifndef TESTS_CLIENTS_C_GROUPS_H
#define TESTS_CLIENTS_C_GROUPS_H

#include <annal.h>
#include <jansson.h>

/* Both results point into the request and into kept memory. `request` may be NULL for an ack. */
struct annal_group groups_definition_of(const json_t *request, const char *name);
struct annal_group_ack groups_ack_of(const json_t *request);

/* Returns a new reference, or NULL if annal_client_error() has the result. */
json_t *groups_answer(struct annal_client *client, const json_t *request);

#endif
