/*
 * Interprets the environment variables of KurrentDB's image (KURRENTDB_* and EVENTSTORE_*), so that annal's image can replace
 * it in a test fixture. Only an insecure single node is supported. Any thread, while nothing changes the environment.
 */
#ifndef NODE_CORE_KURRENT_VARIABLES_H
#define NODE_CORE_KURRENT_VARIABLES_H

#include "node/core/settings.h"

/*
 * Turns KurrentDB's flags into its variables and removes them from `argv`, and removes quotes around the variables' values. It
 * changes the environment, so call it before any thread starts.
 */
void kurrent_variables_adopt(int *argc, char **argv);
/* Returns whether INSECURE is set, which means that the image runs in KurrentDB's place. */
bool kurrent_variables_are_used(void);
/* Sets the addresses that the variables ask for, with 2113 as the default port. Does nothing unless INSECURE is set. */
void kurrent_variables_set_defaults(struct node_settings *settings);
/* Returns -EINVAL, and names the variable, if a host or a port is malformed. */
int kurrent_variables_check_addresses(struct error *error);
/*
 * Logs a warning for each variable that has no effect. Returns -EINVAL, and names the variable, if the variables ask for
 * security or for a cluster. KurrentDB is secure by default, so its server options without INSECURE ask for security too.
 */
int kurrent_variables_check(const struct node_settings *settings, struct error *error);

#endif
