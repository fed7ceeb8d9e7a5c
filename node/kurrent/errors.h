/*
 * KurrentDB's errors. Clients recognize them by the status, by the trailer `exception` or by the text, so all three are fixed.
 * Each kurrent_fail function finishes the call.
 */
#ifndef NODE_KURRENT_ERRORS_H
#define NODE_KURRENT_ERRORS_H

#include "base/format/status_code.h"
#include "node/grpc/call.h"

#include <kurrent.pb.h>

/* Revisions with a special meaning, in trailers and in the v2 API. */
#define KURRENT_NO_STREAM     (-1)
#define KURRENT_ANY           (-2)
#define KURRENT_STREAM_EXISTS (-4)

#define KURRENT_NO_PROJECTIONS                                                                     \
	"annal runs no projections; the $ce-, $et- and $streams views are always available, and "  \
	"read models belong in a subscriber or a consumer group"

/* Finds the revision or state that a write expects. Returns false unless the options have exactly one. */
bool kurrent_expected_of(const kurrent_WriteOptions *options, int64_t *expected);

/* Returns the code of an error map that a method has returned, and its message if `message` is not NULL. */
enum status_code kurrent_error_code(struct span error, struct span *message);
enum grpc_status kurrent_status_of(enum status_code code);
/* Translates any error map that needs no special treatment. */
void kurrent_fail(struct grpc_call *call, struct span error);

void kurrent_fail_access_denied(struct grpc_call *call, const char *reason);
void kurrent_fail_stream_deleted(struct grpc_call *call, struct span stream);
void kurrent_fail_too_large(struct grpc_call *call, uint64_t limit);
/* For Delete and Tombstone. */
void kurrent_fail_wrong_version(struct grpc_call *call, struct span stream, int64_t expected,
				int64_t actual);
/* Redirects the client to the leader, or fails with UNAVAILABLE if no other node is known to lead. */
void kurrent_fail_not_leader(struct grpc_call *call);

enum kurrent_group_error {
	KURRENT_GROUP_MISSING,
	KURRENT_GROUP_EXISTS,
	KURRENT_GROUP_FULL,
	KURRENT_GROUP_DROPPED,
	KURRENT_GROUP_FAILED, /* the only one that has a reason */
};
void kurrent_fail_group(struct grpc_call *call, enum kurrent_group_error error, struct span stream,
			struct span group, const char *reason);

#endif
