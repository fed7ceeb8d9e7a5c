/*
 * Finds out what a restore must know before it writes anything.
 *
 *   backup_survey_newer   reads what --erasures names, once, because it may be a pipe
 *   backup_survey_run     reads the files after the restore point, for their erasures and account changes. It then reads the
 *                         plan's files in one pass, which verifies them and shows each item to every visitor:
 *
 *     erasures   collects those in the increments, so that the erased data is never written
 *     history    compares the running hashes with those of --erasures
 *     undo       decides what to leave out (backup_undo.h)
 *     contents   notes what the restore warns of
 *     visit      is the caller's
 *
 * Errors: negative errno with a message.
 */
#ifndef STORAGE_BACKUP_BACKUP_SURVEY_H
#define STORAGE_BACKUP_BACKUP_SURVEY_H

#include "storage/backup/backup_undo.h"
#include "storage/backup/later_accounts.h"

/* What `annald restore --erasures` names: a list (erased_list.h), a newer backup, or the directory of a continuous backup. */
struct backup_newer {
	const char *path; /* NULL: there is none */
	bool is_trusted;  /* accept it although it cannot be proven to have the backup's history */

	/* Set by the survey. */
	uint64_t position; /* the end of its log */
	bool is_list;
	bool lacks_count; /* the list is in the first format, in which truncation cannot be detected */
	bool is_foreign; /* it is from another cluster */
	uint64_t proven; /* its log provably equals the backup's up to this position */
	struct buffer anchors;
};

/* Starts zeroed, except for the first group of fields. */
struct backup_survey {
	struct backup_plan *plan;
	struct backup_undo *undo;     /* or NULL */
	struct backup_erased *erased; /* owned; NULL: the log is restored unchanged */
	struct backup_newer newer;
	backup_visitor *visit;
	/* Changes each batch of items that backup_restore stores, but not their running hashes. May be NULL. */
	struct span (*rewrite)(void *arg, struct span items);
	void *arg;

	const struct backup_entry *unreadable; /* the file of a plan at which a read has failed */
	struct {
		char path[PATH_MAX];
		uint64_t position, hash;
	} neighbor;      /* the last item of a later file that the restored log must have too */
	uint32_t missed; /* erasures after the restore point */
	struct later_accounts accounts;
	bool knows_accounts;  /* no later change to an account can be in a missing file */
	bool is_tagged_later; /* events were tagged after the restore point */
	bool has_later_rules; /* the kept tag rules changed after it */
	bool has_audit, has_tag_rules;
	bool is_tagged_since; /* the rules changed, or events were tagged, while an undo's mistakes hid events */
	struct map policy_ages, policy_positions; /* of each retention stream's last record */
};

/* Loads the erasures and account changes of survey->newer. `plan` is for a directory, up to its end, and otherwise NULL. */
int backup_survey_newer(struct backup_survey *survey, struct backup_plan *plan,
			struct error *error);
/*
 * Surveys the plan. `dir` is its directory, or lists the later files beside a single one. Returns -EINVAL if the history of `newer` is different or unproven, and -ENODATA if
 * an erasure is in a missing or corrupt file. If the full backup is unreadable, it can be called again with another plan.
 */
int backup_survey_run(struct backup_survey *survey, struct backup_dir *dir, struct error *error);
/* Notes only the contents of these items, for a restore that needs no survey. */
void backup_survey_note(struct backup_survey *survey, struct span items);
void backup_survey_close(struct backup_survey *survey);

#endif
