/* What `annal tag add` asks each voter and standby directly. */
#ifndef CLIENT_TOOL_COMMANDS_TAG_MEMBERS_H
#define CLIENT_TOOL_COMMANDS_TAG_MEMBERS_H

#include "client/tool/shared/tool.h"

struct tag_member {
	uint64_t id;
	struct annal_client *client;
	char address[ANNAL_ADDRESS_BYTES];
	int64_t due_ms; /* of the next check for a backup */
};

/* Starts zeroed, apart from `tool`. */
struct tag_members {
	struct tool *tool;
	struct tag_member all[ANNAL_NODES_MAX];
	size_t count;
};

/* Finds the current members. */
enum tool_exit tag_members_find(struct tag_members *members);
void tag_members_close(struct tag_members *members);
/* Warns of each member that does not respond, because the final comparison needs all. */
void tag_members_probe(struct tag_members *members);
/* Waits while a member makes a full backup, which a batch would spoil, or has a long flush ahead, which would delay its reads. */
void tag_members_await_idle(struct tag_members *members);
/* Finds the members again, waits until each has every batch, and compares their tags up to this position. Reports any failure. */
enum tool_exit tag_members_compare(struct tag_members *members, uint64_t until);

#endif
