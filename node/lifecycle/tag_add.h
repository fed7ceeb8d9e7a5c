/* What the methods that take tag rules share. */
#ifndef NODE_LIFECYCLE_TAG_ADD_H
#define NODE_LIFECYCLE_TAG_ADD_H

#include "node/request/request.h"
#include "storage/tags/tag_rules.h"

/* Parses the argument `rules`. Returns false if it has rejected the request. Call tag_rules_close in either case. */
bool tag_get_rules(struct request *request, struct span *text, struct tag_rules *rules);

#endif
