/* `annal backup -`: a backup comes over the network, and goes to standard output. */
#ifndef CLIENT_TOOL_BACKUP_OUTPUT_H
#define CLIENT_TOOL_BACKUP_OUTPUT_H

#include "client/tool/shared/tool.h"

/* False with a message: it is a terminal. */
bool backup_output_is_fit(void);
/* Returns TOOL_DONE once standard output has taken the complete backup, and sets its last position. */
enum tool_exit backup_output_write(struct tool *tool, uint64_t *position);

#endif
