#include "node/group/journal.h"

#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/group/lease.h"
#include "storage/format/group_record.h"

#include <errno.h>
#include <stdlib.h>

/* ---- writing ---- */

struct writer {
	const struct group_table *table; /* NULL for a receipt */
	struct buffer *into;
	uint64_t position; /* the previous one */
};

static void write_position(struct writer *writer, uint64_t position)
{
	mp_write_i64(writer->into, (int64_t)(position - writer->position));
	writer->position = position;
}

static void write_lease(struct buffer *into, struct group_lease *lease)
{
	mp_write_u64(into, OP_LEASE);
	mp_write_u64(into, lease->number);
	mp_write_bin(into, lease->name);
	mp_write_bin(into, lease->member);
	lease->is_new = false;
}

/*
 * A leader cannot know the key of an event that it has garbage-collected, so it may lease the key's later events. The next leader
 * may still have that event, and must not give it its key back.
 */
static bool has_lost_order(const struct group_table *table, const struct group_key *key)
{
	return key->name_bytes == 0 && table->definition->settings.key_kind != GROUP_KEY_NONE;
}

static void write_entry(struct writer *writer, const struct group_entry *entry)
{
	const struct group_key *key = entry->key;
	struct buffer *into = writer->into;

	if (entry->is_leased && key->lease->is_new)
		write_lease(into, key->lease);
	mp_write_u64(into, OP_ENTRY);
	write_position(writer, entry->position);
	mp_write_u64(into, entry->is_leased ? key->lease->number : 0);
	if (has_lost_order(writer->table, key))
		mp_write_u64(into, OP_UNORDERED);
	if (entry != key->first || key->failures == 0)
		return;
	mp_write_u64(into, OP_FAILURE);
	mp_write_u64(into, key->failures);
	mp_write_bool(into, key->is_parked);
	mp_write_bin(into, group_key_reason(key));
}

static void write_bookmark(struct buffer *into, struct span stream, uint64_t position)
{
	mp_write_u64(into, OP_BOOKMARK);
	mp_write_bin(into, stream);
	mp_write_u64(into, position);
}

static void write_anchor(struct writer *writer, uint64_t anchor, uint64_t bookmark)
{
	mp_write_u64(writer->into, OP_ANCHOR);
	write_position(writer, anchor);
	mp_write_u64(writer->into, bookmark != 0 ? anchor - bookmark + 1 : 0);
}

void group_journal_write_snapshot(struct group_table *table, struct buffer *into)
{
	struct writer writer = {.table = table, .into = into};
	struct group_lease *lease;
	const struct group_key *key;

	mp_write_u64(into, table != NULL ? KIND_SNAPSHOT : KIND_DELETED);
	if (table == NULL)
		return;
	group_definition_store(table->definition, into);
	mp_write_u64(into, table->cursor);
	TAILQ_FOREACH (lease, &table->leases, in_table)
		write_lease(into, lease);
	TAILQ_FOREACH (key, &table->keys, in_table) {
		for (const struct group_entry *entry = key->first; entry != NULL;
		     entry = entry->next)
			write_entry(&writer, entry);
		if (key->is_anchored)
			write_anchor(&writer, key->skipped, key->bookmark);
		else if (key->bookmark != 0)
			write_bookmark(into, group_key_name(key), key->bookmark);
	}
	group_skips_release(&table->skips, group_table_done_until(table));
	for (uint32_t i = 0; i < table->skips.count; i++) {
		const struct group_skip *skip = &table->skips.items[i];

		mp_write_u64(into, OP_SKIP);
		mp_write_u64(into, skip->until);
		mp_write_bin(into, skip->narrow != NULL ? skip->narrow->settings.query
							: span_of(NULL, 0));
		mp_write_bin(into, skip->wide->settings.query);
	}
	group_table_forget_changes(table);
}

static void write_pass(const struct group_pass *pass, struct buffer *into)
{
	const struct group_unread *unread = (const void *)pass->unread.data;

	mp_write_u64(into, OP_PASS);
	mp_write_u64(into, pass->from);
	mp_write_u64(into, pass->until);
	mp_write_bin(into, pass->definition->settings.query);
	for (uint32_t i = 0; i < pass->streams.count; i++) {
		mp_write_u64(into, OP_UNREAD);
		mp_write_u64(into, unread[i].bookmark);
		if (unread[i].anchor != 0)
			mp_write_u64(into, unread[i].anchor - unread[i].bookmark);
		else
			mp_write_bin(into, map_key(&pass->streams, &pass->streams.entries[i]));
	}
}

void group_journal_write_passes(const struct group_table *table, struct buffer *into)
{
	const struct group_event *carried = (const void *)table->carried.data;

	for (uint32_t i = 0; i < table->pass_count; i++)
		write_pass(&table->passes[i], into);
	for (size_t i = 0; i < table->carried.size / sizeof *carried; i++) {
		mp_write_u64(into, OP_CARRIED);
		mp_write_u64(into, carried[i].position - (i > 0 ? carried[i - 1].position : 0));
	}
}

void group_journal_write_delta(struct group_table *table, struct buffer *into)
{
	const uint64_t *positions = (const void *)table->changed_positions.data;
	const uint64_t *stale_anchors = (const void *)table->stale_anchors.data;
	const struct map *bookmarks = &table->changed_bookmarks;
	const struct group_key *key;
	struct writer writer = {.table = table, .into = into};

	mp_write_u64(into, KIND_DELTA);
	mp_write_u64(into, table->cursor);
	for (size_t i = 0; i < table->changed_positions.size / sizeof *positions; i++) {
		const struct group_entry *entry = group_table_find(table, positions[i]);

		if (entry != NULL) {
			write_entry(&writer, entry);
		} else {
			mp_write_u64(into, OP_REMOVAL);
			write_position(&writer, positions[i]);
		}
	}
	for (uint32_t i = 0; i < bookmarks->count; i++)
		write_bookmark(into, map_key(bookmarks, &bookmarks->entries[i]),
			       bookmarks->entries[i].value);
	for (size_t i = 0; i < table->stale_anchors.size / sizeof *stale_anchors; i++)
		write_anchor(&writer, stale_anchors[i], 0);
	TAILQ_FOREACH (key, &table->moved, in_moved)
		write_anchor(&writer, key->skipped, key->bookmark);
	group_table_forget_changes(table);
}

void group_journal_write_stopped(const struct group_table *table, struct buffer *into)
{
	if (table == NULL || table->stop_reason.size == 0)
		return;
	mp_write_u64(into, OP_STOPPED);
	mp_write_bin(into, buffer_span(&table->stop_reason));
}

void group_journal_write_receipt(const uint64_t *positions, uint32_t count, struct buffer *into)
{
	struct writer writer = {.into = into};

	mp_write_u64(into, KIND_RECEIPT);
	for (uint32_t i = 0; i < count; i++)
		write_position(&writer, positions[i]);
}

/* ---- replaying records ---- */

/* Returns KINDS if the record is malformed. */
static enum journal_kind read_kind(struct span *rest)
{
	uint64_t kind;

	return mp_next_u64(rest, &kind) && kind < KINDS ? (enum journal_kind)kind : KINDS;
}

static enum journal_kind kind_of(struct span record)
{
	return read_kind(&record);
}

bool group_journal_is_deleted(struct span record)
{
	return kind_of(record) == KIND_DELETED;
}

bool group_journal_is_snapshot(struct span record)
{
	return kind_of(record) == KIND_SNAPSHOT || kind_of(record) == KIND_DELETED;
}

struct saved_entry {
	uint64_t position, lease, failures;
	struct span reason;
	bool is_parked, is_removed, is_unordered;
};

struct saved_lease {
	struct span name, member;
	struct group_lease *restored;
};

struct saved_unread {
	struct group_unread unread;
	struct span stream; /* unless it is anchored */
};

struct saved_pass {
	uint64_t from, until;
	struct group_definition *definition;
	struct buffer unread; /* struct saved_unread */
};

/* The state that the records describe. Its spans point into the records. */
struct replay {
	struct group_definition *definition;
	uint64_t cursor;
	struct span stop_reason;
	struct group_skips skips;
	struct saved_pass passes[GROUP_PASSES_MAX];
	uint32_t pass_count;
	struct map carried; /* position → whether it is in no receipt; ascending */
	uint64_t last_carried;
	struct buffer entries, leases;         /* struct saved_entry, struct saved_lease */
	struct map entry_places, lease_places; /* position or number → offset in the buffer */
	struct map bookmarks;
	struct map anchors; /* position → the distance as it is stored */
	uint64_t position;  /* the previous one in the record */
};

/* Returns the element with this number, and adds a zeroed one if there is none. Valid until the next call. */
static void *element_of(struct buffer *elements, struct map *places, uint64_t number, size_t bytes)
{
	uint64_t offset = *map_put(places, span_of(&number, sizeof number), elements->size);

	if (offset == elements->size) {
		memset(buffer_reserve(elements, bytes), 0, bytes);
		elements->size += bytes;
	}
	return elements->data + offset;
}

static struct saved_entry *saved_entry_of(struct replay *replay)
{
	return element_of(&replay->entries, &replay->entry_places, replay->position,
			  sizeof(struct saved_entry));
}

static struct saved_lease *saved_lease_of(struct replay *replay, uint64_t number)
{
	return element_of(&replay->leases, &replay->lease_places, number,
			  sizeof(struct saved_lease));
}

/* Reads a position, and returns its entry in a reset state. Returns NULL if the record is malformed. */
static struct saved_entry *read_position(struct replay *replay, struct span *rest, bool is_removed)
{
	int64_t difference;

	if (!mp_next_i64(rest, &difference))
		return NULL;
	replay->position += (uint64_t)difference;
	struct saved_entry *entry = saved_entry_of(replay);

	*entry = (struct saved_entry){.position = replay->position, .is_removed = is_removed};
	return entry;
}

static bool replay_anchor(struct replay *replay, struct span *rest)
{
	int64_t difference;

	if (!mp_next_i64(rest, &difference))
		return false;
	replay->position += (uint64_t)difference;
	return mp_next_u64(rest, map_put(&replay->anchors,
					 span_of(&replay->position, sizeof replay->position), 0));
}

/* Reads a definition that has only a query, or NULL for no bytes. Returns false if the record is malformed. */
static bool read_query(struct span *rest, struct group_definition **definition)
{
	struct group_settings settings = {0};

	if (!mp_next_bin(rest, &settings.query))
		return false;
	*definition = settings.query.size > 0 ? group_definition_new(&settings, 0) : NULL;
	return *definition != NULL || settings.query.size == 0;
}

static bool replay_skip(struct group_skips *skips, struct span *rest)
{
	if (skips->count == GROUP_SKIPS_MAX)
		return false;
	struct group_skip *skip = &skips->items[skips->count++];

	return mp_next_u64(rest, &skip->until) && skip->until != 0 &&
	       read_query(rest, &skip->narrow) && read_query(rest, &skip->wide) &&
	       skip->wide != NULL;
}

static bool replay_pass(struct replay *replay, struct span *rest)
{
	if (replay->pass_count == GROUP_PASSES_MAX)
		return false;
	struct saved_pass *pass = &replay->passes[replay->pass_count++];

	return mp_next_u64(rest, &pass->from) && mp_next_u64(rest, &pass->until) &&
	       read_query(rest, &pass->definition) && pass->definition != NULL;
}

static bool replay_unread(struct replay *replay, struct span *rest)
{
	struct saved_unread saved = {0};
	uint64_t distance;

	if (replay->pass_count == 0 || !mp_next_u64(rest, &saved.unread.bookmark))
		return false;
	struct span after_distance = *rest;

	if (mp_next_u64(&after_distance, &distance)) {
		saved.unread.anchor = saved.unread.bookmark + distance;
		*rest = after_distance;
	} else if (!mp_next_bin(rest, &saved.stream)) {
		return false;
	}
	buffer_append(&replay->passes[replay->pass_count - 1].unread, &saved, sizeof saved);
	return saved.unread.anchor != 0 || saved.stream.size > 0;
}

static bool replay_carried(struct replay *replay, struct span *rest)
{
	uint64_t distance;

	if (!mp_next_u64(rest, &distance) || distance == 0 ||
	    distance > UINT64_MAX - replay->last_carried)
		return false;
	replay->last_carried += distance;
	(void)map_put(&replay->carried, span_of(&replay->last_carried, sizeof replay->last_carried),
		      true);
	return true;
}

/* Reads one position of a receipt. */
static bool replay_acknowledged(struct replay *replay, struct span *rest)
{
	const struct span position = span_of(&replay->position, sizeof replay->position);

	if (read_position(replay, rest, true) == NULL)
		return false;
	if (map_get(&replay->carried, position) != NULL)
		*map_put(&replay->carried, position, 0) = false;
	return true;
}

static bool replay_operation(struct replay *replay, struct span *rest)
{
	struct saved_entry *entry;
	struct saved_lease *lease;
	struct span stream;
	uint64_t operation = 0, number;

	if (!mp_next_u64(rest, &operation))
		return false;
	switch (operation) {
	case OP_ENTRY:
		entry = read_position(replay, rest, false);
		return entry != NULL && mp_next_u64(rest, &entry->lease);
	case OP_FAILURE:
		entry = saved_entry_of(replay);
		return mp_next_u64(rest, &entry->failures) && entry->failures <= UINT32_MAX / 2 &&
		       mp_next_bool(rest, &entry->is_parked) && mp_next_bin(rest, &entry->reason);
	case OP_REMOVAL:
		return read_position(replay, rest, true) != NULL;
	case OP_LEASE:
		lease = mp_next_u64(rest, &number) ? saved_lease_of(replay, number) : NULL;
		return lease != NULL && mp_next_bin(rest, &lease->name) &&
		       mp_next_bin(rest, &lease->member);
	case OP_BOOKMARK:
		return mp_next_bin(rest, &stream) && stream.size > 0 &&
		       stream.size <= LIMIT_STREAM_NAME_BYTES &&
		       mp_next_u64(rest, map_put(&replay->bookmarks, stream, 0));
	case OP_UNORDERED:
		saved_entry_of(replay)->is_unordered = true;
		return true;
	case OP_ANCHOR:
		return replay_anchor(replay, rest);
	case OP_SKIP:
		return replay_skip(&replay->skips, rest);
	case OP_PASS:
		return replay_pass(replay, rest);
	case OP_UNREAD:
		return replay_unread(replay, rest);
	case OP_CARRIED:
		return replay_carried(replay, rest);
	case OP_STOPPED:
		return mp_next_bin(rest, &replay->stop_reason) &&
		       replay->stop_reason.size <= LIMIT_GROUP_REASON_BYTES;
	default:
		return false;
	}
}

static bool replay_record(struct replay *replay, struct span record)
{
	enum journal_kind kind = read_kind(&record);
	bool valid = kind != KINDS;

	replay->position = 0;
	if (kind == KIND_SNAPSHOT) {
		replay->definition = group_definition_read(&record);
		valid = replay->definition != NULL;
	}
	if (kind != KIND_RECEIPT) {
		valid = valid && mp_next_u64(&record, &replay->cursor);
		replay->stop_reason.size = 0;
	}
	while (valid && record.size > 0)
		valid = kind == KIND_RECEIPT ? replay_acknowledged(replay, &record)
					     : replay_operation(replay, &record);
	return valid;
}

static bool replay_records(struct replay *replay, const struct group_journal_load *load,
			   size_t snapshot)
{
	const struct group_journal_record *records = load->records;
	bool valid = true;

	for (size_t i = snapshot; valid && i < load->count; i++)
		if (kind_of(records[i].bytes) != KIND_RECEIPT)
			valid = replay_record(replay, records[i].bytes);
	for (size_t i = 0; valid && i < load->count; i++)
		if (kind_of(records[i].bytes) == KIND_RECEIPT &&
		    records[i].epoch == records[snapshot].epoch)
			valid = replay_record(replay, records[i].bytes);
	return valid;
}

static void close_replay(struct replay *replay)
{
	group_definition_release(replay->definition);
	group_skips_release(&replay->skips, UINT64_MAX);
	for (uint32_t i = 0; i < replay->pass_count; i++) {
		group_definition_release(replay->passes[i].definition);
		buffer_close(&replay->passes[i].unread);
	}
	map_close(&replay->carried);
	buffer_close(&replay->entries);
	buffer_close(&replay->leases);
	map_close(&replay->entry_places);
	map_close(&replay->lease_places);
	map_close(&replay->bookmarks);
	map_close(&replay->anchors);
}

bool group_journal_is_empty_snapshot(struct span record)
{
	enum journal_kind kind = read_kind(&record);
	struct group_definition *definition =
		kind == KIND_SNAPSHOT ? group_definition_read(&record) : NULL;
	uint64_t cursor, first;
	/* A stop reason is the last operation of its record. */
	bool is_empty = definition != NULL && mp_next_u64(&record, &cursor) &&
			(record.size == 0 || (mp_next_u64(&record, &first) && first == OP_STOPPED));

	group_definition_release(definition);
	return is_empty || kind == KIND_DELETED;
}

struct group_definition *group_journal_read_definition(struct span record)
{
	return read_kind(&record) == KIND_SNAPSHOT ? group_definition_read(&record) : NULL;
}

/* ---- building the table ---- */

static int malformed(struct error *error)
{
	return error_set(error, -EBADMSG, "the stored state of the consumer group is corrupt");
}

static int compare_entries(const void *left, const void *right)
{
	const struct saved_entry *a = left, *b = right;

	return (a->position > b->position) - (a->position < b->position);
}

/* Returns false if the saved state contradicts the earlier entries of the key. */
static bool restore_state(struct replay *replay, struct group_table *table,
			  struct group_entry *entry, const struct saved_entry *saved,
			  int64_t now_ms)
{
	struct saved_lease *lease = saved->lease != 0 ? saved_lease_of(replay, saved->lease) : NULL;
	struct group_key *key = entry->key;
	bool is_first = entry == key->first;

	if (lease != NULL && (lease->name.size == 0 || saved->is_parked))
		return false;
	if (!is_first &&
	    (saved->failures > 0 || saved->is_parked ||
	     (lease != NULL && (key->leased + 1 != key->count || key->lease != lease->restored))))
		return false;
	group_key_unqueue(table, key);
	if (is_first)
		group_key_set_failure(table, key, (uint32_t)saved->failures, saved->is_parked,
				      saved->reason);
	if (is_first && !saved->is_parked && saved->failures > 0)
		key->is_suspect = span_equal_string(saved->reason, GROUP_EXPIRY_REASON);
	if (lease != NULL && lease->restored == NULL)
		lease->restored =
			group_lease_new(table, lease->name, lease->member, saved->lease, now_ms);
	if (lease != NULL)
		group_lease_add(table, lease->restored, entry);
	group_key_requeue(table, key);
	return true;
}

static int restore_entries(struct replay *replay, const struct group_journal_load *load,
			   struct group_table *table, struct error *error)
{
	struct saved_entry *saved = (void *)replay->entries.data;
	size_t count = replay->entries.size / sizeof *saved;
	struct record record;

	if (count > 1)
		qsort(saved, count, sizeof *saved, compare_entries);
	for (size_t i = 0; i < count; i++) {
		/* A removed event keeps its entry and lease, without a key, until a review drops it. */
		struct group_event event = {.position = saved[i].position};

		if (saved[i].is_removed)
			continue;
		if (event.position == 0 || event.position > table->cursor)
			return malformed(error);
		int rc = load->find_event(load->arg, event.position, &record, error);

		if (rc == 0)
			event = group_event_of(table, &record);
		else if (rc != -ENOENT)
			return rc;
		if (saved[i].is_unordered)
			event.key = span_of(NULL, 0);
		if (!restore_state(replay, table, group_table_add(table, &event), &saved[i],
				   load->now_ms))
			return malformed(error);
	}
	return 0;
}

/* Appends the anchors that have been garbage-collected to `removed`. */
static int restore_anchors(const struct map *anchors, const struct group_journal_load *load,
			   struct group_table *table, struct buffer *removed, struct error *error)
{
	struct record record;
	uint64_t anchor;

	for (uint32_t i = 0; i < anchors->count; i++) {
		uint64_t distance = anchors->entries[i].value;

		memcpy(&anchor, map_key(anchors, &anchors->entries[i]).data, sizeof anchor);
		if (distance == 0)
			continue;
		if (distance > anchor || anchor > table->cursor)
			return malformed(error);
		int rc = load->find_event(load->arg, anchor, &record, error);

		if (rc == -ENOENT)
			buffer_append(removed, &anchor, sizeof anchor);
		else if (rc != 0)
			return rc;
		else if (!group_table_set_anchored(table, record.stream, anchor - distance + 1,
						   anchor))
			return malformed(error);
	}
	return 0;
}

static int restore_pass(const struct saved_pass *pass, const struct group_journal_load *load,
			struct group_table *table, struct error *error)
{
	const struct saved_unread *saved = (const void *)pass->unread.data;

	group_table_add_pass(table, group_definition_hold(pass->definition), pass->from,
			     pass->until);
	for (size_t i = 0; i < pass->unread.size / sizeof *saved; i++) {
		struct record record = {.stream = saved[i].stream};
		uint64_t anchor = saved[i].unread.anchor;
		int rc = anchor != 0 ? load->find_event(load->arg, anchor, &record, error) : 0;

		if (rc == 0)
			group_table_add_unread(table, record.stream, saved[i].unread);
		else if (rc != -ENOENT)
			return rc;
	}
	return 0;
}

/* Leaves out the events that are in a receipt or have been garbage-collected. */
static int restore_carried(const struct map *carried, const struct group_journal_load *load,
			   struct group_table *table, struct error *error)
{
	struct record record;
	uint64_t position;

	for (uint32_t i = 0; i < carried->count; i++) {
		if (carried->entries[i].value == 0)
			continue;
		memcpy(&position, map_key(carried, &carried->entries[i]).data, sizeof position);
		int rc = load->find_event(load->arg, position, &record, error);

		if (rc == -ENOENT)
			continue;
		if (rc != 0)
			return rc;
		const struct group_event event = group_event_of(table, &record);

		group_table_carry(table, &event);
	}
	return 0;
}

static void restore_bookmarks(const struct map *bookmarks, struct group_table *table)
{
	for (uint32_t i = 0; i < bookmarks->count; i++)
		if (bookmarks->entries[i].value != 0)
			group_table_set_bookmark(table, map_key(bookmarks, &bookmarks->entries[i]),
						 bookmarks->entries[i].value);
}

/* Returns false if a bookmark lies beyond the cursor, or covers an entry. */
static bool has_valid_bookmarks(const struct group_table *table)
{
	const struct group_key *key;

	TAILQ_FOREACH (key, &table->keys, in_table)
		if (key->bookmark > table->cursor || (key->bookmark != 0 && key->last != NULL &&
						      key->last->position >= key->bookmark))
			return false;
	return true;
}

/* Makes the next record, whenever it is written, name the entries that have no key. */
static void note_unordered(struct group_table *table)
{
	const struct group_key *key;

	TAILQ_FOREACH (key, &table->keys, in_table)
		if (has_lost_order(table, key))
			group_table_note_change(table, key->first);
	table->must_save = false;
}

static int build_table(struct replay *replay, const struct group_journal_load *load,
		       struct group_table *table, struct error *error)
{
	struct buffer removed = {0};
	int rc = restore_entries(replay, load, table, error);

	restore_bookmarks(&replay->bookmarks, table);
	if (rc == 0)
		rc = restore_anchors(&replay->anchors, load, table, &removed, error);
	for (uint32_t i = 0; rc == 0 && i < replay->pass_count; i++)
		rc = restore_pass(&replay->passes[i], load, table, error);
	if (rc == 0)
		rc = restore_carried(&replay->carried, load, table, error);
	if (rc == 0 && !has_valid_bookmarks(table))
		rc = malformed(error);
	group_table_forget_changes(table);
	/* The next leader may still have these events, and must not restore their bookmarks. */
	buffer_append_span(&table->stale_anchors, buffer_span(&removed));
	buffer_close(&removed);
	buffer_append_span(&table->stop_reason, replay->stop_reason);
	table->skips = replay->skips;
	replay->skips.count = 0;
	note_unordered(table);
	return rc;
}

int group_journal_load(const struct group_journal_load *load, struct group_table **table,
		       struct error *error)
{
	struct replay replay = {0};
	size_t after_snapshot = load->count;
	int rc = 0;

	*table = NULL;
	while (after_snapshot > 0 &&
	       !group_journal_is_snapshot(load->records[after_snapshot - 1].bytes))
		after_snapshot--;
	if (after_snapshot == 0)
		return load->count == 0 ? 0 : malformed(error);
	if (group_journal_is_deleted(load->records[after_snapshot - 1].bytes))
		return 0;
	if (replay_records(&replay, load, after_snapshot - 1)) {
		*table = group_table_new(group_definition_hold(replay.definition), load->limits,
					 replay.cursor);
		rc = build_table(&replay, load, *table, error);
	} else {
		rc = malformed(error);
	}
	if (rc != 0) {
		group_table_free(*table);
		*table = NULL;
	}
	close_replay(&replay);
	return rc;
}
