/*
 * Snapshots of streams: what their clients made of the events up to a version, kept beside them
 * (docs/reference/protocol.md; storage/format/system_record.h). They are written as node/write/pending_write.h says,
 * and read as node/read/read_job.h says.
 *
 * The state machine cannot tell whether there is a snapshot to delete, so a worker looks first. The deletion takes effect only if
 * the stream of snapshots is still at the version that the worker saw; otherwise the worker looks again. NOT_FOUND requires a
 * look after a read barrier, because a new or deposed leader may lack acknowledged writes.
 */
#include "base/assert.h"
#include "base/log.h"
#include "base/text.h"
#include "node/net/error_answer.h"
#include "node/read/read_job.h"
#include "node/read/snapshot_find.h"
#include "node/request/methods.h"
#include "node/write/append.h"
#include "node/write/append_answer.h"
#include "node/write/late_snapshots.h"
#include "node/write/write_line.h"
#include "storage/format/erasure.h"

#include <errno.h>

/* What a record keeps beside the data: version, type, and their names. */
#define AROUND_DATA_BYTES 512u
#define DATA_BYTES_MAX    (LIMIT_EVENT_BYTES - AROUND_DATA_BYTES)
static_assert(LIMIT_TYPE_BYTES + 64 < AROUND_DATA_BYTES, "a snapshot's record has room for it");

/* ---- snapshot_get ---- */

/*
 * Decides which versions are too old. This holds for the whole search: the search does not see snapshots that are stored after
 * its first step, so it must not skip others because of a later truncation.
 */
static int begin_search(struct read_job *job, struct store *store, struct snapshot_found *found)
{
	struct stream_status status;
	int rc = store_stream_status(store, job->stream, &status, &job->error);

	if (rc == 0)
		snapshot_pass_old(found, &status);
	return rc;
}

/* Returns READ_JOB_AGAIN if a truncation, deletion, undelete or erasure during the search may have changed its result. */
static int check_stream(struct read_job *job, struct store *store, struct snapshot_found *found)
{
	struct stream_status status;
	int rc = store_stream_status(store, job->stream, &status, &job->error);

	return rc == 0 && snapshot_is_lost(store, found, &status) ? READ_JOB_AGAIN : rc;
}

static int run_get(struct read_job *job, struct store *store)
{
	struct buffer *result = &job->result;
	struct snapshot_found found = {.least = job->least_version, .head = job->first_head};
	int rc = job->position == 0 ? begin_search(job, store, &found) : 0;

	if (rc == 0)
		rc = snapshot_find(store, job->stream, job->version, &job->position, &found,
				   &job->error);
	job->first_head = found.head;
	job->least_version = found.least;
	if (rc == 0 && job->position == 0)
		rc = check_stream(job, store, &found);
	if (rc == 0 && job->position != 0) {
		rc = READ_JOB_AGAIN;
	} else if (rc == 0 && !found.found) {
		rc = -ENOENT;
	} else if (rc == 0) {
		mp_write_map(result, 5);
		mp_put_u64(result, "version", found.snapshot.version);
		mp_put_str(result, "type", found.snapshot.type);
		mp_put_bin(result, "data", found.snapshot.data);
		mp_put_i64(result, "created", found.created);
		mp_put_u64(result, "head", found.head);
	}
	buffer_close(&found.record);
	return rc;
}

static void write_absent(struct buffer *into, struct span stream)
{
	error_answer_absent(into, "the requested snapshot of the stream does not exist", "snapshot",
			    "stream", stream);
}

static void answer_absent(struct read_job *job)
{
	struct buffer error;

	buffer_init(&error);
	write_absent(&error, job->stream);
	request_answer_error_map(job->request, buffer_span(&error));
	buffer_close(&error);
}

static const struct read_job_kind get_kind = {run_get, answer_absent, false, NULL};

void method_snapshot_get(struct request *request)
{
	struct read_job *job = read_job_new(request, &get_kind);

	job->version = UINT64_MAX;
	read_job_begin(
		job, request_arg_writable_stream(request, &job->stream) &&
			     request_arg_u64(request, "max_version", 0, UINT64_MAX, &job->version));
}

/* ---- snapshot_put ---- */

struct put {
	struct pending_write write; /* first */
	struct proposed_snapshot proposed;
	uint64_t head; /* of the read that the snapshot was made from */
};

/* Adds the snapshot's record to the item. `expected` is what the stream of snapshots must be at. */
static void add_record(struct pending_write *write, struct span stream,
		       const struct system_snapshot *snapshot, struct expectation expected)
{
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct buffer text;

	buffer_init(&text);
	system_snapshot_fields(stream, snapshot, id, &text, &fields);
	expected.written = true;
	expected.stream = fields.stream;
	command_item_add_expectation(&write->item, &expected);
	append_add_record(write->request->node, &write->item, &fields);
	buffer_close(&text);
}

static bool get_data(struct request *request, struct span *data)
{
	uint64_t max_event = request->node->settings.max_event;
	uint64_t limit = max_event < DATA_BYTES_MAX ? max_event : DATA_BYTES_MAX;
	struct span raw = {0};

	if (!arguments_find(&request->arguments, "data", &raw)) {
		request_answer_invalid(
			request, "data",
			"missing required parameter 'data' (an empty value is allowed)");
		return false;
	}
	struct mp_reader reader = mp_reader_of(raw);

	if (!mp_read_bytes(&reader, data)) {
		request_answer_invalid(
			request, "data",
			"the 'data' parameter must be binary data or a string, not %s",
			mp_type_name(mp_read_type(&reader)));
		return false;
	}
	if (data->size <= limit)
		return true;
	request_answer_too_large(request, limit, data->size,
				 "data exceeds the maximum snapshot size in bytes");
	return false;
}

static bool get_type(struct request *request, struct span *type)
{
	if (!request_arg_str(request, "type", type))
		return false;
	return request_arg_check(request, "type",
				 type->size > 0 ? text_label_problem(*type) : NULL);
}

/*
 * Makes the item fail if an erasure in the stream follows the read. A known one gives an expectation that never holds, so that the
 * response keeps its place among those of the connection's other writes.
 */
static void expect_no_erasure(struct put *put, struct span stream)
{
	struct node *node = put->write.request->node;
	struct expectation erasures = {.kind = EXPECTATION_VERSION,
				       .stream = span_of_string(ERASURE_STREAM)};

	if (!erased_streams_is_intact(write_lines_erased_streams(node), node->store, stream,
				      put->head, &erasures.version))
		erasures.version = INT64_MAX;
	command_item_add_expectation(&put->write.item, &erasures);
}

static bool make_put(struct pending_write *write)
{
	struct system_snapshot snapshot = {0};
	struct expectation check = {.kind = EXPECTATION_AT_LEAST};
	struct request *request = write->request;
	struct put *put = (struct put *)write;

	put->head = UINT64_MAX;
	if (!request_arg_writable_stream(request, &check.stream) ||
	    !request_arg_u64(request, "head", 0, INT64_MAX, &put->head) ||
	    !request_arg_u64(request, "version", 1, UINT64_MAX, &snapshot.version) ||
	    !get_type(request, &snapshot.type) || !get_data(request, &snapshot.data) ||
	    !request_arg_required(request, "version",
				  "the version of the last event that the snapshot includes"))
		return false;
	size_t offset = command_item_begin(&write->item);

	check.version = snapshot.version;
	command_item_add_expectation(&write->item, &check);
	if (put->head != UINT64_MAX)
		expect_no_erasure(put, check.stream);
	add_record(write, check.stream, &snapshot, (struct expectation){.kind = EXPECTATION_ANY});
	command_item_end(&write->item, offset);
	late_snapshots_begin_put(request->node, &put->proposed, check.stream);
	return true;
}

static void end_put(struct pending_write *write)
{
	late_snapshots_end_put(write->request->node, &((struct put *)write)->proposed);
}

static void put_done(struct proposal *proposal, enum proposal_result result)
{
	end_put((struct pending_write *)proposal);
	write_done(proposal, result);
}

static void write_overtaken(struct pending_write *write)
{
	write->code = STATUS_CONDITION_FAILED;
	error_answer_begin(&write->answer, 2, write->code,
			   "the snapshot was not stored, because an erasure has followed the read "
			   "that it was made from; read the stream again");
	mp_put_u64(&write->answer, "index", 0);
	mp_put_u64(&write->answer, "position", store_head(write->request->node->store));
}

/* Writes the error for a failed expectation of the stream: {code, message, stream}. */
static void write_no_stream(struct buffer *into, const struct violation *violation)
{
	enum status_code code = violation->state == STREAM_NONE      ? STATUS_STREAM_NOT_FOUND
				: violation->state == STREAM_DELETED ? STATUS_STREAM_DELETED
								     : STATUS_STREAM_TOMBSTONED;

	error_answer_begin(into, 1, code, status_meaning(code));
	mp_put_str(into, "stream", violation->expected.stream);
}

/* Leaves out a further violation of the erasures' stream, which the request does not name. */
static void write_first_violation(struct buffer *into, const struct outcome *outcome)
{
	struct outcome shown = *outcome;

	shown.violation_count = outcome->violation_count > 0;
	append_answer_error(into, &shown, 0);
}

static void put_decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct pending_write *write = (struct pending_write *)proposal;

	write->code = outcome->code;
	if (outcome->code == STATUS_OK)
		write_result_position(write, outcome);
	else if (outcome->violation_count > 0 &&
		 erasure_is_stream(outcome->violations[0].expected.stream))
		write_overtaken(write);
	else if (outcome->violation_count > 0 && outcome->violations[0].state != STREAM_LIVE)
		write_no_stream(&write->answer, &outcome->violations[0]);
	else
		write_first_violation(&write->answer, outcome);
}

static struct span stream_of(const struct request *request)
{
	struct span stream = {0};

	(void)arguments_find_bytes(&request->arguments, "stream", &stream);
	return stream;
}

void method_snapshot_put(struct request *request)
{
	static const struct write_kind kind = {
		.bytes = sizeof(struct put),
		.make = make_put,
		.subject = stream_of,
		.refused = end_put,
		.decided = put_decided,
		.done = put_done,
	};

	write_route(request, &kind);
}

/* ---- snapshot_delete ---- */

struct deletion {
	struct pending_write write; /* first */
	struct span stream;         /* points into the request */
	bool is_current;            /* a read barrier has passed since the request arrived */
	/* By the worker. */
	int status;
	uint64_t version; /* of the stream of snapshots */
	bool any;         /* there is one to delete */
	struct error error;
};

static int look_for_any(struct deletion *deletion, struct store *store)
{
	struct snapshot_found found = {0};
	struct stream_status status = {0};
	struct buffer name = {0};
	uint64_t from = 0;

	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, deletion->stream, &name);
	int rc = store_stream_status(store, buffer_span(&name), &status, &deletion->error);

	/* A snapshot that is stored meanwhile can replace those that the search has not reached, so the search starts again. */
	do {
		deletion->version = status.version;
		for (bool more = true; rc == 0 && more; more = from != 0)
			rc = snapshot_find(store, deletion->stream, UINT64_MAX, &from, &found,
					   &deletion->error);
		if (rc == 0 && !found.found)
			rc = store_stream_status(store, buffer_span(&name), &status,
						 &deletion->error);
	} while (rc == 0 && status.version != deletion->version);
	/* The response does not depend on whether the leader has removed the unusable snapshots yet. */
	deletion->any = found.found || (status.state == STREAM_LIVE && status.count == 0);
	buffer_close(&name);
	buffer_close(&found.record);
	return rc;
}

static void on_looked(struct node_post *post);

static void run_look(struct work *work)
{
	struct deletion *deletion = (struct deletion *)write_of_work(work);

	deletion->status = look_for_any(deletion, deletion->write.request->node->store);
	write_come_back(&deletion->write, on_looked);
}

static void on_barrier(void *arg, uint64_t position)
{
	struct deletion *deletion = arg;

	deletion->is_current = true;
	if (write_is_abandoned(&deletion->write))
		write_end(&deletion->write);
	else if (position == REPLICA_NOT_LEADER)
		write_route_again(&deletion->write);
	else
		write_on_worker(&deletion->write, run_look);
}

static void propose_deletion(struct deletion *deletion)
{
	static const struct system_snapshot deleted = {.deleted = true};
	const struct expectation seen = {.kind = EXPECTATION_VERSION, .version = deletion->version};
	struct pending_write *write = &deletion->write;
	size_t offset = command_item_begin(&write->item);

	add_record(write, deletion->stream, &deleted, seen);
	command_item_end(&write->item, offset);
	write_propose(write);
}

static void on_looked(struct node_post *post)
{
	struct pending_write *write = write_of_post(post);
	struct deletion *deletion = (struct deletion *)write;

	if (write_is_abandoned(write)) {
		write_end(write);
	} else if (deletion->status != 0) {
		log_error("snapshot", "cannot read a stream's snapshots from the store",
			  "reason=\"%s\"", deletion->error.message);
		request_answer_error(write->request, STATUS_INTERNAL, "%s",
				     deletion->error.message);
		write_end(write);
	} else if (deletion->any) {
		propose_deletion(deletion);
	} else if (!deletion->is_current) {
		replica_read_barrier(write->request->node->replica, on_barrier, deletion);
	} else {
		write->code = STATUS_NOT_FOUND;
		write_absent(&write->answer, deletion->stream);
		write_answer(write);
	}
}

static void delete_done(struct proposal *proposal, enum proposal_result result)
{
	struct pending_write *write = (struct pending_write *)proposal;

	if (result != PROPOSAL_DECIDED || write->code != STATUS_WRONG_EXPECTED_VERSION) {
		write_done(proposal, result);
		return;
	}
	write->request->maybe_proposed = false; /* the attempt has changed nothing */
	buffer_clear(&write->item);
	buffer_clear(&write->answer);
	write_on_worker(write, run_look);
}

static void delete_begin(struct pending_write *write)
{
	if (request_arg_writable_stream(write->request, &((struct deletion *)write)->stream))
		write_on_worker(write, run_look);
	else
		write_end(write);
}

void method_snapshot_delete(struct request *request)
{
	static const struct write_kind kind = {
		.bytes = sizeof(struct deletion),
		.begin = delete_begin,
		.subject = stream_of,
		.decided = write_decided,
		.done = delete_done,
	};

	write_route(request, &kind);
}
