/*
 * The taggings in the increments of a restore. A restore erases an event before it stores it, and so before it reaches the taggings
 * that preceded the erasure. They must therefore be applied ahead of their records too.
 */
#ifndef STORAGE_BACKUP_BACKUP_TAGGINGS_H
#define STORAGE_BACKUP_BACKUP_TAGGINGS_H

#include "storage/backup/backup_items.h"
#include "storage/tags/tagging.h"

/* Starts zeroed. */
struct backup_taggings {
	struct buffer all;   /* sorted by first position once a pass begins */
	uint64_t last_added; /* the position of that record */
	size_t next;         /* the first in `all` that the pass has not reached */
	struct buffer
		current;   /* size_t: the indexes of those that cover `position`, in log order */
	uint64_t position; /* of the pass; 0: none has begun */
	struct tagger tagger;
	struct buffer steps[2];
};

/* Copies a tagging. One that does not follow the previous one in the log starts the collection again. */
void backup_taggings_add(struct backup_taggings *taggings, const struct record *record);
/* Returns the item's record after the taggings before position `end`, valid until the next call. A lower position starts a new pass. */
struct record backup_taggings_apply(struct backup_taggings *taggings,
				    const struct backup_item *item, uint64_t end);
/* Applies the taggings before position `end` that list that event as masked. Returns whether *event, valid as above, has changed. */
bool backup_taggings_apply_masked(struct backup_taggings *taggings, struct record *event,
				  uint64_t end);
/* An increment can show that event with the tags of later taggings. Returns it without those after position `end`. */
struct record backup_taggings_undo(const struct backup_taggings *taggings, struct record event,
				   uint64_t end);
void backup_taggings_close(struct backup_taggings *taggings);

#endif
