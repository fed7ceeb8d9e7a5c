/* Checks the checksums of a backup (backup_file.h) while it arrives, without decompressing it. */
#ifndef BASE_FORMAT_BACKUP_SUMS_H
#define BASE_FORMAT_BACKUP_SUMS_H

#include "base/buffer.h"
#include "base/format/backup_file.h"

/* Start with zeros, and close `part` at the end. */
struct backup_sums {
	struct backup_header header;
	enum {
		BACKUP_SUMS_HEADER,
		BACKUP_SUMS_FRAME,
		BACKUP_SUMS_CONTENT,
		BACKUP_SUMS_COMPLETE
	} next;
	struct buffer part; /* the beginning of the next part, if it spans pieces */
	uint64_t checksum;  /* of the last header */
	uint64_t content_checksum;
	size_t content_bytes;
};

/* Takes the next bytes. Returns -EBADMSG with a message if they are corrupt. */
int backup_sums_add(struct backup_sums *sums, struct span bytes, struct error *error);

#endif
