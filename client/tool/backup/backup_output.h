/* `annal backup -`: a backup comes over the network, and goes to standard output. */
#ifndef CLIENT_TOOL_BACKUP_OUTPUT_H
#define CLIENT_TOOL_BACKUP_OUTPUT_H

#include "client/tool/shared/tool.h"

/* False with a message: it is a terminal. */
bool backup_output_is_fit(void);
/* Returns TOOL_DONE once standard output has taken the complete backup, and sets its last position. */
enum tool_exit backup_output_write(struct tool *tool, uint64_t *position);
/*
 * Read a piece of a backup. Before the first piece, the node flushes and may complete an erasure. If `is_patient` is set, that
 * may take any time.
 */
enum annal_code backup_output_read(struct annal_client *client, uint64_t offset,
				   uint32_t timeout_ms, bool is_patient,
				   struct annal_backup_piece *piece);
/* Returns false with errno set. */
bool backup_output_write_all(int file, struct annal_bytes bytes);

#endif
