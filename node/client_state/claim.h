/*
 * Claims: one holder at a time processes what a consumer is to process. Who holds it, and with which epoch, is in the
 * consumer's checkpoint (storage/decide/checkpoint.h); until when is known to the leader alone, so that renewing writes
 * nothing.
 *
 *   look (worker) ─┬─ another one holds it ───────────────► CLAIM_HELD
 *        ▲         ├─ held by who asks ─► until is moved ─► answered
 *        │         └─ free, or run out ─► propose: still the same epoch? ─ yes ─► answered
 *        └─────────────────────────────────────── no ◄────────┘
 *
 * A new leader counts the ttl anew, from when it first hears of the claim. One that does not know yet that it was
 * replaced may still renew: whoever took the consumer over meanwhile has a higher epoch, which fences.
 *
 * claim_fail and claim_get let operators see why a consumer is stuck. They look up the checkpoint in the same way. A report
 * stays in the leader's memory until the holder's release stores it in the checkpoint.
 */
#ifndef NODE_CLAIM_H
#define NODE_CLAIM_H

#include "node/request/request.h"

struct claims;

struct claims *claims_new(void);
void claims_free(struct claims *claims);

void method_claim(struct request *request);
void method_release(struct request *request);
void method_claim_fail(struct request *request);
void method_claim_get(struct request *request);

#endif
