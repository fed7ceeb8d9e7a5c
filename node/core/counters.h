/* What a node counts from its start on. The table also makes the answer of `stats` and its page in docs/. */
#ifndef NODE_COUNTERS_H
#define NODE_COUNTERS_H

#include "base/durations.h"
#include "base/format/status_code.h"

/* X(name, what it counts since the start of the process) */
#define NODE_COUNTERS(X)                                                                           \
	X(requests, "Requests received")                                                           \
	X(errors, "Requests that returned an error")                                               \
	X(timeouts, "Requests that timed out")                                                     \
	X(appends, "Appends decided on this node, including duplicates")                           \
	X(append_events, "Events in decided appends")                                              \
	X(append_bytes, "Bytes of data and metadata in decided appends")                           \
	X(append_duplicates, "Appends that were already stored")                                   \
	X(append_conflicts, "Appends rejected by a version, condition, ID or checkpoint conflict") \
	X(append_overloads, "Appends rejected because of overload")                                \
	X(timers_fired, "Timers that this node has fired as the leader")                           \
	X(forwarded, "Requests forwarded to the leader")                                           \
	X(forwarded_again, "Appends forwarded again after a leader change")                        \
	X(bytes_in, "Bytes received from clients")                                                 \
	X(bytes_out, "Bytes sent to clients")                                                      \
	X(connections_accepted, "Client connections accepted")                                     \
	X(connections_refused, "Connections rejected by max-connections or the open file limit")   \
	X(connections_cut, "Connections closed for invalid input or lack of progress")             \
	X(limit_delays, "Writes delayed by the rate limit of a user or token")                     \
	X(limit_rejections, "Requests rejected or ended by a limit of a user or token")            \
	X(leader_changes, "Leader changes seen by this node")

/* Of one method, from the request to its answer. */
struct method_counters {
	const char *name; /* as the method table has it */
	struct durations times;
	uint64_t errors[STATUS_COUNT];
};

#define COUNTED_METHODS 96u /* more than there are; those that come later are not told apart */

struct node_counters {
#define X(name, meaning) uint64_t name;
	NODE_COUNTERS(X)
#undef X
	struct method_counters
		methods[COUNTED_METHODS]; /* in the order in which they were first called */
	struct durations
		commits; /* of appends: from their request to the answer, where they were decided */
	struct durations syncs; /* of the raft log; the thread that writes adds */
};

#endif
