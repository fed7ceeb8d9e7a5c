/*
 * Entries of the audit that no leader has taken for a while, in the file `audit` of the data folder
 * (docs/internals/file-formats.md): a node that is killed hands them over when it is started again. A worker writes the
 * file. Loop thread.
 */
#ifndef NODE_ACCOUNTS_AUDIT_SPOOL_H
#define NODE_ACCOUNTS_AUDIT_SPOOL_H

#include "base/buffer.h"
#include "node/core/core.h"

/* Embedded in who keeps them, which outlives the workers and their posts. */
struct audit_spool {
	struct node *node;
	struct work work;
	struct node_post post;
	struct buffer file; /* the worker's, while it works */
	bool working;
	bool is_empty; /* the file, or what it will be */
};

/* Puts what was kept behind `into`. Waits for the file, so only at the start. */
void audit_spool_load(struct audit_spool *kept, struct node *node, struct buffer *into);
/* Keeps these bytes in place of what was kept; none: nothing more is to be kept. Not while `working`. */
void audit_spool_save(struct audit_spool *kept, struct span entries);
/* Writes the file a last time and waits for it. The worker must have ended. */
void audit_spool_close(struct audit_spool *kept, struct span entries);

#endif
