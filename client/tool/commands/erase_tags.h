/* The warnings of `annal erase` about copies of erased values that tags leave behind. */
#ifndef CLIENT_TOOL_COMMANDS_ERASE_TAGS_H
#define CLIENT_TOOL_COMMANDS_ERASE_TAGS_H

#include "client/tool/shared/tool.h"

/*
 * Warns of each kept rule whose field is erased while its tag stays. `fields` is that of struct annal_erase. `masked` is an object
 * from paths to counts, and the keys of `types` are the events' types; NULL means any type. It says nothing without the grant `read`.
 */
void tool_erase_warn_of_rules(struct tool *tool, unsigned fields, json_t *masked,
			      const json_t *types);
/* Warns that this many events keep their erased tags in their metadata. */
void tool_erase_warn_of_listed_tags(uint64_t events);

#endif
