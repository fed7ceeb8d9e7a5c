/* Applies later erasures and account changes during a restore (backup.h). One thread at a time. */
#ifndef STORAGE_BACKUP_BACKUP_ERASED_H
#define STORAGE_BACKUP_BACKUP_ERASED_H

#include "storage/store/store.h"

struct backup_erased;

/* Returns the mistakes to undo, or NULL. */
struct backup_undo *backup_erased_undo(const struct backup_erased *erased);
/* Returns true if the items need not be filtered. */
bool backup_erased_is_empty(const struct backup_erased *erased);
/* Append the items of a backup without what was erased. *hash: the running hash before them, and then after them. */
void backup_leave_out(struct span items, struct backup_erased *erased, uint64_t *hash,
		      struct buffer *into);
/* Once the store has the manifest's records, append those of the erasures and account changes, and advance the manifest. */
int backup_add_later(struct store *store, struct backup_erased *erased, struct manifest *manifest,
		     struct error *error);

#endif
