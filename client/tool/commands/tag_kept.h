/* `annal tag list` and `annal tag stop`. */
#ifndef CLIENT_TOOL_COMMANDS_TAG_KEPT_H
#define CLIENT_TOOL_COMMANDS_TAG_KEPT_H

#include "client/tool/shared/tool.h"

enum tool_exit tag_kept_list(struct tool *tool);
/* Takes the IDs from the tool's operands. */
enum tool_exit tag_kept_stop(struct tool *tool, bool is_confirmed);
/* Sets *rules to the array of kept rules, which the caller releases. */
enum tool_exit tag_kept_fetch(struct tool *tool, json_t **rules);
/* Returns the element of that array with this ID, or NULL. */
json_t *tag_kept_find(const json_t *rules, json_int_t id);

#endif
