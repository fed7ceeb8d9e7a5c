/* What the methods that change a stream's lifecycle, metadata or retention policy share. */
#ifndef NODE_STREAM_LIFECYCLE_H
#define NODE_STREAM_LIFECYCLE_H

#include "storage/format/outcome.h"

/* Appends the error map for an outcome other than OK. */
void lifecycle_write_rejection(struct buffer *into, const struct outcome *outcome);

#endif
