/*
 * The events that a dealer has leased from its consumer group. Outcomes are collected per lease and sent with group_ack.
 *
 * Nothing here has to succeed. If an outcome is lost, its lease is no longer renewed, and the group delivers the event again.
 * An event that is still held when that happens moves to its new lease. Loop thread.
 */
#ifndef NODE_KURRENT_HOLDINGS_H
#define NODE_KURRENT_HOLDINGS_H

#include "base/hash_table.h"
#include "base/list.h"
#include "node/grpc/call.h"

struct delivery;
struct held_lease;

/* Has no data, so that a slow member costs little memory and never receives a copy of what was erased. */
struct held_event {
	uint64_t position;
	uint64_t attempt; /* from 1 */
	struct held_lease *lease;
	struct hash_table_link by_position;
	/* These belong to the dealer and its members. */
	uint64_t pin;              /* a hash of the stream name or correlation ID */
	struct delivery *delivery; /* NULL unless a member is handling the event */
	TAILQ_ENTRY(held_event) in_queue;
};

struct holdings {
	struct span group; /* the consumer group's name; borrowed */
	LIST_HEAD(, held_lease) all, changed;
	struct hash_table leases; /* by number */
	struct hash_table events; /* by position */
};

/* Appends the pairs `group` and `lease`. A lease is named after a random number. */
void holdings_put_names(const struct holdings *holdings, uint64_t lease, struct buffer *params);
/* Adds an event of a lease. Returns NULL if the event was held already. */
struct held_event *holdings_add(struct holdings *holdings, uint64_t lease, uint64_t position,
				uint64_t attempt);
/* Returns NULL if the event is not held. */
struct held_event *holdings_find(const struct holdings *holdings, uint64_t position);
/* These three free the event, which must not be in a queue. A forgotten event returns to the group without a failure. */
void holdings_ack(struct holdings *holdings, struct held_event *event);
void holdings_fail(struct holdings *holdings, struct held_event *event, bool parks,
		   const char *reason);
void holdings_forget(struct holdings *holdings, struct held_event *event);
/* Sends the collected outcomes, and releases empty leases. `open_lease` is the one that is still being added to, or 0. */
void holdings_flush(struct holdings *holdings, struct grpc_call *worker, uint64_t open_lease);
/* Renews the leases. answered() must pass its results on to holdings_renewed. */
void holdings_renew(struct holdings *holdings, struct grpc_call *worker, uint64_t open_lease,
		    grpc_answered *answered);
void holdings_renewed(struct holdings *holdings, void *arg, struct span result);
/* Returns a lease's events to the group, or ends the fetch that waits under its name. */
void holdings_release(const struct holdings *holdings, struct grpc_call *worker, uint64_t lease);
/* Sends the last outcomes. No event may be left. */
void holdings_close(struct holdings *holdings, struct grpc_call *worker);

#endif
