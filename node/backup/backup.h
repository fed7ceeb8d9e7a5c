/*
 * "backup": everything that this node's store holds, in one file on its disk (docs/reference/protocol.md;
 * base/format/backup_file.h). "backup_read" gives the bytes of such a file to a client instead, piece by piece, and
 * writes none (backup_pipe.h).
 *
 *   request ─► a thread of its own, low priority: flush, then store ─► PATH.partial in pieces ─► PATH
 *                    │ each piece: may it go on?                                        │
 *   deadline, session gone, node stopping ─► CANCELLED                 node_post ─► answer
 *
 *            ┌──► CANCELLED   the thread removes PATH.partial
 *   RUNNING ─┤
 *            └──► PUBLISHING  too late to cancel: the file appears; a deadline that passes now says "unknown"
 *
 * One full backup runs at a time, of either kind, and up to two increments beside it. No other thread waits for them, except when the node ends.
 */
#ifndef NODE_BACKUP_BACKUP_H
#define NODE_BACKUP_BACKUP_H

#include "node/backup/backup_history.h"

struct node;
struct backup_service;

struct backup_service *backup_service_new(struct node *node);
void backup_service_stop(struct backup_service *service); /* a backup that runs is given up */
/* Wait for its thread: it posts nothing after that. */
void backup_service_join(struct backup_service *service);
/* its thread is joined, and its posts have run */
void backup_service_free(struct backup_service *service);

struct backup_status {
	uint64_t position, wanted, bytes; /* of the full backup that runs; 0: none runs */
	int64_t last_ns; /* since 1970: when the last one was whole; 0: there was none */
	const struct backup_history *history;
};
void backup_service_get_status(const struct backup_service *service, struct backup_status *status);

#endif
