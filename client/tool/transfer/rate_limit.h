/* Lets `annal import` wait for an account's write rate for as long as that limit requires. */
#ifndef CLIENT_TOOL_TRANSFER_RATE_LIMIT_H
#define CLIENT_TOOL_TRANSFER_RATE_LIMIT_H

#include "client/c/annal.h"

/* Returns whether the request hit a rate limit and should be repeated. Reports that once. */
bool tool_rate_limit_hit(const struct annal_error *error);
/* Returns the monotonic time of the latest hit, or 0. The cluster was responding at that time. */
int64_t tool_rate_limit_hit_ns(void);

#endif
