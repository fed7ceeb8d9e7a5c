/* Tracks each stream of a file, to number events without IDs and to detect misordered versions. */
#ifndef CLIENT_TOOL_TRANSFER_ORDER_H
#define CLIENT_TOOL_TRANSFER_ORDER_H

#include "base/error.h"
#include "base/map.h"
#include "client/tool/transfer/line.h"

/* The first three maps are keyed by a hash of the stream's name. */
struct tool_order {
	struct map numbers;   /* the number of events without an ID */
	struct map versions;  /* the highest version, plus one */
	struct map positions; /* the highest position of the stream's events so far */
	struct map found; /* a bitmap of the positions that were found, keyed by position / 64 */
	uint64_t first_appended; /* 0: nothing was appended */
};

void tool_order_init(struct tool_order *order);
void tool_order_close(struct tool_order *order);
/* Counts an event without an ID. Returns its number within the stream, starting at 1. */
uint64_t tool_order_number(struct tool_order *order, const char *stream);
/* Returns -EINVAL if an earlier line of the stream had the same or a higher version. */
int tool_order_check(struct tool_order *order, const struct tool_line *line, const char *stream,
		     struct error *error);
/* Records that events of the stream were appended, none of them before `position`. */
void tool_order_appended(struct tool_order *order, struct span stream, uint64_t position);
/* Records the position of a stored line. Returns true if an earlier line was the same event. */
bool tool_order_repeats(struct tool_order *order, uint64_t position);
/*
 * Records that a line is already stored. Returns false if the store has it before an earlier line
 * of its stream, unless the line repeats an earlier one.
 */
bool tool_order_found(struct tool_order *order, const char *stream, uint64_t position);

#endif
