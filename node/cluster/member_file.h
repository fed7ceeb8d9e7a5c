/*
 * DIR/members lists the client addresses of the voters and standbys, separated by commas. Only `annald --print-connection`
 * reads it, because that command cannot open the log of a running node.
 */
#ifndef NODE_CLUSTER_MEMBER_FILE_H
#define NODE_CLUSTER_MEMBER_FILE_H

#include "base/buffer.h"

struct node;

/* Rewrites the file if the members have changed. A failure is only logged. Loop thread. */
void member_file_update(struct node *node);
/* Appends the file's content. Returns false if there is none that this user can read. */
bool member_file_read(const char *data_dir, struct buffer *into);

#endif
