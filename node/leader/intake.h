/*
 * The leader's one queue before the log. Committed work cannot be canceled or overtaken, so the log gets only what it can apply
 * soon (write_budget.h). Other writes wait here, in a weighted fair queue (write_turns.h), whether the cause is a cold disk, a long flush, slow
 * followers or conditions.
 *
 *   intake_enter ─┬─ nobody waits, and the budget has room ──► here(request)
 *                 └─► waiting ──┬─ its turn ─────────────────► here(request)
 *                               ├─ late, but it is retried ──► TIMEOUT, and it keeps its place (see below)
 *                               ├─ the leadership ends ──────► NO_LEADER or SHUTTING_DOWN
 *                               └─ too late to finish in time ► TIMEOUT
 *
 * A connection's requests for the leader start in order. The exceptions are renewals of claims and leases, changes of accounts, and
 * methods that are unordered anyway.
 *
 * The client libraries retry after half of their timeout, and the retry would be stored after later writes. So a late request keeps
 * its place, and its retry takes that place over. An append with IDs may start without its retry, which is then a duplicate. Any
 * other request would take effect twice, so its connection waits for the retry. If no retry comes, or the other half of the timeout
 * does not suffice either, a call has failed and the overload is lasting. The connection then sheds its late requests.
 *
 * A client that sets its own timeouts has given up when it closes its connection, so its writes may start only for another
 * REQUEST_CLOSED_GRACE_MS. Other clients may send and close, so their writes stay until their deadline.
 *
 * Loop thread.
 */
#ifndef NODE_LEADER_INTAKE_H
#define NODE_LEADER_INTAKE_H

#include "node/leader/write_turns.h"

struct intake;

/* Belongs to a proposed write. */
struct intake_ticket {
	struct write_charge in_budget;
	struct turn_charge in_turns;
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
/*
 * Calls done(arg) once the writes that are waiting now have had their turns, so that a planned change of leader does not reject
 * them. Later writes take turns as usual meanwhile. Gives up after `longest_ms`, and if calls are failing anyway. Calls done()
 * at once if nothing waits.
 */
void intake_drain(struct intake *intake, int64_t longest_ms, void (*done)(void *arg), void *arg);
/* Charges a proposed item to the request's connection and account. */
void intake_charge(struct intake *intake, struct intake_ticket *ticket,
		   const struct request *request, struct span item);
/* Corrects the charge when the proposal has ended. */
void intake_settle(struct intake *intake, struct intake_ticket *ticket,
		   const struct request *request, uint64_t condition_ns);

#endif
