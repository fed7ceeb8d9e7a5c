/* What the methods that change a stream's lifecycle, metadata or retention policy share. */
#ifndef NODE_STREAM_LIFECYCLE_H
#define NODE_STREAM_LIFECYCLE_H

#include "node/write/pending_write.h"
#include "storage/format/outcome.h"
#include "storage/format/retention_record.h"

/* Returns false, and responds with an error, if a new retention policy could delete timers, or delayed events before they are due. */
bool retention_check(struct request *request, enum retention_kind kind, struct span name,
		     const struct retention *retention);
/* Appends the error map for an outcome other than OK. */
void lifecycle_write_rejection(struct buffer *into, const struct outcome *outcome);

#endif
