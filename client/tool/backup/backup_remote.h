/*
 * The record of which files of a continuous backup are in its remote copy. It is kept in the backup directory:
 *
 *   .upload/started/NAME   an empty file: an upload or a removal has begun, so the remote file may or may not exist
 *   .upload/done/NAME      an empty file: the remote file is complete
 *   .upload/target         "ID HASH 2" in hexadecimal: this directory's random ID, the hash of the upload program, and a version
 *   .upload/state          the state file that describes the remote copy, and names the cluster that the marks belong to
 *
 * The marks outlive the local files, so a remote file expires even if its original was pruned during an outage, or was lost.
 * The caller serializes the functions that take a struct backup_remote.
 */
#ifndef CLIENT_TOOL_BACKUP_REMOTE_H
#define CLIENT_TOOL_BACKUP_REMOTE_H

#include "base/format/backup_dir.h"

enum backup_mark { BACKUP_MARK_NONE, BACKUP_MARK_DONE, BACKUP_MARK_STARTED };

struct backup_remote_file {
	uint64_t after, position;
	enum backup_mark mark;
	bool is_increment;
	bool is_local; /* the directory has it, as far as is known */
	bool is_busy;  /* it is being uploaded or removed */
};

struct backup_remote {
	struct backup_remote_file *files; /* ordered as in struct backup_dir */
	size_t count;
	uint64_t keep; /* chains; 0: all */
	uint32_t
		id; /* tells this directory's remote copy from others of the same cluster; set by backup_remote_bind() */
	bool has_new_program; /* its destination may be empty, so it gets the files in order */
};

/* Read the names of the local files and the marks. Close the record in any case. */
int backup_remote_open(struct backup_remote *remote, const char *dir, uint64_t keep,
		       struct error *error);
void backup_remote_close(struct backup_remote *remote);
/*
 * Drop all marks unless they belong to this cluster, because another cluster's files have the same names. If the upload program
 * has changed, its destination may be another one, so no file counts as uploaded any longer. Call it before marking.
 */
int backup_remote_bind(struct backup_remote *remote, const char *dir,
		       const uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES], uint64_t program_hash,
		       struct error *error);
/* Returns the entry with the kind and positions of `file`, which is added if necessary. Invalidates other entries' addresses. */
struct backup_remote_file *backup_remote_entry(struct backup_remote *remote,
					       const struct backup_remote_file *file);

/* The next three functions return NULL if there is no such file. */

/* Returns the oldest increment up to `last` that the newest remote chain lacks. While an upgrade sends files again, new ones go first. */
struct backup_remote_file *backup_remote_next_recent(struct backup_remote *remote, uint64_t last);
/* Returns the newest other file to upload. In this order, an older chain arrives after the erasures that apply to it. */
struct backup_remote_file *backup_remote_next_older(struct backup_remote *remote);
/* Returns the oldest remote file that has expired, provided that the remote state file begins at `first`, after that file. */
struct backup_remote_file *backup_remote_next_expired(struct backup_remote *remote, uint64_t first);

/*
 * Get the position of the oldest full backup that is kept, and the position that the newest chain reaches. Counts the uploaded
 * files and, with `counts_local`, those that can still be uploaded. Returns false if there is no full backup among them.
 */
bool backup_remote_range(const struct backup_remote *remote, bool counts_local, uint64_t *first,
			 uint64_t *reached);
size_t backup_remote_waiting(const struct backup_remote *remote);

/* Store a file's mark durably. Only a started file can become done or unmarked. */
int backup_remote_mark(const char *dir, const struct backup_remote_file *file,
		       enum backup_mark mark, struct error *error);
/* Write the state file of the remote copy, and get its path. */
int backup_remote_save_state(const char *dir, const struct backup_dir_state *state,
			     char path[PATH_MAX], struct error *error);

#endif
