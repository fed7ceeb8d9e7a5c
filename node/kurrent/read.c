/* Streams.Read: its options, and the pages of reads and of subscriptions that are catching up. */
#include "node/kurrent/reader.h"

#include "base/mp_tree.h"
#include "node/cluster/stall.h"
#include "node/core/core.h"
#include "node/kurrent/errors.h"
#include "node/kurrent/metadata.h"
#include "node/lifecycle/document.h"

#define PAGE_BYTES           (256 * KIB)
#define CHECKPOINT_POSITIONS 32u /* unless the filter says otherwise */
#define PAGE_GROWTH          4u  /* of the number of events, while filters reject them */
#define NS_PER_S             INT64_C(1000000000)

static uint64_t least(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

void reader_begin_params(struct reader *reader, struct buffer *params, uint32_t pairs)
{
	mp_write_map(params, pairs + (reader->consistency != NULL));
	if (reader->consistency != NULL)
		mp_put_string(params, "consistency", reader->consistency);
	reader->consistency = NULL;
}

void reader_invoke(struct grpc_call *call, const char *method, struct buffer *params,
		   grpc_answered *answered)
{
	grpc_invoke(call, method, buffer_span(params), answered, NULL);
	buffer_close(params);
}

/* ---- the end of a read ---- */

void reader_send_not_found(struct grpc_call *call)
{
	const struct reader *reader = grpc_state(call);

	grpc_reply(call, kurrent_ReadResp_fields,
		   &(kurrent_ReadResp){
			   .has_stream_not_found = true,
			   .stream_not_found = {.has_stream_identifier = true,
						.stream_identifier = {reader->source.name}}});
}

void reader_finish(struct grpc_call *call)
{
	const struct reader *reader = grpc_state(call);

	if (reader->sends_positions && reader->last_revision >= 0)
		grpc_reply(call, kurrent_ReadResp_fields,
			   &(kurrent_ReadResp){.has_last_stream_position = true,
					       .last_stream_position =
						       (uint64_t)reader->last_revision});
	else
		grpc_finish_ok(call);
}

bool reader_denies_narrowed(struct grpc_call *call, const msgpack_object *result)
{
	const struct reader *reader = grpc_state(call);

	if (reader->source.kind != KURRENT_SOURCE_QUERY || mp_get(result, "narrowed") == NULL)
		return false;
	kurrent_fail_access_denied(call, KURRENT_QUERY_DENIED);
	return true;
}

/* Ignores events that were appended after the read. A client that checks the reported revision must have seen its event. */
static void find_last_link(struct grpc_call *call, struct reader *reader)
{
	reader->finds_last = reader->backward = true;
	reader->from = reader->view_head;
	reader->remaining = reader->page_events = 1;
	grpc_when_drained(call, reader_fetch);
}

static void finish_read(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	bool is_view = kurrent_source_is_view(&reader->source);

	if (is_view && !reader->finds_last && reader->view_head > 0 &&
	    (reader->last_revision < 0 || reader->sends_positions))
		find_last_link(call, reader);
	else if (is_view && reader->last_revision < 0)
		reader_send_not_found(call);
	else
		reader_finish(call);
}

/* ---- pages ---- */

static void after_page(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);

	if (reader->backward || reader->page_next > reader->from)
		reader->from = reader->page_next;
	if (reader->checkpoint_interval > 0)
		reader_pass(call, reader->from - 1);
	if (reader->subscribes && reader->page_is_last)
		grpc_when_drained(call, reader_go_live);
	else if (reader->page_is_last || reader->remaining == 0)
		finish_read(call);
	else
		grpc_when_drained(call, reader_fetch);
}

/* A page of events is not unpacked as a tree. This splits it into its events and a map of its other pairs. */
static struct span split_page(struct span page, struct buffer *others)
{
	struct mp_reader reader = mp_reader_of(page);
	struct span key, value, events = {0};
	uint32_t pairs = 0;

	(void)mp_read_map(&reader, &pairs);
	mp_write_map(others, pairs - 1);
	while (mp_read_bytes(&reader, &key) && mp_read_raw(&reader, &value)) {
		if (span_equal_string(key, "events")) {
			struct mp_reader joined = mp_reader_of(value);

			if (!mp_read_bin(&joined, &events))
				events = mp_elements(value);
		} else {
			mp_write_str(others, key);
			buffer_append_span(others, value);
		}
	}
	return events;
}

static void take_missing_stream(struct grpc_call *call, struct reader *reader)
{
	if (!reader->subscribes) {
		reader_send_not_found(call);
		return;
	}
	reader->has_page = true;
	if (reader->from_end) {
		reader->from_end = reader->backward = false;
		reader->from = 1;
	}
	reader_go_live(call);
}

static void on_deleted_metadata(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	const struct reader *reader = grpc_state(call);
	struct record last;

	(void)arg;
	if (failed && kurrent_error_code(answer, NULL) != STATUS_STREAM_NOT_FOUND)
		kurrent_fail(call, answer);
	else if (kurrent_metadata_parse(answer, &last) &&
		 kurrent_is_revived((uint64_t)reader->last_revision + 1, last.data))
		finish_read(call);
	else
		reader_send_not_found(call);
}

/* Returns whether the page's events are to be delivered. */
static bool take_stream_state(struct grpc_call *call, struct reader *reader,
			      const msgpack_object *page)
{
	uint64_t version = 0, first = 0;

	(void)mp_u64(mp_get(page, "version"), &version);
	(void)mp_u64(mp_get(page, "first_version"), &first);
	if (reader->page_is_last || reader->from_end)
		(void)mp_u64(mp_get(page, "head"), &reader->head);
	reader->last_revision = (int64_t)version - 1;
	bool is_tombstoned = mp_equals(mp_get(page, "state"), "tombstoned");

	/* A subscription from the end reads no pages, so the core admits it. */
	if (reader->subscribes && (!reader->from_end || is_tombstoned) && !reader_admit(call))
		return false;
	if (is_tombstoned) {
		if (reader->subscribes && reader->has_page)
			reader_send_tombstone(call, reader->head);
		kurrent_fail_stream_deleted(call, reader->source.name);
		return false;
	}
	if (reader->subscribes && reader->from_end) {
		reader->from_end = reader->backward = false;
		reader->has_page = true;
		reader->from = version + 1;
		reader_go_live(call);
		return false;
	}
	if (!reader->subscribes && !reader->has_page &&
	    mp_equals(mp_get(page, "state"), "deleted")) {
		kurrent_metadata_read(call, reader->source.name, NULL, on_deleted_metadata, NULL);
		return false;
	}
	if (reader->sends_positions && !reader->has_page && !reader->backward &&
	    reader->from < first)
		grpc_send(call, kurrent_ReadResp_fields,
			  &(kurrent_ReadResp){.has_first_stream_position = true,
					      .first_stream_position = first - 1});
	return true;
}

/* A position beyond the log comes from another store, unless this node is behind. Returns whether the read can continue. */
static bool check_position(struct grpc_call *call, struct reader *reader,
			   const msgpack_object *page)
{
	uint64_t head = 0;

	(void)mp_u64(mp_get(page, "head"), &head);
	if (reader->source.kind != KURRENT_SOURCE_ALL || reader->backward || reader->from_end ||
	    reader->from <= head + 1)
		return true;
	if (reader->is_verified) {
		grpc_finish(call, GRPC_INVALID_ARGUMENT,
			    "position %llu is beyond the end of the log, which is at %llu; it may "
			    "come from another store",
			    (unsigned long long)reader->from, (unsigned long long)head);
		return false;
	}
	reader->is_verified = true;
	reader->consistency = "linearizable";
	reader_fetch(call);
	return false;
}

/*
 * KurrentDB's $all has an event at its start and at every position that it has ever reported. Pollers take an empty page for the
 * end of time, and pagers skip the first event, so a system event stands in for a missing one.
 */
static void send_placeholder_if_owed(struct grpc_call *call, struct reader *reader,
				     struct span events, const msgpack_object *page)
{
	static const uint8_t name_space[UUID_BYTES] = {3};
	uint64_t head = 0;

	if (!reader->owes_start)
		return;
	(void)mp_u64(mp_get(page, "head"), &head);
	/* The position of an event that the client may not read is never reported to it, so it needs no placeholder later. */
	bool is_narrowed = mp_get(page, "narrowed") != NULL;
	uint64_t end = is_narrowed ? 0 : head;
	bool is_at_place = !reader->backward && reader->has_start &&
			   (!is_narrowed || reader->start == 0 ||
			    store_is_hidden(reader->style.store, reader->start));
	struct kurrent_event event = {.stream = span_of_string("$placeholder"),
				      .type = span_of_string("$placeholder"),
				      .data = span_of_string("{}"),
				      .position = reader->backward ? end : reader->start,
				      .created_ns = cluster_clock_ns(&grpc_node(call)->clock),
				      .is_json = true};

	if (events.size == 0 && !reader->page_is_last && !is_at_place)
		return;
	reader->owes_start = false;
	if (event.position > head ||
	    (events.size > 0 && (!is_at_place || record_position(events.data) == reader->start)))
		return;
	uuid5_of_name(name_space, span_of(&event.position, sizeof event.position), event.id);
	reader_send_event(call, &event);
	reader->remaining--;
}

/* Adds the document of a recreation to the page that reaches the end of the stored ones. */
static struct span add_recreation(struct reader *reader, struct span events, struct buffer *joined)
{
	const struct span record = buffer_span(&reader->recreation);

	if (record.size == 0 || (uint64_t)reader->last_revision + 2 != record_version(record.data))
		return events;
	reader->last_revision++;
	if (reader->backward ? reader->from != 0 && reader->from < record_version(record.data)
			     : !reader->page_is_last)
		return events;
	buffer_append_span(joined, reader->backward ? record : events);
	buffer_append_span(joined, reader->backward ? events : record);
	return buffer_span(joined);
}

/* Returns whether the page from the reader's next position must stop at the selection's last one. */
static bool ends_with_selection(const struct reader *reader)
{
	return !reader->backward && selection_applies(reader);
}

static void take_page(struct grpc_call *call, struct span events, struct span others)
{
	struct reader *reader = grpc_state(call);
	struct buffer joined = {0};
	MP_UNPACK(page, others);

	(void)mp_u64(mp_get(page, "next"), &reader->page_next);
	(void)mp_bool(mp_get(page, "end"), &reader->page_is_last);
	reader->page_is_last |= reader->backward && reader->page_next == 0;
	if (reader_denies_narrowed(call, page))
		return;
	if (!reader->backward || !reader->has_page)
		(void)mp_u64(mp_get(page, "head"), &reader->view_head);
	if (ends_with_selection(reader) && reader->view_head > reader->selection.last)
		reader->page_is_last = false;
	if (reader_counts_versions(reader) ? !take_stream_state(call, reader, page)
					   : !check_position(call, reader, page))
		return;
	reader->has_page = true;
	send_placeholder_if_owed(call, reader, events, page);
	if (reader_deliver(call, add_recreation(reader, events, &joined), after_page))
		after_page(call);
	buffer_close(&joined);
}

/* Pages have no deletions, so a subscriber that must hear of them catches up through the core's subscription instead. */
static bool cannot_use_pages(const struct reader *reader)
{
	return reader_hears_deletions(reader) && store_has_life(reader->style.store);
}

static void on_page(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct buffer others = {0};

	(void)arg;
	if (!failed && cannot_use_pages(grpc_state(call))) {
		reader_go_live(call);
	} else if (failed && kurrent_error_code(answer, NULL) == STATUS_STREAM_NOT_FOUND) {
		take_missing_stream(call, grpc_state(call));
	} else if (failed) {
		kurrent_fail(call, answer);
	} else {
		struct span events = split_page(answer, &others);

		take_page(call, events, buffer_span(&others));
		buffer_close(&others);
	}
}

void reader_fetch(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	bool of_stream = reader_counts_versions(reader);
	struct buffer params = {0};

	if (selection_is_due(reader) && !selection_make(call))
		return;
	if (cannot_use_pages(reader)) {
		reader_go_live(call);
		return;
	}
	reader_begin_params(reader, &params, (of_stream ? 5u : 6u) + ends_with_selection(reader));
	if (ends_with_selection(reader))
		mp_put_u64(&params, "to", reader->selection.last);
	if (of_stream) {
		mp_put_str(&params, "stream", reader->source.name);
	} else {
		mp_put_bool(&params, "joined", true);
		mp_write_string(&params, "query");
		selection_write_query(reader, &params);
	}
	mp_put_u64(&params, "from", reader->from);
	mp_put_string(&params, "direction", reader->backward ? "backward" : "forward");
	mp_put_u64(&params, "limit", reader->page_events);
	mp_put_u64(&params, "max_bytes", PAGE_BYTES);
	reader->page_events = least(reader->page_events * PAGE_GROWTH, LIMIT_READ_EVENTS);
	reader_invoke(call, of_stream ? "read_stream" : "read_all", &params, on_page);
}

/* ---- what a stream's pages depend on ---- */

/* The core truncates expired events some seconds late, but clients expect them to be gone at once. */
static void on_retention(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct reader *reader = grpc_state(call);
	MP_UNPACK(policy, answer);
	int64_t max_age_s = 0;

	(void)arg;
	if (failed) {
		kurrent_fail(call, answer);
		return;
	}
	(void)mp_u64(mp_get(policy, "head"), &reader->head);
	if (mp_i64(mp_get(policy, "max_age_s"), &max_age_s) && max_age_s > 0)
		reader->oldest_ns =
			cluster_clock_ns(&grpc_node(call)->clock) - max_age_s * NS_PER_S;
	reader_fetch(call);
}

static void on_last_document(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct reader *reader = grpc_state(call);
	struct buffer json = {0};
	uint8_t id[UUID_BYTES];
	struct record last;

	(void)arg;
	if (failed && kurrent_error_code(answer, NULL) != STATUS_STREAM_NOT_FOUND) {
		kurrent_fail(call, answer);
		return;
	}
	if (kurrent_metadata_parse(answer, &last) && document_deletes(last.data) &&
	    document_with_truncation(last.data, reader->recreated_revision, &json)) {
		uuid5_of_name(last.id, last.stream, id);
		record_encode(&reader->recreation,
			      &(struct record_fields){.id = id,
						      .stream = last.stream,
						      .type = last.type,
						      .data = buffer_span(&json)});
		record_stamp(reader->recreation.data, last.position, last.version + 1,
			     last.created);
	}
	buffer_close(&json);
	reader_fetch(call);
}

static void on_described_stream(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct reader *reader = grpc_state(call);
	MP_UNPACK(info, answer);

	(void)arg;
	if (failed && kurrent_error_code(answer, NULL) != STATUS_STREAM_NOT_FOUND) {
		kurrent_fail(call, answer);
		return;
	}
	if (mp_equals(mp_get(info, "state"), "tombstoned")) {
		kurrent_fail_stream_deleted(call, reader->source.name);
		return;
	}
	reader->recreated_revision = kurrent_recreated_revision(info);
	if (!reader->subscribes && mp_equals(mp_get(info, "state"), "live"))
		kurrent_metadata_read(call, reader->source.key, NULL, on_last_document, NULL);
	else
		reader_fetch(call);
}

static void open_source(struct grpc_call *call, struct reader *reader)
{
	const struct kurrent_source *source = &reader->source;
	struct buffer params = {0};

	if (reader_open_checkpoint(call))
		return;
	if (source->kind == KURRENT_SOURCE_STREAM) {
		reader_begin_params(reader, &params, 1);
		mp_put_str(&params, "stream", source->name);
		reader_invoke(call, "retention_get", &params, on_retention);
	} else if (source->kind == KURRENT_SOURCE_METADATA) {
		reader_begin_params(reader, &params, 1);
		mp_put_str(&params, "stream", source->key);
		reader_invoke(call, "stream_info", &params, on_described_stream);
	} else if (reader->subscribes && (source->kind == KURRENT_SOURCE_USERS ||
					  source->kind == KURRENT_SOURCE_PARKED)) {
		grpc_finish(
			call, GRPC_UNIMPLEMENTED,
			"annal cannot subscribe to $users or to parked events; read them instead");
	} else if (reader->subscribes) {
		reader_go_live(call);
	} else if (source->kind == KURRENT_SOURCE_PARKED) {
		reader_list_parked(call);
	} else if (source->kind == KURRENT_SOURCE_USERS) {
		reader_list_users(call);
	} else if (source->kind == KURRENT_SOURCE_RESERVED) {
		reader_send_not_found(call);
	} else {
		reader_fetch(call);
	}
}

/* ---- options ---- */

/* Sets `from`. `place` is the revision or position that the client has given, and 0 for the start. */
static void set_start(struct reader *reader, bool has_place, uint64_t place)
{
	bool counts_versions = reader_counts_versions(reader);
	bool is_all = reader->source.kind == KURRENT_SOURCE_ALL;
	uint64_t given = least(place, LIMIT_POSITION - 2) + counts_versions;

	if (reader->subscribes) {
		/* The end of a stream is found with a backward read. */
		reader->backward = reader->from_end && counts_versions;
		reader->from = reader->backward                 ? 0
			       : has_place && !reader->from_end ? given + 1
								: 1;
		reader->checkpoint = reader->from - 1;
		if (has_place && !reader->from_end && kurrent_source_is_view(&reader->source))
			reader->last_revision = (int64_t)given;
	} else if (reader->from_end) {
		reader->from = reader->backward ? 0 : LIMIT_POSITION;
	} else {
		reader->from = reader->backward && is_all && given > 0 ? given - 1 : given;
		if (reader->backward && reader->from == 0)
			reader->remaining = 0;
		if (reader->from == 0)
			reader->from = 1;
	}
}

static int take_source(struct reader *reader, const kurrent_ReadOptions *options,
		       struct error *error)
{
	const kurrent_StreamOptions *stream = &options->stream;
	const kurrent_AllOptions *all = &options->all;
	const kurrent_Filter *filter = options->has_filter ? &options->filter : NULL;
	int rc = options->has_stream
			 ? kurrent_source_init_stream(&reader->source,
						      stream->stream_identifier.stream_name, error)
			 : kurrent_source_init_all(&reader->source, filter, false, error);

	if (options->has_stream) {
		/* Some clients spell the end as the largest revision. */
		reader->from_end = stream->has_end || stream->revision == UINT64_MAX;
		reader->sends_positions =
			!reader->subscribes && options->control_option.compatibility >= 1;
		set_start(reader, stream->has_revision, stream->revision);
		return rc;
	}
	reader->from_end = all->has_end || all->position.commit_position >= INT64_MAX;
	set_start(reader, all->has_position, all->position.commit_position);
	reader->has_start = all->has_position;
	reader->start = all->position.commit_position;
	reader->owes_start = filter == NULL && !reader->subscribes && reader->remaining > 0 &&
			     reader->backward == reader->from_end;
	if (filter != NULL && reader->subscribes) {
		uint64_t multiplier = filter->checkpoint_interval_multiplier;

		reader->checkpoint_interval =
			(filter->max > 0 ? filter->max : CHECKPOINT_POSITIONS) *
			(multiplier > 0 ? multiplier : 1);
	}
	return rc;
}

static const char *problem_of(const kurrent_ReadOptions *options)
{
	if (options->has_stream == options->has_all)
		return "a read must name either a stream or $all";
	if (options->has_count == options->has_subscription)
		return "a read must either have a count or be a subscription";
	if (options->read_direction != 0 && (options->read_direction != 1 || !options->has_count))
		return "a read must go forward or backward, and a subscription forward";
	if (options->has_stream && options->has_filter)
		return "a filter can be used only with $all";
	return NULL;
}

static void on_message(struct grpc_call *call, struct span bytes)
{
	struct reader *reader = grpc_state(call);
	kurrent_ReadReq request;
	const kurrent_ReadOptions *options = &request.options;
	struct error error;

	if (!GRPC_DECODE(call, kurrent_ReadReq, bytes, &request))
		return;
	if (problem_of(options) != NULL) {
		grpc_finish(call, GRPC_INVALID_ARGUMENT, "%s", problem_of(options));
		return;
	}
	reader->style.resolve_links = options->resolve_links;
	reader->style.string_ids = options->uuid_option.has_string;
	reader->style.store = grpc_node(call)->store;
	reader->subscribes = options->has_subscription;
	reader->backward = options->read_direction == 1;
	reader->remaining = reader->subscribes ? UINT64_MAX : options->count;
	reader->consistency = kurrent_consistency(call);
	reader->last_revision = -1;
	reader->oldest_ns = INT64_MIN;
	if (take_source(reader, options, &error) != 0) {
		kurrent_source_fail(call, &error);
		return;
	}
	/* KurrentDB's clients look for another node only after an error. A read waits for a leader as long as a write does. */
	if (strcmp(reader->consistency, "local") != 0 &&
	    stall_of(grpc_node(call)) == STALL_NO_LEADER &&
	    (reader->subscribes || grpc_node(call)->leaderless)) {
		grpc_finish(call, GRPC_UNAVAILABLE, "%s", stall_message(STALL_NO_LEADER));
		return;
	}
	bool needs_events = reader->remaining > 0 && !(reader->subscribes && reader->from_end);

	reader->page_events = needs_events ? least(reader->remaining, LIMIT_READ_EVENTS) : 1;
	open_source(call, reader);
}

static void on_end(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);

	reader_set_counted(call, false);
	reader_release(reader);
	selection_close(&reader->selection);
	buffer_close(&reader->parked);
	buffer_close(&reader->recreation);
	kurrent_source_close(&reader->source);
}

const struct grpc_method kurrent_read = {.path = KURRENT_STREAMS "Read",
					 .features = "position events",
					 .state_bytes = sizeof(struct reader),
					 .message = on_message,
					 .end = on_end};
