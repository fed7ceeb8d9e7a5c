/*
 * The changes to users and tokens that were made after a restore point. A restore must not revive a revoked credential, so each
 * account that exists at that point receives its latest known state. Accounts that were created later are not restored.
 */
#ifndef STORAGE_BACKUP_LATER_ACCOUNTS_H
#define STORAGE_BACKUP_LATER_ACCOUNTS_H

#include "base/format/backup_dir.h"
#include "base/map.h"
#include "storage/store/store.h"

/* Starts zeroed, except for `end`. */
struct later_accounts {
	uint64_t end;          /* the restore point */
	struct map latest;     /* stream name → offset in `records` */
	struct buffer records; /* as stored */
};

/* Keep the record if it is the latest of an account, and follows the restore point. */
void later_accounts_note(struct later_accounts *accounts, const struct record *record);
/* Note the records of all later files. Returns false if some of those records are in files that are missing or unusable. */
bool later_accounts_read(struct later_accounts *accounts, const struct backup_dir *dir);
/* Append the changes to a store that is ingesting, and advance the manifest. Adds a line of text per account to `report`. */
int later_accounts_apply(const struct later_accounts *accounts, struct store *store,
			 struct manifest *manifest, struct buffer *report, struct error *error);
void later_accounts_close(struct later_accounts *accounts);

#endif
