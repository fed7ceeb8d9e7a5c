/* The addresses of the URL that lead to another cluster, for `annal status`. */
#ifndef TOOL_OTHER_CLUSTERS_H
#define TOOL_OTHER_CLUSTERS_H

#include "client/tool/shared/tool.h"

/*
 * Asks all addresses of the URL at once, except for the keys of the object `skipped`. Returns an array of
 * {address, cluster_id} for those that respond with another ID. The caller frees it.
 */
json_t *other_clusters_find(const struct tool *tool, const char *cluster_id, const json_t *skipped);
void other_clusters_print(const json_t *list, const char *cluster_id);

#endif
