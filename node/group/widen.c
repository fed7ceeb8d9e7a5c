/*
 * Widens a group's query. The cursor goes back, so that each key gets its added and its pending events in position order. The
 * scan then decides on each event with three lists, all of which a snapshot stores:
 *
 *   carried events   were pending, and are added even if the read misses them
 *   passes           leave out the events that are done
 *   skips            leave out the added events that are not wanted
 *
 * The table and its epoch stay the same, so the receipt of an append that was in flight still counts.
 */
#include "node/group/table.h"

#include "base/memory.h"

#include <stdlib.h>

/* The memory of a carried event or of a pass's bookmark, besides its name. */
#define ITEM_BYTES 64u

static struct group_event *carried_events(const struct group_table *table, size_t *count)
{
	*count = table->carried.size / sizeof(struct group_event);
	return (void *)table->carried.data;
}

static int compare_events(const void *left, const void *right)
{
	const struct group_event *a = left, *b = right;

	return (a->position > b->position) - (a->position < b->position);
}

void group_table_carry(struct group_table *table, const struct group_event *event)
{
	struct group_event copy = *event;
	uint8_t *key = memory_alloc(event->key.size + 1);

	if (event->key.size > 0)
		memcpy(key, event->key.data, event->key.size);
	copy.key.data = key;
	buffer_append(&table->carried, &copy, sizeof copy);
	table->widening_bytes += ITEM_BYTES + copy.key.size;
}

static void free_carried(struct group_table *table, const struct group_event *event)
{
	table->widening_bytes -= ITEM_BYTES + event->key.size;
	memory_free((void *)(uintptr_t)event->key.data);
}

/* Keeps the carried events that have yet to be read and, if `with_entries` is set, those that have an entry. */
static void prune_carried(struct group_table *table, bool with_entries)
{
	size_t count, kept = 0;
	struct group_event *events = carried_events(table, &count);

	for (size_t i = 0; i < count; i++)
		if (group_table_find(table, events[i].position) != NULL
			    ? with_entries
			    : group_table_has_yet_to_read(table, events[i].position, events[i].key))
			events[kept++] = events[i];
		else
			free_carried(table, &events[i]);
	table->carried.size = kept * sizeof *events;
}

void group_table_unlock_carried(struct group_table *table, const uint64_t *positions,
				uint32_t count, bool is_stored)
{
	size_t total, kept = 0, found = 0;
	struct group_event *events = carried_events(table, &total);

	ASSERT(count <= table->carried_locked);
	table->carried_locked -= count;
	if (!is_stored)
		return;
	for (size_t i = 0; i < total; i++) {
		if (found < count && events[i].position == positions[found]) {
			free_carried(table, &events[i]);
			found++;
		} else {
			events[kept++] = events[i];
		}
	}
	ASSERT(found == count);
	table->carried.size = kept * sizeof *events;
}

void group_table_add_pass(struct group_table *table, struct group_definition *definition,
			  uint64_t from, uint64_t until)
{
	ASSERT(table->pass_count < GROUP_PASSES_MAX);
	table->passes[table->pass_count++] =
		(struct group_pass){.from = from, .until = until, .definition = definition};
}

void group_table_add_unread(struct group_table *table, struct span stream,
			    struct group_unread unread)
{
	struct group_pass *pass = &table->passes[table->pass_count - 1];
	uint32_t index = pass->streams.count;

	if (*map_put(&pass->streams, stream, index) != index)
		return;
	buffer_append(&pass->unread, &unread, sizeof unread);
	table->widening_bytes += ITEM_BYTES + stream.size;
}

static void close_pass(struct group_table *table, struct group_pass *pass)
{
	for (uint32_t i = 0; i < pass->streams.count; i++)
		table->widening_bytes -=
			ITEM_BYTES + map_key(&pass->streams, &pass->streams.entries[i]).size;
	group_definition_release(pass->definition);
	map_close(&pass->streams);
	buffer_close(&pass->unread);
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

bool group_table_can_go_back(const struct group_table *table)
{
	size_t query_bytes = table->definition->settings.query.size;
	size_t bookmarks = table->bookmark_count, events = table->entries.count, count;
	const struct group_event *carried = carried_events(table, &count);

	for (size_t i = 0; i < count; i++)
		events += group_table_find(table, carried[i].position) == NULL;
	for (uint32_t i = 0; i < table->pass_count; i++) {
		query_bytes += table->passes[i].definition->settings.query.size;
		bookmarks += table->passes[i].streams.count;
	}
	return table->pass_count == 0 ||
	       (table->pass_count < GROUP_PASSES_MAX && query_bytes <= LIMIT_GROUP_QUERY_BYTES &&
		events <= LIMIT_GROUP_KEYS && bookmarks <= LIMIT_GROUP_KEYS);
}

void group_table_restart(struct group_table *table, uint64_t first)
{
	uint64_t done = group_table_done_until(table);
	const struct group_key *key;

	prune_carried(table, false);
	group_table_add_pass(table, group_definition_hold(table->definition), 1, table->cursor);
	TAILQ_FOREACH (key, &table->keys, in_table) {
		const struct group_unread unread = {key->bookmark,
						    key->is_anchored ? key->skipped : 0};

		if (key->bookmark != 0)
			group_table_add_unread(table, group_key_name(key), unread);
		for (const struct group_entry *entry = key->first; entry != NULL;
		     entry = entry->next) {
			const struct group_event event = {entry->position, entry->created,
							  entry->bytes, group_key_name(key)};

			group_table_carry(table, &event);
			table->carried_locked += entry->is_locked;
		}
	}
	if (table->carried.size > 0)
		qsort(table->carried.data, table->carried.size / sizeof(struct group_event),
		      sizeof(struct group_event), compare_events);
	group_table_clear(table);
	table->cursor = first <= done ? first - 1 : done;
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
	prune_carried(table, true);
	group_table_add_pass(table, group_definition_hold(table->definition), first, table->cursor);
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

static bool is_done_in(const struct group_pass *pass, const struct record *record)
{
	if (record->position < pass->from || record->position > pass->until ||
	    !query_matches(&pass->definition->query, record))
		return false;
	const struct group_unread *unread = (const void *)pass->unread.data;
	const uint64_t *index = map_get(&pass->streams, record->stream);

	return index == NULL || record->position < unread[*index].bookmark;
}

bool group_table_leaves_out(const struct group_table *table, const struct record *record)
{
	for (uint32_t i = 0; i < table->skips.count; i++) {
		const struct group_skip *skip = &table->skips.items[i];

		if (record->position <= skip->until && query_matches(&skip->wide->query, record) &&
		    (skip->narrow == NULL || !query_matches(&skip->narrow->query, record)))
			return true;
	}
	for (uint32_t i = 0; i < table->pass_count; i++)
		if (is_done_in(&table->passes[i], record))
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

void group_table_free_passes(struct group_table *table)
{
	size_t count;
	const struct group_event *events = carried_events(table, &count);

	for (size_t i = 0; i < count; i++)
		free_carried(table, &events[i]);
	buffer_close(&table->carried);
	while (table->pass_count > 0)
		close_pass(table, &table->passes[--table->pass_count]);
}

void group_table_release_passes(struct group_table *table)
{
	uint32_t kept = 0;

	for (uint32_t i = 0; i < table->pass_count; i++)
		if (may_read_again(table, table->passes[i].until))
			table->passes[kept++] = table->passes[i];
		else
			close_pass(table, &table->passes[i]);
	table->pass_count = kept;
	if (kept == 0)
		group_table_free_passes(table);
	else
		prune_carried(table, true);
}
