#include "node/offline/stored_journal.h"

#include "storage/format/system_record.h"

void stored_journal_extend(struct stored_journal *journal, const struct record *record,
			   bool is_snapshot)
{
	if (is_snapshot)
		buffer_clear(&journal->records);
	else if (journal->records.size == 0 || record->version != journal->version + 1)
		return;
	buffer_append_span(&journal->records, record->bytes);
	journal->version = record->version;
}

/* The floor does not depend on keys, so each event can stand in a stream of its own. */
static int invent_event(void *name, uint64_t position, struct record *event, struct error *error)
{
	(void)error;
	memcpy(name, &position, sizeof position);
	*event = (struct record){.position = position, .stream = span_of(name, sizeof position)};
	return 0;
}

bool stored_journal_load(struct span stored, struct group_table **table)
{
	uint64_t name;
	struct group_journal_load load = {
		.limits = &group_default_limits, .find_event = invent_event, .arg = &name};
	struct system_checkpoint checkpoint;
	struct buffer records = {0};
	struct record record;
	struct error error;

	while (stored.size > 0 && record_parse(stored, &record) == 0 &&
	       system_checkpoint_parse(&record, &checkpoint) == 0) {
		const struct group_journal_record next = {checkpoint.epoch, checkpoint.group};

		buffer_append(&records, &next, sizeof next);
		stored = span_of(stored.data + record.bytes.size, stored.size - record.bytes.size);
	}
	load.records = (const void *)records.data;
	load.count = records.size / sizeof *load.records;
	*table = NULL;
	const bool is_loaded = load.count > 0 && group_journal_load(&load, table, &error) == 0;

	buffer_close(&records);
	return is_loaded;
}
