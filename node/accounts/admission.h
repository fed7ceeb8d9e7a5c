/*
 * Decides when a request may be authorized and handled on a node that requires authentication. A request is parked while:
 *
 * - the node has not confirmed that its accounts are current. A confirmation (account_check.h, or else a read barrier) shows that
 *   the node has every account change acknowledged before it was requested. Authentication needs a confirmation requested after it
 *   arrived. Other requests rely on a lease that starts when a confirmation is requested and is renewed while requests arrive;
 * - the node leads but has not applied the entries of earlier terms, and the request writes;
 * - the request is audited, and too many audit entries wait to be stored, or its provisional entry (audit.h) is not saved yet;
 * - an earlier request of its session is parked.
 *
 * A parked request fails at its deadline, or earlier if no confirmation can be expected. Authentication and the methods that
 * report status give up earlier and then run unconfirmed (request->standing), so that an operator can inspect a cluster that has
 * no quorum.
 *
 * A subscription needs the lease for each page of history, and ends if a renewal takes longer than a lease lasts. Loop thread.
 */
#ifndef NODE_ACCOUNTS_ADMISSION_H
#define NODE_ACCOUNTS_ADMISSION_H

#include "node/request/request.h"

struct admission;

/* `admitted` continues a parked request and takes its reference. */
struct admission *admission_new(struct node *node, void (*admitted)(struct request *request));
/* All sessions must be gone, and the read points must still exist. Accepts NULL. The libuv handle closes later. */
void admission_free(struct admission *admission);
/* Returns true if the request was parked, which takes the reference. Its deadline must be on the wheel. */
bool admission_parks(struct admission *admission, struct request *request);
/* Reviews the parked requests in the next turn of the loop. */
void admission_wake(struct admission *admission);

#endif
