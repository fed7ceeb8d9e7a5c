/* Rules 2 to 4: ids that come twice, and events that are stored already. */
#include "storage/decide/machine_inside.h"

#include "base/assert.h"

#include <errno.h>
#include <stdio.h>

static struct span id_of(const struct machine_write *write)
{
	return span_of(record_id(write->bytes), UUID_BYTES);
}

static bool is_repeated(struct machine *machine, uint32_t index)
{
	const struct machine_write *writes = ARRAY(machine->writes, struct machine_write);
	uint32_t count = COUNT(machine->writes, struct machine_write);

	if (count > FEW)
		return *map_put(&machine->ids, id_of(&writes[index]), index) != index;
	for (uint32_t i = 0; i < index; i++)
		if (span_equal(id_of(&writes[i]), id_of(&writes[index])))
			return true;
	return false;
}

/* The clients generate ascending IDs, which cannot repeat. */
static bool are_ascending(const struct machine_write *writes, uint32_t count)
{
	for (uint32_t i = 1; i < count; i++)
		if (uuid_compare(record_id(writes[i - 1].bytes), record_id(writes[i].bytes)) >= 0)
			return false;
	return true;
}

bool machine_find_repeated(struct machine *machine, struct outcome *outcome)
{
	const struct machine_write *writes = ARRAY(machine->writes, struct machine_write);
	uint32_t count = COUNT(machine->writes, struct machine_write);

	if (are_ascending(writes, count))
		return false;
	for (uint32_t i = 0; i < count; i++) {
		if (!is_repeated(machine, i))
			continue;
		outcome->code = STATUS_EVENT_ID_CONFLICT;
		memcpy(outcome->conflict_id, id_of(&writes[i]).data, UUID_BYTES);
		outcome->conflict_stream = record_stream(writes[i].bytes);
		snprintf(outcome->message, sizeof outcome->message,
			 "two events in this append have the same ID");
		return true;
	}
	return false;
}

/* Finds the position of the record with this ID, or 0. */
static int find_id(struct machine *machine, const uint8_t *id, uint64_t *position,
		   struct error *error)
{
	bool forgotten = false;
	int rc = machine->view.find_id(machine->view.arg, id, position, error);

	if (rc == 0 && *position != 0 && machine->rules.forgets_ids)
		rc = machine->view.is_forgotten(machine->view.arg, *position, &forgotten, error);
	if (forgotten)
		*position = 0;
	return rc;
}

/* Look up the position of each event's id; *found: how many ids are stored already. */
static int find_ids(struct machine *machine, uint32_t *found, struct error *error)
{
	const struct machine_write *writes = ARRAY(machine->writes, struct machine_write);
	uint32_t count = COUNT(machine->writes, struct machine_write);

	*found = 0;
	for (uint32_t i = 0; i < count; i++) {
		uint64_t position = 0;
		int rc = find_id(machine, id_of(&writes[i]).data, &position, error);

		if (rc != 0)
			return rc;
		*found += position != 0;
		buffer_append(&machine->positions, &position, sizeof position);
	}
	return 0;
}

/* Read the stored record with the id of this write, from the position that find_ids has noted. */
static int read_stored(struct machine *machine, uint32_t write, struct buffer *into,
		       struct error *error)
{
	uint64_t position = ARRAY(machine->positions, uint64_t)[write];
	const uint8_t *id = id_of(&ARRAY(machine->writes, struct machine_write)[write]).data;

	buffer_clear(into);
	int rc = machine->view.read(machine->view.arg, position, into, error);

	if (rc != 0 || memcmp(record_id(into->data), id, UUID_BYTES) == 0)
		return rc;
	return error_set(error, -EBADMSG,
			 "the event ID index is corrupt: it points to position %llu, which "
			 "contains a different event; replace this node with a new one that has an "
			 "empty data directory",
			 (unsigned long long)position);
}

static bool is_one_run(struct machine *machine)
{
	const uint64_t *positions = ARRAY(machine->positions, uint64_t);
	uint32_t count = COUNT(machine->positions, uint64_t);

	for (uint32_t i = 0; i < count; i++)
		if (positions[i] == 0 || positions[i] != positions[0] + i)
			return false;
	return true;
}

/* *same: the stored events are in the same streams. Then the targets get the versions that these events have. */
static int compare_run(struct machine *machine, bool *same, struct outcome *outcome,
		       struct error *error)
{
	struct machine_target *targets = ARRAY(machine->targets, struct machine_target);
	const struct machine_write *writes = ARRAY(machine->writes, struct machine_write);
	const uint64_t *positions = ARRAY(machine->positions, uint64_t);
	uint32_t count = COUNT(machine->writes, struct machine_write);

	for (uint32_t i = 0; i < count; i++) {
		struct machine_target *target = &targets[writes[i].target];
		int rc = read_stored(machine, i, &machine->stored, error);

		if (rc != 0)
			return rc;
		const uint8_t *record = machine->stored.data;
		*same = span_equal(record_stream(record), target->name);
		if (!*same)
			return 0;
		target->version = record_version(record);
		if (target->first_version == 0)
			target->first_version = target->version;
		outcome->created = record_created(record);
	}
	outcome->first_position = positions[0];
	outcome->position = positions[count - 1];
	return 0;
}

static void tell_conflict(const uint8_t *record, struct outcome *outcome)
{
	outcome->code = STATUS_EVENT_ID_CONFLICT;
	memcpy(outcome->conflict_id, record_id(record), UUID_BYTES);
	outcome->conflict_stream = record_stream(record);
	outcome->conflict_version = record_version(record);
}

static int decide_alias(struct machine *machine, struct outcome *outcome, bool *decided,
			struct error *error)
{
	uint64_t position = 0;
	int rc = find_id(machine, machine->alias, &position, error);

	if (rc == 0 && position != 0)
		rc = machine->view.read(machine->view.arg, position, &machine->conflict, error);
	if (rc != 0 || position == 0)
		return rc;
	*decided = true;
	tell_conflict(machine->conflict.data, outcome);
	snprintf(outcome->message, sizeof outcome->message,
		 "the append's alias is the ID of the event at position %llu",
		 (unsigned long long)position);
	return 0;
}

static int answer_conflict(struct machine *machine, struct outcome *outcome, struct error *error)
{
	const uint64_t *positions = ARRAY(machine->positions, uint64_t);
	uint32_t index = 0;

	while (positions[index] == 0)
		index++;
	ASSERT(index < COUNT(machine->positions, uint64_t));
	int rc = read_stored(machine, index, &machine->conflict, error);
	if (rc != 0)
		return rc;
	tell_conflict(machine->conflict.data, outcome);
	snprintf(outcome->message, sizeof outcome->message,
		 "some event IDs of this append are already stored, but the append is not an exact "
		 "retry (same events, order and streams); the first is at position %llu",
		 (unsigned long long)positions[index]);
	return 0;
}

/* Each position must hold the event with that id: a damaged index must not turn a duplicate into a conflict. */
static int check_stored(struct machine *machine, struct error *error)
{
	const uint64_t *positions = ARRAY(machine->positions, uint64_t);
	uint32_t count = COUNT(machine->positions, uint64_t);
	int rc = 0;

	for (uint32_t i = 0; i < count && rc == 0; i++)
		if (positions[i] != 0)
			rc = read_stored(machine, i, &machine->stored, error);
	return rc;
}

int machine_decide_stored(struct machine *machine, struct outcome *outcome, bool *decided,
			  struct error *error)
{
	uint32_t found;
	int rc = find_ids(machine, &found, error);

	*decided = found > 0;
	if (rc == 0 && found == 0 && machine->alias != NULL)
		return decide_alias(machine, outcome, decided, error);
	if (rc != 0 || found == 0)
		return rc;
	if (is_one_run(machine)) {
		rc = compare_run(machine, &outcome->duplicate, outcome, error);
		if (rc != 0 || outcome->duplicate)
			return rc;
		*outcome = (struct outcome){0};
	} else {
		rc = check_stored(machine, error);
		if (rc != 0)
			return rc;
	}
	return answer_conflict(machine, outcome, error);
}
