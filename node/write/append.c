/*
 * Handles an append on the leader, from its arguments to its response. The functions are in the order in which an
 * append reaches them. pending_write.h describes the steps that all writes share.
 *
 *   method_append ── another node is the leader ──► forwarded (node/leader/route.h)
 *        │
 *   intake_enter     waits until the log has room (node/leader/intake.h) ── timeout, leadership lost ──► error
 *        │
 *   make_item        encodes the arguments as a command (called by write_line.h) ── invalid argument ──► error
 *        │           the command is proposed ── not the leader, overloaded or stopping ──► forwarded, or error
 *        ▼
 *    PROPOSED        a majority writes it to the log, and it is applied ── leadership lost ──► error
 *        │
 *   on_decided       encodes the response while the outcome is valid
 *        │
 *   on_done ────────────────────────────────────────────────► RESPONSE SENT
 *        │ rejected, and the client asked for `on_conflict`       ▲
 *        ▼                                                        │
 *   add_unseen       a worker adds the events that the client has not seen: those after the expected versions, or
 *                    those that match the condition
 */
#include "node/write/append.h"

#include "base/assert.h"
#include "base/format/seal.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/net/error_answer.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include "node/write/append_answer.h"
#include "node/write/append_decode.h"
#include "node/write/write_line.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define UNSEEN_STREAMS 16u /* of a refused append, whose events are sent along */

/* Events of one stream that a refused client has not seen. */
struct unseen {
	struct span stream; /* points into the item */
	uint64_t from;      /* version */
};

struct append {
	struct pending_write write; /* first, so that a write is its append */
	struct append_form form;
	struct append_ack *ack; /* NULL: none */
	bool duplicate;
	bool refused_by_condition;
	uint32_t condition_index;
	uint64_t condition_position;
	uint64_t tag_rule; /* the strict rule that has rejected it, or 0 */
	uint32_t unseen_count;
	struct unseen unseen[UNSEEN_STREAMS];
};

static_assert(sizeof(struct append) <= PENDING_WRITE_KEPT_BYTES, "an append allocates nothing");

struct append_service {
	struct node *node;
	struct append_decoder decoder;
	struct write_lines *lines;
};

/* The steps, in their order. */
static bool make_item(struct pending_write *write);
static void on_refused(struct pending_write *write);
static void on_decided(struct proposal *proposal, const struct outcome *outcome);
static void on_done(struct proposal *proposal, enum proposal_result result);
static void add_unseen(struct work *work);

/* ---- from the request to the proposal: loop ---- */

void method_append(struct request *request)
{
	static const struct write_kind kind = {
		.bytes = sizeof(struct append),
		.unset = sizeof((struct append *)NULL)->unseen,
		.make = make_item,
		.refused = on_refused,
		.decided = on_decided,
		.done = on_done,
	};

	ASSERT(request->references == 1);
	write_route(request, &kind);
}

static void answer_problem(struct request *request, const struct append_problem *problem)
{
	/* An earlier leader, with another clock or other limits, may have stored the append. */
	if (request_answer_if_unsure(request))
		return;
	if (problem->code == STATUS_TOO_LARGE)
		request_answer_too_large(request, problem->limit, problem->size, problem->message);
	else
		request_answer_invalid(request, problem->argument, "%s", problem->message);
}

/* Builds the command from the arguments. Returns false if it rejects the request, now or later. */
static bool make_item(struct pending_write *write)
{
	struct append *append = (struct append *)write;
	struct request *request = write->request;
	struct buffer *item = &write->item;
	struct append_problem problem;

	/* Records name their stream and have blanks: mostly less than a quarter more than was sent. */
	buffer_reserve(item, request->params.size + request->params.size / 4 + 256);
	if (append_decode(&request->node->appends->decoder, &request->arguments, item,
			  &append->form, &problem)) {
		if (append->form.ack.data == NULL)
			return true;
		append->ack = request->node->append_acks->begin(request, append->form.ack, item);
		return append->ack != NULL;
	}
	answer_problem(request, &problem);
	return false;
}

static void end_ack(struct append *append, enum append_ack_result result)
{
	if (append->ack != NULL)
		append->write.request->node->append_acks->end(append->ack, result, &append->write);
}

static void on_refused(struct pending_write *write)
{
	struct append *append = (struct append *)write;

	end_ack(append, APPEND_ACK_REJECTED);
	append->ack = NULL;
}

/* ---- the outcome: where it is applied ---- */

/* The expectation's stream name lies in the machine's memory: find it in the item, which stays. */
static struct span name_in_item(const struct append *append, struct span name)
{
	const struct buffer *item = &append->write.item;
	const uint8_t *found = memmem(item->data, item->size, name.data, name.size);

	ASSERT(found != NULL);
	return span_of(found, name.size);
}

static void note_unseen(struct append *append, const struct violation *violation)
{
	const struct expectation *expected = &violation->expected;

	if (expected->kind != EXPECTATION_VERSION && expected->kind != EXPECTATION_NO_STREAM)
		return;
	if (violation->actual <= expected->version || append->unseen_count == UNSEEN_STREAMS)
		return;
	append->unseen[append->unseen_count++] = (struct unseen){
		.stream = name_in_item(append, expected->stream), .from = expected->version + 1};
}

/* What add_unseen has to read: the outcome is gone by then. */
static void note_all_unseen(struct append *append, const struct outcome *outcome)
{
	append->condition_index = outcome->condition_index;
	append->condition_position = outcome->condition_position;
	for (uint32_t i = 0; i < outcome->violation_count; i++)
		note_unseen(append, &outcome->violations[i]);
}

/* The event that the append begins with: where it is stored already. */
static struct outcome refuse_duplicate(const struct append *append, const struct outcome *outcome)
{
	struct outcome refused = {.code = STATUS_EVENT_ID_CONFLICT};
	struct span items = buffer_span(&append->write.item), sections;
	struct command_section section = {0};

	if (command_next_item(&items, &sections))
		while (command_next_section(&sections, &section) && section.tag != COMMAND_RECORD)
			;
	ASSERT(section.tag == COMMAND_RECORD); /* without events there are no duplicates */
	struct span record = seal_open(section.content);

	memcpy(refused.conflict_id, record_id(record.data), UUID_BYTES);
	refused.conflict_stream = record_stream(record.data);
	for (uint32_t i = 0; i < outcome->stream_count; i++)
		if (span_equal(outcome->streams[i].stream, refused.conflict_stream))
			refused.conflict_version = outcome->streams[i].first_version;
	snprintf(refused.message, sizeof refused.message,
		 "the events of this append are already stored: the first is at position %llu",
		 (unsigned long long)outcome->first_position);
	return refused;
}

static void write_lease_lost(struct append *append)
{
	struct buffer *answer = &append->write.answer;

	append->write.code = STATUS_LEASE_LOST;
	append->form.with_events = false;
	error_answer_begin(answer, 2, STATUS_LEASE_LOST,
			   "the lease no longer holds all the acknowledged events, or the group "
			   "was reset or deleted; nothing was written");
	mp_put_str(answer, "group", append->ack->group);
	mp_put_str(answer, "lease", append->ack->lease);
}

static void on_decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct append *append = (struct append *)proposal;
	struct outcome refused, plain;

	if (append->ack != NULL && outcome->code == STATUS_CHECKPOINT_CONFLICT) {
		write_lease_lost(append);
		return;
	}
	if (append->ack != NULL) {
		append->ack->position = outcome->position;
		plain = *outcome;
		plain.has_checkpoint = false; /* the receipt is not the client's checkpoint */
		outcome = &plain;
	}
	if (outcome->duplicate && append->form.refuses_duplicate) {
		refused = refuse_duplicate(append, outcome);
		outcome = &refused;
	}
	struct buffer *answer = &append->write.answer;

	append->write.code = outcome->code;
	append->duplicate = outcome->duplicate;
	if (outcome->code == STATUS_OK) {
		append_answer_result(answer, outcome, append->form.one_stream);
		return;
	}
	append->tag_rule = outcome->tag_rule;
	append->refused_by_condition = outcome->code == STATUS_CONDITION_FAILED;
	append->form.with_events =
		append->form.with_events &&
		(outcome->code == STATUS_WRONG_EXPECTED_VERSION || append->refused_by_condition);
	append_answer_error(answer, outcome, append->form.with_events ? 1 : 0);
	if (append->form.with_events)
		note_all_unseen(append, outcome);
}

/* ---- the answer: loop ---- */

/* Each rule has its own rate limit, so that frequent rejections cannot hide rare ones. */
static void log_strict_rejection(const struct append *append)
{
	static struct log_place places[LIMIT_TAG_RULES];
	const struct request *request = append->write.request;
	MP_UNPACK(error, buffer_span(&append->write.answer));
	struct span message;

	if (log_enabled(LOG_LEVEL_WARN) && mp_str(mp_get(error, "message"), &message))
		log_write(&places[append->tag_rule % LIMIT_TAG_RULES], LOG_LEVEL_WARN, "tags",
			  "a strict rule rejected an append",
			  " rule=%" PRIu64 " who=\"%s\" from=\"%s\" reason=\"%.*s\"",
			  append->tag_rule, request->activity != NULL ? request->activity->who : "",
			  request->session != NULL ? session_peer_name(request->session) : "",
			  (int)message.size, (const char *)message.data);
}

static void on_done(struct proposal *proposal, enum proposal_result result)
{
	struct append *append = (struct append *)proposal;
	struct pending_write *write = &append->write;
	struct node_counters *counters = write->request->node->counters;

	if (result != PROPOSAL_DECIDED) {
		end_ack(append,
			result == PROPOSAL_UNKNOWN ? APPEND_ACK_UNKNOWN : APPEND_ACK_REJECTED);
		write_lost(write, result);
		return;
	}
	if (write->code == STATUS_INVALID_ARGUMENT && append->tag_rule != 0)
		log_strict_rejection(append);
	counters->appends++;
	counters->append_events += append->form.event_count;
	counters->append_bytes += append->form.bytes;
	counters->append_duplicates += append->duplicate;
	counters->append_conflicts += write->code != STATUS_OK;
	end_ack(append, write->code != STATUS_OK ? APPEND_ACK_REJECTED
			: append->duplicate      ? APPEND_ACK_DUPLICATE
						 : APPEND_ACK_STORED);
	if (write->answer.size == 0)
		write_end(write);
	else if (write->code != STATUS_OK && append->form.with_events)
		write_on_worker(write, add_unseen);
	else
		write_answer(write);
}

/* ---- the events that a refused client has not seen: worker ---- */

/* Cut the records one by one off the front. */
static bool next_record(struct span *records, struct span *record)
{
	struct mp_reader reader = mp_reader_of(*records);

	if (!mp_read_raw(&reader, record))
		return false;
	*records = span_of(reader.at, (size_t)(reader.end - reader.at));
	return true;
}

static int compare_positions(const void *left, const void *right)
{
	uint64_t a = record_position(((const struct span *)left)->data);
	uint64_t b = record_position(((const struct span *)right)->data);

	return a < b ? -1 : a > b;
}

static void warn(const struct error *error)
{
	log_warn("append", "cannot read the events that conflict with an append", "reason=\"%s\"",
		 error->message);
}

static void read_unseen(struct append *append, const struct unseen *unseen, struct buffer *records)
{
	struct read_range range = {.from = unseen->from,
				   .limit = LIMIT_READ_EVENTS,
				   .bytes_max = LIMIT_CONFLICT_BYTES};
	struct stream_status status;
	struct page page = {0};
	struct error error;

	buffer_init(&page.records);
	if (store_read_stream(append->write.request->node->store, unseen->stream, &range, &page,
			      &status, &error) == 0)
		buffer_append_span(records, buffer_span(&page.records));
	else
		warn(&error);
	buffer_close(&page.records);
}

/* The condition that failed, in the item. */
static bool find_condition(const struct append *append, struct condition *condition)
{
	struct span items = buffer_span(&append->write.item), sections;
	struct command_section section;
	struct error error;

	if (!command_next_item(&items, &sections))
		return false;
	while (command_next_section(&sections, &section))
		if (section.tag == COMMAND_CONDITION &&
		    command_parse_condition(section.content, condition, &error) == 0 &&
		    condition->index == append->condition_index)
			return true;
	return false;
}

/* One page of what matches the condition that failed: its first match is known. */
static void read_matches(struct append *append, struct buffer *records)
{
	struct read_range range = {.from = append->condition_position,
				   .limit = LIMIT_READ_EVENTS,
				   .bytes_max = LIMIT_CONFLICT_BYTES};
	struct store *store = append->write.request->node->store;
	struct condition condition;
	struct page page = {0};
	struct query query;
	struct error error;
	bool found = find_condition(append, &condition);

	ASSERT(found);
	query_init(&query);
	buffer_init(&page.records);
	int rc = query_parse(condition.query, &query, &error);

	ASSERT(rc == 0);
	rc = query_is_all(&query) ? store_read_all(store, &range, false, &page, &error)
				  : store_read_query(store, &query, &range, &page, &error);
	if (rc == 0)
		buffer_append_span(records, buffer_span(&page.records));
	else
		warn(&error);
	buffer_close(&page.records);
	query_close(&query);
}

/* Write the oldest of the records, in the order of the log, at most LIMIT_CONFLICT_BYTES. */
static void write_unseen(struct buffer *into, struct span records)
{
	struct buffer spans;
	struct span record;
	size_t bytes = 0;
	uint32_t count = 0;

	buffer_init(&spans);
	while (next_record(&records, &record))
		buffer_append(&spans, &record, sizeof record);
	struct span *sorted = (struct span *)(void *)spans.data;
	size_t found = spans.size / sizeof record;

	if (found > 1)
		qsort(sorted, found, sizeof *sorted, compare_positions);
	while (count < found && bytes + sorted[count].size <= LIMIT_CONFLICT_BYTES)
		bytes += sorted[count++].size;
	mp_put_array(into, "events", count);
	for (uint32_t i = 0; i < count; i++)
		buffer_append_span(into, sorted[i]);
	buffer_close(&spans);
}

static void on_unseen_added(struct node_post *post)
{
	write_answer(write_of_post(post));
}

static void add_unseen(struct work *work)
{
	struct append *append = (struct append *)write_of_work(work);
	struct buffer records;

	buffer_init(&records);
	if (append->refused_by_condition)
		read_matches(append, &records);
	for (uint32_t i = 0; i < append->unseen_count; i++)
		read_unseen(append, &append->unseen[i], &records);
	write_unseen(&append->write.answer, buffer_span(&records));
	buffer_close(&records);
	write_come_back(&append->write, on_unseen_added);
}

/* ---- what all appends share ---- */

struct append_service *append_service_new(struct node *node)
{
	struct append_service *service = memory_zeroed(1, sizeof *service);

	service->node = node;
	service->lines = write_lines_new(node);
	append_decoder_init(&service->decoder, node->settings.max_append, node->settings.max_event);
	service->decoder.clock = &node->clock;
	service->decoder.store = node->store;
	return service;
}

void append_add_record(struct node *node, struct buffer *item, const struct record_fields *fields)
{
	salts_add_record(&node->appends->decoder.salts, item, fields);
}

struct write_lines *append_lines(struct node *node)
{
	return node->appends->lines;
}

void append_service_free(struct append_service *service)
{
	ASSERT(service->node->writes_in_flight == 0);
	append_decoder_close(&service->decoder);
	write_lines_free(service->lines);
	memory_free(service);
}
