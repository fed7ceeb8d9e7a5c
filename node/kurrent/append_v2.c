/*
 * The v2 calls AppendSession and AppendRecords, which write to several streams atomically. Their errors travel in the trailer
 * `grpc-status-details-bin`: an ErrorInfo, and then the specific detail, which must be last for the Node client.
 */
#include "node/kurrent/append.h"

#include "base/container_of.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "node/core/core.h"
#include "node/core/offload.h"
#include "node/kurrent/calls.h"
#include "node/kurrent/record_decoder.h"
#include "node/kurrent/source.h"
#include "node/net/error_answer.h"

#include <inttypes.h>
#include <stdio.h>

#define STREAMS_DETAIL(name) "kurrentdb.protocol.v2.streams.errors." name "ErrorDetails"
#define TEXT_BYTES           512u
/* Clients accept 8 KiB of trailers, and base64 adds a third. */
#define VIOLATIONS_BYTES (4 * KIB)

/* The records of one message, while another thread decodes them. Numeric properties are slow to convert. */
struct decoding {
	struct offload job;
	struct grpc_call *call;
	struct buffer encoded;
	struct record_decoder decoder;
};

struct transaction {
	struct kurrent_append append;
	struct append_stream *
		stream; /* of AppendSession's current message; otherwise each record names its own */
	struct decoding *decoding; /* or NULL */
	uint32_t inspected;        /* streams whose expected state has been looked at */
};

/* ---- errors ---- */

struct failure {
	enum grpc_status status;
	const char *reason, *text;
	const char *detail_type; /* NULL if there is no detail */
	const pb_msgdesc_t *fields;
	const void *detail;
};

static void add_detail(struct buffer *details, const char *type, const pb_msgdesc_t *fields,
		       const void *message)
{
	struct buffer url = {0}, value = {0};

	buffer_append_format(&url, "type.googleapis.com/%s", type);
	proto_encode(&value, fields, message);
	proto_list_add(details, kurrent_Any_fields,
		       &(kurrent_Any){.type_url = buffer_span(&url), .value = buffer_span(&value)});
	buffer_close(&url);
	buffer_close(&value);
}

static void put_details(struct grpc_call *call, struct failure failure)
{
	struct buffer details = {0}, status = {0};

	add_detail(&details, "google.rpc.ErrorInfo", kurrent_ErrorInfo_fields,
		   &(kurrent_ErrorInfo){.reason = span_of_string(failure.reason),
					.domain = span_of_string("streams")});
	if (failure.detail_type != NULL)
		add_detail(&details, failure.detail_type, failure.fields, failure.detail);
	proto_encode(&status, kurrent_Status_fields,
		     &(kurrent_Status){.code = (int32_t)failure.status,
				       .message = span_of_string(failure.text),
				       .details = proto_list_of(&details)});
	grpc_trailer(call, GRPC_DETAILS_TRAILER, buffer_span(&status));
	buffer_close(&details);
	buffer_close(&status);
}

static void fail(struct grpc_call *call, struct failure failure)
{
	put_details(call, failure);
	grpc_finish(call, failure.status, "%s", failure.text);
}

/*
 * .NET's client throws a NullReferenceException for an error without details. Python's ignores the status of an error that has
 * them, and would then neither reconnect nor report a timeout. So only a bad request has details for every client.
 */
static void add_details(struct grpc_call *call, enum grpc_status status, const char *text)
{
	if (status == GRPC_INVALID_ARGUMENT)
		put_details(call, (struct failure){
					  .status = status, .reason = "BAD_REQUEST", .text = text});
	else if (grpc_library_of(call) == GRPC_LIBRARY_DOTNET)
		put_details(call, (struct failure){.status = status,
						   .reason = "REQUEST_FAILED",
						   .text = text});
}

/* For the errors whose detail is a StreamState, or only its name. */
static void fail_stream(struct grpc_call *call, struct failure failure, kurrent_StreamState state)
{
	char name[TEXT_BYTES / 4], text[2 * TEXT_BYTES];

	text_copy_name(state.stream, name, sizeof name);
	(void)snprintf(text, sizeof text, "Stream '%s' %s", name, failure.text);
	failure.text = text;
	failure.fields = kurrent_StreamState_fields;
	failure.detail = &state;
	fail(call, failure);
}

static kurrent_StreamState state_of(const struct kurrent_append *append,
				    const struct append_stream *stream)
{
	return (kurrent_StreamState){.stream = append_name(append, stream),
				     .expected_state = stream->expected,
				     .actual_state = stream->state};
}

static void fail_conflict(struct grpc_call *call, const struct kurrent_append *append,
			  const struct append_stream *stream)
{
	kurrent_StreamState state = {.stream = append_name(append, stream)};
	struct failure failure = {.status = GRPC_FAILED_PRECONDITION};
	char text[TEXT_BYTES];

	if (stream->state == KURRENT_TOMBSTONED) {
		failure.reason = "STREAM_TOMBSTONED";
		failure.text = "has been tombstoned and cannot be written.";
		failure.detail_type = STREAMS_DETAIL("StreamTombstoned");
	} else if (stream->state == KURRENT_DELETED && stream->expected == KURRENT_STREAM_EXISTS) {
		failure.reason = "STREAM_DELETED";
		failure.text = "is deleted.";
		failure.detail_type = STREAMS_DETAIL("StreamDeleted");
	} else {
		state.expected_state = stream->expected;
		state.actual_state = (int64_t)stream->version - 1;
		(void)snprintf(text, sizeof text,
			       "has a revision conflict: expected %" PRId64 ", actual %" PRId64 ".",
			       state.expected_state, state.actual_state);
		failure.reason = "STREAM_REVISION_CONFLICT";
		failure.text = text;
		failure.detail_type = STREAMS_DETAIL("StreamRevisionConflict");
	}
	fail_stream(call, failure, state);
}

/* The checks are the first streams. A stream that is only written follows them, and is listed if it is tombstoned. */
static void fail_checks(struct grpc_call *call, const struct transaction *transaction)
{
	const struct append_stream *streams = append_streams(&transaction->append);
	struct buffer violations = {0};
	char text[TEXT_BYTES];
	uint32_t failed = 0, listed = 0;

	for (uint32_t i = 0; i < transaction->append.stream_count; i++) {
		failed += streams[i].is_violated;
		if (!streams[i].is_violated ||
		    violations.size + streams[i].name_size > VIOLATIONS_BYTES)
			continue;
		listed++;
		proto_list_add(
			&violations, kurrent_ConsistencyViolation_fields,
			&(kurrent_ConsistencyViolation){
				.check_index = (int32_t)i,
				.has_stream_state = true,
				.stream_state = state_of(&transaction->append, &streams[i])});
	}
	(void)snprintf(
		text, sizeof text,
		"Nothing was written. Failed consistency checks: %u; listed in the details: %u.",
		failed, listed);
	fail(call, (struct failure){GRPC_FAILED_PRECONDITION, "APPEND_CONSISTENCY_VIOLATION", text,
				    STREAMS_DETAIL("AppendConsistencyViolation"),
				    kurrent_ConsistencyViolations_fields,
				    &(kurrent_ConsistencyViolations){proto_list_of(&violations)}});
	buffer_close(&violations);
}

static int32_t int32_of(const msgpack_object *number)
{
	uint64_t value = 0;

	(void)mp_u64(number, &value);
	return value < INT32_MAX ? (int32_t)value : INT32_MAX;
}

static void fail_with_error(struct grpc_call *call, const struct kurrent_append *append)
{
	MP_UNPACK(error, buffer_span(&append->error));
	struct span message = {0};
	char text[TEXT_BYTES];

	(void)mp_bytes(mp_get(error, "message"), &message);
	text_copy_name(message, text, sizeof text);
	if (append->code == STATUS_TOO_LARGE) {
		fail(call, (struct failure){GRPC_ABORTED, "APPEND_TRANSACTION_SIZE_EXCEEDED", text,
					    STREAMS_DETAIL("AppendTransactionSizeExceeded"),
					    kurrent_TransactionSizeExceeded_fields,
					    &(kurrent_TransactionSizeExceeded){
						    .size = int32_of(mp_get(error, "size")),
						    .max_size = int32_of(mp_get(error, "limit"))}});
	} else if (append->code == STATUS_ACCESS_DENIED) {
		grpc_trailer(call, "exception", span_of_string("access-denied"));
		fail(call, (struct failure){GRPC_PERMISSION_DENIED, "ACCESS_DENIED", text,
					    "kurrent.rpc.AccessDeniedErrorDetails",
					    kurrent_AccessDeniedDetails_fields,
					    &(kurrent_AccessDeniedDetails){
						    .operation = span_of_string("append")}});
	} else {
		kurrent_fail(call, buffer_span(&append->error));
	}
}

static void fail_record_size(struct grpc_call *call, struct span stream, const uint8_t *id,
			     size_t size, uint64_t limit)
{
	char text[UUID_TEXT_BYTES];

	uuid_format(id, text);
	fail(call, (struct failure){GRPC_INVALID_ARGUMENT, "APPEND_RECORD_SIZE_EXCEEDED",
				    "A record's data and properties exceed the maximum event size.",
				    STREAMS_DETAIL("AppendRecordSizeExceeded"),
				    kurrent_RecordSizeExceeded_fields,
				    &(kurrent_RecordSizeExceeded){.stream = stream,
								  .record_id = span_of_string(text),
								  .size = (int32_t)size,
								  .max_size = (int32_t)limit}});
}

/* ---- outcomes ---- */

static void succeed(struct grpc_call *call, const struct transaction *transaction)
{
	const struct kurrent_append *append = &transaction->append;
	struct buffer revisions = {0};

	for (uint32_t i = 0; i < append->event_count; i++) {
		const struct append_event *event = &append_events(append)[i];
		const struct append_stream *stream = &append_streams(append)[event->stream];

		if (event->index == 0)
			proto_list_add(&revisions, kurrent_StreamRevision_fields,
				       &(kurrent_StreamRevision){
					       .stream = append_name(append, stream),
					       .revision = (int64_t)stream->version - 1});
	}
	grpc_reply(call, kurrent_AppendRecordsResp_fields,
		   &(kurrent_AppendRecordsResp){.revisions = proto_list_of(&revisions),
						.position = (int64_t)append->position});
	buffer_close(&revisions);
}

static void mark_tombstoned(struct kurrent_append *append)
{
	MP_UNPACK(error, buffer_span(&append->error));
	struct span name = {0};

	(void)mp_bytes(mp_get(error, "stream"), &name);
	struct append_stream *stream = append_find_stream(append, name);

	if (stream == NULL)
		return;
	stream->state = KURRENT_TOMBSTONED;
	stream->is_violated = true;
}

static void respond(struct grpc_call *call, struct kurrent_append *append)
{
	const struct transaction *transaction = grpc_state(call);
	const struct append_stream *streams = append_streams(append);
	uint32_t first = 0;

	if (append->code == STATUS_STREAM_TOMBSTONED)
		mark_tombstoned(append);
	while (first < append->stream_count && !streams[first].is_violated)
		first++;
	if (append->code == STATUS_OK)
		succeed(call, transaction);
	else if (first == append->stream_count || (append->code != STATUS_WRONG_EXPECTED_VERSION &&
						   append->code != STATUS_STREAM_TOMBSTONED))
		fail_with_error(call, append);
	else if (grpc_method_of(call) == &kurrent_append_records)
		fail_checks(call, transaction);
	else
		fail_conflict(call, append, &streams[first]);
}

/* ---- the expectations "deleted" and "tombstoned" ---- */

static void start(struct grpc_call *call);

/* The append itself then checks that the stream has not been written or undeleted since. */
static void on_inspected(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct transaction *transaction = grpc_state(call);
	struct append_stream *stream = arg;
	MP_UNPACK(info, answer);

	if (failed && error_answer_code(answer) != STATUS_STREAM_NOT_FOUND)
		append_fail_with(&transaction->append, answer);
	append_take_state(stream, info);
	stream->checked = stream->state == stream->expected ? KURRENT_NO_STREAM : APPEND_IMPOSSIBLE;
	start(call);
}

static void start(struct grpc_call *call)
{
	struct transaction *transaction = grpc_state(call);
	struct kurrent_append *append = &transaction->append;

	while (append->code == STATUS_OK && transaction->inspected < append->stream_count) {
		struct append_stream *stream = &append_streams(append)[transaction->inspected++];

		if (stream->expected == KURRENT_DELETED || stream->expected == KURRENT_TOMBSTONED) {
			append_inspect(call, append, append_name(append, stream), on_inspected,
				       stream);
			return;
		}
	}
	append_start(call, append, respond);
}

/* ---- requests ---- */

static struct append_stream *add_stream(struct kurrent_append *append, struct span name,
					int64_t expected)
{
	if (expected < KURRENT_TOMBSTONED ||
	    (expected < KURRENT_ANY && expected > KURRENT_STREAM_EXISTS))
		append_fail(append, STATUS_INVALID_ARGUMENT,
			    "%" PRId64 " is neither a revision nor a stream state", expected);
	return append_add_stream(append, name, expected);
}

static void add_record(struct grpc_call *call, struct append_stream *stream,
		       const struct decoded_record *decoded)
{
	const kurrent_AppendRecord *record = &decoded->fields;
	const char *problem = decoded->problem;
	struct kurrent_append *append = &((struct transaction *)grpc_state(call))->append;
	uint64_t limit = grpc_node(call)->settings.max_event;
	struct kurrent_event event = {.type = record->schema.name,
				      .data = record->data,
				      .metadata = buffer_span(&decoded->metadata),
				      .is_json = record->schema.format == KURRENT_FORMAT_JSON};

	if (record->record_id.data == NULL)
		uuid7_generate(event.id);
	else if (!kurrent_uuid_parse(record->record_id, event.id))
		problem = "has an ID that is not a UUID";
	if (problem != NULL)
		append_fail(append, STATUS_INVALID_ARGUMENT, "record %u %s", append->event_count,
			    problem);
	else if (event.data.size + event.metadata.size > limit)
		fail_record_size(call, append_name(append, stream), event.id,
				 event.data.size + event.metadata.size, limit);
	else
		append_add_event(append, stream, &event);
}

/* Adds the decoder's batch to the append. Returns whether to decode another. */
static bool add_batch(struct grpc_call *call, struct record_decoder *decoder)
{
	struct transaction *transaction = grpc_state(call);
	struct kurrent_append *append = &transaction->append;

	for (size_t i = 0; append->code == STATUS_OK && !grpc_is_finished(call); i++) {
		const struct decoded_record *record = record_decoder_at(decoder, i);
		struct append_stream *stream = transaction->stream;

		if (record == NULL)
			return decoder->remaining.bytes.size > 0;
		if (!record->is_protobuf) {
			append_fail(append, STATUS_INVALID_ARGUMENT,
				    "record %u is not a valid Protobuf message",
				    append->event_count);
			break;
		}
		if (stream == NULL)
			stream = append_find_stream(append, record->fields.stream);
		/* A view is rejected like any other reserved name. */
		if (stream == NULL || stream->query_size > 0)
			stream = append_add_stream(append, record->fields.stream, KURRENT_ANY);
		if (stream != NULL)
			add_record(call, stream, record);
	}
	return false;
}

static void end_message(struct grpc_call *call)
{
	struct transaction *transaction = grpc_state(call);

	if (transaction->append.code != STATUS_OK)
		respond(call, &transaction->append);
	grpc_set_kept(call, append_bytes(&transaction->append));
	if (grpc_method_of(call) == &kurrent_append_records && !grpc_is_finished(call))
		start(call);
}

static void decode_batch(struct offload *job)
{
	record_decoder_advance(&CONTAINER_OF(job, struct decoding, job)->decoder);
}

static void destroy_decoding(struct offload *job)
{
	struct decoding *decoding = CONTAINER_OF(job, struct decoding, job);

	record_decoder_close(&decoding->decoder);
	buffer_close(&decoding->encoded);
	memory_free(decoding);
}

static void on_batch_decoded(struct offload *job)
{
	struct decoding *decoding = CONTAINER_OF(job, struct decoding, job);
	struct grpc_call *call = decoding->call;
	struct transaction *transaction = grpc_state(call);

	if (add_batch(call, &decoding->decoder)) {
		record_decoder_close(&decoding->decoder);
		grpc_set_kept(call, append_bytes(&transaction->append) + decoding->encoded.size);
		offload_start(grpc_node(call), job);
		return;
	}
	transaction->decoding = NULL;
	offload_free(job);
	grpc_set_decoding(call, false);
	end_message(call);
}

static void start_decoding(struct grpc_call *call, struct proto_list records)
{
	struct transaction *transaction = grpc_state(call);
	struct decoding *decoding = memory_alloc(sizeof *decoding);

	*decoding = (struct decoding){
		.job = {.run = decode_batch, .done = on_batch_decoded, .destroy = destroy_decoding},
		.call = call,
		.decoder.remaining = records};
	buffer_append_span(&decoding->encoded, records.bytes);
	decoding->decoder.remaining.bytes = buffer_span(&decoding->encoded);
	transaction->decoding = decoding;
	grpc_set_decoding(call, true);
	grpc_set_kept(call, append_bytes(&transaction->append) + decoding->encoded.size);
	offload_start(grpc_node(call), &decoding->job);
}

/* Calls end_message now or later. The call receives no other message until then. */
static void add_records(struct grpc_call *call, struct proto_list records)
{
	struct transaction *transaction = grpc_state(call);
	struct record_decoder decoder = {.remaining = records};

	if (records.count == 0)
		append_fail(&transaction->append, STATUS_INVALID_ARGUMENT,
			    "a request must have at least one record");
	if (transaction->append.code == STATUS_OK && !grpc_may_decode(call, records.bytes.size)) {
		start_decoding(call, records);
		return;
	}
	while (add_batch(call, &decoder))
		record_decoder_advance(&decoder);
	record_decoder_close(&decoder);
	end_message(call);
}

static void on_session_message(struct grpc_call *call, struct span bytes)
{
	struct transaction *transaction = grpc_state(call);
	kurrent_AppendSessionReq request;

	if (!GRPC_DECODE(call, kurrent_AppendSessionReq, bytes, &request))
		return;
	if (append_find_stream(&transaction->append, request.stream) != NULL) {
		fail_stream(call,
			    (struct failure){
				    .status = GRPC_ABORTED,
				    .reason = "STREAM_ALREADY_IN_APPEND_SESSION",
				    .text = "is already part of this append session.",
				    .detail_type = STREAMS_DETAIL("StreamAlreadyInAppendSession")},
			    (kurrent_StreamState){.stream = request.stream});
		return;
	}
	transaction->stream =
		add_stream(&transaction->append, request.stream,
			   request.has_expected_revision ? request.expected_revision : KURRENT_ANY);
	add_records(call, request.records);
}

static void on_session_input_ended(struct grpc_call *call)
{
	const struct transaction *transaction = grpc_state(call);

	if (transaction->append.stream_count == 0)
		fail(call, (struct failure){.status = GRPC_FAILED_PRECONDITION,
					    .reason = "APPEND_SESSION_NO_REQUESTS",
					    .text = "The append session has no requests."});
	else
		start(call);
}

static void on_records_message(struct grpc_call *call, struct span bytes)
{
	struct transaction *transaction = grpc_state(call);
	struct kurrent_append *append = &transaction->append;
	kurrent_AppendRecordsReq request;
	kurrent_ConsistencyCheck check;

	if (!GRPC_DECODE(call, kurrent_AppendRecordsReq, bytes, &request))
		return;
	while (append->code == STATUS_OK && proto_next(&request.checks, &bytes)) {
		if (!GRPC_DECODE(call, kurrent_ConsistencyCheck, bytes, &check))
			return;
		if (append_find_stream(append, check.stream_state.stream) != NULL)
			append_fail(append, STATUS_INVALID_ARGUMENT,
				    "check %u names the same stream as an earlier check",
				    append->stream_count);
		if (span_begins_with(check.stream_state.stream,
				     span_of_string(KURRENT_QUERY_PREFIX)))
			append_add_view(call, append, check.stream_state.stream,
					check.stream_state.expected_state);
		else
			(void)add_stream(append, check.stream_state.stream,
					 check.stream_state.expected_state);
	}
	add_records(call, request.records);
}

static void on_end(struct grpc_call *call)
{
	struct transaction *transaction = grpc_state(call);

	if (transaction->decoding != NULL)
		offload_free(&transaction->decoding->job);
	append_close(&transaction->append);
}

const struct grpc_method kurrent_append_session = {.path = KURRENT_STREAMS_V2 "AppendSession",
						   .flags = GRPC_CLIENT_STREAM |
							    GRPC_STATUS_AFTER_INPUT,
						   .state_bytes = sizeof(struct transaction),
						   .message = on_session_message,
						   .input_ended = on_session_input_ended,
						   .end = on_end,
						   .add_details = add_details};

const struct grpc_method kurrent_append_records = {.path = KURRENT_STREAMS_V2 "AppendRecords",
						   .state_bytes = sizeof(struct transaction),
						   .message = on_records_message,
						   .end = on_end,
						   .add_details = add_details};
