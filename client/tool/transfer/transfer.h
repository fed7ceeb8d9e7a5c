/* The commands `annal import` and `annal export`. */
#ifndef CLIENT_TOOL_TRANSFER_H
#define CLIENT_TOOL_TRANSFER_H

#include "client/tool/shared/tool.h"

extern const struct tool_command tool_import, tool_export;

/* `annal import` without its output. */
struct import_summary {
	uint64_t stored, duplicates, bad;
	uint64_t deleted; /* among the duplicates */
	double seconds, longest_gap_seconds;
};
enum tool_exit tool_import_file(struct tool *tool, const char *path,
				struct import_summary *summary);

#endif
