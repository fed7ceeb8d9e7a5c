/*
 * Confirms with a majority that this node's view of the leader is current. Authentication needs that for the accounts, and a
 * consumer group for a response that waits for no new journal record.
 *
 * It starts with an account check, which writes nothing. If that fails or is slow, a read barrier runs as well, and the first
 * success counts. Neither way is sure to respond: a check may wait for a frozen node, and a barrier cannot commit while the disks
 * are full. So both are kept running until the owner cancels. Loop thread.
 */
#ifndef NODE_ACCOUNTS_CONFIRMATION_H
#define NODE_ACCOUNTS_CONFIRMATION_H

#include "node/accounts/account_check.h"
#include "node/leader/read_point.h"

/* Embedded in its owner, zeroed except for the public fields. It can be started again after it has ended. */
struct confirmation {
	/* Called once, possibly before confirmation_start() returns. It may free the owner. */
	void (*done)(struct confirmation *confirmation, bool is_confirmed);
	/* Asked whenever an attempt has failed or is slow. True ends the confirmation unsuccessfully. May be NULL. */
	bool (*gives_up)(const struct confirmation *confirmation);
	bool awaits_accounts; /* also wait until this node has applied the newest account record */
	struct waiter
		waiter; /* its `request`, if set, is told what was missing when it is canceled */
	/* private */
	struct node *node;
	struct account_check check;
	struct deadline retry;
	bool is_running, has_waiter;
};

void confirmation_start(struct confirmation *confirmation, struct node *node);
/* Ensures that done() is not called. Does nothing if it is not running. */
void confirmation_cancel(struct confirmation *confirmation);
/* Returns whether a majority has responded, and only this node has yet to apply a position. */
bool confirmation_is_behind(const struct confirmation *confirmation);

#endif
