/* metadata_put: stores a stream's metadata document in the system stream `$$NAME`, atomically with its retention policy. */
#include "base/assert.h"
#include "base/format/feature_level.h"
#include "node/request/methods.h"
#include "node/write/append.h"
#include "node/write/append_answer.h"
#include "node/write/append_decode.h"
#include "node/write/pending_write.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"

struct metadata_arguments {
	struct span stream, data;
	uint8_t id[UUID_BYTES];
	struct expectation expectation;
	bool sets_retention;
	struct retention retention;
};

static bool get_data(struct request *request, struct span *data)
{
	return !arguments_given(&request->arguments, "data") ||
	       request_arg_check(request, "data",
				 arguments_find_bytes(&request->arguments, "data", data) &&
						 data->size <= LIMIT_STREAM_METADATA_BYTES
					 ? NULL
					 : "must be at most 65536 bytes");
}

static bool get_arguments(struct request *request, struct metadata_arguments *arguments)
{
	struct retention *retention = &arguments->retention;
	struct span expected = {0};

	(void)arguments_find(&request->arguments, "expected_version", &expected);
	arguments->sets_retention = arguments_given(&request->arguments, "max_age_s") ||
				    arguments_given(&request->arguments, "max_count");
	return request_arg_writable_stream(request, &arguments->stream) &&
	       get_data(request, &arguments->data) && request_arg_id(request, arguments->id) &&
	       request_arg_check(request, "expected_version",
				 append_read_expected(expected, &arguments->expectation)
					 ? NULL
					 : APPEND_EXPECTED_WORDS) &&
	       request_arg_u64(request, "max_age_s", 0, LIMIT_RETENTION_AGE_S,
			       &retention->max_age_s) &&
	       request_arg_u64(request, "max_count", 0, LIMIT_FIRST_VERSION, &retention->max_count);
}

static bool make_item(struct pending_write *write)
{
	struct metadata_arguments arguments = {0};
	struct buffer name = {0}, policy_text = {0};
	struct record_fields policy;
	uint8_t policy_id[UUID_BYTES];

	if (!get_arguments(write->request, &arguments))
		return false;
	system_stream_name(SYSTEM_METADATA_PREFIX, arguments.stream, &name);
	const struct record_fields document = {.id = arguments.id,
					       .stream = buffer_span(&name),
					       .type = span_of_string("$metadata"),
					       .data = arguments.data};

	/* The policy's ID is derived from the document's, so that a retry is a duplicate. */
	memcpy(policy_id, arguments.id, UUID_BYTES);
	policy_id[UUID_BYTES - 2] ^= 0xa5;
	retention_fields(RETENTION_STREAM, arguments.stream, &arguments.retention, policy_id,
			 &policy_text, &policy);
	arguments.expectation.stream = document.stream;
	arguments.expectation.written = true;
	size_t offset = command_item_begin(&write->item);

	command_item_add_expectation(&write->item, &arguments.expectation);
	if (arguments.sets_retention)
		command_item_add_expectation(&write->item,
					     &(struct expectation){.written = true,
								   .stream = policy.stream,
								   .index = 1});
	append_add_record(write->request->node, &write->item, &document);
	if (arguments.sets_retention)
		command_item_add_record(&write->item, &policy);
	command_item_end(&write->item, offset);
	buffer_close(&name);
	buffer_close(&policy_text);
	return true;
}

static void decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct pending_write *write = (struct pending_write *)proposal;

	write->code = outcome->code;
	if (outcome->code != STATUS_OK) {
		append_answer_error(&write->answer, outcome, 0);
		return;
	}
	ASSERT(outcome->stream_count >= 1);
	mp_write_map(&write->answer, 4);
	mp_put_u64(&write->answer, "version", outcome->streams[0].version);
	mp_put_u64(&write->answer, "position", outcome->first_position);
	mp_put_i64(&write->answer, "created", outcome->created);
	mp_put_bool(&write->answer, "duplicate", outcome->duplicate);
}

void method_metadata_put(struct request *request)
{
	static const struct write_kind kind = {
		.level = LEVEL_METADATA, .make = make_item, .decided = decided};

	write_route(request, &kind);
}
