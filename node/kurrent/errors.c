#include "node/kurrent/errors.h"

#include "base/mp_tree.h"
#include "node/core/core.h"
#include "node/net/error_answer.h"
#include <inttypes.h>
#include <stdio.h>

/* The arguments of "%.*s". */
#define TEXT(span) (int)(span).size, (span).size > 0 ? (const char *)(span).data : ""

bool kurrent_expected_of(const kurrent_WriteOptions *options, int64_t *expected)
{
	/* The .NET clients spell "no stream" as the largest revision. */
	if (options->has_no_stream || (options->has_revision && options->revision == UINT64_MAX))
		*expected = KURRENT_NO_STREAM;
	else if (options->has_revision)
		*expected = options->revision > INT64_MAX ? INT64_MAX : (int64_t)options->revision;
	else
		*expected = options->has_stream_exists ? KURRENT_STREAM_EXISTS : KURRENT_ANY;
	return options->has_revision + options->has_no_stream + options->has_any +
		       options->has_stream_exists ==
	       1;
}

static void set_exception(struct grpc_call *call, const char *name)
{
	grpc_trailer(call, "exception", span_of_string(name));
}

static void set_number(struct grpc_call *call, const char *name, int64_t number)
{
	char text[24];

	snprintf(text, sizeof text, "%" PRId64, number);
	grpc_trailer(call, name, span_of_string(text));
}

void kurrent_fail_access_denied(struct grpc_call *call, const char *reason)
{
	set_exception(call, "access-denied");
	grpc_finish(call, GRPC_PERMISSION_DENIED, "Access Denied: %s", reason);
}

void kurrent_fail_stream_deleted(struct grpc_call *call, struct span stream)
{
	set_exception(call, "stream-deleted");
	grpc_trailer(call, "stream-name", stream);
	grpc_finish(call, GRPC_FAILED_PRECONDITION, "Event stream '%.*s' is deleted.",
		    TEXT(stream));
}

void kurrent_fail_too_large(struct grpc_call *call, uint64_t limit)
{
	set_exception(call, "maximum-append-size-exceeded");
	set_number(call, "maximum-append-size", (int64_t)limit);
	grpc_finish(call, GRPC_INVALID_ARGUMENT, "Maximum Append Size of %" PRIu64 " Exceeded.",
		    limit);
}

void kurrent_fail_wrong_version(struct grpc_call *call, struct span stream, int64_t expected,
				int64_t actual)
{
	set_exception(call, "wrong-expected-version");
	grpc_trailer(call, "stream-name", stream);
	set_number(call, "expected-version", expected);
	set_number(call, "actual-version", actual);
	grpc_finish(call, GRPC_FAILED_PRECONDITION,
		    "Delete failed due to WrongExpectedVersion. Stream: %.*s, Expected version: "
		    "%" PRId64 ", Actual version: %" PRId64,
		    TEXT(stream), expected, actual);
}

void kurrent_fail_not_leader(struct grpc_call *call)
{
	const struct replica_status *status = node_replica_status(grpc_node(call));
	struct address leader;
	struct error error;

	if (status->role == REPLICA_LEADER ||
	    address_parse(status->leader_address, &leader, &error) != 0) {
		grpc_finish(call, GRPC_UNAVAILABLE, "the cluster has no leader right now; retry");
		return;
	}
	set_exception(call, "not-leader");
	grpc_trailer(call, "leader-endpoint-host", span_of_string(leader.host));
	set_number(call, "leader-endpoint-port", leader.port);
	grpc_finish(call, GRPC_NOT_FOUND, "Leader info available");
}

void kurrent_fail_group(struct grpc_call *call, enum kurrent_group_error error, struct span stream,
			struct span group, const char *reason)
{
	static const struct {
		enum grpc_status status;
		const char *exception, *before, *after;
	} errors[] = {
		[KURRENT_GROUP_MISSING] = {GRPC_NOT_FOUND, "persistent-subscription-does-not-exist",
					   "Subscription group", " does not exist."},
		[KURRENT_GROUP_EXISTS] = {GRPC_ALREADY_EXISTS, "persistent-subscription-exists",
					  "Subscription group", " exists."},
		[KURRENT_GROUP_FULL] = {GRPC_FAILED_PRECONDITION, "maximum-subscribers-reached",
					"Maximum subscriptions reached for subscription group",
					"."},
		[KURRENT_GROUP_DROPPED] = {GRPC_CANCELLED, "persistent-subscription-dropped",
					   "Subscription group", " was dropped."},
		[KURRENT_GROUP_FAILED] = {GRPC_INTERNAL, "persistent-subscription-failed",
					  "Subscription group", " failed: "},
	};

	if (error != KURRENT_GROUP_FAILED)
		reason = "";
	set_exception(call, errors[error].exception);
	grpc_trailer(call, "stream-name", stream);
	grpc_trailer(call, "group-name", group);
	if (error == KURRENT_GROUP_FAILED)
		grpc_trailer(call, "reason", span_of_string(reason));
	grpc_finish(call, errors[error].status, "%s %.*s on stream %.*s%s%s", errors[error].before,
		    TEXT(group), TEXT(stream), errors[error].after, reason);
}

enum status_code kurrent_error_code(struct span error, struct span *message)
{
	MP_UNPACK(map, error);

	if (message != NULL && !mp_bytes(mp_get(map, "message"), message))
		*message = span_of_string("");
	return error_answer_code(error);
}

enum grpc_status kurrent_status_of(enum status_code code)
{
	switch (code) {
	case STATUS_OK:
		return GRPC_OK;
	case STATUS_INVALID_ARGUMENT:
	case STATUS_TOO_LARGE:
		return GRPC_INVALID_ARGUMENT;
	case STATUS_UNKNOWN_METHOD:
		return GRPC_UNIMPLEMENTED;
	case STATUS_STREAM_NOT_FOUND:
	case STATUS_NOT_FOUND:
		return GRPC_NOT_FOUND;
	case STATUS_NOT_LEADER:
	case STATUS_NO_LEADER:
	case STATUS_NOT_READY:
	case STATUS_OVERLOADED:
	case STATUS_SHUTTING_DOWN:
		return GRPC_UNAVAILABLE;
	case STATUS_TIMEOUT:
		return GRPC_DEADLINE_EXCEEDED;
	case STATUS_UNAUTHENTICATED:
		return GRPC_UNAUTHENTICATED;
	case STATUS_ACCESS_DENIED:
		return GRPC_PERMISSION_DENIED;
	case STATUS_INTERNAL:
		return GRPC_INTERNAL;
	default:
		return GRPC_FAILED_PRECONDITION;
	}
}

void kurrent_fail(struct grpc_call *call, struct span error)
{
	MP_UNPACK(map, error);
	struct span message, stream = {0};
	enum status_code code = kurrent_error_code(error, &message);
	uint64_t limit = LIMIT_APPEND_BYTES;

	if (code == STATUS_STREAM_DELETED || code == STATUS_STREAM_TOMBSTONED) {
		(void)mp_bytes(mp_get(map, "stream"), &stream);
		kurrent_fail_stream_deleted(call, stream);
	} else if (code == STATUS_TOO_LARGE) {
		(void)mp_u64(mp_get(map, "limit"), &limit);
		kurrent_fail_too_large(call, limit);
	} else if (code == STATUS_NOT_LEADER) {
		kurrent_fail_not_leader(call);
	} else if (code == STATUS_ACCESS_DENIED) {
		set_exception(call, "access-denied");
		grpc_finish(call, GRPC_PERMISSION_DENIED, "Access Denied: %.*s", TEXT(message));
	} else if (error_answer_is_account_limit(error)) {
		grpc_finish(call, GRPC_RESOURCE_EXHAUSTED, "%.*s", TEXT(message));
	} else {
		grpc_finish(call, kurrent_status_of(code), "%.*s", TEXT(message));
	}
}
