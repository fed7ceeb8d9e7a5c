/* Checkpoints, and what is to become of streams: what the machine decides about system records. */
#include "storage/decide/machine_inside.h"

#include "base/assert.h"
#include "base/format/feature_level.h"
#include "storage/format/retention_record.h"

#include <errno.h>
#include <stdio.h>

/* ---- the checkpoint ---- */

/* Read the stored checkpoint, which is the last record of its stream. */
static int find_checkpoint(struct machine *machine, const struct machine_target *target,
			   struct system_checkpoint *stored, struct error *error)
{
	struct record record;

	*stored = (struct system_checkpoint){.deleted = true};
	if (target->facts.version == 0)
		return 0;
	buffer_clear(&machine->stored);
	int rc = machine->view.read_version(machine->view.arg, target->name, target->facts.version,
					    &machine->stored, error);
	if (rc != 0)
		return rc;
	if (record_parse(buffer_span(&machine->stored), &record) != 0 ||
	    system_checkpoint_parse(&record, stored) != 0)
		return error_set(error, -EBADMSG,
				 "the checkpoint record at version %llu of a consumer's checkpoint "
				 "stream is corrupt",
				 (unsigned long long)target->facts.version);
	return 0;
}

/* The record says what came of it, no longer what was asked for. */
static void rewrite_checkpoint(struct machine *machine)
{
	struct pending_checkpoint *checkpoint = &machine->checkpoint;
	struct record record;
	int rc = record_parse(checkpoint->asked.record, &record);

	ASSERT(rc == 0);
	buffer_clear(&machine->rewritten);
	system_checkpoint_encode_again(&record, &checkpoint->value, &machine->rewritten);
	checkpoint->write.bytes = machine->rewritten.data;
	checkpoint->write.size = (uint32_t)machine->rewritten.size;
	machine->rewrites = true;
}

int machine_decide_checkpoint(struct machine *machine, struct outcome *outcome, bool *decided,
			      struct error *error)
{
	struct pending_checkpoint *checkpoint = &machine->checkpoint;
	struct system_checkpoint stored;

	ASSERT(checkpoint->present);
	const struct machine_target *target =
		&ARRAY(machine->targets, struct machine_target)[checkpoint->write.target];
	struct checkpoint_ask ask = {
		.section = &checkpoint->asked,
		.stored = &stored,
		.claim_sets_position = machine->rules.claim_sets_first_position,
		.consumer = system_name(target->name, SYSTEM_CHECKPOINT_PREFIX),
		.position = machine->head + COUNT(machine->writes, struct machine_write) + 1};

	/* An unconditional record of a group replaces a journal that may be corrupt, so it must not read it. */
	if (machine->rules.replaces_journal_unread && checkpoint->value.group.size > 0 &&
	    !checkpoint->asked.has_if_position) {
		*decided = false;
		return 0;
	}
	int rc = find_checkpoint(machine, target, &stored, error);
	if (rc != 0)
		return rc;
	enum checkpoint_verdict verdict = checkpoint_decide(&ask, &checkpoint->value, outcome);

	if (verdict == CHECKPOINT_CHANGED)
		rewrite_checkpoint(machine);
	*decided = verdict == CHECKPOINT_REFUSED || verdict == CHECKPOINT_NO_FURTHER;
	if (verdict == CHECKPOINT_NO_FURTHER)
		outcome->first_position = outcome->position = machine->head;
	return 0;
}

int machine_tell_stored_checkpoint(struct machine *machine, struct outcome *outcome,
				   struct error *error)
{
	const struct pending_checkpoint *checkpoint = &machine->checkpoint;
	struct system_checkpoint stored = checkpoint->value;
	int rc = 0;

	ASSERT(checkpoint->present && outcome->code == STATUS_OK);
	if (outcome->duplicate)
		rc = find_checkpoint(
			machine,
			&ARRAY(machine->targets, struct machine_target)[checkpoint->write.target],
			&stored, error);
	outcome->has_checkpoint = true;
	outcome->checkpoint_position = stored.deleted ? 0 : stored.position;
	outcome->checkpoint_epoch = stored.deleted ? 0 : stored.epoch;
	return rc;
}

/* ---- the life of a stream ---- */

/* What was done to the stream last, which only an undelete asks; action 0: nothing. */
static int find_last_life(struct machine *machine, struct life_record *last, struct error *error)
{
	const struct machine_target *target =
		&ARRAY(machine->targets, struct machine_target)[machine->life.write.target];
	struct record record;

	*last = (struct life_record){0};
	if (target->facts.version == 0 || machine->life.asked.action != LIFE_UNDELETE)
		return 0;
	buffer_clear(&machine->stored);
	int rc = machine->view.read_version(machine->view.arg, target->name, target->facts.version,
					    &machine->stored, error);
	if (rc == 0 && (record_parse(buffer_span(&machine->stored), &record) != 0 ||
			life_parse(&record, last) != 0))
		rc = error_set(
			error, -EBADMSG,
			"a stream's latest lifecycle record (deletion or truncation) is corrupt");
	return rc;
}

static void tell_conflict(const struct record *record, struct outcome *outcome)
{
	outcome->code = STATUS_EVENT_ID_CONFLICT;
	memcpy(outcome->conflict_id, record->id, UUID_BYTES);
	outcome->conflict_stream = record->stream;
	outcome->conflict_version = record->version;
	snprintf(outcome->message, sizeof outcome->message,
		 "this ID was already used for another operation, at position %llu",
		 (unsigned long long)record->position);
}

int machine_decide_stored_life(struct machine *machine, struct outcome *outcome, bool *decided,
			       struct error *error)
{
	const struct life_section *asked = &machine->life.asked;
	struct life_record life;
	struct record record;
	uint64_t position = 0;
	bool forgotten = false;
	int rc = machine->view.find_id(machine->view.arg, asked->id, &position, error);

	if (rc == 0 && position != 0)
		rc = machine->view.is_forgotten(machine->view.arg, position, &forgotten, error);
	if (rc != 0 || position == 0 || forgotten)
		return rc;
	buffer_clear(&machine->conflict);
	rc = machine->view.read(machine->view.arg, position, &machine->conflict, error);
	if (rc != 0)
		return rc;
	if (record_parse(buffer_span(&machine->conflict), &record) != 0 ||
	    memcmp(record.id, asked->id, UUID_BYTES) != 0)
		return error_set(error, -EBADMSG,
				 "the event ID index is corrupt: it points to position %llu, which "
				 "does not contain the expected record",
				 (unsigned long long)position);
	*decided = true;
	/* The level may have risen since, and with it the stream of such records may be another one. */
	if (life_parse(&record, &life) != 0 || life.action != asked->action ||
	    !span_equal(life_stream(record.stream), asked->stream)) {
		tell_conflict(&record, outcome);
		return 0;
	}
	outcome->duplicate = true;
	outcome->first_position = outcome->position = position;
	outcome->created = record.created;
	outcome->life_version = life.version;
	outcome->life_first_version = life.first_version;
	outcome->life_until = life.until;
	return 0;
}

static bool has_known_records(const struct machine *machine)
{
	const struct machine_write *writes = ARRAY(machine->writes, struct machine_write);
	const struct machine_target *targets = ARRAY(machine->targets, struct machine_target);
	const struct life_section *asked = &machine->life.asked;
	uint32_t count = COUNT(machine->writes, struct machine_write);
	enum retention_kind kind;
	struct span name;

	if (asked->action == LIFE_TOMBSTONE ||
	    (asked->action == LIFE_TRUNCATE && machine->level >= LEVEL_SAFE_DEFAULTS &&
	     writes[0].target == machine->life.target)) {
		const struct expectation *first = ARRAY(machine->expectations, struct expectation);

		return count == 1 && writes[0].target == machine->life.target &&
		       machine->expectations.size > 0 && span_equal(first->stream, asked->stream) &&
		       first->kind == EXPECTATION_VERSION && first->version == 0;
	}
	return asked->action != LIFE_UNDELETE && count <= 2 &&
	       span_extends(targets[writes[0].target].name, SYSTEM_METADATA_PREFIX) &&
	       (count == 1 || (retention_is_stream(targets[writes[1].target].name, &kind, &name) &&
			       kind == RETENTION_STREAM && span_equal(name, asked->stream)));
}

int machine_check_life_item(const struct machine *machine, struct error *error)
{
	if (machine->writes.size == 0 || (machine->level >= LEVEL_REVISED &&
					  machine->times.size == 0 && has_known_records(machine)))
		return 0;
	return error_set(error, -EBADMSG,
			 "invalid command in the raft log: unexpected records before a stream "
			 "lifecycle section at feature level %u",
			 machine->level);
}

/* Returns the stream's facts as the item's records leave them. */
static struct stream_facts facts_after_records(const struct machine *machine)
{
	const struct machine_write *writes = ARRAY(machine->writes, struct machine_write);
	uint32_t count = COUNT(machine->writes, struct machine_write);
	struct stream_facts facts =
		ARRAY(machine->targets, struct machine_target)[machine->life.target].facts;
	const struct expectation *expectations = ARRAY(machine->expectations, struct expectation);
	struct record prior;

	for (uint32_t i = 0; i < COUNT(machine->expectations, struct expectation); i++)
		if (expectations[i].kind == EXPECTATION_BEHIND &&
		    span_equal(expectations[i].stream, machine->life.asked.stream))
			facts.version = expectations[i].version;
	if (count > 0 &&
	    record_parse(span_of(writes[count - 1].bytes, writes[count - 1].size), &prior) == 0)
		life_note_prior(&prior, machine->life.asked.stream, &facts);
	return facts;
}

int machine_decide_life(struct machine *machine, struct outcome *outcome, bool *decided,
			struct error *error)
{
	struct pending_life *life = &machine->life;
	const struct stream_facts facts = facts_after_records(machine);
	struct life_record last, record;
	int rc = find_last_life(machine, &last, error);

	if (rc != 0)
		return rc;
	const struct life_ask ask = {.section = &life->asked,
				     .facts = &facts,
				     .last = &last,
				     .created = machine->now,
				     .by_id = machine->rules.retries_life_by_id};

	*decided = !life_decide(&ask, &record, outcome);
	outcome->first_position = outcome->position = machine->head;
	if (*decided && machine->writes.size > 0 && life->asked.action == LIFE_TRUNCATE &&
	    outcome->code != STATUS_STREAM_TOMBSTONED) {
		*outcome = (struct outcome){0};
		*decided = life->present = false;
		return 0;
	}
	if (*decided)
		return 0;
	buffer_clear(&machine->rewritten);
	life_encode(&record, life->asked.id, buffer_span(&machine->life_name), &machine->rewritten);
	life->write.bytes = machine->rewritten.data;
	life->write.size = (uint32_t)machine->rewritten.size;
	machine->rewrites = true;
	return 0;
}
