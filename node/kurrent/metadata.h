/*
 * Stream metadata. KurrentDB's clients write a JSON document to the stream `$$NAME`, and annal stores it in the system stream of
 * the same name. `$maxAge` and `$maxCount` become limits of the stream's retention policy, and `$tb` truncates or deletes the stream.
 *
 * KurrentDB ends a soft delete by writing one more document, whose `$tb` is the stream's next revision:
 *
 *   after an append          annal's appends ignore metadata, so reads show this document until the next metadata write stores it
 *   after a metadata write   the document is stored. The stream stays deleted, but this API shows it as an empty stream.
 */
#ifndef NODE_KURRENT_METADATA_H
#define NODE_KURRENT_METADATA_H

#include "base/uuid.h"
#include "node/grpc/call.h"
#include "storage/format/record.h"

#define KURRENT_DELETED_DOCUMENT "{\"$tb\":9223372036854775807}"

struct kurrent_metadata_write;

enum kurrent_document_kind {
	KURRENT_DOCUMENT_GIVEN,   /* by a client */
	KURRENT_DOCUMENT_DELETES, /* of the call Delete */
};

struct kurrent_document {
	enum kurrent_document_kind kind;
	struct span stream; /* without "$$" */
	/* Revisions, or states of errors.h. */
	int64_t expected;           /* of the metadata stream */
	int64_t expected_of_stream; /* for KURRENT_DOCUMENT_DELETES */
	const uint8_t *id;          /* NULL: a new one */
	struct span json;
	int64_t deadline_ms; /* monotonic; 0 means the call's deadline */
};

/*
 * Stores a document, which is copied, and applies it. answered() receives {version, position} or an error, as from
 * `metadata_put`. Free the write in answered(), or when the call ends.
 */
struct kurrent_metadata_write *kurrent_metadata_write(struct grpc_call *call,
						      const struct kurrent_document *document,
						      grpc_answered *answered, void *arg);
void kurrent_metadata_free(struct kurrent_metadata_write *write); /* may be NULL */

/* Reads the last document of a stream. `consistency` may be NULL. */
void kurrent_metadata_read(struct grpc_call *call, struct span stream, const char *consistency,
			   grpc_answered *answered, void *arg);
/* Parses the response to that read. Returns false if it is an error or has no document. */
bool kurrent_metadata_parse(struct span answer, struct record *last);

/* Returns the revision at which a live stream was last recreated, or 0, from a result of `stream_info`. */
struct msgpack_object;
uint64_t kurrent_recreated_revision(const struct msgpack_object *info);
/* Returns whether a deleted stream of this version, with this last document, counts as an empty stream. */
bool kurrent_is_revived(uint64_t version, struct span json);

/* Adds the pair `expected_version` for a revision, or for one of the special values of errors.h. */
void kurrent_put_expected(struct buffer *params, int64_t expected);

#endif
