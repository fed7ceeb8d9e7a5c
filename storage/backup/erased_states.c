#include "storage/backup/erased_states.h"

void erased_states_close(struct erased_states *states)
{
	map_close(&states->streams);
	map_close(&states->versions);
	map_close(&states->types);
	map_close(&states->type_names);
	hidden_close(&states->dataless);
}

void erased_states_add(struct erased_states *states, struct span stream,
		       const struct record *record, bool is_stream_erased)
{
	const struct span key = span_of(&record->position, sizeof record->position);
	struct system_snapshot snapshot;

	if (system_snapshot_parse(record, &snapshot) != 0)
		return;
	const uint64_t type =
		*map_put(&states->type_names, snapshot.type, states->type_names.count);

	*map_put(&states->streams, stream, 0) = is_stream_erased;
	(void)map_put(&states->versions, key, snapshot.version);
	(void)map_put(&states->types, key, type);
}

bool erased_states_find(const struct erased_states *states, uint64_t position,
			struct system_snapshot *snapshot)
{
	const struct span key = span_of(&position, sizeof position);
	const uint64_t *version = map_get(&states->versions, key);

	if (version == NULL)
		return false;
	const struct map_entry *type = &states->type_names.entries[*map_get(&states->types, key)];

	*snapshot = (struct system_snapshot){.version = *version,
					     .type = map_key(&states->type_names, type)};
	return true;
}

bool erased_states_is_dataless(const struct erased_states *states, uint64_t position)
{
	return is_hidden(&states->dataless, position);
}
