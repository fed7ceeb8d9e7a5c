/*
 * What a node adds to a request that it sends on to the leader, and what it makes of the answer. The additions stand
 * behind the client's own params, and of a name that occurs twice the last one counts:
 *
 *   forward: false        the other node leads, or answers NOT_LEADER
 *   timeout_ms            what is left of the client's time
 *   forward_turn          the request's epoch: see node/leader/route.h
 *   forward_term          the term in which the other node leads: in any other it refuses. So a request is proposed in
 *                         the term that it was sent for or never, however late it is read
 *   forward_by            the authenticated client, whom the leader authorizes again (node/access/forwarded.c), and the
 *                         number of its session. Without authentication, only that number
 *   strict: true          only if the client's connection is strict: no unknown key is passed over there either
 *
 * Pure functions. Loop thread.
 */
#ifndef NODE_FORWARD_H
#define NODE_FORWARD_H

#include "node/request/request.h"

/* What an error of the other node says about the request. */
enum forward_verdict {
	FORWARD_DECIDED, /* the log says so; unlike a leader's clock or limits, that holds on every node */
	FORWARD_REFUSED, /* not proposed, for want of leadership */
	FORWARD_UNKNOWN, /* it may have been proposed */
	FORWARD_OTHER,   /* not proposed; an earlier sending may have been */
};

/* Writes the params to send, in place of what is in the buffer. */
void forward_write(struct buffer *into, const struct request *request, uint64_t epoch,
		   uint64_t term);
uint64_t forward_epoch_of(const struct request *request); /* 0: none */
uint64_t forward_term_of(const struct request *request);  /* 0: any */
/* Returns the number of the client's session on the forwarding node, or 0 if the request has none. */
uint64_t forward_origin_of(const struct request *request);
enum forward_verdict forward_verdict_of(struct span error);

/*
 * Whether a forwarded append may be sent once more to a later leader: it has events, and each has an id, so it is
 * stored once. Nothing else of it is checked.
 */
bool forward_has_ids(const struct arguments *arguments);

#endif
