/* A journal stores neither keys nor matches, so a tagging must change neither. */
#include "node/group/group.h"

#include <errno.h>

static bool uses_prefix(const struct group_definition *definition, struct span prefix)
{
	if (definition == NULL)
		return false;
	const struct query *query = &definition->query;
	const struct span key = definition->settings.key_prefix;

	for (uint32_t i = 0; i < query_item_count(query); i++) {
		const struct query_item *item = query_item(query, i);

		for (uint32_t k = 0; k < item->count[QUERY_TAGS]; k++)
			if (span_begins_with(query_item_names(query, item, QUERY_TAGS)[k], prefix))
				return true;
	}
	return definition->settings.key_kind == GROUP_KEY_TAG &&
	       (span_begins_with(key, prefix) || span_begins_with(prefix, key));
}

/* A widened group also depends on its former queries. */
static bool depends_on(const struct group *group, struct span prefix)
{
	const struct group_table *table = group->table;

	if (table == NULL)
		return uses_prefix(group->salvaged, prefix);
	bool depends = uses_prefix(table->definition, prefix);

	for (uint32_t i = 0; i < table->pass_count; i++)
		depends |= uses_prefix(table->passes[i].definition, prefix);
	for (uint32_t i = 0; i < table->skips.count; i++)
		depends |= uses_prefix(table->skips.items[i].narrow, prefix) ||
			   uses_prefix(table->skips.items[i].wide, prefix);
	return depends;
}

int groups_check_tagging(struct groups *groups, struct span prefix, struct span *name)
{
	struct group *group;

	if (!groups_are_listed(groups))
		return -EAGAIN;
	TAILQ_FOREACH (group, &groups->all, in_service) {
		if (group->state != GROUP_CORRUPT &&
		    (group->state != GROUP_LOADED || group->journal.needs_snapshot))
			return -EAGAIN;
		*name = group->name;
		if (depends_on(group, prefix))
			return -EBUSY;
	}
	return 0;
}

void groups_begin_tagging(struct groups *groups)
{
	groups->taggings++;
}

void groups_end_tagging(struct groups *groups)
{
	if (--groups->taggings == 0)
		group_waiters_resume(&groups->waiters);
}
