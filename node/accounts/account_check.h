/*
 * Finds the position of the newest acknowledged change of a user or token without writing to the log, as Raft's ReadIndex does.
 * Authentication therefore costs no disk write, and works while the disks are full.
 *
 *   follower ── $confirm ──► leader ── $follows ──► the other voters
 *
 * A leader that has applied the entries of earlier terms has every acknowledged change, unless a later leader exists. If a
 * majority of the voters is still in the leader's term, no later leader had been elected when the check started.
 *
 * A check fails if there is no such leader, or if the members' client ports are unreachable.
 * The caller then falls back to a read barrier. Loop thread.
 */
#ifndef NODE_ACCOUNTS_ACCOUNT_CHECK_H
#define NODE_ACCOUNTS_ACCOUNT_CHECK_H

#include <stdint.h>

struct account_poll;
struct node;

/* Embedded in its owner, zeroed. It must live until done() or account_check_cancel() is called. */
struct account_check {
	/* Called once, possibly before account_check_start() returns. `position` is 0 if there are no accounts. */
	void (*done)(struct account_check *check, bool confirmed, uint64_t position);
	struct account_poll *poll; /* NULL unless the check is running */
};

/* Starts a check that is not running. It ends within a few seconds. Without authentication, only a leader can succeed. */
void account_check_start(struct account_check *check, struct node *node);
/* Ensures that done() is not called. Does nothing if the check is not running. */
void account_check_cancel(struct account_check *check);

#endif
