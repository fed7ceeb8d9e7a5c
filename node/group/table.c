#include "node/group/table.h"

#include "base/container_of.h"
#include "base/memory.h"
#include "node/group/lease.h"

#define ALLOCATION_OVERHEAD_BYTES 32u /* the allocator's header, and a share of a hash table */

const struct group_limits group_default_limits = {.entries = LIMIT_GROUP_ENTRIES,
						  .suspended = LIMIT_GROUP_SUSPENDED,
						  .bookmarks = LIMIT_GROUP_KEYS,
						  .reason_bytes = LIMIT_GROUP_NOTE_BYTES};

/* ---- heaps of keys ---- */

/* A slot has a copy of its key's rank, so that comparisons need not load keys and entries from memory. */
struct heap_slot {
	uint64_t rank;
	struct group_key *key;
};

static struct heap_slot *heap_slots(const struct buffer *heap)
{
	return (struct heap_slot *)(void *)heap->data;
}

static uint32_t heap_count(const struct buffer *heap)
{
	return (uint32_t)(heap->size / sizeof(struct heap_slot));
}

struct group_key *group_heap_top(const struct buffer *heap)
{
	return heap->size > 0 ? heap_slots(heap)[0].key : NULL;
}

/* Moves `slot` from the vacant index `at` to where it belongs. */
static void heap_settle(struct buffer *heap, uint32_t at, struct heap_slot slot)
{
	struct heap_slot *slots = heap_slots(heap);
	uint32_t count = heap_count(heap);

	for (;;) {
		uint32_t child = 2 * at + 1, next;

		child += child + 1 < count && slots[child + 1].rank < slots[child].rank;
		if (at > 0 && slot.rank < slots[(at - 1) / 2].rank)
			next = (at - 1) / 2;
		else if (child < count && slots[child].rank < slot.rank)
			next = child;
		else
			break;
		slots[at] = slots[next];
		slots[at].key->heap_index = at;
		at = next;
	}
	slots[at] = slot;
	slot.key->heap_index = at;
}

static void heap_add(struct buffer *heap, struct group_key *key, uint64_t rank)
{
	const struct heap_slot slot = {rank, key};

	buffer_append(heap, &slot, sizeof slot);
	heap_settle(heap, heap_count(heap) - 1, slot);
}

static void heap_remove(struct buffer *heap, const struct group_key *key)
{
	const struct heap_slot last = heap_slots(heap)[heap_count(heap) - 1];

	heap->size -= sizeof last;
	if (last.key != key)
		heap_settle(heap, key->heap_index, last);
}

/* ---- keys ---- */

static struct group_key *find_key(const struct group_table *table, struct span name)
{
	struct hash_table_link *link =
		name.size > 0 ? hash_table_first(&table->keys_by_name, hash_table_hash(name))
			      : NULL;

	for (; link != NULL; link = hash_table_next(link)) {
		struct group_key *key = CONTAINER_OF(link, struct group_key, link);

		if (span_equal(group_key_name(key), name))
			return key;
	}
	return NULL;
}

static size_t key_bytes_of(const struct group_key *key)
{
	return sizeof *key + key->name_bytes + ALLOCATION_OVERHEAD_BYTES;
}

/* Returns an unqueued key. */
static struct group_key *new_key(struct group_table *table, struct span name)
{
	struct group_key *key = memory_zeroed(1, sizeof *key + name.size);

	key->name_bytes = (uint16_t)name.size;
	if (name.size > 0) {
		memcpy(key->name, name.data, name.size);
		hash_table_put(&table->keys_by_name, &key->link, hash_table_hash(name));
	}
	TAILQ_INSERT_TAIL(&table->keys, key, in_table);
	table->key_bytes += key_bytes_of(key);
	return key;
}

static void free_key(struct group_table *table, struct group_key *key)
{
	if (key->name_bytes > 0)
		hash_table_remove(&table->keys_by_name, &key->link);
	TAILQ_REMOVE(&table->keys, key, in_table);
	table->key_bytes -= key_bytes_of(key);
	memory_free(key);
}

static enum group_key_state state_of(const struct group_key *key)
{
	if (key->first == NULL)
		return GROUP_KEY_REFILL;
	if (key->leased > 0)
		return GROUP_KEY_LEASED;
	if (key->deletion != GROUP_NOT_DELETED)
		return key->deletion == GROUP_DELETION_UNDOABLE ? GROUP_KEY_SUSPENDED
								: GROUP_KEY_UNREVIEWED;
	if (key->is_parked)
		return GROUP_KEY_PARKED;
	if (key->retry_at_ms != 0)
		return GROUP_KEY_RETRYING;
	return key->is_suspect ? GROUP_KEY_SUSPECT : GROUP_KEY_READY;
}

static bool is_in_heap(const struct group_key *key)
{
	return key->state == GROUP_KEY_READY || key->state == GROUP_KEY_SUSPECT ||
	       key->state == GROUP_KEY_RETRYING;
}

static struct buffer *heap_of(struct group_table *table, const struct group_key *key)
{
	if (key->state == GROUP_KEY_READY)
		return &table->ready;
	return key->state == GROUP_KEY_SUSPECT ? &table->suspects : &table->retrying;
}

static struct group_keys *list_of(struct group_table *table, const struct group_key *key)
{
	switch (key->state) {
	case GROUP_KEY_LEASED:
		return &key->lease->keys;
	case GROUP_KEY_PARKED:
		return &table->parked;
	case GROUP_KEY_UNREVIEWED:
		return &table->to_review;
	case GROUP_KEY_SUSPENDED:
		return &table->suspended;
	default:
		return &table->to_refill;
	}
}

void group_key_unqueue(struct group_table *table, struct group_key *key)
{
	ASSERT(key->state != GROUP_KEY_UNQUEUED);
	if (is_in_heap(key))
		heap_remove(heap_of(table, key), key);
	else
		TAILQ_REMOVE(list_of(table, key), key, in_state);
	if (key->state == GROUP_KEY_PARKED) {
		table->parked_count--;
		table->parked_bytes -= key_bytes_of(key);
	}
	if (key->deletion != GROUP_NOT_DELETED)
		table->suspended_count -= key->count;
	key->state = GROUP_KEY_UNQUEUED;
}

void group_key_requeue(struct group_table *table, struct group_key *key)
{
	ASSERT(key->state == GROUP_KEY_UNQUEUED);
	if (key->first == NULL && key->bookmark == 0) {
		free_key(table, key);
		return;
	}
	key->state = state_of(key);
	if (key->state == GROUP_KEY_PARKED) {
		table->parked_count++;
		table->parked_bytes += key_bytes_of(key);
	}
	if (key->deletion != GROUP_NOT_DELETED)
		table->suspended_count += key->count;
	if (key->state != GROUP_KEY_LEASED)
		key->lease = NULL;
	if (key->state == GROUP_KEY_RETRYING)
		heap_add(&table->retrying, key, (uint64_t)key->retry_at_ms);
	else if (key->first != NULL && is_in_heap(key))
		heap_add(heap_of(table, key), key, key->first->position);
	else
		TAILQ_INSERT_TAIL(list_of(table, key), key, in_state);
}

void group_key_clear_reason(struct group_table *table, struct group_key *key)
{
	if (key->reason != NULL) {
		table->reason_bytes -= (uint32_t)strlen(key->reason);
		memory_free(key->reason);
	}
	key->reason = NULL;
}

void group_key_set_failure(struct group_table *table, struct group_key *key, uint32_t failures,
			   bool is_parked, struct span reason)
{
	group_key_clear_reason(table, key);
	key->failures = failures;
	key->is_parked = is_parked;
	key->is_suspect = false;
	key->retry_at_ms = 0;
	if (reason.size == 0 || table->reason_bytes + reason.size > table->limits.reason_bytes)
		return;
	key->reason = memory_zeroed(1, reason.size + 1);
	memcpy(key->reason, reason.data, reason.size);
	table->reason_bytes += (uint32_t)strlen(key->reason);
}

/* ---- entries ---- */

/*
 * Gives consecutive positions consecutive slots, so that a backlog has few collisions and cache misses. Each run of 16,384
 * positions starts at a different slot, which keeps the chains short for events at regular intervals.
 */
static uint64_t hash_position(uint64_t position)
{
	return position + (position >> 14) * UINT64_C(0x9e3779b97f4a7c15);
}

struct group_entry *group_table_find(const struct group_table *table, uint64_t position)
{
	struct hash_table_link *link = hash_table_first(&table->entries, hash_position(position));

	for (; link != NULL; link = hash_table_next(link))
		if (CONTAINER_OF(link, struct group_entry, link)->position == position)
			return CONTAINER_OF(link, struct group_entry, link);
	return NULL;
}

static void note_position(struct group_table *table, struct group_entry *entry)
{
	if (!entry->is_changed)
		buffer_append(&table->changed_positions, &entry->position, sizeof entry->position);
	entry->is_changed = true;
}

void group_table_note_change(struct group_table *table, struct group_entry *entry)
{
	note_position(table, entry);
	table->must_save = true;
}

/* Call before an anchored bookmark or its anchor changes. */
static void note_move(struct group_table *table, struct group_key *key)
{
	if (key->is_moved)
		return;
	if (key->bookmark != 0)
		buffer_append(&table->stale_anchors, &key->skipped, sizeof key->skipped);
	key->is_moved = true;
	TAILQ_INSERT_TAIL(&table->moved, key, in_moved);
}

static void forget_move(struct group_table *table, struct group_key *key)
{
	key->is_moved = false;
	TAILQ_REMOVE(&table->moved, key, in_moved);
}

void group_table_forget_changes(struct group_table *table)
{
	const uint64_t *positions = (const void *)table->changed_positions.data;

	for (size_t i = 0; i < table->changed_positions.size / sizeof *positions; i++) {
		struct group_entry *entry = group_table_find(table, positions[i]);

		if (entry != NULL)
			entry->is_changed = false;
	}
	buffer_clear(&table->changed_positions);
	map_clear(&table->changed_bookmarks);
	buffer_clear(&table->stale_anchors);
	while (!TAILQ_EMPTY(&table->moved))
		forget_move(table, TAILQ_FIRST(&table->moved));
	table->must_save = false;
}

static void free_entry(struct group_table *table, struct group_entry *entry)
{
	if (entry->is_leased) {
		entry->key->leased--;
		entry->key->lease->held--;
		entry->key->lease->locked -= entry->is_locked;
		table->leased_count--;
	}
	entry->key->count--;
	hash_table_remove(&table->entries, &entry->link);
	memory_free(entry);
}

void group_key_remove(struct group_table *table, struct group_entry *entry)
{
	struct group_key *key = entry->key;
	struct group_entry *before = NULL;

	ASSERT(key->state == GROUP_KEY_UNQUEUED);
	for (struct group_entry *at = key->first; at != entry; at = at->next)
		before = at;
	if (before == NULL) {
		key->first = entry->next;
		key->deletion = GROUP_NOT_DELETED;
		group_key_set_failure(table, key, 0, false, span_of(NULL, 0));
	} else {
		before->next = entry->next;
	}
	if (key->last == entry)
		key->last = before;
	free_entry(table, entry);
}

struct group_event group_event_of(const struct group_table *table, const struct record *record)
{
	return (struct group_event){.position = record->position,
				    .created = record->created,
				    .bytes = (uint32_t)record->bytes.size,
				    .key = group_definition_key(table->definition, record)};
}

/* A new event may have recreated the key's stream, or may be blocked by the deleted events. */
static void review_again(struct group_table *table, struct group_key *key)
{
	if (key->state != GROUP_KEY_SUSPENDED)
		return;
	group_key_unqueue(table, key);
	key->deletion = GROUP_DELETION_UNREVIEWED;
	group_key_requeue(table, key);
}

static struct group_entry *add_entry(struct group_table *table, struct group_key *key,
				     const struct group_event *event)
{
	struct group_entry *entry = memory_alloc(sizeof *entry);
	bool is_first = key == NULL || key->first == NULL;

	if (key == NULL)
		key = new_key(table, event->key);
	else if (is_first)
		group_key_unqueue(table, key);
	ASSERT(is_first || key->last->position < event->position);
	*entry = (struct group_entry){.key = key,
				      .position = event->position,
				      .created = event->created,
				      .bytes = event->bytes};
	hash_table_put(&table->entries, &entry->link, hash_position(event->position));
	*(is_first ? &key->first : &key->last->next) = entry;
	key->last = entry;
	key->count++;
	table->suspended_count += key->deletion != GROUP_NOT_DELETED;
	if (is_first)
		group_key_requeue(table, key);
	review_again(table, key);
	note_position(table, entry);
	return entry;
}

struct group_entry *group_table_add(struct group_table *table, const struct group_event *event)
{
	return add_entry(table, find_key(table, event->key), event);
}

void group_table_add_scanned(struct group_table *table, const struct group_event *event)
{
	struct group_key *key = find_key(table, event->key);

	ASSERT(event->position > table->cursor);
	table->cursor = event->position;
	if (key == NULL || key->bookmark == 0) {
		(void)add_entry(table, key, event);
		return;
	}
	if (key->is_anchored)
		note_move(table, key);
	key->skipped = event->position;
	review_again(table, key);
}

bool group_table_has_yet_to_read(const struct group_table *table, uint64_t position,
				 struct span key_name)
{
	const struct group_key *key = find_key(table, key_name);

	return position > table->cursor ||
	       (key != NULL && key->bookmark != 0 && position >= key->bookmark);
}

bool group_table_is_halted(const struct group_table *table)
{
	return table->parked_count >= table->definition->settings.options.max_parked;
}

uint32_t group_table_active(const struct group_table *table)
{
	uint32_t suspended = table->suspended_count < table->limits.suspended
				     ? table->suspended_count
				     : table->limits.suspended;

	return (uint32_t)table->entries.count - table->parked_count - suspended;
}

uint32_t group_table_room(const struct group_table *table)
{
	uint32_t active = group_table_active(table);

	return group_table_is_halted(table) || active >= table->limits.entries
		       ? 0
		       : table->limits.entries - active;
}

void group_table_drop(struct group_table *table, uint64_t position)
{
	struct group_entry *entry = group_table_find(table, position);

	if (entry == NULL || entry->is_locked)
		return;
	struct group_key *key = entry->key;
	struct group_lease *lease = key->lease;

	group_table_note_change(table, entry);
	group_key_unqueue(table, key);
	group_key_remove(table, entry);
	group_key_requeue(table, key);
	group_lease_end_if_empty(table, lease);
}

bool group_table_unpark(struct group_table *table, uint64_t position, bool skip)
{
	struct group_entry *entry = group_table_find(table, position);

	if (entry == NULL || entry != entry->key->first || !entry->key->is_parked)
		return false;
	if (skip) {
		group_table_drop(table, position);
		return true;
	}
	group_table_note_change(table, entry);
	group_key_unqueue(table, entry->key);
	group_key_set_failure(table, entry->key, 0, false, span_of(NULL, 0));
	group_key_requeue(table, entry->key);
	return true;
}

/* ---- bookmarks ---- */

void group_key_move_bookmark(struct group_table *table, struct group_key *key, uint64_t position)
{
	table->bookmark_count += (uint32_t)((position != 0) - (key->bookmark != 0));
	if (key->is_anchored) {
		note_move(table, key);
		if (position == 0)
			forget_move(table, key);
		key->is_anchored = position != 0;
	} else {
		*map_put(&table->changed_bookmarks, group_key_name(key), 0) = position;
	}
	key->bookmark = position;
}

/* Returns the stream's key, unqueued. */
static struct group_key *take_key(struct group_table *table, struct span stream)
{
	struct group_key *key = find_key(table, stream);

	if (key == NULL)
		return new_key(table, stream);
	group_key_unqueue(table, key);
	return key;
}

void group_table_set_bookmark(struct group_table *table, struct span stream, uint64_t position)
{
	struct group_key *key = take_key(table, stream);

	group_key_move_bookmark(table, key, position);
	group_key_requeue(table, key);
}

bool group_table_set_anchored(struct group_table *table, struct span stream, uint64_t position,
			      uint64_t anchor)
{
	struct group_key *key = take_key(table, stream);
	bool is_new = key->bookmark == 0;

	if (is_new) {
		key->is_anchored = true;
		key->skipped = anchor;
		group_key_move_bookmark(table, key, position);
	}
	group_key_requeue(table, key);
	return is_new;
}

void group_table_end_refill(struct group_table *table, struct span stream, uint64_t next,
			    bool is_complete)
{
	const struct group_key *key = find_key(table, stream);
	/* After a load, only an anchored bookmark knows its last event. */
	bool has_more = key->skipped >= next ||
			(!key->is_anchored && !is_complete && next <= table->cursor);

	group_table_set_bookmark(table, stream, has_more ? next : 0);
}

/* Returns how many entries a bookmark can replace. The first stays even if it is not leased, because it carries the failures. */
static uint32_t replaceable(const struct group_table *table, const struct group_key *key)
{
	uint32_t kept = key->leased > 0 ? key->leased : 1;
	bool fits = key->bookmark != 0 || table->bookmark_count < table->limits.bookmarks;

	if (table->definition->settings.key_kind != GROUP_KEY_STREAM)
		return 0;
	return fits && key->count > kept ? key->count - kept : 0;
}

void group_key_bookmark(struct group_table *table, struct group_key *key)
{
	uint32_t count = replaceable(table, key);

	if (count == 0)
		return;
	if (key->bookmark == 0) {
		key->is_anchored = true;
		key->skipped = key->last->position;
	}
	key->last = key->first;
	for (uint32_t kept = 1; kept < key->count - count; kept++)
		key->last = key->last->next;
	struct group_entry *entry = key->last->next;

	key->last->next = NULL;
	group_key_move_bookmark(table, key, entry->position);
	while (entry != NULL) {
		struct group_entry *next = entry->next;

		/* Saving this at once also bounds the list of changes while a scan passes a blocked stream. */
		group_table_note_change(table, entry);
		free_entry(table, entry);
		entry = next;
	}
}

static void bookmark_queued(struct group_table *table, struct group_key *key)
{
	group_key_unqueue(table, key);
	group_key_bookmark(table, key);
	group_key_requeue(table, key);
}

bool group_table_bookmark_blocked(struct group_table *table)
{
	struct group_key *key, *largest = NULL;
	uint32_t most = 0;

	/* With more workers than events, this spares every step a pass over all keys. */
	if (table->definition->settings.key_kind != GROUP_KEY_STREAM ||
	    group_table_active(table) == table->leased_count)
		return false;
	TAILQ_FOREACH (key, &table->keys, in_table)
		if (replaceable(table, key) > most) {
			largest = key;
			most = replaceable(table, key);
		}
	if (largest == NULL)
		return false;
	bookmark_queued(table, largest);
	TAILQ_FOREACH (key, &table->keys, in_table)
		if ((key->state == GROUP_KEY_PARKED || key->state == GROUP_KEY_RETRYING) &&
		    replaceable(table, key) > 0)
			bookmark_queued(table, key);
	return true;
}

/* ---- the whole table ---- */

struct group_table *group_table_new(struct group_definition *definition,
				    const struct group_limits *limits, uint64_t cursor)
{
	struct group_table *table = memory_zeroed(1, sizeof *table);

	table->definition = definition;
	table->limits = *limits;
	table->cursor = cursor;
	hash_table_init(&table->entries);
	hash_table_init(&table->keys_by_name);
	hash_table_init(&table->leases_by_name);
	map_init(&table->changed_bookmarks);
	TAILQ_INIT(&table->keys);
	TAILQ_INIT(&table->parked);
	TAILQ_INIT(&table->to_refill);
	TAILQ_INIT(&table->to_review);
	TAILQ_INIT(&table->suspended);
	TAILQ_INIT(&table->moved);
	TAILQ_INIT(&table->leases);
	return table;
}

void group_table_clear(struct group_table *table)
{
	struct group_key *key;

	group_table_forget_changes(table);
	while ((key = TAILQ_FIRST(&table->keys)) != NULL) {
		struct group_lease *lease = key->lease;

		group_key_unqueue(table, key);
		while (key->first != NULL)
			group_key_remove(table, key->first);
		free_key(table, key);
		group_lease_end_if_empty(table, lease);
	}
	table->bookmark_count = 0;
}

void group_table_free(struct group_table *table)
{
	if (table == NULL)
		return;
	group_table_clear(table);
	hash_table_close(&table->entries);
	hash_table_close(&table->keys_by_name);
	hash_table_close(&table->leases_by_name);
	map_close(&table->changed_bookmarks);
	buffer_close(&table->ready);
	buffer_close(&table->suspects);
	buffer_close(&table->stale_anchors);
	buffer_close(&table->stop_reason);
	buffer_close(&table->retrying);
	buffer_close(&table->changed_positions);
	group_table_free_passes(table);
	group_skips_release(&table->skips, UINT64_MAX);
	group_definition_release(table->definition);
	memory_free(table);
}

void group_table_redefine(struct group_table *table, struct group_definition *definition,
			  int64_t now_ms)
{
	bool is_same_duration = definition->settings.options.lease_ms ==
				table->definition->settings.options.lease_ms;

	group_definition_release(table->definition);
	table->definition = definition;
	if (!is_same_duration)
		group_leases_restart(table, now_ms);
}

uint64_t group_table_bytes(const struct group_table *table)
{
	return table->entries.count * (sizeof(struct group_entry) + ALLOCATION_OVERHEAD_BYTES) +
	       table->leases_by_name.count *
		       (sizeof(struct group_lease) + 2 * (size_t)LIMIT_GROUP_LABEL_BYTES) +
	       table->key_bytes + table->reason_bytes + table->changed_positions.capacity +
	       table->widening_bytes;
}

/* Counts the entries of a key that are neither leased nor parked. */
static void count_waiting(const struct group_table *table, const struct group_key *key,
			  struct group_progress *progress)
{
	uint32_t taken = key->leased + key->is_parked, due = key->count;

	if (!group_entry_is_due(table, key->last, progress->horizon_ns)) {
		const struct group_entry *entry = key->first;

		for (due = 0;
		     entry != NULL &&
		     (due < taken || group_entry_is_due(table, entry, progress->horizon_ns));
		     due++)
			entry = entry->next;
		if (entry != NULL &&
		    (progress->pending_ns == 0 || entry->created < progress->pending_ns))
			progress->pending_ns = entry->created;
	}
	progress->waiting += due - taken;
	progress->blocked += key->is_parked ? due - taken : 0;
}

struct group_progress group_table_progress(const struct group_table *table, int64_t horizon_ns)
{
	struct group_progress progress = {.floor = table->cursor, .horizon_ns = horizon_ns};
	const struct group_key *key;

	TAILQ_FOREACH (key, &table->keys, in_table) {
		if (key->state == GROUP_KEY_SUSPENDED)
			continue;
		uint64_t oldest = key->first != NULL ? key->first->position : key->bookmark;

		if (oldest - 1 < progress.floor)
			progress.floor = oldest - 1;
		if (key->first != NULL && !key->is_parked &&
		    (progress.oldest_ns == 0 || key->first->created < progress.oldest_ns))
			progress.oldest_ns = key->first->created;
		if (key->last != NULL && key->last->created > progress.newest_ns)
			progress.newest_ns = key->last->created;
		if (key->first != NULL && key->last != NULL && key->deletion == GROUP_NOT_DELETED)
			count_waiting(table, key, &progress);
	}
	return progress;
}

static void check_key(const struct group_table *table, const struct group_key *key)
{
	uint32_t count = 0;
	bool all_locked = true;

	for (const struct group_entry *entry = key->first; entry != NULL; entry = entry->next) {
		ASSERT(entry->key == key && entry->position <= table->cursor);
		ASSERT(entry->is_leased == (count < key->leased));
		ASSERT(!entry->is_locked || (all_locked && entry->is_leased));
		ASSERT(entry->next != NULL ? entry->position < entry->next->position
					   : entry == key->last);
		ASSERT(key->bookmark == 0 || entry->position < key->bookmark);
		all_locked = entry->is_locked;
		count++;
	}
	ASSERT(count == key->count && key->state == state_of(key));
	ASSERT((key->lease != NULL) == (key->leased > 0));
	ASSERT(key->name_bytes > 0 || count == 1);
	ASSERT(!key->is_anchored || (key->bookmark != 0 && key->bookmark <= key->skipped));
}

void group_table_check(const struct group_table *table)
{
	const struct group_key *key;
	const struct group_lease *lease;
	size_t entries = 0;
	uint32_t parked = 0, suspended = 0, held = 0;

	TAILQ_FOREACH (key, &table->keys, in_table) {
		check_key(table, key);
		entries += key->count;
		parked += key->state == GROUP_KEY_PARKED;
		suspended += key->deletion != GROUP_NOT_DELETED ? key->count : 0;
	}
	TAILQ_FOREACH (lease, &table->leases, in_table) {
		ASSERT(lease->held > 0 && lease->locked <= lease->held);
		held += lease->held;
	}
	ASSERT(entries == table->entries.count && parked == table->parked_count);
	ASSERT(held == table->leased_count && suspended == table->suspended_count);
}
