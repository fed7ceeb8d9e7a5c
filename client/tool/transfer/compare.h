/* Compares a line of a file with the stored event that has its ID. */
#ifndef CLIENT_TOOL_TRANSFER_COMPARE_H
#define CLIENT_TOOL_TRANSFER_COMPARE_H

#include "base/mp_tree.h"
#include "client/tool/transfer/line.h"

/*
 * Ignores whitespace in JSON, an `original_created` that the node added to the metadata, and additional tags with the prefix of a
 * rule that is kept for the event's type. `kept_rules` is the array that tag_list returns, or NULL.
 */
bool tool_compare_content(const struct tool_line *line, const uint8_t *bytes,
			  const struct annal_event *event, const msgpack_object *kept_rules);

#endif
