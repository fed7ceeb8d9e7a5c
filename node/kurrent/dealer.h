/*
 * The dealer of a persistent subscription is its consumer group's only worker. It exists on the leader while the subscription has
 * members, which are Read calls.
 *
 *   group_fetch ─► rejected by the filter ───────────────────────────────────────────────────────► acknowledged
 *        └─► [dealer.unassigned] ─► [member.waiting] ─► member.sent ─┬─ ack, skip ───────────────► acknowledged
 *                    ▲                      │               │        └─ nack, timeout ───────────► failed: retried or parked
 *                    └── member lost or slow┴───────────────┘
 *
 * The dealer fetches only for free places, so most events are sent at once. One that has to wait is read again before it is sent.
 * The dealer's session has the credentials of its oldest member, and each member's own permissions are checked for every event.
 * Loop thread.
 */
#ifndef NODE_KURRENT_DEALER_H
#define NODE_KURRENT_DEALER_H

#include "base/uuid.h"
#include "node/kurrent/group.h"
#include "node/kurrent/holdings.h"

#define DEALER_LEASE_MS 5000u

struct event_queue {
	TAILQ_HEAD(held_events, held_event) events;
	uint32_t count;
};

struct delivery_queue {
	TAILQ_HEAD(, delivery) deliveries; /* by time */
	uint32_t count;
};

struct dealer_member {
	struct grpc_call *call;
	struct kurrent_group group; /* as it was when the member asked to join */
	struct dealer *dealer;      /* NULL before the member has joined, and after it has left */
	TAILQ_ENTRY(dealer_member) in_dealer;
	uint32_t buffer_size;
	bool string_ids;
	bool is_counted;             /* toward its account's subscription limit */
	uint64_t seed;               /* for pinning */
	struct event_queue waiting;  /* by position */
	struct event_queue deferred; /* they rejoin `waiting` at each tick */
	struct held_event *reading;  /* it is being read again, or its link is being resolved */
	struct buffer link;          /* the record of that link */
	struct delivery_queue sent;
	bool awaits_id; /* the first waiting event has the ID of one that was sent */
	uint64_t sent_total;
};

enum dealer_state {
	DEALER_IDLE,
	DEALER_FETCHING,
	DEALER_CHECKING, /* that the batch is from a group with this definition */
	DEALER_DEALING,
	DEALER_PAUSED, /* after an error, until the next tick */
};

struct dealer {
	LIST_ENTRY(dealer) in_all;
	struct node *node;
	uint64_t term; /* the dealer ends with it */
	struct kurrent_group group;
	struct kurrent_source source;
	struct grpc_call *worker;
	TAILQ_HEAD(, dealer_member) members; /* oldest first */
	struct dealer_member *last_served;   /* may be NULL */
	struct holdings holdings;
	struct event_queue unassigned; /* by position */
	struct hash_table deliveries;  /* by ID */
	struct delivery_queue overdue;
	enum dealer_state state;
	bool is_watching; /* the periodic group_get is in flight */
	uint64_t lease;   /* of the current fetch or batch, or 0 */
	struct buffer batch;
	struct span records;  /* those of the batch that remain to be dealt */
	struct span attempts; /* and their attempts */
	uint32_t rejected;    /* by the filter, in the last batch */
	uint64_t sent_total;
};

/* ---- dealer.c ---- */

struct dealer *dealer_find(const struct node *node, const struct kurrent_group *group);
/* Adds a member to its subscription's dealer, or finishes its call and returns false. */
bool dealer_join(struct dealer_member *member);
/* Removes a member. The last one frees the dealer. */
void dealer_leave(struct dealer_member *member);
/* Ends all members because the subscription has changed, and frees the dealer. */
void dealer_drop(struct dealer *dealer);
void dealers_drop_all(const struct node *node);
/* Schedules a turn, which sends outcomes, deals waiting events and fetches more. */
void dealer_wake(struct dealer *dealer);

/* ---- member.c ---- */

/* Inserts an event by its position. */
void event_queue_insert(struct event_queue *queue, struct held_event *event);
/* Removes the first event, or returns NULL. */
struct held_event *event_queue_take(struct event_queue *queue);

/* Returns how many more events the member can take right now. */
uint32_t member_free_places(const struct dealer_member *member);
/* Gives an event to the member. `record` may be NULL. */
void member_assign(struct dealer_member *member, struct held_event *event,
		   const struct record *record);
/* Continues with the member's waiting events. */
void member_serve(struct dealer_member *member);
/* Fails the events that have timed out, and ends a member that has lost its permissions. */
void member_check(struct dealer_member *member, int64_t now_ms);
/* Returns the waiting events to the dealer. */
void member_give_back(struct dealer_member *member);
/* Takes all events from a member that leaves. `is_lost` is false if the node or the subscription has caused that. */
void member_clear(struct dealer_member *member, bool is_lost);

/* ---- settle.c ---- */

enum delivery_verdict {
	DELIVERY_SEND,
	DELIVERY_DONE,   /* a late acknowledgment has made this retry unnecessary */
	DELIVERY_WAIT,   /* the member has not responded to another event with this ID */
	DELIVERY_DEFER,  /* the same, but for so long that later events should pass this one */
	DELIVERY_RENAME, /* the response is no longer expected, so this event needs another ID */
};
enum delivery_outcome { OUTCOME_DONE, OUTCOME_RETRY, OUTCOME_PARK };

enum delivery_verdict delivery_check(struct dealer_member *member, const struct held_event *event,
				     const uint8_t id[UUID_BYTES]);
/* Notes that the member has been sent an event under this ID. */
void delivery_add(struct dealer_member *member, struct held_event *event,
		  const uint8_t id[UUID_BYTES]);
/* Returns the member that is handling the event, or NULL. */
const struct dealer_member *delivery_member(const struct held_event *event);
/* Applies the member's response. An unknown ID is ignored. */
void deliveries_settle(struct dealer_member *member, const uint8_t id[UUID_BYTES],
		       enum delivery_outcome outcome, const char *reason);
void deliveries_expire(struct dealer_member *member, int64_t now_ms);
void deliveries_clear(struct dealer_member *member, bool is_lost);

#endif
