/* Reading the items of a backup one by one. */
#ifndef STORAGE_BACKUP_BACKUP_ITEMS_H
#define STORAGE_BACKUP_BACKUP_ITEMS_H

#include "base/format/backup_file.h"
#include "storage/format/manifest.h"
#include "storage/format/record.h"

/* A record or a hole. Start with zeros: each item continues the running hash of the previous one. */
struct backup_item {
	struct span bytes; /* as stored, with the seal */
	bool is_hole;
	struct record record; /* unless it is a hole */
	uint64_t last;        /* its last position */
	uint64_t hash;        /* running hash after it */
};

/* Decode the next item and advance *items, which backup_reader_next has checked. Returns false at the end. */
bool backup_item_next(struct span *items, struct backup_item *item);
/* Append a sealed record after the manifest's last one, with the manifest's time, and advance the manifest. */
void backup_item_append(const struct record_fields *fields, uint64_t version,
			struct manifest *manifest, struct buffer *into);
/* Appends another record in place of the item's, with a seal that keeps the item's date and running hash. Requires LEVEL_ENDS. */
void backup_item_replace(const struct backup_item *item, uint64_t hash_before, struct span record,
			 struct buffer *into);

typedef void backup_visitor(void *arg, const struct backup_item *item);

/* Calls visit() for every remaining item, and closes the reader. Returns 0 or the reader's error. */
int backup_items_visit(struct backup_reader *reader, backup_visitor *visit, void *arg,
		       struct error *error);

#endif
