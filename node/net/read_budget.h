/*
 * Limits the input that one iteration of the event loop decodes, so that clients cannot delay Raft's heartbeats.
 *
 * Any read can complete a message, so a read costs the bytes that it returns plus the bytes that its connection already holds.
 * Once an iteration has spent READ_BUDGET_BYTES, a connection can read only READ_SMALL_BYTES, which is enough for a short
 * request, or nothing if it already holds that much. Connections that have more to read wait in a queue, and in each iteration
 * the first of them reads regardless of the budget. Loop thread.
 */
#ifndef NODE_READ_BUDGET_H
#define NODE_READ_BUDGET_H

#include "base/limits.h"
#include "base/list.h"

#include <stddef.h>

#define READ_BUDGET_BYTES (2 * MIB)
#define READ_SMALL_BYTES  KIB

/* One connection's state. It starts zeroed. */
struct read_share {
	size_t held;   /* bytes of incomplete messages, as of the last read_budget_allow */
	bool has_turn; /* its next read ignores the budget */
	TAILQ_ENTRY(read_share) entry;
};

struct read_budget {
	size_t spent; /* in this iteration */
	TAILQ_HEAD(, read_share) waiting;
};

void read_budget_init(struct read_budget *budget);
/* Starts an iteration. */
void read_budget_renew(struct read_budget *budget);
/* Returns how many of `wanted` bytes the connection may read now. If that is fewer, the caller must schedule a renewal. */
size_t read_budget_allow(struct read_budget *budget, struct read_share *share, size_t held,
			 size_t wanted);
/* Charges a read that returned `count` of the `allowed` bytes. */
void read_budget_charge(struct read_budget *budget, struct read_share *share, size_t count,
			size_t allowed);
/* Removes the connection from the queue. */
void read_budget_leave(struct read_budget *budget, struct read_share *share);

#endif
