/*
 * Asks all other members at once, each over a connection of its own, what only they can say, and waits a second at most:
 *
 *   inquiry_begin ─► each method to each member ─► answered(), for each answer that is no error ─► done(), once
 *                                   '─ a second later: who is silent stays so ─────────────────────┘
 *
 * Loop thread.
 */
#ifndef NODE_CLUSTER_INQUIRY_H
#define NODE_CLUSTER_INQUIRY_H

#include "base/limits.h"
#include "node/leader/peer_client.h"
#include "node/request/request.h"

#define INQUIRY_METHODS 2u

struct inquiry;

struct inquiry_kind {
	const char
		*methods[INQUIRY_METHODS]; /* they take no arguments; the second one may be NULL */
	void (*answered)(struct inquiry *inquiry, uint32_t member, uint32_t method,
			 struct span result);
	void (*done)(struct inquiry *inquiry);
};

struct inquiry_call {
	struct inquiry *inquiry;
	struct peer_call call;
	uint32_t member, method;
};

/* The first field of what is made by memory_alloc. It belongs to this part until done(), and then to who asked. */
struct inquiry {
	const struct inquiry_kind *kind;
	struct request *request; /* that asks: who asked answers and releases it */
	uint32_t count;          /* members, this node included */
	uint64_t members[LIMIT_MEMBERS];
	/* The rest is private. */
	struct inquiry *next;
	struct deadline deadline;
	struct peer_client *clients[LIMIT_MEMBERS]; /* NULL: it is not asked, or not any more */
	struct inquiry_call calls[LIMIT_MEMBERS][INQUIRY_METHODS];
	uint32_t missing[LIMIT_MEMBERS], waiting; /* answers; members that are asked */
};

/* done() may be called before this returns: a node may be alone. */
void inquiry_begin(struct inquiry *inquiry, const struct inquiry_kind *kind,
		   struct request *request);
/* Requests for which members are still asked are given up, and freed with what they belong to. */
void inquiries_free(struct node *node);

#endif
