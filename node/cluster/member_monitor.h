/*
 * Keeps one client connection to every other member and pings it once per second. Other components read the results (head,
 * disk space, clock) and may send their own requests over the same connections.
 *
 * A member is pinged only while the Raft transport is connected to it. A ping that gets no response within a few seconds
 * closes the connection, which also ends every other call on it. Loop thread.
 */
#ifndef NODE_CLUSTER_MEMBER_MONITOR_H
#define NODE_CLUSTER_MEMBER_MONITOR_H

#include "node/leader/peer_client.h"

#include <stdbool.h>
#include <stdint.h>

#define MEMBER_MONITOR_ROUND_MS 1000

struct member_monitor;
struct node;

/* What a member reported in its latest response. */
struct member_report {
	int64_t received_ms; /* monotonic clock; 0: the member has never responded */
	bool is_current;     /* the latest ping succeeded and the connection is still open */
	uint64_t head;
	bool reports_disk; /* false for the first release, which never sets disk_full */
	bool disk_full;
	/* How far the member's wall clock is at least ahead of this node's; negative if it is behind. */
	int64_t clock_offset_ns;
};

struct member_monitor *member_monitor_new(struct node *node);
/* Ends all calls in flight before it returns. The memory is freed when the loop has closed the timer. */
void member_monitor_free(struct member_monitor *monitor);

/* Returns an all-zero report for this node and for an unknown member. Valid until the next turn of the loop. */
const struct member_report *member_monitor_report(const struct member_monitor *monitor,
						  uint64_t id);
/* Sends a request as peer_client_call() does. Requires that the member's report is current. */
void member_monitor_call(struct member_monitor *monitor, uint64_t id, struct peer_call *call,
			 const char *method, struct span params);

#endif
