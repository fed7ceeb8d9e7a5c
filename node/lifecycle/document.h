/* What a metadata document means to KurrentDB. Pure functions. */
#ifndef NODE_LIFECYCLE_DOCUMENT_H
#define NODE_LIFECYCLE_DOCUMENT_H

#include "base/buffer.h"

/* The `$tb` that soft-deletes a stream. */
#define DOCUMENT_DELETES ((uint64_t)INT64_MAX)

/* The keys that have an effect. A number is 0 if its key is absent or not a positive 64-bit integer. */
struct directives {
	/* KurrentDB ignores a document unless it is a JSON object whose known keys all have valid values. */
	bool is_valid;
	uint64_t max_age_s,
		max_count; /* also 0 if beyond annal's limits, which no stream reaches */
	uint64_t truncate_before;
	bool has_acl;
};

struct directives document_directives(struct span json);
/* Returns whether the document is valid and soft-deletes its stream. */
bool document_deletes(struct span json);
/* Appends the document with another `$tb`. Returns false, and appends nothing, if it is not a JSON object. */
bool document_with_truncation(struct span json, uint64_t revision, struct buffer *into);

#endif
