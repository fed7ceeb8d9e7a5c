/* Keeps a group's table from before its query was widened, so that the new table can leave out the events that are done. */
#include "node/group/table.h"

struct group_table *group_table_new_wider(struct group_definition *definition,
					  struct group_table *former, uint64_t first)
{
	struct group_table *table = group_table_new(definition, &former->limits, first - 1);
	const struct group_key *key;

	TAILQ_FOREACH (key, &former->keys, in_table) {
		uint64_t oldest = key->first != NULL ? key->first->position : key->bookmark;

		if (oldest <= table->cursor)
			table->cursor = oldest - 1;
	}
	table->fired = former->fired;
	table->former = former;
	return table;
}

bool group_table_was_done(const struct group_table *table, const struct record *record)
{
	for (table = table->former; table != NULL; table = table->former)
		if (group_table_is_done(table, record))
			return true;
	return false;
}

void group_table_release_former(struct group_table *table)
{
	for (const struct group_table *one = table->former; one != NULL; one = one->former)
		if (table->cursor < one->cursor || table->bookmark_count > 0)
			return;
	group_table_free(table->former);
	table->former = NULL;
}
