/*
 * The features and feature levels of the method table (methods.h). The node that receives a request checks the level,
 * because an older leader would silently ignore an argument that it does not know.
 */
#ifndef NODE_NEEDS_LEVEL_H
#define NODE_NEEDS_LEVEL_H

#include "node/request/request.h"

/* Returns false, after responding, if the method or one of the given arguments requires a higher level. */
bool request_check_levels(struct request *request);
/* The same for one argument, of which only some values require the level. */
bool request_check_level(struct request *request, const char *name, uint32_t level);
/* Writes the pair `features` of the response to `hello`. */
void features_write(struct buffer *into);

#endif
