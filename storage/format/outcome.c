/* Names of stream states, and what is told of conditions and checkpoints. */
#include "storage/format/outcome.h"

#include "base/assert.h"
#include "base/text.h"
#include <stdio.h>

const char *stream_state_name(enum stream_state state)
{
	static const char *const names[] = {
		[STREAM_NONE] = "none",
		[STREAM_LIVE] = "live",
		[STREAM_DELETED] = "deleted",
		[STREAM_TOMBSTONED] = "tombstoned",
	};
	ASSERT(state <= STREAM_TOMBSTONED);
	return names[state];
}

void outcome_tell_no_checkpoint(struct outcome *outcome, struct span consumer)
{
	outcome->code = STATUS_NOT_FOUND;
	outcome->consumer = consumer;
	snprintf(outcome->message, sizeof outcome->message,
		 "the consumer has no checkpoint to delete");
}

void outcome_tell_checkpoint(struct outcome *outcome, struct span consumer,
			     const struct system_checkpoint *wanted, uint64_t if_position,
			     const struct system_checkpoint *stored)
{
	outcome->code = STATUS_CHECKPOINT_CONFLICT;
	outcome->consumer = consumer;
	outcome->checkpoint_position = stored->position;
	outcome->checkpoint_epoch = stored->epoch;
	if (!wanted->deleted && wanted->epoch < stored->epoch)
		snprintf(outcome->message, sizeof outcome->message,
			 "epoch %llu is fenced off: the checkpoint was stored with epoch %llu",
			 (unsigned long long)wanted->epoch, (unsigned long long)stored->epoch);
	else
		snprintf(outcome->message, sizeof outcome->message,
			 "the checkpoint is at position %llu, not at %llu",
			 (unsigned long long)stored->position, (unsigned long long)if_position);
}

void outcome_tell_too_wide(const struct condition *condition, struct outcome *outcome)
{
	outcome->code = STATUS_INVALID_ARGUMENT;
	outcome->condition_index = condition->index;
	snprintf(outcome->message, sizeof outcome->message,
		 "condition %u would scan too many events (the limit is %u without an index, or %u "
		 "for each of its parts); narrow the condition by types, tags, categories or "
		 "streams, or increase `after`",
		 condition->index, LIMIT_CONDITION_SCAN, LIMIT_CONDITION_SEEKS);
}

/* Behind a position that the log does not have is nothing: such a condition would always hold, and guard nothing. */
void outcome_tell_beyond_log(const struct condition *condition, uint64_t head,
			     struct outcome *outcome)
{
	outcome->code = STATUS_INVALID_ARGUMENT;
	outcome->condition_index = condition->index;
	snprintf(outcome->message, sizeof outcome->message,
		 "condition %u: `after` is %llu, but the log ends at position %llu; was the store "
		 "restored or recreated?",
		 condition->index, (unsigned long long)condition->after, (unsigned long long)head);
}

void outcome_tell_condition(const struct condition *condition, uint64_t position,
			    struct outcome *outcome)
{
	outcome->code = STATUS_CONDITION_FAILED;
	outcome->condition_index = condition->index;
	outcome->condition_position = position;
	snprintf(outcome->message, sizeof outcome->message,
		 "condition %u failed: a matching event exists at position %llu, which is after "
		 "position %llu",
		 condition->index, (unsigned long long)position,
		 (unsigned long long)condition->after);
}

/* What its stream is, as the beginning of a sentence. */
static void describe_stream(const struct violation *violation, char *into, size_t size)
{
	char name[100];

	text_copy_name(violation->expected.stream, name, sizeof name);
	if (violation->state == STREAM_NONE)
		snprintf(into, size, "the stream '%s' does not exist", name);
	else
		snprintf(into, size, "the stream '%s' is %sat version %llu", name,
			 violation->state == STREAM_DELETED      ? "deleted, "
			 : violation->state == STREAM_TOMBSTONED ? "permanently deleted, "
								 : "",
			 (unsigned long long)violation->actual);
}

static void describe_expected(const struct expectation *expected, char *into, size_t size)
{
	if (expected->kind == EXPECTATION_NO_STREAM)
		snprintf(into, size, "no stream of that name was expected");
	else if (expected->kind == EXPECTATION_STREAM_EXISTS)
		snprintf(into, size, "a stream with events was expected");
	else
		snprintf(into, size, "version %llu was expected",
			 (unsigned long long)expected->version);
}

void outcome_tell_violations(struct outcome *outcome, uint32_t count)
{
	const struct violation *first = &outcome->violations[0];
	unsigned long long version = first->expected.version;
	char stream[160], expected[64];

	outcome->code = STATUS_WRONG_EXPECTED_VERSION;
	describe_stream(first, stream, sizeof stream);
	describe_expected(&first->expected, expected, sizeof expected);
	if (first->expected.kind == EXPECTATION_AT_LEAST && first->state == STREAM_LIVE &&
	    first->actual >= version)
		snprintf(outcome->message, sizeof outcome->message,
			 "version %llu was deleted, and the stream has since been recreated",
			 version);
	else if (first->expected.kind == EXPECTATION_AT_LEAST)
		snprintf(outcome->message, sizeof outcome->message,
			 "%s: it has not reached version %llu", stream, version);
	else if (outcome->violation_count == 1)
		snprintf(outcome->message, sizeof outcome->message, "%s: %s", stream, expected);
	else
		snprintf(outcome->message, sizeof outcome->message,
			 "%s: %s; %u of %u expectations failed", stream, expected,
			 outcome->violation_count, count);
}
