/* Tracks each stream of a file, to number events without IDs and to detect misordered versions. */
#ifndef CLIENT_TOOL_TRANSFER_ORDER_H
#define CLIENT_TOOL_TRANSFER_ORDER_H

#include "base/error.h"
#include "base/map.h"
#include "client/tool/transfer/line.h"

/* Both maps are keyed by a hash of the stream's name. */
struct tool_order {
	struct map numbers;  /* the number of events without an ID */
	struct map versions; /* the highest version, plus one */
};

void tool_order_init(struct tool_order *order);
void tool_order_close(struct tool_order *order);
/* Counts an event without an ID. Returns its number within the stream, starting at 1. */
uint64_t tool_order_number(struct tool_order *order, const char *stream);
/* Returns -EINVAL if an earlier line of the stream had the same or a higher version. */
int tool_order_check(struct tool_order *order, const struct tool_line *line, const char *stream,
		     struct error *error);

#endif
