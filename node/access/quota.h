/*
 * Enforces the limits of users and tokens (docs/operations/authentication.md#limits). Each node counts its own sessions, so nothing
 * is exchanged between nodes. A write is charged where its client is connected, and a leader never delays a forwarded write.
 *
 *   hello ───────────────────► too many connections?   ─► OVERLOADED
 *   subscribe, group_fetch ──► too many subscriptions? ─► OVERLOADED
 *   a write ─► within the rate? ── yes ─────────────────────────────────► continues
 *                   └─ no ─► its turn comes in time? ── yes ─► waits ───┘
 *                                     └─ no ─► OVERLOADED
 *
 * A waiting write does not pause its connection, which may carry other users' calls, pings and lease renewals. Loop thread.
 */
#ifndef NODE_QUOTA_H
#define NODE_QUOTA_H

#include "node/request/request.h"

#define QUOTA_MESSAGE_BYTES 320

/*
 * Charges a write to its account's rate limits. Returns false if the request may continue now. Otherwise takes the reference, and
 * either responds with an error or passes it to then() later. The request's deadline must be on the wheel.
 */
bool quota_delays(struct request *request, void (*then)(struct request *request));

/* Returns whether the session may start another subscription. Otherwise fills `message`, and records the rejection. */
bool quota_allows_subscription(const struct session *session, char message[QUOTA_MESSAGE_BYTES]);
/* The same for a request. Returns true if it has responded with an error. */
bool quota_rejects_subscription(struct request *request);
/* Returns whether a subscription must end because the limit was lowered, and fills `message` if so. */
bool quota_has_excess_subscription(const struct session *session,
				   char message[QUOTA_MESSAGE_BYTES]);
/* These count a subscription, a pending group_fetch or a member of a persistent subscription. */
void quota_add_subscription(struct session *session);
void quota_remove_subscription(struct session *session);

#endif
