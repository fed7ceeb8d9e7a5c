/*
 * The directory of a continuous backup. Positions in names have 20 digits.
 *
 *   full-LAST.annal              a full backup (backup_file.h) up to position LAST
 *   increment-FIRST-LAST.annal   the records from FIRST to LAST
 *   state                        four lines of text, each a name, a space and a value:
 *                                  cluster_id   32 hexadecimal digits
 *                                  first        position of the oldest full backup that is kept
 *                                  last         position of the newest file
 *                                  erasures     number of erasures up to the newest increment
 *   .lock                        locked by the running follower; holds its own inode number, so a copy of it is recognized
 *   .*.partial                   downloads in progress
 *
 * The increments form one unbroken sequence, which continues while a full backup is taken. A full backup is an entry point into
 * that sequence, and usually ends inside an increment. A full backup and the increments after it are a chain:
 *
 *   increments   |──|───|──|────|──|───|──|
 *   full         ▲            ▲
 *
 * The end of a file is a restore point if a chain reaches it. Only `state` is ever changed. It is optional: without it, files
 * that are missing at either end of the sequence cannot be detected. Full backups with other names are used too.
 * In a copy of the directory, `state` may be from another moment than the files, so it does not prove that a file was lost.
 *
 * Errors: negative errno with a message that names the file.
 */
#ifndef BASE_FORMAT_BACKUP_DIR_H
#define BASE_FORMAT_BACKUP_DIR_H

#include "base/format/backup_file.h"

#include <limits.h>

#define BACKUP_DIR_PATH_BYTES_MAX (PATH_MAX - NAME_MAX - 2) /* of the directory itself */

enum backup_entry_state {
	BACKUP_ENTRY_UNREAD, /* only its name is known */
	BACKUP_ENTRY_GOOD,
	BACKUP_ENTRY_BAD,       /* unreadable, truncated or corrupt */
	BACKUP_ENTRY_FOREIGN,   /* a backup of another cluster */
	BACKUP_ENTRY_UNRELATED, /* not a backup, and not named like one */
};

struct backup_entry {
	uint64_t after, position; /* it has the records after the first, up to the second */
	char *name;               /* NULL: the standard name for these positions */
	char *problem;            /* a message, in the last three states */
	enum backup_entry_state state;
	bool is_increment;
	bool is_reported; /* for callers that warn of `problem` once */
	/* From the header. All its records were written before time_ns. */
	int64_t time_ns;
	int64_t made_ns;         /* by the clock of the node that made it; at most time_ns */
	int64_t last_created_ns; /* the timestamp of its last record */
	uint64_t after_hash, hash, erasures;
	uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES];
};

struct backup_dir_state {
	uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES];
	uint64_t first, last, erasures;
};

struct backup_dir {
	const char *path; /* borrowed */
	struct backup_entry
		*entries; /* by position; a full backup follows an increment that ends with it */
	size_t count;
	bool is_file; /* `path` is a single backup file, which is the only entry */
	bool has_state; /* otherwise `state` is zero, except that inspecting sets its cluster ID to the most common one */
	struct backup_dir_state state;
	char *mismatch; /* a warning if this is a copy whose state was adjusted to its files, or NULL */
};

/* ---- backup_dir.c ---- */

/* List the directory, which a follower may be writing to. Opens only files with other names. Close it in any case. */
int backup_dir_list(struct backup_dir *dir, const char *path, struct error *error);
/* Lists and inspects only the files of this header's cluster that end after it. Close the listing in any case. */
int backup_dir_list_later(struct backup_dir *dir, const char *path,
			  const struct backup_header *header, struct error *error);
/* Makes a listing whose only entry is the file with this header. */
void backup_dir_of_file(struct backup_dir *dir, const char *path,
			const struct backup_header *header);
void backup_dir_close(struct backup_dir *dir);
/* Compares two struct backup_entry in the order of a listing, as qsort() requires. */
int backup_dir_compare_entries(const void *a, const void *b);
/* Lock the directory for a follower. Returns the descriptor that holds the lock, or -EBUSY if another follower has it. */
int backup_dir_lock(const char *dir, struct error *error);
/* Returns false if the file that backup_dir_lock() locked is no longer in the directory. */
bool backup_dir_is_locked(const char *dir, int lock_file);
/* Read the header and the trailer of a file, unless that was done already. Compares cluster IDs only if there is a state. */
void backup_dir_inspect(const struct backup_dir *dir, struct backup_entry *entry);
void backup_dir_inspect_all(struct backup_dir *dir);
void backup_entry_reject(struct backup_entry *entry, enum backup_entry_state state,
			 const char *problem);
void backup_dir_path(const struct backup_dir *dir, const struct backup_entry *entry,
		     char path[PATH_MAX]);
/* Build the standard path of a file. */
void backup_dir_standard_path(const char *dir, bool is_increment, uint64_t after, uint64_t position,
			      char path[PATH_MAX]);
int backup_dir_save_state(const char *dir, const struct backup_dir_state *state,
			  struct error *error);

/* ---- backup_plan.c: files that were not inspected count as good ---- */

/* Returns the newest good increment or full backup, or NULL. */
const struct backup_entry *backup_dir_newest(const struct backup_dir *dir, bool is_increment);
/* Returns the highest position that the directory should contain. */
uint64_t backup_dir_last_position(const struct backup_dir *dir);
/* Returns the restore point after `point`, the first one if `point` is NULL, or NULL if there is none. */
const struct backup_entry *backup_dir_next_point(const struct backup_dir *dir,
						 const struct backup_entry *point);
/* Call missing() with a message for each file, or run of files, that should exist. It covered positions after+1 to last. */
void backup_dir_find_missing(const struct backup_dir *dir,
			     void (*missing)(void *arg, uint64_t after, uint64_t last,
					     const char *problem),
			     void *arg);
/* Returns -ENODATA, and names the file, if the file with the records that follow `position` is missing or unusable. */
int backup_dir_check_continues(const struct backup_dir *dir, uint64_t position,
			       struct error *error);

/* Adjust the state of a listed copy to the files that were copied, and set dir->mismatch if it named others. */
void backup_dir_fit_state(struct backup_dir *dir);

/* The latest state to restore. Set the unused limit to its maximum. */
struct backup_until {
	uint64_t position;
	int64_t time_ns;
	int64_t now_ns; /* with time_ns: a file from after this time was made by a wrong clock */
};

/* The files of a restore. Points into the directory's entries. */
struct backup_plan {
	const struct backup_dir *dir;
	const struct backup_entry *full, *target;
	int64_t time_ns; /* when the target was current */
	uint64_t increments;
	const struct backup_entry *reading; /* the file that its reader has reached */
	char path[PATH_MAX];                /* private */
};

/*
 * Choose the last restore point within the limit in an inspected directory. Returns -ERANGE if there is none, and -ENODATA if a
 * missing or unusable file may have held a later one. Returns -EDOM if a wrong clock makes the time ambiguous.
 */
int backup_plan_make(struct backup_plan *plan, const struct backup_dir *dir,
		     const struct backup_until *until, struct error *error);
/* Open a reader for all items up to the target. The plan must outlive it, and serves one reader at a time. */
int backup_plan_open(struct backup_plan *plan, struct backup_reader **reader, struct error *error);

#endif
