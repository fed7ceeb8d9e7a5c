#include "node/subscribe/life_query.h"

/* An item without types and tags already matches all events of its streams. */
static bool may_miss_events(const struct query *query, struct span name, bool is_category)
{
	for (uint32_t i = 0; i < query_item_count(query); i++) {
		const struct query_item *item = query_item(query, i);

		if (item->count[QUERY_TYPES] + item->count[QUERY_TAGS] > 0 &&
		    query_item_covers(query, item, name, is_category))
			return true;
	}
	return false;
}

static bool is_too_wide(const struct life_query *life)
{
	return life->counted[0].count + life->counted[1].count > LIMIT_QUERY_NAMES;
}

static bool note_counted(void *arg, enum retention_kind kind, struct span name,
			 const struct retention_setting *setting)
{
	struct life_query *life = arg;
	bool is_category = kind == RETENTION_CATEGORY;

	if (store_policy_may_have_counted(setting) &&
	    may_miss_events(life->asked, name, is_category))
		(void)map_put(&life->counted[is_category], name, 0);
	return is_too_wide(life);
}

static void add_names(struct query *query, enum query_part part, const struct map *names)
{
	if (names->count > 0)
		query_add_item(query);
	for (uint32_t i = 0; i < names->count; i++)
		query_add_name(query, part, map_key(names, &names->entries[i]));
}

bool life_query_init(struct life_query *life, struct store *store, const struct query *asked)
{
	*life = (struct life_query){.asked = asked, .retention = store_last_retention(store)};
	if (asked == NULL || query_is_all(asked))
		return false;
	store_find_policy(store, note_counted, life);
	if (is_too_wide(life))
		return false;
	buffer_append_span(&life->query.items, buffer_span(&asked->items));
	buffer_append_span(&life->query.names, buffer_span(&asked->names));
	add_names(&life->query, QUERY_STREAMS, &life->counted[0]);
	add_names(&life->query, QUERY_CATEGORIES, &life->counted[1]);
	return true;
}

void life_query_close(struct life_query *life)
{
	query_close(&life->query);
	map_close(&life->counted[0]);
	map_close(&life->counted[1]);
}
