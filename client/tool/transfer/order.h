/*
 * What an imported file has said about its streams so far, to number events without ids and to
 * notice events in a wrong order.
 */
#ifndef CLIENT_TOOL_TRANSFER_ORDER_H
#define CLIENT_TOOL_TRANSFER_ORDER_H

#include "base/error.h"
#include "base/map.h"
#include "client/tool/transfer/line.h"

struct tool_order {
	struct map numbers;  /* hash of a stream's name -> events without an id */
	struct map versions; /* hash of a stream's name -> the last one */
	uint64_t position;   /* the last one of an export; while positions rise, so do versions */
};

void tool_order_init(struct tool_order *order);
void tool_order_close(struct tool_order *order);
/* The number of an event without an id among those of its stream: 1, 2, 3, … */
uint64_t tool_order_number(struct tool_order *order, const char *stream);
/* -EINVAL: the event should stand before one that the file had earlier. */
int tool_order_check(struct tool_order *order, const struct tool_line *line, const char *stream,
		     struct error *error);

#endif
