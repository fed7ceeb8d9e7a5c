/*
 * metadata_put: stores a stream's metadata document in the system stream `$$NAME`, atomically with its retention policy
 * and a truncation or deletion.
 */
#include "base/assert.h"
#include "node/lifecycle/stream_lifecycle.h"
#include "node/request/methods.h"
#include "node/write/append.h"
#include "node/write/append_decode.h"
#include "node/write/write_line.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"

#define NS_PER_S UINT64_C(1000000000)

struct metadata_arguments {
	struct span stream, data;
	uint8_t id[UUID_BYTES];
	struct expectation expectation, of_policy, of_stream;
	bool sets_retention;
	struct retention retention;
	uint64_t truncate_before;
	bool deletes;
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

static bool get_expected(struct request *request, const char *name, struct expectation *expectation)
{
	struct span raw = {0};

	(void)arguments_find(&request->arguments, name, &raw);
	return request_arg_check(request, name,
				 append_read_expected(raw, expectation) ? NULL
									: APPEND_EXPECTED_WORDS);
}

static bool get_arguments(struct request *request, struct metadata_arguments *arguments)
{
	struct retention *retention = &arguments->retention;

	arguments->sets_retention = arguments_given(&request->arguments, "max_age_s") ||
				    arguments_given(&request->arguments, "max_count");
	if (arguments_given(&request->arguments, "if_revision"))
		arguments->of_policy.kind = EXPECTATION_VERSION;
	return request_arg_writable_stream(request, &arguments->stream) &&
	       get_data(request, &arguments->data) && request_arg_id(request, arguments->id) &&
	       get_expected(request, "expected_version", &arguments->expectation) &&
	       get_expected(request, "expected_stream_version", &arguments->of_stream) &&
	       request_arg_u64(request, "if_revision", 0, UINT64_MAX,
			       &arguments->of_policy.version) &&
	       request_arg_u64(request, "max_age_s", 0, LIMIT_RETENTION_AGE_S,
			       &retention->max_age_s) &&
	       request_arg_u64(request, "max_count", 0, LIMIT_FIRST_VERSION,
			       &retention->max_count) &&
	       request_arg_u64(request, "truncate_before", 1, UINT64_MAX,
			       &arguments->truncate_before) &&
	       request_arg_bool(request, "delete", &arguments->deletes) &&
	       request_arg_check(request, "delete",
				 arguments->deletes && arguments->truncate_before > 0
					 ? "cannot be combined with truncate_before"
					 : NULL);
}

/* The IDs of the other records are derived from the document's, so that a retry is a duplicate. */
static void derive_id(const uint8_t document[UUID_BYTES], uint8_t mask, uint8_t id[UUID_BYTES])
{
	memcpy(id, document, UUID_BYTES);
	id[UUID_BYTES - 2] ^= mask;
}

static void add_life(struct pending_write *write, const struct metadata_arguments *arguments)
{
	uint64_t undelete_ns = write->request->node->settings.undelete_seconds * NS_PER_S;
	uint8_t id[UUID_BYTES];

	derive_id(arguments->id, METADATA_LIFE_MASK, id);
	command_item_add_life(
		&write->item,
		&(struct life_section){.action = arguments->deletes ? LIFE_DELETE : LIFE_TRUNCATE,
				       .number = arguments->deletes ? undelete_ns
								    : arguments->truncate_before,
				       .id = id,
				       .stream = arguments->stream});
}

static void note_deletion(struct pending_write *write, const struct metadata_arguments *arguments)
{
	uint64_t count = arguments->retention.max_count;
	bool truncates = arguments->deletes || arguments->truncate_before > 0;

	if (arguments->sets_retention)
		overlong_note_policy(write_lines_overlong(write->request->node), RETENTION_STREAM,
				     arguments->stream, count);
	if (truncates || count > 0)
		write->deletion = (struct write_deletion){
			DELETION_OF_STREAM, arguments->stream,
			arguments->deletes || count > 0 ? UINT64_MAX : arguments->truncate_before,
			truncates ? 0 : count};
}

static bool make_item(struct pending_write *write)
{
	struct metadata_arguments arguments = {0};
	struct buffer name = {0}, policy_text = {0};
	struct record_fields policy;
	uint8_t policy_id[UUID_BYTES];

	if (!get_arguments(write->request, &arguments) ||
	    !retention_check(write->request, RETENTION_STREAM, arguments.stream,
			     &arguments.retention))
		return false;
	system_stream_name(SYSTEM_METADATA_PREFIX, arguments.stream, &name);
	const struct record_fields document = {.id = arguments.id,
					       .stream = buffer_span(&name),
					       .type = span_of_string("$metadata"),
					       .data = arguments.data};

	derive_id(arguments.id, METADATA_POLICY_MASK, policy_id);
	retention_fields(RETENTION_STREAM, arguments.stream, &arguments.retention, policy_id,
			 &policy_text, &policy);
	arguments.expectation.stream = document.stream;
	arguments.expectation.written = true;
	size_t offset = command_item_begin(&write->item);

	command_item_add_expectation(&write->item, &arguments.expectation);
	arguments.of_policy.stream = policy.stream;
	arguments.of_policy.written = arguments.sets_retention;
	arguments.of_policy.index = 1;
	if (arguments.sets_retention || arguments.of_policy.kind != EXPECTATION_ANY)
		command_item_add_expectation(&write->item, &arguments.of_policy);
	arguments.of_stream.stream = arguments.stream;
	arguments.of_stream.index = 2;
	if (arguments.of_stream.kind != EXPECTATION_ANY)
		command_item_add_expectation(&write->item, &arguments.of_stream);
	append_add_record(write->request->node, &write->item, &document);
	if (arguments.sets_retention)
		command_item_add_record(&write->item, &policy);
	if (arguments.deletes || arguments.truncate_before > 0)
		add_life(write, &arguments);
	command_item_end(&write->item, offset);
	note_deletion(write, &arguments);
	buffer_close(&name);
	buffer_close(&policy_text);
	return true;
}

static void decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct pending_write *write = (struct pending_write *)proposal;

	write->code = outcome->code;
	if (outcome->code != STATUS_OK) {
		lifecycle_write_rejection(&write->answer, outcome);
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
	static const struct write_kind kind = {.make = make_item, .decided = decided};

	write_route(request, &kind);
}
