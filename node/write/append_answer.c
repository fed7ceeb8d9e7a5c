/* Outcomes of the log as the answers that clients get. */
#include "node/write/append_answer.h"
#include "node/net/error_answer.h"

#include "base/assert.h"
#include "node/request/request.h"

/* What most results take. A buffer that grows from nothing is moved three times on the way. */
#define RESULT_BYTES 224

static void write_u64(struct buffer *into, const char *name, uint64_t value)
{
	mp_write_string(into, name);
	mp_write_u64(into, value);
}

void append_answer_result(struct buffer *into, const struct outcome *outcome, bool one_stream)
{
	ASSERT(outcome->code == STATUS_OK);
	ASSERT(!one_stream || outcome->stream_count == 1);
	buffer_reserve(into, RESULT_BYTES);
	mp_write_map(into, (one_stream ? 7u : 5u) + outcome->has_checkpoint);
	write_u64(into, "first_position", outcome->first_position);
	write_u64(into, "position", outcome->position);
	mp_write_string(into, "versions");
	mp_write_map(into, outcome->stream_count);
	for (uint32_t i = 0; i < outcome->stream_count; i++) {
		mp_write_str(into, outcome->streams[i].stream);
		mp_write_u64(into, outcome->streams[i].version);
	}
	if (one_stream) {
		write_u64(into, "first_version", outcome->streams[0].first_version);
		write_u64(into, "version", outcome->streams[0].version);
	}
	mp_write_string(into, "duplicate");
	mp_write_bool(into, outcome->duplicate);
	mp_write_string(into, "created");
	mp_write_i64(into, outcome->created);
	if (!outcome->has_checkpoint)
		return;
	mp_write_string(into, "checkpoint");
	mp_write_map(into, 2);
	write_u64(into, "position", outcome->checkpoint_position);
	write_u64(into, "epoch", outcome->checkpoint_epoch);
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
	mp_write_string(into, "violations");
	mp_write_array(into, outcome->violation_count);
	for (uint32_t i = 0; i < outcome->violation_count; i++) {
		const struct violation *violation = &outcome->violations[i];

		mp_write_map(into, 5);
		write_u64(into, "index", violation->expected.index);
		mp_write_string(into, "stream");
		mp_write_str(into, violation->expected.stream);
		mp_write_string(into, "expected");
		write_expected(into, &violation->expected);
		write_u64(into, "actual", violation->actual);
		mp_write_string(into, "state");
		mp_write_string(into, stream_state_name(violation->state));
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
		mp_write_string(into, "id");
		mp_write_bin(into, span_of(outcome->conflict_id, UUID_BYTES));
		mp_write_string(into, "stream");
		mp_write_str(into, outcome->conflict_stream);
		write_u64(into, "version", outcome->conflict_version);
		break;
	case STATUS_CONDITION_FAILED:
		error_answer_begin(into, extra + 2, outcome->code, outcome->message);
		write_u64(into, "index", outcome->condition_index);
		write_u64(into, "position", outcome->condition_position);
		break;
	case STATUS_CHECKPOINT_CONFLICT:
		error_answer_begin(into, extra + 3, outcome->code, outcome->message);
		mp_write_string(into, "consumer");
		mp_write_str(into, outcome->consumer);
		write_u64(into, "position", outcome->checkpoint_position);
		write_u64(into, "epoch", outcome->checkpoint_epoch);
		break;
	case STATUS_NOT_FOUND:
		ASSERT(extra == 0); /* there are no events to send along */
		error_answer_absent(into, outcome->message, "checkpoint", "consumer",
				    outcome->consumer);
		break;
	case STATUS_INVALID_ARGUMENT: /* of a condition, whose index the message tells */
		error_answer_begin(into, extra + 1, outcome->code, outcome->message);
		mp_write_string(into, "argument");
		mp_write_string(into, "condition");
		break;
	case STATUS_STREAM_TOMBSTONED:
	case STATUS_STREAM_DELETED:
		error_answer_begin(into, extra + 1, outcome->code, outcome->message);
		mp_write_string(into, "stream");
		mp_write_str(into, outcome->conflict_stream);
		break;
	default:
		error_answer_begin(into, extra, outcome->code, outcome->message);
	}
}
