/* Compares queries by their items, without reading any event. Pure. */
#ifndef NODE_QUERY_INCLUDES_H
#define NODE_QUERY_INCLUDES_H

#include "storage/format/query.h"

/* Returns whether one item of `query` matches every event that `item`, which belongs to `other`, matches. */
bool query_includes_item(const struct query *query, const struct query *other,
			 const struct query_item *item);
/* Returns whether `wide` keeps each item of `narrow`, as it is or with looser parts. */
bool query_includes(const struct query *wide, const struct query *narrow);

#endif
