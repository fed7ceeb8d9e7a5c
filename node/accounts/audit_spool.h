/*
 * Keeps provisional and uncommitted audit entries in the file `audit` of the data directory (docs/internals/file-formats.md), so
 * that a node can send them after a restart. A dedicated thread writes the file, so that syncs and reads do not delay each
 * other. Loop thread.
 */
#ifndef NODE_ACCOUNTS_AUDIT_SPOOL_H
#define NODE_ACCOUNTS_AUDIT_SPOOL_H

#include "base/buffer.h"
#include "node/core/core.h"

/* Embedded in who keeps them, which outlives the workers and their posts. */
struct audit_spool {
	struct node *node;
	struct workers *worker;
	void (*done)(struct audit_spool *kept); /* a save has succeeded or failed; may be NULL */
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
/* Joins the worker, and stops calling `done`. node_run_posts must follow. */
void audit_spool_stop(struct audit_spool *kept);
/* Writes the file a last time and waits for it. The worker must have ended. */
void audit_spool_close(struct audit_spool *kept, struct span entries);

#endif
