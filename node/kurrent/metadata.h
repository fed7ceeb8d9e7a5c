/*
 * Stream metadata. KurrentDB's clients write a JSON document to the stream `$$NAME`, and annal stores it in the system stream of
 * the same name. `$maxAge` and `$maxCount` become the stream's retention policy, and `$tb` truncates or deletes the stream.
 */
#ifndef NODE_KURRENT_METADATA_H
#define NODE_KURRENT_METADATA_H

#include "base/uuid.h"
#include "node/grpc/call.h"

struct kurrent_metadata_write;

struct kurrent_document {
	struct span stream; /* without "$$" */
	int64_t expected;   /* of the metadata stream: a revision, or one of errors.h */
	const uint8_t *id;  /* NULL: a new one */
	struct span json;
	bool is_applied; /* `$tb` is already in effect */
};

/*
 * Stores a document, which is copied, and applies it. answered() receives {version, position, duplicate} or an error, as from
 * `append`. Free the write in answered(), or when the call ends.
 */
struct kurrent_metadata_write *kurrent_metadata_write(struct grpc_call *call,
						      const struct kurrent_document *document,
						      grpc_answered *answered, void *arg);
void kurrent_metadata_free(struct kurrent_metadata_write *write); /* may be NULL */

/*
 * Appends a stored document as clients expect it when its stream is live: if the document has deleted the stream, `$tb` is the
 * first revision since then.
 */
void kurrent_metadata_show(struct span json, uint64_t first_revision, struct buffer *into);

/* Adds the pair `expected_version` for a revision, or for one of the special values of errors.h. */
void kurrent_put_expected(struct buffer *params, int64_t expected);

#endif
