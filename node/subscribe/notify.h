/*
 * The notifier feeds the live subscriptions (subscribe.h) when records have been applied.
 *
 *   replica.applied ──┐                      ┌─ tail visit (memory) ─┐
 *   catch_up ingested ┴─► target moves on ───┤                       ├─► one pass ─► deliveries
 *                                            └─ page on a worker ────┘
 *
 * `seen` is the last position that was handed to live subscriptions. Records seen + 1 … target are taken from the tail on
 * the loop, in pieces. When a flush has moved them out of the tail meanwhile, a worker reads a page of them, and the live
 * subscriptions do not notice. The one pass looks each record up among the live streams, and its names among the labels of
 * the live queries (live_queries.h), and copies the record if anything is found (feed.c). So the cost is that of records and
 * deliveries, however many idle subscriptions there are. Loop thread.
 */
#ifndef NODE_NOTIFY_H
#define NODE_NOTIFY_H

#include <stdint.h>

struct node;
struct notifier;

/* node->store is open. */
struct notifier *notifier_new(struct node *node);
/* The sessions must be gone, the workers joined, and what they posted must have run. */
void notifier_free(struct notifier *notifier);
/* Records first…last can be read, since before this call. Needed only while a subscription is live (struct awaited_by). */
void notifier_applied(struct notifier *notifier, uint64_t first, uint64_t last);
/* Before the first subscription goes live: makes up for what was not told while none was. */
void notifier_see_applied(struct notifier *notifier);
/*
 * The leader, the term or this node's role has changed. If the node was removed from its cluster every subscription
 * ends (`dropped`, NOT_READY).
 */
void notifier_role_changed(struct notifier *notifier);
/*
 * Says why this node may lack events that others have, or NULL. Call it repeatedly while the problem lasts. Each live
 * subscription gets `fell_behind` once and `caught_up` later, or ends if it asked for that (`need_leader`).
 */
void notifier_cut_off(struct notifier *notifier, const char *problem);
/* Sessions may read less than before: subscriptions to what they do not read any more end (`dropped`, ACCESS_DENIED). */
void notifier_rights_changed(struct notifier *notifier);
/* The node is stopping: every subscription ends (`dropped`, SHUTTING_DOWN). */
void notifier_stop(struct notifier *notifier);

struct notifier_status {
	uint64_t subscriptions, live;
	uint64_t seen;          /* last position handed out */
	uint64_t events, bytes; /* sent to subscribers since the start */
	uint64_t fell_behind;   /* how often a subscription did */
	uint64_t checks;        /* queries and subscriptions that were examined for new records */
	uint64_t queries;       /* different ones that live subscriptions follow */
	uint64_t query_bytes;
};
void notifier_get_status(const struct notifier *notifier, struct notifier_status *status);

#endif
