/*
 * The order in which waiting writes start: hierarchical weighted fair queueing. A share is a flow, `used_ns` is its virtual start
 * time, and its parent's `clock_ns` is the virtual time. The share with the earliest virtual finish time is next.
 *
 * Shares form a tree: the leader's time is divided among the accounts, and an account's time among its connections. Clients that have
 * not authenticated form one account. The same rule holds at both levels:
 *
 *   The share that has used the least time is next. But the share with the most urgent write at risk is charged less.
 *
 * Equal time protects a light client. By itself, it would fail a service that needs more than one of a job's many workers gets,
 * although the workers could simply wait longer. So that share gets LIMIT_AT_RISK_WEIGHT times as much as all others together. If a
 * write becomes overdue all the same, somebody must fail, and the share gets only as much as the others together.
 *
 * This module has no clock or I/O, and does not own the requests. Loop thread.
 */
#ifndef NODE_LEADER_WRITE_TURNS_H
#define NODE_LEADER_WRITE_TURNS_H

#include "base/hash_table.h"
#include "node/leader/write_budget.h"
#include "node/request/request.h"

struct write_turn {
	struct request *request;
	struct write_share *share; /* of its connection; NULL: it has left */
	int64_t at_risk_ms, overdue_ms;
	int64_t not_before_ms; /* until then, it holds up its connection */
	TAILQ_ENTRY(write_turn) in_share;
};

/* Exists while it is in use, and for some seconds afterward. */
struct write_share {
	struct hash_table_link link; /* first */
	struct share_key {
		uint64_t account, connection;
		uint64_t
			origin; /* the client's connection, if `connection` is a forwarding node's */
	} key;
	struct write_share *parent;
	TAILQ_HEAD(, write_turn) turns; /* of a connection, in order */
	TAILQ_HEAD(share_list, write_share)
	due; /* the children that have turns; the next comes first */
	TAILQ_ENTRY(write_share) in_due, in_all;
	uint32_t due_count, references; /* from children, and from writes in flight */
	int64_t clock_ns; /* virtual time: what a child has used if it has always been waiting */
	int64_t used_ns;  /* the sum of its weighted costs, in the parent's virtual time */
	int64_t last_ns;  /* the weighted cost of its last write, which is assumed for the next */
	int64_t weight;   /* by which its costs are divided */
	int64_t condition_ns; /* what its last condition took */
	int64_t touched_ms;
	int64_t served_ms, sheds_until_ms; /* for the intake */
	struct condition_costs costs;
};

/* What a write in flight was charged. */
struct turn_charge {
	struct write_share *share; /* one reference; may be NULL */
	int64_t ns;                /* the estimated cost */
	/* The weights of the connection and of the account when it was charged. They are 0 if nobody waited, so nothing was charged. */
	int64_t weights[2];
};

struct write_turns {
	struct write_share root;
	struct hash_table shares;
	struct share_list all; /* the last used comes last */
	int64_t now_ms;        /* the owner sets it */
	int64_t overloaded_until_ms;
};

void write_turns_init(struct write_turns *turns);
/* No write may be waiting or in flight. */
void write_turns_close(struct write_turns *turns);

/* Returns the share of the request's connection, and creates it if necessary. */
struct write_share *write_turns_share(struct write_turns *turns, const struct request *request);
/* Adds the turn after the others of its connection. Its request and times must be set. */
void write_turns_add(struct write_turns *turns, struct write_turn *turn);
/* Removes a turn that will not be served. */
void write_turns_remove(struct write_turn *turn);
/* Removes a turn that is being served. */
void write_turns_take(struct write_turn *turn);

/* Returns whether the budget and the request's connection have room for it. */
bool write_turns_may_start(const struct write_budget *budget, const struct request *request);
/* Sets the weights for the present time. */
void write_turns_weigh(struct write_turns *turns);
/* Returns the next turn that may start, or NULL. Without a budget, every turn may. */
struct write_turn *write_turns_next(struct write_turns *turns, const struct write_budget *budget);

/* Charges a write's estimated cost to its connection and its account. Time is free unless others wait. */
struct turn_charge write_turns_charge(struct write_share *share, const struct write_charge *write,
				      bool others_wait);
/* Replaces the estimate with the real cost. */
void write_turns_settle(const struct turn_charge *charge, int64_t ns, uint64_t condition_ns);

#endif
