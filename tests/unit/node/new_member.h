/*
 * Stands for the node that `cluster_add` polls, so that no request leaves the program. Link with
 * --wrap=member_monitor_poll_address.
 */
#ifndef TESTS_NEW_MEMBER_H
#define TESTS_NEW_MEMBER_H

#include "base/format/feature_level.h"
#include "base/mp.h"
#include "node/cluster/member_monitor.h"
#include "node/request/request.h"

void poll_new_member(struct member_monitor *monitor, const struct member_poll_kind *kind,
		     struct request *request,
		     const char *address) __asm__("__wrap_member_monitor_poll_address");

void poll_new_member(struct member_monitor *, const struct member_poll_kind *kind,
		     struct request *request, const char *)
{
	struct member_results results = {.node = request->node, .request = request, .count = 1};
	struct buffer *hello = &results.members[0].results[0];

	mp_write_map(hello, 1);
	mp_put_u64(hello, "max_level", LEVEL_HIGHEST);
	kind->done(&results);
	buffer_close(hello);
}

#endif
