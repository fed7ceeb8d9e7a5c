/*
 * The changes to users and tokens that were made after a restore point. A restore must not revive a revoked credential, so each
 * account that exists at that point receives its latest known state. Accounts that were created later are not restored.
 * If that leaves no administrator, an expired one is added, because the bootstrap token would otherwise be valid again.
 *
 * A copy that becomes another cluster must accept none of the original's credentials, so its accounts are removed instead.
 */
#ifndef STORAGE_BACKUP_LATER_ACCOUNTS_H
#define STORAGE_BACKUP_LATER_ACCOUNTS_H

#include "base/map.h"
#include "storage/store/store.h"

/* Starts zeroed. */
struct later_accounts {
	bool (*is_admin)(struct span grants); /* required before any record is noted */
	bool removes_all;
	struct map
		restored;  /* stream name in the restored log → whether it is an administrator's */
	struct map latest; /* stream name → offset in `records` */
	struct buffer records; /* as stored */
	struct buffer report;  /* once they are applied: a line of text per account */
};

/* Keep the record if it is the latest of an account. It must follow the restore point. */
void later_accounts_note(struct later_accounts *accounts, const struct record *record);
/* Notes the account, if the record is of one. It must not follow the restore point. */
void later_accounts_note_restored(struct later_accounts *accounts, const struct record *record);
/* Append the changes to a store that is ingesting, and advance the manifest. */
int later_accounts_apply(struct later_accounts *accounts, struct store *store,
			 struct manifest *manifest, struct error *error);
void later_accounts_close(struct later_accounts *accounts);

#endif
