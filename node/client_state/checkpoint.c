/*
 * Checkpoints: how far consumers have come (docs/reference/protocol.md; storage/format/system_record.h). They are
 * written as node/write/pending_write.h says, and read as node/read/read_job.h says.
 */
#include "node/client_state/checkpoint.h"

#include "base/assert.h"
#include "base/format/timer.h"
#include "base/text.h"
#include "node/net/error_answer.h"
#include "node/read/read_job.h"
#include "node/read/system_read.h"
#include "node/request/methods.h"
#include "node/write/append_answer.h"
#include "node/write/pending_write.h"
#include "storage/format/system_record.h"

#include <errno.h>

#define LIST_DEFAULT 1000u
/* What a checkpoint takes in a list besides its consumer's name. */
#define ENTRY_BYTES_MAX 96u
#define NAME_BYTES_MAX  (sizeof SYSTEM_CHECKPOINT_PREFIX + LIMIT_CONSUMER_BYTES)

static_assert(LIMIT_CONSUMER_BYTES == LIMIT_STREAM_NAME_BYTES, "one rule for both");
static_assert(NAME_BYTES_MAX <= RECORD_STREAM_BYTES_MAX + 1, "a consumer's stream has a name");

/* The argument `consumer`: required. */
bool checkpoint_get_consumer(struct request *request, struct span *consumer)
{
	struct span given = {0};

	if (!request_arg_str(request, "consumer", &given))
		return false;
	const char *wrong = given.data == NULL ? "is missing" : text_stream_name_problem(given);

	*consumer = given;
	return request_arg_check(request, "consumer", wrong);
}

bool checkpoint_has_suffix(struct span consumer, const char *suffix)
{
	const size_t size = text_category(consumer).size;

	return span_equal_string(span_of(consumer.data + size, consumer.size - size), suffix);
}

/* ---- writes ---- */

/* Makes an item that has only the checkpoint. */
static void make_item(struct pending_write *write, struct span consumer,
		      const struct system_checkpoint *checkpoint,
		      const struct checkpoint_section *asked)
{
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct buffer text;
	size_t offset = command_item_begin(&write->item);

	buffer_init(&text);
	system_checkpoint_fields(consumer, checkpoint, id, &text, &fields);
	if (checkpoint_has_suffix(consumer, TIMER_HOLD_SUFFIX))
		command_item_keep_time(&write->item);
	command_item_add_checkpoint_section(&write->item, asked, &fields);
	command_item_end(&write->item, offset);
	buffer_close(&text);
}

#define HIDDEN_POSITIONS_MAX 32u

static bool get_hidden(struct request *request, struct span *hidden)
{
	uint32_t count = 0;
	uint64_t position = 0;

	if (!request_arg_raw(request, "hidden", hidden))
		return false;
	if (hidden->size == 0)
		return true;
	struct mp_reader reader = mp_reader_of(*hidden);
	bool is_valid =
		mp_read_array(&reader, &count) && count % 2 == 0 && count <= HIDDEN_POSITIONS_MAX;

	for (uint32_t i = 0; is_valid && i < count; i++)
		is_valid = mp_read_whole(&reader, &position);
	if (count == 0)
		*hidden = span_of_string("\x90"); /* the shortest form */
	return request_arg_check(request, "hidden",
				 is_valid ? NULL
					  : "must be an array of up to 16 pairs of positions");
}

static bool make_put(struct pending_write *write)
{
	struct request *request = write->request;
	struct system_checkpoint checkpoint = {0};
	struct checkpoint_section asked = {0};
	struct span consumer;

	if (!checkpoint_get_consumer(request, &consumer) ||
	    !request_arg_u64(request, "position", 0, UINT64_MAX, &checkpoint.position) ||
	    !request_arg_u64(request, "epoch", 0, UINT64_MAX, &checkpoint.epoch) ||
	    !request_arg_u64(request, "if_position", 0, UINT64_MAX, &asked.if_position) ||
	    !request_arg_bool(request, "advance", &asked.advances) ||
	    !get_hidden(request, &checkpoint.hidden) ||
	    !request_arg_required(request, "position",
				  "the last position that the consumer has processed"))
		return false;
	asked.has_if_position = arguments_given(&request->arguments, "if_position");
	make_item(write, consumer, &checkpoint, &asked);
	return true;
}

static void put_decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct pending_write *write = (struct pending_write *)proposal;

	write->code = outcome->code;
	if (outcome->code != STATUS_OK) {
		append_answer_error(&write->answer, outcome, 0);
		return;
	}
	mp_write_map(&write->answer, 2);
	mp_put_u64(&write->answer, "position", outcome->checkpoint_position);
	mp_put_u64(&write->answer, "log_position", outcome->position);
}

void method_checkpoint_put(struct request *request)
{
	static const struct write_kind kind = {.make = make_put, .decided = put_decided};

	write_route(request, &kind);
}

static bool make_delete(struct pending_write *write)
{
	static const struct system_checkpoint deleted = {.deleted = true};
	static const struct checkpoint_section asked;
	struct span consumer;

	if (!checkpoint_get_consumer(write->request, &consumer))
		return false;
	make_item(write, consumer, &deleted, &asked);
	return true;
}

void method_checkpoint_delete(struct request *request)
{
	static const struct write_kind kind = {.make = make_delete, .decided = write_decided};

	write_route(request, &kind);
}

/* ---- reads, on a worker ---- */

struct stored {
	struct system_checkpoint checkpoint; /* deleted: there is none */
	int64_t updated;
	uint64_t head;
};

static int find_stored(struct store *store, struct span consumer, struct stored *stored,
		       struct error *error)
{
	struct stream_status status;
	struct page page = {0};
	struct record record;
	int rc = system_read_last(store, SYSTEM_CHECKPOINT_PREFIX, consumer, &page, &status, error);

	*stored = (struct stored){.checkpoint = {.deleted = true}, .head = page.head};
	if (rc == 0 && page.count > 0) {
		if (record_parse(buffer_span(&page.records), &record) != 0 ||
		    system_checkpoint_parse(&record, &stored->checkpoint) != 0)
			rc = error_set(error, -EBADMSG,
				       "cannot read the consumer's checkpoint: the stored record "
				       "is corrupt");
		else
			stored->updated = record.created;
	}
	buffer_close(&page.records);
	return rc;
}

int checkpoint_find(struct store *store, struct span consumer, struct checkpoint_found *found,
		    struct error *error)
{
	struct stored stored;
	int rc = find_stored(store, consumer, &stored, error);

	*found = (struct checkpoint_found){.stored = rc == 0 && !stored.checkpoint.deleted,
					   .position = stored.checkpoint.position,
					   .epoch = stored.checkpoint.epoch,
					   .head = stored.head};
	return rc;
}

/* 3 pairs */
static void write_stored(struct buffer *into, const struct stored *stored)
{
	mp_put_u64(into, "position", stored->checkpoint.position);
	mp_put_u64(into, "epoch", stored->checkpoint.epoch);
	mp_put_i64(into, "updated", stored->updated);
}

static int run_get(struct read_job *job, struct store *store)
{
	struct stored stored;
	int rc = find_stored(store, job->stream, &stored, &job->error);

	if (rc != 0)
		return rc == -ENOENT ? -EBADMSG : rc;
	if (stored.checkpoint.deleted)
		return -ENOENT;
	mp_write_map(&job->result, 4);
	write_stored(&job->result, &stored);
	mp_put_u64(&job->result, "head", stored.head);
	return 0;
}

static void answer_absent(struct read_job *job)
{
	struct buffer error;

	buffer_init(&error);
	error_answer_absent(&error, "the consumer has no checkpoint", "checkpoint", "consumer",
			    job->stream);
	request_answer_error_map(job->request, buffer_span(&error));
	buffer_close(&error);
}

static const struct read_job_kind get_kind = {run_get, answer_absent, true, NULL};

void method_checkpoint_get(struct request *request)
{
	struct read_job *job = read_job_new(request, &get_kind);

	job->range.bytes_max = ENTRY_BYTES_MAX;
	read_job_begin(job, checkpoint_get_consumer(request, &job->stream));
}

/* ---- the list ---- */

static int write_entry(struct read_job *job, struct store *store, struct span consumer,
		       struct buffer *into)
{
	struct stored stored;

	/* Group journals and the timers' cursor are not listed. They are not read either, so that a corrupt one cannot fail the page. */
	if (consumer.data[0] == '$')
		return 0;
	int rc = find_stored(store, consumer, &stored, &job->error);

	if (rc != 0 || stored.checkpoint.deleted)
		return rc;
	mp_write_map(into, 4);
	mp_put_str(into, "consumer", consumer);
	write_stored(into, &stored);
	return 0;
}

static int run_list(struct read_job *job, struct store *store)
{
	static const struct system_list list = {SYSTEM_CHECKPOINT_PREFIX, "checkpoints",
						ENTRY_BYTES_MAX, write_entry};

	return system_read_list(job, store, &list);
}

static const struct read_job_kind list_kind = {run_list, NULL, false, NULL};

void method_checkpoint_list(struct request *request)
{
	struct read_job *job = read_job_new(request, &list_kind);
	uint64_t limit = LIST_DEFAULT, page_max = read_page_bytes_max(request->node);
	bool right =
		request_arg_name(request, "prefix", LIMIT_CONSUMER_BYTES, &job->names.prefix) &&
		request_arg_name(request, "after", LIMIT_CONSUMER_BYTES, &job->names.after) &&
		request_arg_u64(request, "limit", 1, LIMIT_NAMES, &limit);
	uint64_t bytes_max = limit * (NAME_BYTES_MAX + ENTRY_BYTES_MAX);

	job->names.limit = (uint32_t)limit;
	job->range.bytes_max = bytes_max < page_max ? bytes_max : page_max;
	read_job_begin(job, right);
}
