/* A restore without what was erased since (backup.h). One thread at a time. */
#ifndef STORAGE_BACKUP_BACKUP_ERASED_H
#define STORAGE_BACKUP_BACKUP_ERASED_H

#include "storage/store/store.h"

struct backup_erased;

/* Returns true if no erasure was loaded, so that the items need not be filtered. */
bool backup_erased_is_empty(const struct backup_erased *erased);
/* Append the items of a backup without what was erased. *hash: the running hash before them, and then after them. */
void backup_leave_out(struct span items, struct backup_erased *erased, uint64_t *hash,
		      struct buffer *into);
/* When the store has all that the manifest speaks of: add the records of the erasures. The manifest has them then, too. */
int backup_add_erasures(struct store *store, struct backup_erased *erased,
			struct manifest *manifest, struct error *error);

#endif
