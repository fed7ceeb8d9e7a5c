/*
 * The commands of `annal`. Each has its own file, or one with similar commands; client/tool/main.c
 * runs them.
 */
#ifndef CLIENT_TOOL_COMMANDS_H
#define CLIENT_TOOL_COMMANDS_H

#include "client/tool/shared/tool.h"
#include "client/tool/transfer/transfer.h"

extern const struct tool_command tool_append, tool_read, tool_tail, tool_load, tool_event,
	tool_stream, tool_streams, tool_categories, tool_types, tool_count, tool_at, tool_consumers,
	tool_checkpoint, tool_group, tool_snapshot, tool_backup, tool_verify, tool_status,
	tool_cluster, tool_compact, tool_digest, tool_stats, tool_ping, tool_ready, tool_user,
	tool_token, tool_limit, tool_audit, tool_retention, tool_erase, tool_erasures, tool_preload,
	tool_tag, tool_timers;

#endif
