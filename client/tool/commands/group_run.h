/* `annal group run`: a worker that starts a command for each event. */
#ifndef CLIENT_TOOL_GROUP_RUN_H
#define CLIENT_TOOL_GROUP_RUN_H

#include "client/tool/shared/tool.h"

struct group_run {
	const char *group;
	const char *member;   /* NULL: HOST:PID */
	char *const *command; /* ends with NULL */
	uint64_t limit;       /* stop after this many events have succeeded; 0: never */
};

enum tool_exit group_run(struct annal_client *client, const struct group_run *run);

#endif
