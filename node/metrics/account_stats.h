/* What each account uses on this node. One table feeds the method `account_stats` and /metrics. Loop thread. */
#ifndef NODE_ACCOUNT_STATS_H
#define NODE_ACCOUNT_STATS_H

#include "node/net/account_report.h"

#define ACCOUNT_STATS_LABELS 1000u /* accounts that /metrics names */

/* X(key, field of struct account_row, metric, its kind, units per unit of the metric, help) */
#define ACCOUNT_STATS(X)                                                                           \
	X("requests", used.requests, "annal_account_requests_total", "counter", 1,                 \
	  "Requests received")                                                                     \
	X("request_bytes", used.request_bytes, "annal_account_request_bytes_total", "counter", 1,  \
	  "Size of requests")                                                                      \
	X("response_bytes", used.response_bytes, "annal_account_response_bytes_total", "counter",  \
	  1, "Size of responses and notifications")                                                \
	X("read_us", used.read_ns / 1000, "annal_account_read_seconds_total", "counter", 1e6,      \
	  "Time on the read threads")                                                              \
	X("conditions", used.conditions, "annal_account_conditions_total", "counter", 1,           \
	  "Conditional appends, on the leader")                                                    \
	X("condition_us", used.condition_ns / 1000, "annal_account_condition_seconds_total",       \
	  "counter", 1e6, "Time spent evaluating conditions, on the leader")                       \
	X("writes_waiting", writes_waiting, "annal_account_writes_waiting", "gauge", 1,            \
	  "Writes that wait for their turn")                                                       \
	X("unsent_bytes", unsent_bytes, "annal_account_unsent_bytes", "gauge", 1,                  \
	  "Memory held by output that has not been read")                                          \
	X("connections", connections, "annal_account_connections", "gauge", 1, "Open connections") \
	X("subscriptions", subscriptions, "annal_account_subscriptions", "gauge", 1,               \
	  "Open subscriptions")

struct session;

/* Fills a report with the names that the session may see. The names of users require the grant `users`. */
void account_stats_take(struct account_report *report, const struct node *node,
			const struct session *session, size_t limit);

#endif
