/* Summarizes the records of node/core/activity.h and their sessions for operators. Loop thread. */
#ifndef NODE_ACCOUNT_REPORT_H
#define NODE_ACCOUNT_REPORT_H

#include "node/core/core.h"

#define ACCOUNT_REPORT_CLIENTS 3u

/* The open connections of one account that have the same address and `client` name. */
struct client_row {
	struct span address; /* without the port */
	const char *name;
	uint64_t connections, subscriptions, requests_in_flight, requests;
};

struct account_row {
	const char *name; /* NULL: the row is unused */
	struct activity_counters used;
	uint64_t connections, subscriptions, writes_waiting, unsent_bytes;
	struct client_row clients[ACCOUNT_REPORT_CLIENTS]; /* the busiest first */
	uint32_t client_count;
};

/* An account has the same index in every report with the same options. Its clients are valid until a session ends. */
struct account_report {
	struct account_row *rows;
	size_t count;
};

/*
 * Fills the report. Clients without an account are summed as "(anonymous)", accounts after the first `limit` as "(other)", and
 * users as "(users)" unless `names_users` is set.
 */
void account_report_init(struct account_report *report, const struct node *node, size_t limit,
			 bool names_users);
void account_report_close(struct account_report *report);

/* Counts a connection that max-connections rejects, and logs who holds the most connections. */
void account_report_rejection(struct node *node);

#endif
