/*
 * Subscriptions (docs/reference/protocol.md, "Subscribe"): a cursor that reads history in pages and goes live exactly
 * where history ends.
 *
 *                       ┌───────────────── more ─────────────────┐
 *              subscribe▼              page                      │
 *   LOCATING ─────► QUEUED ──slot──► READING ──┬── all sent ──► LIVE   fed by the notifier
 *   (after: "end"     ▲ ▲                      │                 │
 *    of a stream)     │ │                      ▼                 │  fell_behind
 *                     │ └──drained─────── DRAINING ◄─────────────┤  more than its share is unsent
 *                     └────credit──────── UNPAID ◄───────────────┘  its window is used up
 *
 *   QUEUED ◄──► UNCONFIRMED   the node renews its lease on the accounts (node/accounts/admission.h)
 *   any of them ──unsubscribe, session gone, dropped──► ENDED
 *
 * Why nothing is missed or repeated between history and live: a page that ends at head H covers every record up to H. If
 * the notifier has handed out no more than that, every later record is still to be handed out, and the cursor skips what
 * it has sent already. If the notifier is ahead, the records between H and there are taken from the tail at once, or by
 * another page. So `caught_up` is true when it is sent.
 *
 * A live subscription is deferred if the node cannot send to it now, for lack of time (fan_out.h) or memory (node/core/activity.h).
 * It continues with pages, so that it delays no other subscription, but its client sees no difference: it gets neither
 * `fell_behind` nor `caught_up`, and still gets the events that a count limit has removed.
 *
 * Memory: a subscription without a page is a small struct. At most LIMIT_SUBSCRIPTION_PAGES pages of a node are in memory,
 * each for a moment, and a slow reader holds neither a page nor a read transaction. Subscriptions that follow equal
 * queries share one, and all queries together have a bound (live_queries.h). Loop thread.
 */
#ifndef NODE_SUBSCRIBE_H
#define NODE_SUBSCRIBE_H

#include "base/span.h"

struct notifier;
struct request;
struct session;

void method_subscribe(struct request *request);
void method_unsubscribe(struct request *request);
/* The notification ["credit", params]; what is malformed in it is ignored. */
void subscribe_credit(struct session *session, struct span params);
/* Resumes the subscriptions that wait for the node's lease, or ends them with NO_LEADER if it was not renewed. */
void subscriptions_confirm(struct notifier *notifier, bool is_renewed);
/* The session goes: its subscriptions end without a word. */
void subscriptions_end(struct session *session);

#endif
