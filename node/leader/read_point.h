/*
 * Waiting until this node may answer a read: until it has applied a position ({at_least}), or everything that was
 * acknowledged before the read came (linearizable).
 *
 *   local ─────────────────────────────────────────────────────► may read at once
 *   at_least ────────────────────────────► POSITION ──applied──► reached
 *   linearizable ──► BARRIER ──position──►    │
 *                       └────────────────┬────┘
 *                                     deadline ──► answered with an error
 *
 * On a node that is joining, an at_least read first waits for the join: until then, the store may have another history.
 *
 * Barrier: the leader asks its replica; any other node asks the leader ("$read_barrier"). One question is out at a time. It
 * serves the reads that had come before it was sent; later ones wait for the next question. A question that fails (no
 * leader, connection lost, leader changed) is asked again until the time of these reads is over.
 *
 * Answers given here: NOT_READY {head, wanted} when the position was not reached, NO_LEADER {retry_after_ms} or TIMEOUT
 * {outcome: "none"} when no barrier could be had, and NO_LEADER soon on a node that was removed. Loop thread.
 */
#ifndef NODE_READ_POINT_H
#define NODE_READ_POINT_H

#include "base/list.h"
#include "node/request/request.h"

struct read_points;

enum consistency_kind {
	CONSISTENCY_LOCAL,
	CONSISTENCY_AT_LEAST,
	CONSISTENCY_POSITION, /* like AT_LEAST without the wait for a join; must not show data */
	CONSISTENCY_LINEARIZABLE,
	CONSISTENCY_ACCOUNTS, /* linearizable for users and tokens only; events may lag */
};

struct consistency {
	enum consistency_kind kind;
	uint64_t
		position; /* AT_LEAST; with ACCOUNTS, a position other than 0 replaces the barrier */
};

/*
 * Returns whether a read needs a barrier to include every acknowledged write. A leader that has applied its term has
 * them all, unless it was deposed and has not noticed yet.
 */
bool consistency_needs_barrier(struct node *node);

/*
 * Reads the argument `consistency`. The default is local, except over HTTP, where no client library tracks the caller's
 * writes. Returns false after rejecting an invalid value.
 */
bool consistency_from_request(struct request *request, struct consistency *consistency);

/* Embedded in whatever waits. It must live until done() or read_points_give_up() is called. */
struct waiter {
	struct request *request; /* its owner's; NULL: nobody wants an answer */
	/* Called once. false: the node is stopping, or was removed, and the request has been answered so. */
	void (*done)(struct waiter *waiter, bool reached);
	/* private */
	uint64_t position;         /* 0: waits for a barrier */
	size_t place;              /* in the heap */
	TAILQ_ENTRY(waiter) entry; /* among those that wait for a barrier, or for the join */
	bool awaits_join, asking, accounts_only;
};

/* Returns whether the waiter knows its position, and only waits for this node to reach it. */
static inline bool waiter_has_position(const struct waiter *waiter)
{
	return waiter->position > 0;
}

struct read_points *read_points_new(struct node *node);
/* Requests that wait are answered SHUTTING_DOWN. The memory goes when the loop has closed its timer. */
void read_points_free(struct read_points *read_points);
/* True: the read may begin at once, and done() is not called. The caller has set the waiter's request and done. */
bool read_points_add(struct read_points *read_points, struct waiter *waiter,
		     struct consistency consistency);
/* For request->ended: answers what was missing, if there is a request. done() is not called. */
void read_points_give_up(struct read_points *read_points, struct waiter *waiter);
/* Records up to `head` have been applied. Needed only while records are awaited by reads (struct awaited_by). */
void read_points_advance(struct read_points *read_points, uint64_t head);
/* The leader, or this node's role, has changed: a question that went to a former leader is asked again. */
void read_points_role_changed(struct read_points *read_points);

/*
 * Makes a local read see the earlier writes of its connection. A forwarded write is acknowledged once the leader has applied it,
 * which can be before this node has. The read then waits like one with `at_least`, and fails with NOT_READY at its deadline.
 *
 * Returns true if the request waits. The function then takes the reference, and calls the request's method later.
 */
bool read_points_await_own_writes(struct read_points *read_points, struct request *request);

/*
 * A node that no cluster has let in yet must not show its empty store, nor one that was removed its old one. True: it is
 * such a node, and has answered NOT_READY.
 */
bool read_points_refuse_outside(struct request *request);

/* "$read_barrier" {} → {position, accounts: the position of the newest user or token record}: asked by followers; NOT_LEADER elsewhere. */
void method_read_barrier(struct request *request);

#endif
