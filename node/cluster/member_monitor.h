/*
 * Keeps one client connection to every other member, for everything that a node wants to know about the others:
 *
 * - It pings each member once per second while the Raft transport is connected to it, and keeps the latest report (head, disk
 *   space, clock).
 * - It keeps the node's cluster clock (node/core/cluster_clock.h) up to date.
 * - A busy leader pings the voters more often, and slows its writes to the pace that a majority can keep.
 * - A poll calls a method on all members at once and collects the results.
 *
 * A ping that gets no response within a few seconds closes the connection, which also ends every other call on it. Loop thread.
 */
#ifndef NODE_CLUSTER_MEMBER_MONITOR_H
#define NODE_CLUSTER_MEMBER_MONITOR_H

#include "base/limits.h"
#include "node/cluster/stall.h"
#include "node/leader/peer_client.h"

#include <stdint.h>

#define MEMBER_MONITOR_ROUND_MS 1000
#define MEMBER_POLL_METHODS     2u

struct member_monitor;
struct node;
struct request;

/* What a member reported in its latest response. */
struct member_report {
	int64_t received_ms; /* monotonic clock; 0: the member has never responded */
	bool is_current;     /* the latest ping succeeded and the connection is still open */
	bool is_unreachable; /* its peer address responds, but for some seconds its client address has not */
	uint64_t head;
	uint64_t pace; /* as in struct apply_load */
	bool disk_full, is_corrupt;
	enum stall stall;
	/* How far the member's wall clock is at least ahead of this node's; negative if it is behind. */
	int64_t clock_offset_ns;
};

struct member_results {
	struct node *node;
	struct request *request;
	uint32_t count;
	struct member_result {
		uint64_t id;
		/* One result per method. Empty for this node, and for a call that failed or took too long. */
		struct buffer results[MEMBER_POLL_METHODS];
	} members[LIMIT_MEMBERS]; /* the configuration when the poll started */
};

struct member_poll_kind {
	const char
		*methods[MEMBER_POLL_METHODS]; /* called without parameters; the last may be NULL */
	int64_t timeout_ms;
	/* Runs in a later iteration of the loop, and takes the reference to the request. */
	void (*done)(const struct member_results *results);
};

/* Calls on_round() once per second. */
struct member_monitor *member_monitor_new(struct node *node, void (*on_round)(struct node *node));
/* Ends all calls in flight, and drops all polls without calling done(). The memory is freed when the loop has closed the timers. */
void member_monitor_free(struct member_monitor *monitor);

/* The members or their roles may have changed. */
void member_monitor_changed(struct member_monitor *monitor);
/*
 * Sets `time_ns` to the time for the leader's next command. Returns false if the command must wait for the other voters' clocks,
 * which happens after a start and after this node's clock has jumped. The monitor then calls replica_retry_proposals(). After a
 * true result, the node's list of clock disputes is up to date.
 */
bool member_monitor_stamp(struct member_monitor *monitor, int64_t *time_ns);

/* Returns an all-zero report for this node and for an unknown member. Valid until the next turn of the loop. */
const struct member_report *member_monitor_report(const struct member_monitor *monitor,
						  uint64_t id);
/* Sends a request as peer_client_call() does. Requires that the member's report is current. */
void member_monitor_call(struct member_monitor *monitor, uint64_t id, struct peer_call *call,
			 const char *method, struct span params);
/*
 * Polls all other members. `request` may be NULL. Otherwise the poll takes its reference and ends in time for its deadline. If the
 * request is answered meanwhile, the poll releases it without calling done().
 */
void member_monitor_poll(struct member_monitor *monitor, const struct member_poll_kind *kind,
			 struct request *request);
/* Like member_monitor_poll(), for one node that is not a member yet. Its results are in members[0]. */
void member_monitor_poll_address(struct member_monitor *monitor,
				 const struct member_poll_kind *kind, struct request *request,
				 const char *client_address);

/* The latest replacement that join_check.h has rejected. */
struct rejection {
	uint64_t id; /* 0: there was none */
	int64_t time_ms;
	char address[ADDRESS_TEXT_BYTES];
};

struct rejection *member_monitor_rejection(struct member_monitor *monitor);

#endif
