/*
 * Where a request goes that the leader has to handle: here, or on to another node.
 *
 *   route_to_leader ──┬─ this node leads, no request waits ──► intake.h ──► here(request)
 *                     └─► QUEUED ──leader known──► SENT ──answer──► relayed byte for byte
 *                           ▲  │                    │ ├─ connection broke, no ids ──► TIMEOUT unknown
 *                           │  └─ deadline:         │ └─ connection broke, or another node leads ──┐
 *                           │     NO_LEADER         │                                              │
 *                           ├──── refused for want of leadership, or never sent                    │
 *                           └──── an append with ids: it is sent to a leader of a later term ◄─────┘
 *
 * Order: requests are sent on in the order in which they came, over one connection. When the other node refuses one
 * because it does not lead, it may lead by the time that it reads the next one, which would overtake. So requests carry an
 * epoch, `forward_turn`: a node that has refused one of an epoch refuses the later ones of that epoch on that connection,
 * too. The router waits until all requests of an epoch are answered, puts those that were refused back in their order, and
 * begins the next epoch.
 *
 * A queued request that has become stale (request_answer_if_stale) is neither sent nor handled.
 *
 * A new leader also queues writes until it has applied the entries of earlier terms. That includes writes with `forward: false`,
 * which fail with NO_LEADER if it loses the leadership first.
 *
 * When the leader changes, a request without ids that was sent to the old one and is refused now is answered NO_LEADER:
 * later requests may have gone to the new leader already.
 *
 * An append with ids does not wait for a leader that is frozen or gone: the leader of a later term gets it, too, before all
 * that came after it. Either the earlier sending is in the log before that term begins, and the ids find it; or it is never
 * committed, for no node proposes in one term what was sent to it for another (node/leader/forward.h). So a result of any
 * sending is true, and a refusal only if it is that of the last one. Until a later leader is known, the requests behind the
 * append wait, for three election timeouts at most: then its outcome is unknown. Loop thread.
 */
#ifndef NODE_ROUTE_H
#define NODE_ROUTE_H

#include "node/request/request.h"

struct router;

struct router *router_new(struct node *node);
/* Requests that wait are answered SHUTTING_DOWN, those that were sent TIMEOUT. The libuv handles close later. */
void router_free(struct router *router);
/* Returns the queue through which the router calls here(). */
struct intake *router_intake(const struct router *router);
/* The leader, or this node's role, has changed. */
void router_changed(struct router *router);

/*
 * Passes the request to the leader. If that is this node, `here` is called with the caller's reference, now or later: a new
 * leader queues writes until it has applied its log. Other nodes reject a request with `forward: false` as NOT_LEADER.
 */
void route_to_leader(struct request *request, void (*here)(struct request *request));
/*
 * To be called from within `here`: this node does not lead after all, and nothing was proposed. Takes the
 * reference.
 */
void route_again(struct request *request, void (*here)(struct request *request));
/* Sends a call to the node that the request was forwarded to, after the request. Nobody learns whether it arrives. */
void route_send_after(const struct request *request, const char *method, struct span params);
/* The request was accepted here but never proposed: answers NO_LEADER. The caller keeps its reference. */
void route_answer_no_leader(struct request *request);

#endif
