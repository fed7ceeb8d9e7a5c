/*
 * stream_truncate, stream_delete, stream_undelete, stream_tombstone: what becomes of a stream
 * (docs/reference/protocol.md; storage/decide/life.h has who is told what). They are written as pending_write.h says.
 */
#include "node/lifecycle/stream_lifecycle.h"

#include "base/assert.h"
#include "node/net/error_answer.h"
#include "node/request/methods.h"
#include "node/write/append.h"
#include "node/write/append_answer.h"
#include "node/write/append_decode.h"
#include "node/write/pending_write.h"

#define NS_OF_SECOND UINT64_C(1000000000)

struct life_write {
	struct pending_write write; /* first */
	enum life_action action;
};

static enum life_action action_of(const struct request *request)
{
	static const struct {
		const char *method;
		enum life_action action;
	} actions[] = {
		{"stream_truncate", LIFE_TRUNCATE},
		{"stream_delete", LIFE_DELETE},
		{"stream_undelete", LIFE_UNDELETE},
		{"stream_tombstone", LIFE_TOMBSTONE},
	};
	size_t at = 0;

	while (strcmp(actions[at].method, request->method->name) != 0) {
		at++;
		ASSERT(at < sizeof actions / sizeof actions[0]);
	}
	return actions[at].action;
}

/* ---- the item ---- */

static bool get_expected(struct request *request, struct expectation *expectation)
{
	struct span raw = {0};

	(void)arguments_find(&request->arguments, "expected_version", &raw);
	if (append_read_expected(raw, expectation))
		return true;
	request_answer_invalid(request, "expected_version",
			       "expected_version " APPEND_EXPECTED_WORDS);
	return false;
}

/* The first version that stays. */
static bool get_before(struct request *request, uint64_t *before)
{
	return request_arg_u64(request, "before", 1, UINT64_MAX, before) &&
	       request_arg_required(request, "before", "the version of the first event to keep");
}

/* Only a stream with an event can be truncated or tombstoned, so one without any gets a placeholder in the same item. */
static void add_placeholder(struct pending_write *write, struct span stream)
{
	uint8_t id[UUID_BYTES];

	uuid7_generate(id);
	append_add_record(write->request->node, &write->item,
			  &(struct record_fields){.id = id,
						  .stream = stream,
						  .type = span_of_string("$streamDeleted")});
}

static bool get_unwritten(struct request *request, struct expectation *expectation)
{
	if (!request_arg_bool(request, "unwritten", &expectation->written))
		return false;
	if (!expectation->written)
		return true;
	expectation->kind = EXPECTATION_VERSION;
	return request_arg_check(request, "unwritten",
				 arguments_given(&request->arguments, "expected_version")
					 ? "cannot be combined with expected_version"
					 : NULL);
}

/* The placeholder of a truncation takes the last version that is removed. */
static bool check_unwritten_before(struct request *request, uint64_t before)
{
	return request_arg_check(request, "before",
				 before < 2 || before > LIMIT_FIRST_VERSION + 1
					 ? "must be between 2 and 2^52 + 1 with unwritten"
					 : NULL);
}

static bool make_item(struct pending_write *write)
{
	struct life_write *life = (struct life_write *)write;
	struct request *request = write->request;
	struct life_section section = {.action = action_of(request)};
	struct expectation expectation = {0};
	uint8_t id[UUID_BYTES];

	life->action = section.action;
	if (!request_arg_writable_stream(request, &section.stream) ||
	    !request_arg_id(request, id) || !get_expected(request, &expectation) ||
	    (life->action == LIFE_TRUNCATE && !get_before(request, &section.number)) ||
	    !get_unwritten(request, &expectation))
		return false;
	const bool creates_emptied = expectation.written && life->action == LIFE_TRUNCATE;

	if (creates_emptied && !check_unwritten_before(request, section.number))
		return false;
	if (life->action == LIFE_DELETE)
		section.number = request->node->settings.undelete_seconds * NS_OF_SECOND;
	section.id = id;
	write->deletion = (struct write_deletion){
		DELETION_OF_STREAM, section.stream,
		life->action == LIFE_TRUNCATE ? section.number : UINT64_MAX, 0};
	expectation.stream = section.stream;
	size_t offset = command_item_begin(&write->item);

	command_item_add_expectation(&write->item, &expectation);
	if (creates_emptied)
		command_item_add_expectation(&write->item,
					     &(struct expectation){.kind = EXPECTATION_BEHIND,
								   .written = true,
								   .version = section.number - 2,
								   .stream = section.stream});
	if (expectation.written)
		add_placeholder(write, section.stream);
	command_item_add_life(&write->item, &section);
	command_item_end(&write->item, offset);
	return true;
}

/* ---- the answer ---- */

static void write_result(struct buffer *into, enum life_action action,
			 const struct outcome *outcome)
{
	bool until = action == LIFE_DELETE && outcome->life_until != 0;

	mp_write_map(into, until ? 3 : 2);
	if (action == LIFE_TRUNCATE)
		mp_put_u64(into, "first_version", outcome->life_first_version);
	else
		mp_put_u64(into, "version", outcome->life_version);
	/* A placeholder takes the position before the lifecycle record. */
	mp_put_u64(into, "position",
		   outcome->position + (outcome->stream_count > 0 && !outcome->duplicate));
	if (!until)
		return;
	mp_put_i64(into, "undelete_until", outcome->life_until);
}

void lifecycle_write_rejection(struct buffer *into, const struct outcome *outcome)
{
	if (outcome->code != STATUS_NOT_FOUND && outcome->code != STATUS_STREAM_NOT_FOUND) {
		append_answer_error(into, outcome, 0);
		return;
	}
	bool is_alive = outcome->code == STATUS_NOT_FOUND;

	error_answer_begin(into, is_alive ? 2 : 1, outcome->code, outcome->message);
	if (is_alive) {
		mp_put_string(into, "what", "deleted stream");
	}
	mp_put_str(into, "stream", outcome->conflict_stream);
}

static void decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct life_write *life = (struct life_write *)proposal;

	life->write.code = outcome->code;
	if (outcome->code == STATUS_OK)
		write_result(&life->write.answer, life->action, outcome);
	else
		lifecycle_write_rejection(&life->write.answer, outcome);
}

/* ---- the way in ---- */

void method_stream_life(struct request *request)
{
	static const struct write_kind kind = {
		.bytes = sizeof(struct life_write),
		.make = make_item,
		.decided = decided,
	};

	write_route(request, &kind);
}
