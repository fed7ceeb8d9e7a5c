/* `annal verify DIR --current`: checks that a continuous backup has every write that the cluster has acknowledged. */
#ifndef CLIENT_TOOL_VERIFY_CURRENT_H
#define CLIENT_TOOL_VERIFY_CURRENT_H

#include "client/tool/shared/tool.h"

/* Connects tool->client, which the caller frees. Reads only the headers of the files. */
enum tool_exit verify_current(struct tool *tool, const char *path);

#endif
