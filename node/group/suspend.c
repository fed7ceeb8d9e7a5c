#include "node/group/suspend.h"

static void set_deletion(struct group_table *table, struct group_key *key,
			 enum group_deletion deletion)
{
	group_key_unqueue(table, key);
	key->deletion = deletion;
	if (deletion == GROUP_DELETION_UNDOABLE)
		group_key_bookmark(table, key);
	group_key_requeue(table, key);
}

/* Returns the key's last entry whose event is not deleted, or NULL. */
static const struct group_entry *last_readable(const struct group_key *key,
					       const struct group_deal *deal)
{
	const struct group_entry *found = NULL;

	for (const struct group_entry *entry = key->first; entry != NULL; entry = entry->next)
		if (!group_entry_is_deleted(entry, deal))
			found = entry;
	return found;
}

static bool is_all_deleted(const struct group_key *key, const struct group_deal *deal)
{
	return last_readable(key, deal) == NULL && (key->bookmark == 0 || key->skipped == 0 ||
						    deal->is_deleted(deal->arg, key->skipped));
}

void group_table_follow_deletions(struct group_table *table, const struct group_deal *deal)
{
	struct group_key *key, *next;

	for (key = TAILQ_FIRST(&table->suspended); key != NULL; key = next) {
		next = TAILQ_NEXT(key, in_state);
		if (!is_all_deleted(key, deal))
			set_deletion(table, key, GROUP_NOT_DELETED);
	}
	for (key = TAILQ_FIRST(&table->parked); key != NULL; key = next) {
		next = TAILQ_NEXT(key, in_state);
		if (group_entry_is_deleted(key->first, deal))
			set_deletion(table, key, GROUP_DELETION_UNREVIEWED);
	}
}

void group_table_find_deletions(struct group_table *table, const struct group_deal *deal)
{
	struct group_key *key;

	TAILQ_FOREACH (key, &table->keys, in_table)
		if (key->first != NULL && key->leased == 0 &&
		    group_entry_is_deleted(key->first, deal))
			set_deletion(table, key, GROUP_DELETION_UNREVIEWED);
}

void group_review_begin(const struct group_table *table, const struct group_deal *deal,
			size_t count, struct buffer *positions)
{
	for (const struct group_key *key = TAILQ_FIRST(&table->to_review);
	     key != NULL && positions->size < count * sizeof(uint64_t);
	     key = TAILQ_NEXT(key, in_state))
		for (const struct group_entry *entry = key->first; entry != NULL;
		     entry = entry->next)
			if (entry == key->first || group_entry_is_deleted(entry, deal))
				buffer_append(positions, &entry->position, sizeof entry->position);
}

/* Takes an entry out of its unqueued key and suspends it by itself, unordered, with its failures. */
static void detach(struct group_table *table, struct group_entry *entry)
{
	const struct group_event event = {
		.position = entry->position, .created = entry->created, .bytes = entry->bytes};
	struct group_key *key = entry->key;
	bool is_first = entry == key->first, is_parked = is_first && key->is_parked;
	uint32_t failures = is_first ? key->failures : 0;
	struct buffer reason = {0};

	if (is_first)
		buffer_append_span(&reason, group_key_reason(key));
	group_key_remove(table, entry);
	entry = group_table_add(table, &event);
	group_table_note_change(table, entry);
	group_key_unqueue(table, entry->key);
	group_key_set_failure(table, entry->key, failures, is_parked, buffer_span(&reason));
	entry->key->deletion = GROUP_DELETION_UNREVIEWED;
	group_key_requeue(table, entry->key);
	buffer_close(&reason);
}

/* The events of a tag are in several streams, and those of a deleted stream must not block the others. */
static void detach_blocking(struct group_table *table, struct group_key *key,
			    const struct group_deal *deal)
{
	const struct group_entry *last = last_readable(key, deal);
	struct group_entry *next;

	group_key_unqueue(table, key);
	for (struct group_entry *entry = key->first; last != NULL && entry != last; entry = next) {
		next = entry->next;
		if (group_entry_is_deleted(entry, deal))
			detach(table, entry);
	}
	group_key_requeue(table, key);
}

void group_review_end(struct group_table *table, const struct group_deal *deal, uint64_t position)
{
	const struct group_entry *entry = group_table_find(table, position);

	if (entry == NULL || entry != entry->key->first ||
	    entry->key->state != GROUP_KEY_UNREVIEWED)
		return;
	struct group_key *key = entry->key;

	/* If a stream was recreated during the review, its key stays UNREVIEWED. */
	if (!group_entry_is_deleted(entry, deal))
		set_deletion(table, key, GROUP_NOT_DELETED);
	else if (is_all_deleted(key, deal))
		set_deletion(table, key, GROUP_DELETION_UNDOABLE);
	else if (table->definition->settings.key_kind == GROUP_KEY_TAG)
		detach_blocking(table, key, deal);
}

void group_table_evict(struct group_table *table, const struct group_deal *deal, uint32_t count)
{
	ASSERT(TAILQ_EMPTY(&table->to_review));
	while (table->suspended_count > count) {
		struct group_key *key = TAILQ_FIRST(&table->suspended);

		if (!is_all_deleted(key, deal)) {
			set_deletion(table, key, GROUP_NOT_DELETED);
			continue;
		}
		group_key_unqueue(table, key);
		if (key->bookmark != 0)
			group_key_move_bookmark(table, key, 0);
		while (key->first != NULL) {
			group_table_note_change(table, key->first);
			group_key_remove(table, key->first);
		}
		group_key_requeue(table, key);
		table->has_evicted = true;
	}
}
