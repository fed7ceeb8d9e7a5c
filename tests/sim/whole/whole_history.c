/*
 * Observes every decision of every node, also when a node replays its Raft log.
 *
 * The first node to write a position gives the model its record, and all other nodes must write the same record there. Each
 * decision about an append must also be the one that the model makes at that head. A node that decides differently is
 * therefore caught at once, even if both decisions are rejections and no client hears of the difference.
 */
#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "storage/decide/machine.h"
#include "storage/format/command.h"
#include "storage/format/record.h"
#include "tests/sim/whole/whole.h"

#include <string.h>

struct verdict {
	enum status_code code;
	bool duplicate;
	uint64_t position; /* of the first event, or of the match of a condition; else 0 */
};

static uint32_t number_of(const struct whole_append *append)
{
	return (uint32_t)(append - model.appends);
}

static const struct whole_event *event_of(const struct record *record)
{
	uint32_t number = 0;

	if (record->stream.data[0] == '$' || !model_read_event_marker(record->data, &number) ||
	    number >= model.events_count)
		return NULL;
	return &model.events[number];
}

static uint32_t events_of(const struct whole_append *append)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < append->writes_count; i++)
		count += append->writes[i].events;
	return count;
}

/* ---- the model's decision ---- */

static bool expectation_holds(const struct annal_expect *expect, const struct whole_state *state)
{
	switch (expect->kind) {
	case ANNAL_EXPECT_NO_STREAM:
		return state->life != WHOLE_LIVE;
	case ANNAL_EXPECT_STREAM_EXISTS:
		return state->life == WHOLE_LIVE;
	case ANNAL_EXPECT_VERSION:
		return state->version == expect->version;
	default:
		return true;
	}
}

static bool check_holds(const struct whole_write *check, uint64_t head)
{
	const struct whole_state *state = model_state(check->stream, head);

	if (state->life == WHOLE_TOMBSTONED && check->expect.kind == ANNAL_EXPECT_VERSION)
		return false;
	return expectation_holds(&check->expect, state);
}

/* Returns the first position of the last copy that is stored at `head`, or 0. */
static uint64_t last_copy(const struct whole_append *append, uint64_t head)
{
	for (uint32_t i = append->copies_count; i > 0; i--)
		if (append->copies[i - 1] <= head)
			return append->copies[i - 1];
	return 0;
}

static uint32_t remembered_ids(const struct whole_append *append, uint64_t head)
{
	uint64_t first = last_copy(append, head);
	uint32_t count = 0;

	for (uint32_t i = 0; first != 0 && i < events_of(append); i++)
		count += !model_is_collectable(first + i, head);
	return count;
}

static struct verdict decide(const struct whole_append *append, uint64_t head)
{
	struct verdict verdict = {0};
	uint32_t remembered = remembered_ids(append, head);
	bool expectations_hold = check_holds(&append->check, head);

	for (uint32_t i = 0; i < append->writes_count; i++) {
		const struct whole_state *state = model_state(append->writes[i].stream, head);

		if (state->life == WHOLE_TOMBSTONED)
			return (struct verdict){.code = STATUS_STREAM_TOMBSTONED};
		expectations_hold &= expectation_holds(&append->writes[i].expect, state);
	}
	if (remembered == events_of(append))
		return (struct verdict){.duplicate = true, .position = last_copy(append, head)};
	if (remembered > 0)
		return (struct verdict){.code = STATUS_EVENT_ID_CONFLICT};
	if (!expectations_hold)
		return (struct verdict){.code = STATUS_WRONG_EXPECTED_VERSION};
	if (append->query != 0)
		verdict.code = model_decide_condition(append, head, &verdict.position);
	if (verdict.code == STATUS_OK)
		verdict.position = head + 1;
	return verdict;
}

static void check_decision(struct whole_append *append, bool is_stripped, uint64_t head,
			   const struct outcome *outcome)
{
	struct verdict wanted = decide(append, head);
	struct verdict made = {.code = outcome->code, .duplicate = outcome->duplicate};

	/* A stripped retry whose IDs have expired must store nothing. */
	if (is_stripped && wanted.code != STATUS_STREAM_TOMBSTONED &&
	    remembered_ids(append, head) == 0)
		wanted = (struct verdict){.code = STATUS_WRONG_EXPECTED_VERSION};
	/* The leader's table is ahead of the log, so it may have lost any lease. A receipt is checked when it is stored. */
	if (append->ack_lease != 0 && made.code == STATUS_CHECKPOINT_CONFLICT &&
	    wanted.code == STATUS_OK && !wanted.duplicate)
		wanted = made;
	if (made.code == STATUS_OK)
		made.position = outcome->first_position;
	if (made.code == STATUS_CONDITION_FAILED)
		made.position = outcome->condition_position;
	if (made.code != wanted.code || made.duplicate != wanted.duplicate ||
	    made.position != wanted.position)
		os_violation("%s decides append %u at head %" PRIu64 " as %s (position %" PRIu64
			     "), the model as %s (position %" PRIu64 ")",
			     os_current()->name, number_of(append), head, status_name(made.code),
			     made.position, status_name(wanted.code), wanted.position);
	whole_raise(&append->active_head, head);
	if (last_copy(append, head) != 0 && remembered_ids(append, head) < events_of(append))
		whole_saw(WHOLE_SEEN_IDS_EXPIRED);
	if (made.code == STATUS_OK)
		return;
	append->rejections |= 1U << made.code;
	append->retry_rejected |= last_copy(append, head) != 0;
}

/* ---- new records ---- */

/* Nobody retries an append without ids, so each one is proposed once and after the earlier ones of its connection. */
static void check_order(const struct whole_append *append)
{
	static const struct whole_append *last_of_connection[WHOLE_APPENDS_MAX];
	const struct whole_append **last = &last_of_connection[append->connection];

	if (append->connection != 0 && *last != NULL && *last >= append)
		os_violation("append %u is stored after append %u, which its connection sent later",
			     number_of(append), number_of(*last));
	*last = append;
}

static void take_append(struct whole_append *append, uint32_t written)
{
	uint64_t first = model.head + 1;
	uint32_t records = events_of(append) + (append->ack_lease != 0);

	if (written != records)
		os_violation("append %u has %u records, but %u are stored", number_of(append),
			     records, written);
	if (first <= append->floor)
		os_violation("append %u is at position %" PRIu64 ", but %" PRIu64
			     " was acknowledged before it was sent",
			     number_of(append), first, append->floor);
	check_order(append);
	ASSERT(append->copies_count < WHOLE_COPIES_MAX);
	append->copies[append->copies_count++] = first;
}

static void take_event(const struct record *record)
{
	const struct whole_event *event = event_of(record);

	if (event == NULL) {
		os_violation("position %" PRIu64 " has an event that nobody appended",
			     record->position);
		return;
	}
	const struct whole_append *append = &model.appends[event->append];
	struct whole_state state = *model_state(event->stream, model.head);
	uint64_t max_count = retention_of_stream(event->stream, model.head).max_count;
	uint64_t index = (uint64_t)(event - model.events) - append->writes[0].first_event;

	state.version++;
	if (record->version != state.version ||
	    record->position != last_copy(append, model.head) + index)
		os_violation("an event of append %u is out of place at position %" PRIu64
			     ", version %" PRIu64,
			     event->append, record->position, record->version);
	if (state.life == WHOLE_DELETED)
		state.kept_from = state.begun_at = state.version;
	if (max_count > 0 && state.version > max_count)
		whole_raise(&state.kept_from, state.version - max_count + 1);
	state.since = record->position;
	state.life = WHOLE_LIVE;
	state.undelete_until = 0;
	state.undeleted = false;
	model.records[record->position].event = event;
	model.records[record->position].is_counted = max_count > 0;
	if (model.records[record->position].written > record->created + WHOLE_HOUR_NS / 4)
		model.last_backdated = event->append;
	kept_rules_take_event(record->position);
	clock_check_event(record->position);
	model_change_state(event->stream, &state);
}

static void take_record(const struct record *record, uint64_t hash, int64_t written)
{
	static const struct {
		const char *prefix;
		void (*take)(const struct record *record);
	} system_streams[] = {
		{"$stream-", lifecycle_take_record},
		{"$truncated-", lifecycle_take_record},
		{"$$", document_take_record},
		{"$retention-", retention_take_record},
		{"$erasures", erasure_take_record},
		{"$taggings", tagging_take_record},
		{"$tag-rules", kept_rules_take_record},
		{"$snapshot-", snapshot_take_record},
		{"$truncated-$snapshot-", snapshot_take_expiry},
		{"$checkpoint-", checkpoint_take_record},
		{"$user-", account_take_record},
		{"$token-", account_take_record},
		{"$checkpoint-$group-", group_take_record},
		{"$stream-" WHOLE_TIMER_PREFIX, timer_take_life},
		{"$checkpoint-" WHOLE_TIMER_PREFIX, timer_take_checkpoint},
		{"$checkpoint-$timers-", timer_take_checkpoint},
	};

	ASSERT(model.head + 1 < WHOLE_RECORDS_MAX);
	if (record->position != model.head + 1 ||
	    record->created < model.records[model.head].created) {
		os_violation("position %" PRIu64 " does not follow %" PRIu64 " in place and time",
			     record->position, model.head);
		return;
	}
	model.records[++model.head] = (struct whole_record){
		.hash = hash,
		.created = record->created,
		.written = written > record->created ? written : record->created,
		.version = record->version};
	if (span_extends(record->stream, WHOLE_TIMER_PREFIX))
		timer_take_event(record);
	else if (record->stream.data[0] != '$')
		take_event(record);
	for (size_t i = 0; i < sizeof system_streams / sizeof system_streams[0]; i++)
		if (span_begins_with(record->stream, span_of_string(system_streams[i].prefix)))
			system_streams[i].take(record);
}

static void take_writes(struct whole_append *append, uint64_t head, int64_t now,
			const struct machine_decision *decision)
{
	if (append != NULL && head == model.head && decision->write_count > 0)
		take_append(append, decision->write_count);
	for (uint32_t i = 0; i < decision->write_count && !os.violated; i++) {
		const struct machine_write *write = &decision->writes[i];
		uint64_t position = head + 1 + i;
		struct record record;

		if (position <= model.head) {
			if (model.records[position].hash != write->hash)
				os_violation("%s writes another record at position %" PRIu64
					     " than an earlier decision did",
					     os_current()->name, position);
			continue;
		}
		int status = record_parse(span_of(write->bytes, write->size), &record);

		ASSERT(status == 0);
		/* An import counts as written when the leader received it, which is before it was proposed. */
		int64_t date =
			seal_date(span_of(write->bytes - write->seal, write->seal + write->size));

		take_record(&record, write->hash, date != 0 ? date : now);
		model.records[position].continues = i + 1 < decision->write_count;
	}
}

void model_check_atomic(const char *who, uint64_t head)
{
	if (head <= model.head && model.records[head].continues)
		os_violation("%s shows the log up to position %" PRIu64
			     ", which is inside an atomic append",
			     who, head);
}

/* ---- the hook ---- */

/* Returns the append that a command item carries, or NULL if it carries something else. */
static struct whole_append *append_of(struct span sections, bool *is_stripped)
{
	struct command_section section;
	struct record record;

	while (command_next_section(&sections, &section)) {
		if (section.tag != COMMAND_RECORD ||
		    record_parse(seal_open(section.content), &record) != 0)
			continue;
		/* A leader strips the data from a retry of erased events. */
		*is_stripped = record.stream.data[0] != '$' && record.data.size == 0;
		for (uint32_t i = 0; *is_stripped && i < model.events_count; i++)
			if (memcmp(model.events[i].id, record.id, ANNAL_ID_BYTES) == 0)
				return &model.appends[model.events[i].append];
		const struct whole_event *event = event_of(&record);

		return event != NULL ? &model.appends[event->append] : NULL;
	}
	return NULL;
}

WHOLE_WRAP(machine_decide);

int wrap_machine_decide(struct machine *machine, struct span sections, uint8_t *memory,
			int64_t created, uint32_t level, const struct machine_head *before,
			struct machine_decision *decision, struct error *error)
{
	uint64_t head = before->position;
	int status = real_machine_decide(machine, sections, memory, created, level, before,
					 decision, error);

	if (status != 0 || os.violated)
		return status;
	if (head > model.head) {
		os_violation("%s is at position %" PRIu64 ", but the log ends at %" PRIu64,
			     os_current()->name, head, model.head);
		return status;
	}
	bool is_stripped = false;
	struct whole_append *append = append_of(sections, &is_stripped);

	if (level < LEVEL_LOWEST)
		os_violation("a command is decided at feature level %" PRIu32, level);
	if (created > model.latest_ns)
		model.latest_ns = created;
	if (append != NULL)
		check_decision(append, is_stripped, head, &decision->outcome);
	if (append != NULL && decision->outcome.duplicate)
		retry_check_item(sections, head);
	take_writes(append, head, created, decision);
	return status;
}

void model_check_appends(void)
{
	for (uint32_t i = 0; i < model.appends_count; i++) {
		const struct whole_append *append = &model.appends[i];

		if (append->result == WHOLE_REFUSED && !append->once_unknown &&
		    append->copies_count > 0 && !append->retry_rejected)
			os_violation("append %u was reported as failed and is stored at position "
				     "%" PRIu64,
				     i, append->copies[0]);
	}
}
