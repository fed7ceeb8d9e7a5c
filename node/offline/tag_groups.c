#include "node/offline/tag_groups.h"

#include "base/text.h"
#include "node/offline/stored_journal.h"
#include "storage/format/system_record.h"

#include <inttypes.h>
#include <stdio.h>

struct affected {
	char name[LIMIT_STREAM_NAME_BYTES + 8];
	struct group_table *table;
	uint64_t done; /* as stored, which can be lower than the floor that the leader reported */
	uint64_t gained, gained_ahead, lost, rekeyed; /* events */
};

static struct stored_journal *journal_at(const struct tag_groups *groups, uint64_t index)
{
	return &((struct stored_journal *)(void *)groups->journals.data)[index];
}

static struct affected *affected_at(const struct tag_groups *groups, size_t index)
{
	return &((struct affected *)(void *)groups->affected.data)[index];
}

static size_t affected_count(const struct tag_groups *groups)
{
	return groups->affected.size / sizeof(struct affected);
}

void tag_groups_note(struct tag_groups *groups, const struct record *record)
{
	static const struct stored_journal empty;
	const uint32_t count = groups->names.count;
	struct system_checkpoint checkpoint;

	if (!span_extends(record->stream, SYSTEM_GROUP_PREFIX) ||
	    system_checkpoint_parse(record, &checkpoint) != 0)
		return;
	const uint64_t index =
		*map_put(&groups->names, system_name(record->stream, SYSTEM_GROUP_PREFIX), count);

	if (index == count)
		buffer_append(&groups->journals, &empty, sizeof empty);
	stored_journal_extend(journal_at(groups, index), record,
			      group_journal_is_snapshot(checkpoint.group));
}

/* A widened group also depends on its former queries. */
static bool depends_on_tags(const struct group_table *table)
{
	const struct query *query = &table->definition->query;

	for (uint32_t i = 0; i < query_item_count(query); i++)
		if (query_item(query, i)->count[QUERY_TAGS] > 0)
			return true;
	return table->definition->settings.key_kind == GROUP_KEY_TAG || table->pass_count > 0 ||
	       table->skips.count > 0;
}

static void load(struct tag_groups *groups)
{
	groups->is_loaded = true;
	for (uint32_t i = 0; i < groups->names.count; i++) {
		struct affected group = {0};

		if (!stored_journal_load(buffer_span(&journal_at(groups, i)->records),
					 &group.table) ||
		    group.table == NULL || !depends_on_tags(group.table)) {
			group_table_free(group.table);
			continue;
		}
		text_copy_name(map_key(&groups->names, &groups->names.entries[i]), group.name,
			       sizeof group.name);
		group.done = group_table_done_until(group.table);
		buffer_append(&groups->affected, &group, sizeof group);
	}
}

static void try_group(struct affected *group, const struct record *before,
		      const struct record *after)
{
	const struct group_definition *definition = group->table->definition;

	if (!query_matches(&definition->query, after))
		return;
	const bool matched = query_matches(&definition->query, before);
	const bool is_ahead = after->position > group->done;
	const bool was_due = is_ahead && matched && !group_table_leaves_out(group->table, before);
	const bool is_due = is_ahead && !group_table_leaves_out(group->table, after);

	group->gained += !matched || (is_due && !was_due);
	group->gained_ahead += is_due && !was_due;
	group->lost += was_due && !is_due;
	group->rekeyed += matched && !span_equal(group_definition_key(definition, before),
						 group_definition_key(definition, after));
}

void tag_groups_try(struct tag_groups *groups, const struct record *before,
		    const struct record *after)
{
	if (!groups->is_loaded)
		load(groups);
	for (size_t i = 0; i < affected_count(groups); i++)
		try_group(affected_at(groups, i), before, after);
}

static void print_change(const struct affected *group)
{
	if (group->rekeyed > 0)
		fprintf(stderr,
			"annald: group %s is ordered by a tag that the rules add to %" PRIu64
			" of its events. Let it finish its work, including parked events, stop its "
			"workers, note its settings and floor with `annal group get`, and delete "
			"it before the backup. Create it again with --after FLOOR before they "
			"start\n",
			group->name, group->rekeyed);
	else if (group->lost > 0)
		fprintf(stderr,
			"annald: group %s was widened, and would take up to %" PRIu64
			" pending events for done, because their new tags match its former query. "
			"Let "
			"it finish its earlier events, including parked ones and timers, before "
			"the backup\n",
			group->name, group->lost);
	else if (group->gained > 0)
		fprintf(stderr,
			"annald: warning: group %s matches more events with the new tags (%" PRIu64
			"), and will deliver up to %" PRIu64
			" of them: those after position %" PRIu64
			", its stored progress. To deliver all or none, reset the group before its "
			"workers start\n",
			group->name, group->gained, group->gained_ahead, group->done);
}

bool tag_groups_report(const struct tag_groups *groups)
{
	bool is_good = true;

	for (size_t i = 0; i < affected_count(groups); i++) {
		const struct affected *group = affected_at(groups, i);

		print_change(group);
		is_good &= group->rekeyed == 0 && group->lost == 0;
	}
	return is_good;
}

bool tag_groups_gain_events(const struct tag_groups *groups)
{
	for (size_t i = 0; i < affected_count(groups); i++)
		if (affected_at(groups, i)->gained > 0)
			return true;
	return false;
}

void tag_groups_close(struct tag_groups *groups)
{
	for (uint32_t i = 0; i < groups->names.count; i++)
		buffer_close(&journal_at(groups, i)->records);
	for (size_t i = 0; i < affected_count(groups); i++)
		group_table_free(affected_at(groups, i)->table);
	map_close(&groups->names);
	buffer_close(&groups->journals);
	buffer_close(&groups->affected);
}
