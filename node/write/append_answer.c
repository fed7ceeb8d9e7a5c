/* Outcomes of the log as the answers that clients get. */
#include "node/write/append_answer.h"
#include "node/net/error_answer.h"

#include "base/assert.h"
#include "node/request/request.h"

/* What most results take. A buffer that grows from nothing is moved three times on the way. */
#define RESULT_BYTES 224

void append_answer_result(struct buffer *into, const struct outcome *outcome, bool one_stream)
{
	ASSERT(outcome->code == STATUS_OK);
	ASSERT(!one_stream || outcome->stream_count == 1);
	buffer_reserve(into, RESULT_BYTES);
	mp_write_map(into, (one_stream ? 7u : 5u) + outcome->has_checkpoint);
	mp_put_u64(into, "first_position", outcome->first_position);
	mp_put_u64(into, "position", outcome->position);
	mp_put_map(into, "versions", outcome->stream_count);
	for (uint32_t i = 0; i < outcome->stream_count; i++) {
		mp_write_str(into, outcome->streams[i].stream);
		mp_write_u64(into, outcome->streams[i].version);
	}
	if (one_stream) {
		mp_put_u64(into, "first_version", outcome->streams[0].first_version);
		mp_put_u64(into, "version", outcome->streams[0].version);
	}
	mp_put_bool(into, "duplicate", outcome->duplicate);
	mp_put_i64(into, "created", outcome->created);
	if (!outcome->has_checkpoint)
		return;
	mp_put_map(into, "checkpoint", 2);
	mp_put_u64(into, "position", outcome->checkpoint_position);
	mp_put_u64(into, "epoch", outcome->checkpoint_epoch);
}

/* As the client wrote it. */
static void write_expected(struct buffer *into, const struct expectation *expected)
{
	switch (expected->kind) {
	case EXPECTATION_VERSION:
	case EXPECTATION_AT_LEAST:
	case EXPECTATION_BEHIND:
		mp_write_u64(into, expected->version);
		break;
	case EXPECTATION_NO_STREAM:
		mp_write_string(into, "no_stream");
		break;
	case EXPECTATION_STREAM_EXISTS:
		mp_write_string(into, "stream_exists");
		break;
	case EXPECTATION_ANY:
		mp_write_string(into, "any");
		break;
	}
}

static void write_violations(struct buffer *into, const struct outcome *outcome)
{
	mp_put_array(into, "violations", outcome->violation_count);
	for (uint32_t i = 0; i < outcome->violation_count; i++) {
		const struct violation *violation = &outcome->violations[i];

		mp_write_map(into, 5);
		mp_put_u64(into, "index", violation->expected.index);
		mp_put_str(into, "stream", violation->expected.stream);
		mp_write_string(into, "expected");
		write_expected(into, &violation->expected);
		mp_put_u64(into, "actual", violation->actual);
		mp_put_string(into, "state", stream_state_name(violation->state));
	}
}

void append_answer_error(struct buffer *into, const struct outcome *outcome, uint32_t extra)
{
	ASSERT(outcome->code != STATUS_OK && outcome->code < STATUS_COUNT);
	switch (outcome->code) {
	case STATUS_WRONG_EXPECTED_VERSION:
		error_answer_begin(into, extra + 1, outcome->code, outcome->message);
		write_violations(into, outcome);
		break;
	case STATUS_EVENT_ID_CONFLICT:
		error_answer_begin(into, extra + 3, outcome->code, outcome->message);
		mp_put_bin(into, "id", span_of(outcome->conflict_id, UUID_BYTES));
		mp_put_str(into, "stream", outcome->conflict_stream);
		mp_put_u64(into, "version", outcome->conflict_version);
		break;
	case STATUS_CONDITION_FAILED:
		error_answer_begin(into, extra + 2, outcome->code, outcome->message);
		mp_put_u64(into, "index", outcome->condition_index);
		mp_put_u64(into, "position", outcome->condition_position);
		break;
	case STATUS_CHECKPOINT_CONFLICT:
		error_answer_begin(into, extra + 3, outcome->code, outcome->message);
		mp_put_str(into, "consumer", outcome->consumer);
		mp_put_u64(into, "position", outcome->checkpoint_position);
		mp_put_u64(into, "epoch", outcome->checkpoint_epoch);
		break;
	case STATUS_NOT_FOUND:
		ASSERT(extra == 0); /* there are no events to send along */
		error_answer_absent(into, outcome->message, "checkpoint", "consumer",
				    outcome->consumer);
		break;
	case STATUS_INVALID_ARGUMENT: /* the message names the event or the condition */
		error_answer_begin(into, extra + 1 + (outcome->tag_rule != 0), outcome->code,
				   outcome->message);
		mp_put_string(into, "argument", outcome->is_about_events ? "events" : "condition");
		if (outcome->tag_rule != 0)
			mp_put_u64(into, "index", outcome->event_index);
		break;
	case STATUS_TOO_LARGE:
		error_answer_begin(into, extra + 2, outcome->code, outcome->message);
		mp_put_u64(into, "limit", outcome->limit);
		mp_put_u64(into, "size", outcome->size);
		break;
	case STATUS_STREAM_TOMBSTONED:
	case STATUS_STREAM_DELETED:
		error_answer_begin(into, extra + 1, outcome->code, outcome->message);
		mp_put_str(into, "stream", outcome->conflict_stream);
		break;
	case STATUS_OVERLOADED:
		error_answer_begin(into, extra + 2, outcome->code, outcome->message);
		mp_put_u64(into, "retry_after_ms", 0);
		mp_put_string(into, "reason", "store");
		break;
	default:
		error_answer_begin(into, extra, outcome->code, outcome->message);
	}
}
