/*
 * Between a store and a backup file (base/format/backup_file.h).
 *
 *   backup    store_flush ─► manifest ─► pages of store_read_raw up to its position ─► writer
 *   restore   reader ─► store_ingest ─► store_ingest_end with the file's manifest
 *
 * A backup runs beside everything else, in pieces; nothing that is applied after it began is in it, and
 * no record is dropped from the store meanwhile. An increment needs no flush: it ends with the last applied command, which is
 * committed, and reads the newest records from the tail. A restore has the store for itself.
 *
 * Errors: negative errno with a message; -ECANCELED without one: the caller said so.
 */
#ifndef STORAGE_BACKUP_BACKUP_H
#define STORAGE_BACKUP_BACKUP_H

#include "base/format/backup_dir.h"
#include "storage/backup/backup_undo.h"
#include "storage/store/store.h"

struct backup_progress {
	uint64_t position, wanted; /* records up to it are in the file, and will be */
	uint64_t bytes;            /* of the file */
	struct span items;         /* during a restore: those that were just stored */
};

struct backup_options {
	const char *path; /* see backup_writer_open; NULL: into the sink */
	struct backup_sink sink;
	struct span cluster_name; /* stored in a full backup; may be empty */
	/* An increment has the records after this position, where the caller's copy has this running hash. */
	bool is_increment;
	uint64_t after, after_hash;
	/* Before each piece; false: give up. */
	bool (*go_on)(void *arg, const struct backup_progress *progress);
	/* All is written; false: give up. Once it was true, the file, if there is one, appears under its name. */
	bool (*publish)(void *arg);
	void *arg;
};

/*
 * Write what the last flush made durable (flush before it). *progress is kept up to date, also when it
 * fails. -EBUSY: records are being ingested; -EEXIST and others: backup_writer_open. For an increment, the store must have
 * applied a command that ends beyond `after`; -EXDEV: its running hash there is different.
 */
int backup_write(struct store *store, const struct backup_options *options,
		 struct backup_progress *progress, struct error *error);

/*
 * Returns true if a backup would contain nothing that the first `erasures` erasures cover. `position` must be durable and not
 * before their records. A backup empties the records that an erasure lists, but unlisted garbage must be collected first
 * (gc.h). If the result is false, the flush thread is asked to do that next: call again later.
 */
bool backup_may_start(struct store *store, uint64_t erasures, uint64_t position);

/* What a backup says that it holds. */
void backup_manifest(const struct backup_header *header, struct manifest *manifest);

struct backup_erased; /* the erasures and account changes that came after a backup */

struct backup_erased_summary {
	uint32_t missed; /* erasures that the backup does not have */
	bool is_older;   /* the list was written before the backup */
	bool lacks_count; /* the list is in the first format, in which truncation cannot be detected */
	bool is_foreign; /* the list is from another cluster, whose log provably equals the backup's up to `proven` */
	uint64_t proven;
	bool lacks_accounts; /* later changes to accounts are unknown, or some of them may be in lost files */
	struct buffer
		accounts; /* after backup_restore: a line of text for each account that changed later */
};

/* What `annald restore --erasures` names: a list (erased_list.h), a newer backup, or the directory of a continuous backup. */
struct backup_newer {
	const char *path;         /* NULL: there is none */
	struct backup_plan *plan; /* for a directory, up to its end; otherwise NULL */
	bool is_trusted; /* accept it although it cannot be proven to have the backup's history */
};

/*
 * Load the erasures for the backup file `backup`, which has this header. Returns -EINVAL if `newer` is an older backup, or if
 * its history is different or unproven. Free *result in any case.
 */
int backup_erased_read(const struct backup_newer *newer, const char *backup,
		       const struct backup_header *header, struct backup_erased **result,
		       struct error *error);
/*
 * Load the erasures for a restore from a directory: all that follow the plan's full backup, whether before or after its target,
 * and those of `newer`. Returns -ENODATA if an erasure is in a missing or corrupt file. Free *result in any case.
 */
int backup_erased_gather(const struct backup_plan *plan, const struct backup_newer *newer,
			 struct backup_erased **result, struct error *error);
/* Make the restore also leave out the records that `undo` selects. It must outlive `erased`. */
void backup_erased_add_undo(struct backup_erased *erased, struct backup_undo *undo);
const struct backup_erased_summary *backup_erased_summary(const struct backup_erased *erased);
void backup_erased_free(struct backup_erased *erased); /* NULL: nothing */

/*
 * Take everything that the reader has into an empty store with this identity, and make it durable; its
 * applied index is that of the manifest, which is the file's but for cluster id and index. `erased` is
 * left out; or NULL. Records that tell of it come behind the others then, and the manifest has them, too.
 */
int backup_restore(struct store *store, struct backup_reader *reader, struct manifest *manifest,
		   struct backup_erased *erased,
		   void (*progress)(void *arg, const struct backup_progress *progress), void *arg,
		   struct error *error);

/* What a restore warns of. Start with zeros, and close the maps. */
struct backup_contents {
	uint64_t position;                        /* of the last item noted */
	struct map policy_ages, policy_positions; /* of each retention stream's last record */
	bool has_accounts, has_audit;
};

/* Note the next items of a backup, except those that are undone. */
void backup_contents_note(struct backup_contents *contents, const struct backup_undo *undo,
			  struct span items);

#endif
