/*
 * What begins with a level of the cluster (base/format/feature_level.h) is refused below it, with a sentence, on the node that the client
 * has asked: an older one to which it would be sent on passes over what it does not know.
 */
#ifndef NODE_NEEDS_LEVEL_H
#define NODE_NEEDS_LEVEL_H

#include "node/request/request.h"

/* The method as a whole. False: refused, the request has been answered. */
bool request_method_needs_level(struct request *request, uint32_t level);
/* The argument, if it is there. */
bool request_arg_needs_level(struct request *request, const char *name, uint32_t level);
/* An argument, or the form that it has here, that begins with that level: false, answered. */
bool request_refuse_level(struct request *request, const char *name, uint32_t level);

#endif
