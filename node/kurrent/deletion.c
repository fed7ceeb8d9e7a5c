/* The calls Delete and Tombstone. */
#include "base/mp_tree.h"
#include "base/text.h"
#include "node/core/core.h"
#include "node/kurrent/calls.h"
#include "node/kurrent/errors.h"
#include "node/kurrent/metadata.h"

struct deletion {
	struct buffer stream;
	int64_t expected;
	struct kurrent_metadata_write *metadata;
};

/* Returns false if it has finished the call. */
static bool read_request(struct grpc_call *call, struct span bytes)
{
	struct deletion *deletion = grpc_state(call);
	kurrent_DeleteReq request;

	if (!GRPC_DECODE(call, kurrent_DeleteReq, bytes, &request))
		return false;
	const kurrent_WriteOptions *options = &request.options;
	const struct span stream = options->stream_identifier.stream_name;

	if (stream.size > 0 && stream.data[0] == '$') {
		kurrent_fail_access_denied(call, "streams whose names begin with '$' are reserved");
		return false;
	}
	const char *problem = text_stream_name_problem(stream);

	if (problem != NULL) {
		grpc_finish(call, GRPC_INVALID_ARGUMENT, "the stream name %s", problem);
		return false;
	}
	buffer_append_span(&deletion->stream, stream);
	if (!kurrent_expected_of(options, &deletion->expected)) {
		grpc_finish(call, GRPC_INVALID_ARGUMENT,
			    "the request must have exactly one expected revision or state");
		return false;
	}
	if (deletion->expected == INT64_MAX)
		deletion->expected--;
	return true;
}

static uint64_t position_of(struct span result)
{
	MP_UNPACK(map, result);
	uint64_t position = 0;

	(void)mp_u64(mp_get(map, "position"), &position);
	return position;
}

static void reply(struct grpc_call *call, uint64_t position)
{
	const kurrent_DeleteResp response = {
		.has_position = true,
		.position = {.commit_position = position, .prepare_position = position}};

	grpc_reply(call, kurrent_DeleteResp_fields, &response);
}

static void fail(struct grpc_call *call, struct span error)
{
	const struct deletion *deletion = grpc_state(call);
	const struct span stream = buffer_span(&deletion->stream);
	enum status_code code = kurrent_error_code(error, NULL);
	MP_UNPACK(map, error);
	const msgpack_object *violation = mp_at(mp_get(map, "violations"), 0);
	const msgpack_object *state = mp_get(violation, "state");
	int64_t version = 0;

	(void)mp_signed(mp_get(violation, "actual"), &version);
	if (code == STATUS_STREAM_TOMBSTONED || mp_equals(state, "tombstoned") ||
	    (mp_equals(state, "deleted") && deletion->expected == KURRENT_STREAM_EXISTS))
		kurrent_fail_stream_deleted(call, stream);
	else if (code == STATUS_WRONG_EXPECTED_VERSION || code == STATUS_STREAM_NOT_FOUND)
		kurrent_fail_wrong_version(call, stream, deletion->expected, version - 1);
	else
		kurrent_fail(call, error);
}

static void on_deleted(struct grpc_call *call, void *, bool failed, struct span answer)
{
	if (failed)
		fail(call, answer);
	else
		reply(call, position_of(answer));
}

static void on_end(struct grpc_call *call)
{
	struct deletion *deletion = grpc_state(call);

	buffer_close(&deletion->stream);
	kurrent_metadata_free(deletion->metadata);
}

/* ---- Delete ---- */

/* KurrentDB replaces the metadata of a deleted stream. A stream that has only metadata can be deleted too. */
static void on_delete(struct grpc_call *call, struct span bytes)
{
	struct deletion *deletion = grpc_state(call);

	if (!read_request(call, bytes))
		return;
	const struct kurrent_document document = {.kind = KURRENT_DOCUMENT_DELETES,
						  .stream = buffer_span(&deletion->stream),
						  .expected = KURRENT_ANY,
						  .expected_of_stream = deletion->expected,
						  .json = span_of_string(KURRENT_DELETED_DOCUMENT)};

	deletion->metadata = kurrent_metadata_write(call, &document, on_deleted, NULL);
}

const struct grpc_method kurrent_delete = {.path = KURRENT_STREAMS "Delete",
					   .state_bytes = sizeof(struct deletion),
					   .message = on_delete,
					   .end = on_end};

/* ---- Tombstone ---- */

static void tombstone(struct grpc_call *call);

/* If the stream got its first event meanwhile, a call that expects any revision tombstones it as usual. */
static void on_unwritten_tombstoned(struct grpc_call *call, void *arg, bool failed,
				    struct span answer)
{
	const struct deletion *deletion = grpc_state(call);

	if (failed && deletion->expected == KURRENT_ANY &&
	    kurrent_error_code(answer, NULL) == STATUS_WRONG_EXPECTED_VERSION)
		tombstone(call);
	else
		on_deleted(call, arg, failed, answer);
}

/* KurrentDB can tombstone a stream that never existed, which annal does only on request. */
static void on_tombstoned(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	const struct deletion *deletion = grpc_state(call);
	struct buffer params = {0};

	if (!failed || kurrent_error_code(answer, NULL) != STATUS_STREAM_NOT_FOUND) {
		on_deleted(call, arg, failed, answer);
		return;
	}
	mp_write_map(&params, 2);
	mp_put_str(&params, "stream", buffer_span(&deletion->stream));
	mp_put_bool(&params, "unwritten", true);
	grpc_invoke(call, "stream_tombstone", buffer_span(&params), on_unwritten_tombstoned, NULL);
	buffer_close(&params);
}

static void tombstone(struct grpc_call *call)
{
	const struct deletion *deletion = grpc_state(call);
	struct buffer params = {0};

	mp_write_map(&params, 2);
	mp_put_str(&params, "stream", buffer_span(&deletion->stream));
	kurrent_put_expected(&params, deletion->expected);
	grpc_invoke(call, "stream_tombstone", buffer_span(&params), on_tombstoned, NULL);
	buffer_close(&params);
}

/* annal accepts a second tombstone, but KurrentDB's clients expect an error. */
static void on_inspected(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	const struct deletion *deletion = grpc_state(call);
	MP_UNPACK(info, answer);

	(void)arg;
	if (!failed && mp_equals(mp_get(info, "state"), "tombstoned"))
		kurrent_fail_stream_deleted(call, buffer_span(&deletion->stream));
	else
		tombstone(call);
}

static void on_tombstone(struct grpc_call *call, struct span bytes)
{
	const struct deletion *deletion = grpc_state(call);
	struct buffer params = {0};

	if (!read_request(call, bytes))
		return;
	mp_write_map(&params, 2);
	mp_put_str(&params, "stream", buffer_span(&deletion->stream));
	mp_put_string(&params, "consistency", "linearizable");
	grpc_invoke(call, "stream_info", buffer_span(&params), on_inspected, NULL);
	buffer_close(&params);
}

const struct grpc_method kurrent_tombstone = {.path = KURRENT_STREAMS "Tombstone",
					      .state_bytes = sizeof(struct deletion),
					      .message = on_tombstone,
					      .end = on_end};
