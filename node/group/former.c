/*
 * Widens a group's query. To find the events that the new query adds, the scan goes back. The former table then tells it which
 * events are done, and supplies those that were pending. Skips, which the journal stores, leave out the added events
 * that are not wanted, and the old query's events before its first pending one.
 */
#include "node/group/table.h"

#include <stdlib.h>

static const struct group_event *carried_events(const struct group_table *table, size_t *count)
{
	*count = table->carried.size / sizeof(struct group_event);
	return (const void *)table->carried.data;
}

static int compare_events(const void *left, const void *right)
{
	const struct group_event *a = left, *b = right;

	return (a->position > b->position) - (a->position < b->position);
}

/* Returns the carried events that neither a scan nor a refill has added yet. */
static struct buffer still_carried(const struct group_table *table)
{
	size_t count;
	const struct group_event *events = carried_events(table, &count);
	struct buffer rest = {0};

	for (size_t i = 0; i < count; i++)
		if (group_table_has_yet_to_read(table, events[i].position, events[i].key))
			buffer_append(&rest, &events[i], sizeof events[i]);
	return rest;
}

uint64_t group_table_done_until(const struct group_table *table)
{
	const struct group_key *key;
	uint64_t done = table->cursor;

	TAILQ_FOREACH (key, &table->keys, in_table) {
		uint64_t oldest = key->first != NULL ? key->first->position : key->bookmark;

		if (oldest <= done)
			done = oldest - 1;
	}
	return done;
}

struct group_table *group_table_new_wider(struct group_definition *definition,
					  struct group_table *former, uint64_t first)
{
	uint64_t done = group_table_done_until(former);
	struct group_table *table =
		group_table_new(definition, &former->limits, first <= done ? first - 1 : done);
	const struct group_key *key;

	table->carried = still_carried(former);
	TAILQ_FOREACH (key, &former->keys, in_table) {
		for (const struct group_entry *entry = key->first; entry != NULL;
		     entry = entry->next) {
			const struct group_event event = {entry->position, entry->created,
							  entry->bytes, group_key_name(key)};

			buffer_append(&table->carried, &event, sizeof event);
		}
	}
	if (table->carried.size > 0)
		qsort(table->carried.data, table->carried.size / sizeof(struct group_event),
		      sizeof(struct group_event), compare_events);
	table->fired = former->fired;
	table->skips = former->skips;
	former->skips.count = 0;
	table->former = former;
	return table;
}

bool group_table_rewind(struct group_table *table, uint64_t first)
{
	const struct group_key *key;

	if (first > table->cursor)
		return true;
	/* After a load, only an anchored bookmark knows its last event. */
	TAILQ_FOREACH (key, &table->keys, in_table)
		if ((key->last != NULL && key->last->position >= first) ||
		    (key->bookmark != 0 && (!key->is_anchored || key->skipped >= first)))
			return false;
	struct group_table *done = group_table_new(group_definition_hold(table->definition),
						   &table->limits, table->cursor);
	const struct buffer carried = still_carried(table);

	done->known_from = first;
	done->former = table->former;
	table->former = done;
	buffer_close(&table->carried);
	table->carried = carried;
	table->cursor = first - 1;
	return true;
}

const struct group_event *group_table_next_carried(const struct group_table *table, uint64_t after,
						   struct span key)
{
	size_t count, low = 0;
	const struct group_event *events = carried_events(table, &count);

	for (size_t high = count; low < high;) {
		size_t middle = low + (high - low) / 2;

		if (events[middle].position <= after)
			low = middle + 1;
		else
			high = middle;
	}
	while (low < count && key.size > 0 && !span_equal(events[low].key, key))
		low++;
	return low < count ? &events[low] : NULL;
}

bool group_table_leaves_out(const struct group_table *table, const struct record *record)
{
	for (uint32_t i = 0; i < table->skips.count; i++) {
		const struct group_skip *skip = &table->skips.items[i];

		if (record->position <= skip->until && query_matches(&skip->wide->query, record) &&
		    (skip->narrow == NULL || !query_matches(&skip->narrow->query, record)))
			return true;
	}
	for (table = table->former; table != NULL; table = table->former)
		if (record->position >= table->known_from && group_table_is_done(table, record))
			return true;
	return false;
}

void group_skips_release(struct group_skips *skips, uint64_t position)
{
	uint32_t kept = 0;

	for (uint32_t i = 0; i < skips->count; i++) {
		if (skips->items[i].until > position) {
			skips->items[kept++] = skips->items[i];
		} else {
			group_definition_release(skips->items[i].narrow);
			group_definition_release(skips->items[i].wide);
		}
	}
	skips->count = kept;
}

/* Returns whether a scan or a refill can still read the position. A bookmark can replace any entry but the first of its key. */
static bool may_read_again(const struct group_table *table, uint64_t position)
{
	const struct group_key *key;

	if (table->cursor < position)
		return true;
	if (table->definition->settings.key_kind != GROUP_KEY_STREAM)
		return false;
	TAILQ_FOREACH (key, &table->keys, in_table)
		if ((key->bookmark != 0 && key->bookmark <= position) ||
		    (key->count > 1 && key->first->next->position <= position))
			return true;
	return false;
}

void group_table_release_former(struct group_table *table)
{
	for (const struct group_table *one = table->former; one != NULL; one = one->former)
		if (may_read_again(table, one->cursor))
			return;
	buffer_close(&table->carried);
	group_table_free(table->former);
	table->former = NULL;
}
