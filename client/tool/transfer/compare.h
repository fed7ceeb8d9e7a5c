/* Compares a line of a file with the stored event that has its ID. */
#ifndef CLIENT_TOOL_TRANSFER_COMPARE_H
#define CLIENT_TOOL_TRANSFER_COMPARE_H

#include "client/tool/transfer/line.h"

/* Ignores whitespace in JSON, and an `original_created` that the node added to the metadata. */
bool tool_compare_content(const struct tool_line *line, const uint8_t *bytes,
			  const struct annal_event *event);

#endif
