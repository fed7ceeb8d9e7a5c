/* The errors for a request that does not reach a leader. The caller keeps its reference. Loop thread. */
#ifndef NODE_LEADER_REJECT_H
#define NODE_LEADER_REJECT_H

#include "node/request/request.h"

/* These respond with NO_LEADER or SHUTTING_DOWN, or with TIMEOUT if an earlier leader may have proposed the request. */
void reject_no_leader(struct request *request);
void reject_stopping(struct request *request);
/* Responds with NOT_LEADER, and names the leader if it is known. */
void reject_not_leader(struct request *request);

/* Returns whether a request can be neither forwarded nor handled on this node. */
bool reject_is_misdirected(const struct request *request);
/* Makes the later requests of this one's epoch (route.h) misdirected, so that they cannot overtake it. */
void reject_rest_of_epoch(struct request *request);

#endif
