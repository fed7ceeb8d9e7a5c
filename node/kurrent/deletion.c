/* The calls Delete and Tombstone. */
#include "base/format/feature_level.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "node/core/core.h"
#include "node/kurrent/calls.h"
#include "node/kurrent/errors.h"
#include "node/kurrent/metadata.h"

#define DELETED_DOCUMENT "{\"$tb\":9223372036854775807}"

struct deletion {
	struct buffer stream;
	int64_t expected;
	bool is_atomic;    /* the cluster has reached LEVEL_REVISED */
	uint64_t position; /* 0: the stream had no events to delete */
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
	deletion->is_atomic = store_level(grpc_node(call)->store) >= LEVEL_REVISED;
	return true;
}

static void end_stream(struct grpc_call *call, const char *method, int64_t expected,
		       grpc_answered *answered)
{
	const struct deletion *deletion = grpc_state(call);
	struct buffer params = {0};

	mp_write_map(&params, 2);
	mp_put_str(&params, "stream", buffer_span(&deletion->stream));
	kurrent_put_expected(&params, expected);
	grpc_invoke(call, method, buffer_span(&params), answered, NULL);
	buffer_close(&params);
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

static void on_end(struct grpc_call *call)
{
	struct deletion *deletion = grpc_state(call);

	buffer_close(&deletion->stream);
	kurrent_metadata_free(deletion->metadata);
}

/* ---- Delete ---- */

/*
 * Below LEVEL_REVISED the events are deleted first, and the call has then succeeded even if its document could not be stored. For
 * a user who may not read, the stream then keeps its metadata, and does not exist without events.
 */
static void on_document_stored(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	const struct deletion *deletion = grpc_state(call);

	(void)arg;
	if (deletion->position > 0)
		reply(call, deletion->position);
	else if (failed && !deletion->is_atomic &&
		 kurrent_error_code(answer, NULL) == STATUS_ACCESS_DENIED)
		kurrent_fail_wrong_version(call, buffer_span(&deletion->stream), deletion->expected,
					   -1);
	else if (failed)
		fail(call, answer);
	else
		reply(call, position_of(answer));
}

/* KurrentDB replaces the metadata of a deleted stream. A stream that has only metadata can be deleted too. */
static void on_deleted(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct deletion *deletion = grpc_state(call);
	const struct kurrent_document document = {.stream = buffer_span(&deletion->stream),
						  .expected = failed ? KURRENT_STREAM_EXISTS
								     : KURRENT_ANY,
						  .json = span_of_string(DELETED_DOCUMENT),
						  .kind = KURRENT_DOCUMENT_DELETED};

	(void)arg;
	if (failed && kurrent_error_code(answer, NULL) != STATUS_STREAM_NOT_FOUND) {
		fail(call, answer);
		return;
	}
	deletion->position = failed ? 0 : position_of(answer);
	deletion->metadata = kurrent_metadata_write(call, &document, on_document_stored, NULL);
}

static void on_delete(struct grpc_call *call, struct span bytes)
{
	struct deletion *deletion = grpc_state(call);

	if (!read_request(call, bytes))
		return;
	const struct kurrent_document document = {.kind = KURRENT_DOCUMENT_DELETES,
						  .stream = buffer_span(&deletion->stream),
						  .expected = KURRENT_ANY,
						  .expected_of_stream = deletion->expected,
						  .json = span_of_string(DELETED_DOCUMENT)};

	if (deletion->is_atomic)
		deletion->metadata =
			kurrent_metadata_write(call, &document, on_document_stored, NULL);
	else
		end_stream(call, "stream_delete", deletion->expected, on_deleted);
}

const struct grpc_method kurrent_delete = {.path = KURRENT_STREAMS "Delete",
					   .level = LEVEL_METADATA,
					   .state_bytes = sizeof(struct deletion),
					   .message = on_delete,
					   .end = on_end};

/* ---- Tombstone ---- */

static void on_tombstoned(struct grpc_call *call, void *arg, bool failed, struct span answer);

static void on_created(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	const struct deletion *deletion = grpc_state(call);
	bool is_any = deletion->expected == KURRENT_ANY;

	(void)arg;
	if (!failed && deletion->is_atomic)
		reply(call, position_of(answer));
	else if (!failed ||
		 (is_any && kurrent_error_code(answer, NULL) == STATUS_WRONG_EXPECTED_VERSION))
		end_stream(call, "stream_tombstone", is_any ? KURRENT_ANY : 0, on_tombstoned);
	else
		fail(call, answer);
}

/* A stream that never existed gets a placeholder event. Below LEVEL_REVISED that is a separate append. */
static void create_stream(struct grpc_call *call)
{
	const struct deletion *deletion = grpc_state(call);
	struct buffer params = {0};

	mp_write_map(&params, deletion->is_atomic ? 2 : 3);
	mp_put_str(&params, "stream", buffer_span(&deletion->stream));
	if (deletion->is_atomic) {
		mp_put_bool(&params, "unwritten", true);
		grpc_invoke(call, "stream_tombstone", buffer_span(&params), on_created, NULL);
		buffer_close(&params);
		return;
	}
	mp_put_u64(&params, "expected_version", 0);
	mp_put_array(&params, "events", 1);
	mp_write_map(&params, 2);
	mp_put_string(&params, "type", "$streamDeleted");
	mp_put_bin(&params, "data", span_of_string(""));
	grpc_invoke(call, "append", buffer_span(&params), on_created, NULL);
	buffer_close(&params);
}

static void on_tombstoned(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	(void)arg;
	if (!failed)
		reply(call, position_of(answer));
	else if (kurrent_error_code(answer, NULL) == STATUS_STREAM_NOT_FOUND)
		create_stream(call);
	else
		fail(call, answer);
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
		end_stream(call, "stream_tombstone", deletion->expected, on_tombstoned);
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
					      .level = LEVEL_LIFE,
					      .state_bytes = sizeof(struct deletion),
					      .message = on_tombstone,
					      .end = on_end};
