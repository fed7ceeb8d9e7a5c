/* Keeps a remote copy of a continuous backup through the user's commands, in threads of its own. */
#ifndef CLIENT_TOOL_BACKUP_UPLOAD_H
#define CLIENT_TOOL_BACKUP_UPLOAD_H

#include "client/tool/backup/backup_archive.h"

struct backup_upload_options {
	char upload[PATH_MAX], remove[PATH_MAX]; /* the programs; empty: not given */
	uint64_t timeout_ms;
};

struct backup_upload;

/* Begin to upload what the remote copy lacks. The options and the archive must outlive the upload. */
int backup_upload_start(struct backup_upload **started, const struct backup_upload_options *options,
			struct backup_archive *archive, uint64_t keep, struct error *error);
/* Kill the running commands and end the threads. Only backup_upload_add() and backup_upload_free() may follow. */
void backup_upload_stop(struct backup_upload *upload);
void backup_upload_free(struct backup_upload *upload);

/* Announce a file that was added to the archive. Any thread. */
void backup_upload_add(struct backup_upload *upload, const struct backup_header *header);
/* Returns true if this position can be restored from the remote copy alone. */
bool backup_upload_has(struct backup_upload *upload, uint64_t position);
/* Returns false if that requires a new full backup, because a file was lost before its upload. */
bool backup_upload_can_reach(struct backup_upload *upload, uint64_t position);
/* Retry at once, and wait until the remote copy has the position. Returns false after another failure, or if interrupted. */
bool backup_upload_finish(struct backup_upload *upload, uint64_t position);

#endif
