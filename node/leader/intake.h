/*
 * The leader's one queue before the log. Committed work cannot be canceled or overtaken, so the log gets only what it can apply
 * soon (write_budget.h). Other writes wait here, whether the cause is a cold disk, a long flush, slow followers or conditions.
 *
 *   intake_enter ─┬─ nobody waits, and the budget has room ─────────► here(request)
 *                 └─► its connection's line ── its account's turn ──► here(request)
 *                        ├─ the leadership ends ──► NO_LEADER or SHUTTING_DOWN
 *                        └─ too late to finish in time ──► TIMEOUT {outcome: "none"}, at its deadline
 *
 * Accounts get equal time (write_turns.h), and so do anonymous connections. A connection's line keeps the order of all requests
 * for the leader, except for renewals of claims and leases, changes of accounts, and methods that are unordered anyway.
 *
 * The client libraries retry an append after half of their timeout, and the retry would be stored after later appends. So their
 * append keeps its place for one more timeout, with the outcome "unknown", and a retry takes over that place. Once even that time
 * has not sufficed, a call has failed and the overload is lasting: the line then sheds its late requests, until it has none.
 *
 * A client may send a burst and close its connection. Its session stays until the burst has waited for REQUEST_CLOSED_GRACE_MS.
 * An older backlog ends with its connection.
 *
 * Loop thread.
 */
#ifndef NODE_LEADER_INTAKE_H
#define NODE_LEADER_INTAKE_H

#include "node/leader/write_budget.h"
#include "node/request/request.h"

/* This many waiting writes may outlast their deadline, or exceed their connections' LIMIT_REQUESTS_IN_FLIGHT. */
#define INTAKE_READ_AHEAD 65536u

struct intake;

/* Belongs to a proposed write. */
struct intake_ticket {
	struct write_share *share;
	struct write_charge charge;
};

struct intake_stats {
	uint64_t waiting, delayed, expired; /* requests: now, so far, and timed out in the queue */
};

struct intake *intake_new(struct node *node);
/* All sessions and writes must have ended. */
void intake_free(struct intake *intake);
const struct intake_stats *intake_stats(const struct intake *intake);
/* Sets the bytes per second that the followers needed for a majority can take; 0: no limit. */
void intake_set_followers_pace(struct intake *intake, uint64_t pace);

/* Takes the reference to a request on the leader, and passes it to here(), now or later. */
void intake_enter(struct intake *intake, struct request *request,
		  void (*here)(struct request *request));
/* Charges a proposed item to the request's account. */
void intake_charge(struct intake *intake, struct intake_ticket *ticket,
		   const struct request *request, struct span item);
/* Ends the charge when the proposal has ended. */
void intake_settle(struct intake *intake, struct intake_ticket *ticket,
		   const struct request *request, uint64_t condition_ns);

#endif
