/* `annal erasures --export`: writes the list of erasures (storage/backup/erased_list.h) to standard output. */
#ifndef CLIENT_TOOL_ERASURES_EXPORT_H
#define CLIENT_TOOL_ERASURES_EXPORT_H

#include "client/tool/commands/commands.h"

enum tool_exit erasures_export(struct tool *tool, bool allows_stale);

#endif
