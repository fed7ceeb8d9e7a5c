/* The operations `process`, `group`, `handled` and `stop`: consumers on threads, with a scripted handler. */
#ifndef TESTS_CLIENTS_C_CONSUMERS_H
#define TESTS_CLIENTS_C_CONSUMERS_H

#include <annal.h>
#include <jansson.h>

/* The arguments must live as long as the program. */
void consumers_start(const char *url, json_t *request, struct annal_query query);
void consumers_start_group(const char *url, json_t *request, struct annal_group group);
json_t *consumers_report(const char *name); /* a new reference */
void consumers_stop(void);

#endif
