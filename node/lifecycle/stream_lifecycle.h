/* What the methods that change a stream's lifecycle, metadata or retention policy share. */
#ifndef NODE_STREAM_LIFECYCLE_H
#define NODE_STREAM_LIFECYCLE_H

#include "node/write/pending_write.h"
#include "storage/format/outcome.h"

/* A write that can set a retention policy. */
struct policy_write {
	struct pending_write write;
	const char *warning; /* for the result; may be NULL */
	bool is_stored;      /* by this retention_put, and not by an earlier attempt */
};

/* Appends the error map for an outcome other than OK. */
void lifecycle_write_rejection(struct buffer *into, const struct outcome *outcome);

#endif
