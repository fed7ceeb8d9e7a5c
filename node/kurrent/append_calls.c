/* Streams.Append, which is one append, and Streams.BatchAppend, which carries any number of them. */
#include "node/kurrent/append.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/list.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/core/core.h"
#include "node/kurrent/calls.h"

#define DETAIL_URL(name) "type.googleapis.com/event_store.client." name

#define INCOMPLETE_MAX 256u /* appends of one BatchAppend that still wait for their last request */
/* A BatchAppend reads no more requests while this many appends, or bytes of them, are in flight. */
#define IN_FLIGHT_MAX   1024u
#define IN_FLIGHT_BYTES (4 * MIB)

/* ---- requests ---- */

static void take_options(struct kurrent_append *append, const kurrent_WriteOptions *options)
{
	int64_t expected;

	if (append->stream_count > 0)
		append_fail(append, STATUS_INVALID_ARGUMENT, "the append has options twice");
	if (!kurrent_expected_of(options, &expected))
		append_fail(append, STATUS_INVALID_ARGUMENT,
			    "the append must have exactly one expected revision or state");
	(void)append_add_stream(append, options->stream_identifier.stream_name, expected);
}

static void take_event(struct grpc_call *call, struct kurrent_append *append,
		       const kurrent_ProposedMessage *message)
{
	struct kurrent_event event = {.data = message->data, .metadata = message->custom_metadata};
	struct proto_list pairs = message->metadata;
	struct span bytes;
	kurrent_Pair pair;

	while (append->code == STATUS_OK && proto_next(&pairs, &bytes)) {
		if (!grpc_try_decode(call, bytes, kurrent_Pair_fields, &pair, sizeof pair))
			append_fail(append, STATUS_INVALID_ARGUMENT, "an event is malformed");
		else if (span_equal_string(pair.key, "type"))
			event.type = pair.value;
		else if (span_equal_string(pair.key, "content-type"))
			event.is_json = span_equal_string(pair.value, "application/json");
	}
	if (append->stream_count == 0)
		append_fail(append, STATUS_INVALID_ARGUMENT,
			    "the append's options must precede its events");
	if (!kurrent_uuid_read(&message->id, event.id))
		append_fail(append, STATUS_INVALID_ARGUMENT, "the ID of event %u is not a UUID",
			    append->event_count);
	append_add_event(append, append_streams(append), &event);
}

/* ---- outcomes ---- */

static bool is_stream_deleted(const struct kurrent_append *append)
{
	const struct append_stream *stream = append_streams(append);

	if (append->code != STATUS_WRONG_EXPECTED_VERSION)
		return append->code == STATUS_STREAM_TOMBSTONED;
	return stream->state == KURRENT_TOMBSTONED ||
	       (stream->state == KURRENT_DELETED && stream->expected == KURRENT_STREAM_EXISTS);
}

static void put_empty(struct buffer *into, uint32_t number)
{
	proto_put_bytes(into, number, span_of(NULL, 0));
}

static void put_success(struct buffer *into, uint32_t number, const struct kurrent_append *append)
{
	uint64_t version = append_streams(append)->version;
	size_t success = proto_begin(into, number);

	if (version > 0)
		proto_put_varint(into, kurrent_AppendSuccess_current_revision_tag, version - 1);
	else
		put_empty(into, kurrent_AppendSuccess_no_stream_tag);
	if (append->position > 0) {
		size_t position = proto_begin(into, kurrent_AppendSuccess_position_tag);

		proto_put_varint(into, kurrent_Position_commit_position_tag, append->position);
		proto_put_varint(into, kurrent_Position_prepare_position_tag, append->position);
		proto_end(into, position);
	} else {
		put_empty(into, kurrent_AppendSuccess_no_position_tag);
	}
	proto_end(into, success);
}

/* ---- Append ---- */

static void reply_conflict(struct grpc_call *call, const struct append_stream *stream)
{
	kurrent_AppendResp response = {.has_wrong_expected_version = true};
	kurrent_AppendConflict *conflict = &response.wrong_expected_version;

	conflict->has_current_revision = conflict->has_current_revision_20_6_0 =
		stream->version > 0;
	conflict->current_revision = conflict->current_revision_20_6_0 = stream->version - 1;
	conflict->has_current_no_stream = conflict->has_no_stream_20_6_0 = stream->version == 0;
	conflict->has_expected_revision = stream->expected >= 0;
	conflict->has_expected_revision_20_6_0 = stream->expected >= KURRENT_NO_STREAM;
	conflict->expected_revision = conflict->expected_revision_20_6_0 =
		(uint64_t)stream->expected;
	conflict->has_expected_any = conflict->has_any_20_6_0 = stream->expected == KURRENT_ANY;
	conflict->has_expected_stream_exists = conflict->has_stream_exists_20_6_0 =
		stream->expected == KURRENT_STREAM_EXISTS;
	conflict->has_expected_no_stream = stream->expected == KURRENT_NO_STREAM;
	grpc_reply(call, kurrent_AppendResp_fields, &response);
}

static void reply(struct grpc_call *call, struct kurrent_append *append)
{
	if (append->code == STATUS_OK) {
		put_success(grpc_send_begin(call), kurrent_AppendResp_success_tag, append);
		grpc_send_end(call);
		grpc_finish_ok(call);
	} else if (is_stream_deleted(append)) {
		kurrent_fail_stream_deleted(call, append_name(append, append_streams(append)));
	} else if (append->code == STATUS_WRONG_EXPECTED_VERSION) {
		reply_conflict(call, append_streams(append));
	} else {
		kurrent_fail(call, buffer_span(&append->error));
	}
}

static void on_append_message(struct grpc_call *call, struct span bytes)
{
	struct kurrent_append *append = grpc_state(call);
	kurrent_AppendReq request;

	if (!GRPC_DECODE(call, kurrent_AppendReq, bytes, &request))
		return;
	if (request.has_options)
		take_options(append, &request.options);
	if (request.has_proposed_message || !request.has_options)
		take_event(call, append, &request.proposed_message);
	if (append->code != STATUS_OK)
		reply(call, append);
	grpc_set_kept(call, append_bytes(append));
}

static void on_append_input_ended(struct grpc_call *call)
{
	append_start(call, grpc_state(call), reply);
}

static void on_append_end(struct grpc_call *call)
{
	append_close(grpc_state(call));
}

const struct grpc_method kurrent_append = {.path = KURRENT_STREAMS "Append",
					   .flags = GRPC_CLIENT_STREAM | GRPC_STATUS_AFTER_INPUT,
					   .state_bytes = sizeof(struct kurrent_append),
					   .message = on_append_message,
					   .input_ended = on_append_input_ended,
					   .end = on_append_end};

/* ---- BatchAppend ---- */

struct batch_item {
	struct kurrent_append append;
	uint8_t correlation[UUID_BYTES];
	bool correlation_is_string;
	struct buffer rejected_name; /* the response needs a name even if it is not accepted */
	size_t counted_bytes;
	LIST_ENTRY(batch_item) entry;
};

struct batch {
	LIST_HEAD(, batch_item) incomplete, started;
	uint32_t incomplete_count, started_count;
	size_t kept_bytes, started_bytes;
	bool input_ended;
};

static struct span name_of(const struct batch_item *item)
{
	if (item->append.stream_count == 0)
		return buffer_span(&item->rejected_name);
	return append_name(&item->append, append_streams(&item->append));
}

static void free_item(struct batch_item *item)
{
	LIST_REMOVE(item, entry);
	append_close(&item->append);
	buffer_close(&item->rejected_name);
	memory_free(item);
}

static void put_stream(struct buffer *into, uint32_t number, struct span name)
{
	size_t stream = proto_begin(into, number);

	proto_put_bytes(into, kurrent_StreamIdentifier_stream_name_tag, name);
	proto_end(into, stream);
}

static void put_conflict(struct buffer *into, const struct append_stream *stream)
{
	const kurrent_WrongExpectedVersion conflict = {
		.has_current_stream_revision = stream->version > 0,
		.current_stream_revision = stream->version - 1,
		.has_current_no_stream = stream->version == 0,
		.has_expected_stream_position = stream->expected >= 0,
		.expected_stream_position = (uint64_t)stream->expected,
		.has_expected_any = stream->expected == KURRENT_ANY,
		.has_expected_stream_exists = stream->expected == KURRENT_STREAM_EXISTS,
		.has_expected_no_stream = stream->expected == KURRENT_NO_STREAM};

	proto_encode(into, kurrent_WrongExpectedVersion_fields, &conflict);
}

/* Fills the status and the value of its detail. Returns the detail's URL, or NULL if the error ends the whole call. */
static const char *describe_error(const struct grpc_call *call, const struct batch_item *item,
				  kurrent_Status *status, struct buffer *detail)
{
	const struct kurrent_append *append = &item->append;
	MP_UNPACK(error, buffer_span(&append->error));
	enum status_code code = append->code;
	uint64_t limit = LIMIT_APPEND_BYTES;

	status->code = (int32_t)kurrent_status_of(append->code);
	(void)mp_bytes(mp_get(error, "message"), &status->message);
	if (is_stream_deleted(append)) {
		status->code = GRPC_NOT_FOUND;
		status->message = span_of_string("the stream is deleted");
		put_stream(detail, kurrent_AboutStream_stream_identifier_tag, name_of(item));
		return DETAIL_URL("StreamDeleted");
	}
	/* The Node.js client drops the message of AccessDenied, and no grant would help here. */
	if (append->names_reserved_stream && grpc_library_of(call) == GRPC_LIBRARY_NODE)
		code = STATUS_INVALID_ARGUMENT;
	switch (code) {
	case STATUS_WRONG_EXPECTED_VERSION:
		status->code = GRPC_ALREADY_EXISTS;
		status->message = span_of_string("WrongExpectedVersion");
		put_conflict(detail, append_streams(append));
		return DETAIL_URL("WrongExpectedVersion");
	case STATUS_ACCESS_DENIED:
		return DETAIL_URL("AccessDenied");
	case STATUS_TIMEOUT:
		return DETAIL_URL("Timeout");
	case STATUS_TOO_LARGE:
		(void)mp_u64(mp_get(error, "limit"), &limit);
		proto_put_varint(detail, kurrent_MaximumAppendSizeExceeded_max_append_size_tag,
				 limit);
		return DETAIL_URL("MaximumAppendSizeExceeded");
	case STATUS_INVALID_ARGUMENT:
		proto_put_bytes(detail, kurrent_BadRequest_message_tag, status->message);
		return DETAIL_URL("BadRequest");
	default:
		return NULL;
	}
}

static void put_expected(struct buffer *into, int64_t expected)
{
	if (expected >= 0)
		proto_put_varint(into, kurrent_BatchAppendResp_stream_position_tag,
				 (uint64_t)expected);
	else
		put_empty(into,
			  expected == KURRENT_NO_STREAM ? kurrent_BatchAppendResp_no_stream_tag
			  : expected == KURRENT_ANY ? kurrent_BatchAppendResp_any_tag
						    : kurrent_BatchAppendResp_stream_exists_tag);
}

static void put_error(struct buffer *into, const kurrent_Status *status, const char *url,
		      struct span detail)
{
	size_t error = proto_begin(into, kurrent_BatchAppendResp_error_tag);

	proto_encode(into, kurrent_Status_fields, status);
	size_t any = proto_begin(into, kurrent_Status_details_tag);

	proto_put_bytes(into, kurrent_Any_type_url_tag, span_of_string(url));
	proto_put_bytes(into, kurrent_Any_value_tag, detail);
	proto_end(into, any);
	proto_end(into, error);
}

static void respond(struct grpc_call *call, const struct batch_item *item)
{
	const struct kurrent_append *append = &item->append;
	kurrent_Status status = {0};
	struct buffer detail = {0};
	const char *url =
		append->code != STATUS_OK ? describe_error(call, item, &status, &detail) : NULL;

	if (append->code != STATUS_OK && url == NULL) {
		kurrent_fail(call, buffer_span(&append->error));
		return;
	}
	struct buffer *out = grpc_send_begin(call);

	kurrent_put_uuid(out, kurrent_BatchAppendResp_correlation_id_tag, item->correlation,
			 item->correlation_is_string);
	if (url != NULL)
		put_error(out, &status, url, buffer_span(&detail));
	else
		put_success(out, kurrent_BatchAppendResp_success_tag, append);
	put_stream(out, kurrent_BatchAppendResp_stream_identifier_tag, name_of(item));
	put_expected(out,
		     append->stream_count > 0 ? append_streams(append)->expected : KURRENT_ANY);
	grpc_send_end(call);
	buffer_close(&detail);
}

/* Reads more requests only while few appends are in flight and the client reads the responses. */
static void regulate(struct grpc_call *call)
{
	const struct batch *batch = grpc_state(call);
	bool is_congested = grpc_is_congested(call);

	grpc_set_kept(call, batch->kept_bytes);
	grpc_pause(call, is_congested || batch->started_count >= IN_FLIGHT_MAX ||
				 batch->started_bytes >= IN_FLIGHT_BYTES);
	if (is_congested)
		grpc_when_drained(call, regulate);
	if (!batch->input_ended || batch->started_count > 0)
		return;
	if (batch->incomplete_count > 0)
		grpc_finish(call, GRPC_INVALID_ARGUMENT,
			    "the call ended before an append's final request; that append was not "
			    "written");
	else
		grpc_finish_ok(call);
}

static void on_item_finished(struct grpc_call *call, struct kurrent_append *append)
{
	struct batch_item *item = CONTAINER_OF(append, struct batch_item, append);
	struct batch *batch = grpc_state(call);

	respond(call, item);
	batch->started_count--;
	batch->started_bytes -= item->counted_bytes;
	batch->kept_bytes -= item->counted_bytes;
	free_item(item);
	regulate(call);
}

static int64_t clamp(int64_t value, int64_t least, int64_t most)
{
	return value < least ? least : value > most ? most : value;
}

static void take_deadline(const struct node *node, struct kurrent_append *append,
			  const kurrent_WriteOptions *options)
{
	const kurrent_Time *time = options->has_deadline_duration ? &options->deadline_duration
								  : &options->deadline_time;
	int64_t left_ms = clamp(time->seconds, -1, INT64_MAX / 2000) * 1000 + time->nanos / 1000000;

	if (!options->has_deadline_duration && !options->has_deadline_time)
		return;
	if (!options->has_deadline_duration)
		left_ms -= cluster_clock_ns(&node->clock) / 1000000;
	if (left_ms <= 0)
		append_fail(
			append, STATUS_TIMEOUT,
			"the append's deadline had passed when it arrived; nothing was written");
	append->deadline_ms =
		clock_monotonic_ms() + clamp(left_ms, 1, (int64_t)LIMIT_TIMEOUT_MS_MAX);
}

/* Returns the incomplete append that the request continues, or a new one. Returns NULL after finishing the call. */
static struct batch_item *item_of(struct grpc_call *call, const kurrent_BatchAppendReq *request)
{
	struct batch *batch = grpc_state(call);
	struct span name = request->options.stream_identifier.stream_name;
	uint8_t correlation[UUID_BYTES];
	struct batch_item *item;

	if (!kurrent_uuid_read(&request->correlation_id, correlation)) {
		grpc_finish(call, GRPC_INVALID_ARGUMENT, "the correlation ID is not a UUID");
		return NULL;
	}
	LIST_FOREACH (item, &batch->incomplete, entry)
		if (memcmp(item->correlation, correlation, UUID_BYTES) == 0)
			return item;
	if (batch->incomplete_count >= INCOMPLETE_MAX) {
		grpc_finish(call, GRPC_RESOURCE_EXHAUSTED,
			    "more than %u appends wait for their final request", INCOMPLETE_MAX);
		return NULL;
	}
	item = memory_zeroed(1, sizeof *item);
	memcpy(item->correlation, correlation, UUID_BYTES);
	item->correlation_is_string = !request->correlation_id.has_structured;
	LIST_INSERT_HEAD(&batch->incomplete, item, entry);
	batch->incomplete_count++;
	take_options(&item->append, &request->options);
	take_deadline(grpc_node(call), &item->append, &request->options);
	if (item->append.stream_count == 0 && name.size <= 4 * (size_t)LIMIT_STREAM_NAME_BYTES)
		buffer_append_span(&item->rejected_name, name);
	return item;
}

static void on_batch_message(struct grpc_call *call, struct span bytes)
{
	struct batch *batch = grpc_state(call);
	kurrent_BatchAppendReq request;
	kurrent_ProposedMessage message;

	if (!GRPC_DECODE(call, kurrent_BatchAppendReq, bytes, &request))
		return;
	struct batch_item *item = item_of(call, &request);

	if (item == NULL)
		return;
	while (item->append.code == STATUS_OK && proto_next(&request.proposed_messages, &bytes)) {
		if (!GRPC_DECODE(call, kurrent_ProposedMessage, bytes, &message))
			return;
		take_event(call, &item->append, &message);
	}
	batch->kept_bytes += append_bytes(&item->append) - item->counted_bytes;
	item->counted_bytes = append_bytes(&item->append);
	if (request.is_final) {
		LIST_REMOVE(item, entry);
		LIST_INSERT_HEAD(&batch->started, item, entry);
		batch->incomplete_count--;
		batch->started_count++;
		batch->started_bytes += item->counted_bytes;
		append_start(call, &item->append, on_item_finished);
	}
	regulate(call);
}

static void on_batch_input_ended(struct grpc_call *call)
{
	struct batch *batch = grpc_state(call);

	batch->input_ended = true;
	regulate(call);
}

static void on_batch_end(struct grpc_call *call)
{
	struct batch *batch = grpc_state(call);

	while (!LIST_EMPTY(&batch->incomplete))
		free_item(LIST_FIRST(&batch->incomplete));
	while (!LIST_EMPTY(&batch->started))
		free_item(LIST_FIRST(&batch->started));
}

const struct grpc_method kurrent_batch_append = {.path = KURRENT_STREAMS "BatchAppend",
						 .features = "deadline_duration",
						 .flags = GRPC_CLIENT_STREAM,
						 .state_bytes = sizeof(struct batch),
						 .message = on_batch_message,
						 .input_ended = on_batch_input_ended,
						 .end = on_batch_end};
