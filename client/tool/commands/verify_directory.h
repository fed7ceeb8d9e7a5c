/* `annal verify DIR`: reads every file of a continuous backup, names each problem, and prints what can be restored. */
#ifndef CLIENT_TOOL_VERIFY_DIRECTORY_H
#define CLIENT_TOOL_VERIFY_DIRECTORY_H

#include "client/tool/shared/tool.h"

enum tool_exit verify_directory(const struct tool *tool, const char *path);

#endif
