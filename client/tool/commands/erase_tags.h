/* The note of `annal erase --fields` about the tags that kept rules have derived from the erased fields. */
#ifndef CLIENT_TOOL_COMMANDS_ERASE_TAGS_H
#define CLIENT_TOOL_COMMANDS_ERASE_TAGS_H

#include "client/tool/shared/tool.h"

/*
 * Names each kept rule whose payload is erased while the caller keeps the tags. `fields` is that of struct annal_erase. `types` is
 * an array of the events' types; NULL means any type. It says nothing without the grant `read`.
 */
void tool_erase_warn_of_rules(struct tool *tool, unsigned fields, const json_t *types);

#endif
