/* Filters records, resolves links and sends events. Long work is suspended and continues in a later turn of the loop. */
#include "node/kurrent/reader.h"

#include "base/memory.h"
#include "node/kurrent/errors.h"
#include "storage/store/store.h"

#define TARGET_BYTES (256 * KIB) /* of the targets that are kept, besides the first */
#define QUEUED_BYTES (256 * KIB)

static void resume(struct grpc_call *call);

/* ---- links that clients have written ---- */

static void clear_targets(struct reader *reader)
{
	for (uint32_t i = 0; reader->targets != NULL && i < READER_LINKS; i++)
		buffer_close(&reader->targets[i].result);
	memory_free(reader->targets);
	reader->targets = NULL;
	reader->target_bytes = 0;
}

static const struct link_target *find_target(const struct reader *reader, uint64_t position)
{
	for (uint32_t i = 0; reader->targets != NULL && i < READER_LINKS; i++)
		if (reader->targets[i].position == position)
			return &reader->targets[i];
	return NULL;
}

static void on_target(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct reader *reader = grpc_state(call);
	struct link_target *target = arg;
	enum status_code code = failed ? kurrent_error_code(answer, NULL) : STATUS_OK;

	if (code != STATUS_OK && code != STATUS_NOT_FOUND && code != STATUS_ACCESS_DENIED) {
		kurrent_fail(call, answer);
		return;
	}
	if (!failed && target != reader->targets &&
	    reader->target_bytes + answer.size > TARGET_BYTES) {
		target->position = 0; /* it is read again when its turn comes */
	} else if (!failed) {
		buffer_append_span(&target->result, answer);
		reader->target_bytes += answer.size;
	}
	if (--reader->targets_awaited == 0)
		grpc_when_drained(call, resume);
}

/* Reads the targets of the first links among the records. After large targets, it reads only one. */
static void read_targets(struct grpc_call *call, struct span records)
{
	struct reader *reader = grpc_state(call);
	uint64_t most = reader->target_bytes > TARGET_BYTES / 2 ? 1 : READER_LINKS;
	struct buffer params = {0};
	struct record record;

	clear_targets(reader);
	reader->targets = memory_zeroed(READER_LINKS, sizeof *reader->targets);
	while (reader->targets_awaited < most && reader->targets_awaited < reader->remaining &&
	       kurrent_next_record(&records, &record)) {
		buffer_clear(&params);
		if (!kurrent_link_params(&record, &params))
			continue;
		struct link_target *target = &reader->targets[reader->targets_awaited++];

		target->position = record.position;
		grpc_invoke(call, "read_event", buffer_span(&params), on_target, target);
	}
	buffer_close(&params);
}

static bool needs_target(const struct reader *reader, const struct record *record)
{
	struct buffer params = {0};

	if (!reader->style.resolve_links || !kurrent_link_params(record, &params))
		return false;
	buffer_close(&params);
	return find_target(reader, record->position) == NULL;
}

/* ---- events ---- */

/* Removes what was erased while a record waited for its link's target, or for the client. The record then points into `current`. */
static void make_current(struct store *store, struct record *record, struct buffer *current)
{
	struct record rewritten;

	if (!store_is_erased(store, record->position))
		return;
	store_append_current(store, record->bytes, current);
	if (record_parse(buffer_span(current), &rewritten) == 0)
		*record = rewritten;
}

static void send_event(struct grpc_call *call, struct reader *reader, struct record *record)
{
	const struct link_target *link = find_target(reader, record->position);
	struct buffer current = {0};
	struct buffer current_target = {0};
	struct record target;
	bool has_target = link != NULL && link->result.size > 0 &&
			  kurrent_link_target(buffer_span(&link->result), &target);

	make_current(reader->style.store, record, &current);
	if (has_target)
		make_current(reader->style.store, &target, &current_target);
	/* An erased document is empty, which clients cannot parse as JSON. */
	if (reader->source.kind == KURRENT_SOURCE_METADATA && record->data.size == 0)
		record->data = span_of_string("{}");
	struct buffer *out = grpc_send_begin(call);
	size_t event = proto_begin_long(out, kurrent_ReadResp_event_tag);

	kurrent_source_put(&reader->source, reader->style, record, has_target ? &target : NULL,
			   out);
	proto_end_long(out, event);
	grpc_send_end(call);
	buffer_close(&current);
	buffer_close(&current_target);
}

static enum kurrent_verdict test(const struct reader *reader, const struct record *record,
				 uint64_t place)
{
	if ((!reader->backward && place < reader->from) || record->created < reader->oldest_ns)
		return KURRENT_REJECTED;
	/* In data of a level below LEVEL_REVISED, Tombstone first appended this event to a stream that has none. A subscriber is told once, by the tombstone itself. */
	if (reader->subscribes && record->version == 1 && record->data.size == 0 &&
	    span_equal_string(record->type, "$streamDeleted"))
		return KURRENT_REJECTED;
	return kurrent_source_test(&reader->source, record);
}

/* Removes the records that it has handled. Returns false if it has finished the call or arranged for resume(). */
static bool deliver(struct grpc_call *call, struct reader *reader, struct span *records)
{
	struct span rest = *records;
	struct record record;

	for (; reader->remaining > 0 && kurrent_next_record(&rest, &record); *records = rest) {
		uint64_t place = reader_counts_versions(reader) ? record.version : record.position;

		if (kurrent_filter_should_yield(reader->source.filter)) {
			grpc_when_drained(call, resume);
			return false;
		}
		enum kurrent_verdict verdict = test(reader, &record, place);

		if (verdict == KURRENT_TOO_COSTLY) {
			grpc_finish(call, GRPC_INVALID_ARGUMENT, KURRENT_TOO_COSTLY_TEXT);
			return false;
		}
		if (verdict == KURRENT_ACCEPTED && !reader->finds_last) {
			if (needs_target(reader, &record)) {
				read_targets(call, *records);
				return false;
			}
			send_event(call, reader, &record);
		}
		if (verdict == KURRENT_REJECTED)
			reader->selection.rejected++;
		else if (reader->selection.rejected > 0)
			reader->selection.rejected--;
		if (verdict == KURRENT_ACCEPTED) {
			int64_t revision =
				(int64_t)kurrent_source_revision(&reader->source, &record);

			reader->remaining--;
			if (revision > reader->last_revision)
				reader->last_revision = revision;
		}
		if (!reader->backward && place >= reader->from)
			reader->from = place + 1;
		if (reader->checkpoint_interval > 0)
			reader_pass(call, record.position);
	}
	return true;
}

void reader_release(struct reader *reader)
{
	clear_targets(reader);
	kurrent_group_close(&reader->group);
	buffer_close(&reader->suspended);
	reader->suspended_at = 0;
}

static void resume(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	struct span records = span_of(reader->suspended.data + reader->suspended_at,
				      reader->suspended.size - reader->suspended_at);

	if (!deliver(call, reader, &records)) {
		reader->suspended_at = reader->suspended.size - records.size;
		return;
	}
	reader_release(reader);
	reader->delivered(call);
}

bool reader_deliver(struct grpc_call *call, struct span records, grpc_callback *delivered)
{
	struct reader *reader = grpc_state(call);

	if (reader->at_risk != 0 && store_is_hidden(reader->style.store, reader->at_risk)) {
		reader_fail_as_lost(call);
		return false;
	}
	reader->at_risk = 0;
	if (deliver(call, reader, &records))
		return true;
	reader->delivered = delivered;
	buffer_append_span(&reader->suspended, records);
	return false;
}

/* Returns whether a count limit has removed a record that must be read again. Notes the first one that it still can remove. */
static bool is_lost(struct reader *reader, const struct record *record)
{
	if (!store_may_have_counted(reader->style.store, record->stream))
		return false;
	if (reader->at_risk == 0 && reader->is_caught_up)
		reader->at_risk = record->position;
	return store_is_hidden(reader->style.store, record->position);
}

void reader_fail_as_lost(struct grpc_call *call)
{
	grpc_finish(call, GRPC_RESOURCE_EXHAUSTED,
		    "the subscription has fallen behind, and $maxCount has removed an event "
		    "meanwhile; raise that limit, or subscribe without resolving links");
}

enum reader_queued reader_queue(struct reader *reader, struct span records)
{
	enum reader_queued result = READER_QUEUED;
	bool may_filter = true;
	struct record record;

	buffer_consume(&reader->suspended, reader->suspended_at);
	reader->suspended_at = 0;
	while (kurrent_next_record(&records, &record)) {
		may_filter = may_filter && !kurrent_filter_should_yield(reader->source.filter);
		if (may_filter && kurrent_source_test(&reader->source, &record) == KURRENT_REJECTED)
			continue;
		if (result == READER_QUEUED &&
		    reader->suspended.size + record.bytes.size <= QUEUED_BYTES)
			buffer_append_span(&reader->suspended, record.bytes);
		else if (is_lost(reader, &record))
			return READER_LOST;
		else
			result = READER_FULL;
	}
	return result;
}
