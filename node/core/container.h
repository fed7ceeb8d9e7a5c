/*
 * The container image sets ANNAL_CONTAINER=yes, which changes some defaults. Variables for the settings themselves would
 * override a mounted configuration file. Each function does nothing without that variable.
 */
#ifndef NODE_CORE_CONTAINER_H
#define NODE_CORE_CONTAINER_H

#include "node/core/settings.h"

#define CONTAINER_CONFIG_FILE "/etc/annal/annald.conf"

bool container_is_used(void);
/* Sets the data directory to the image's volume, and listens on all interfaces or where KurrentDB's variables say. */
void container_set_defaults(struct node_settings *settings);
/* Warns about an unused volume at KurrentDB's path. Returns what kurrent_variables_check returns. */
int container_check(const struct node_settings *settings, struct error *error);
/* Returns whether KurrentDB's variables or flags are given. */
bool container_replaces_kurrentdb(void);
/* Prints the line on standard output that fixtures for KurrentDB wait for. */
void container_announce_leader(const struct node_settings *settings);
/* Records the client address for container_address_read, or logs a warning. */
void container_record_address(const struct node_settings *settings);
/*
 * Returns a copy of `argv` that the caller frees. Unless the arguments have --config, the copy names CONTAINER_CONFIG_FILE if
 * that exists.
 */
char **container_add_config(int *argc, char **argv);

#endif
