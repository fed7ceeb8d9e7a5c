/*
 * DIR/members lists the client addresses of the voters and standbys, separated by commas. `annald --print-connection`
 * and namespace_check() read it, because they run without opening the log.
 */
#ifndef NODE_CLUSTER_MEMBER_FILE_H
#define NODE_CLUSTER_MEMBER_FILE_H

#include "base/buffer.h"

struct error;
struct node;

/* Replaces the file. Returns 0 or a negative error. */
int member_file_write(const char *data_dir, struct span text, struct error *error);
/* Rewrites the file if the members have changed. A failure is only logged. Loop thread. */
void member_file_update(struct node *node);
/* Appends the file's content. Returns 1, 0 if there is none that this user may read, or an error. */
int member_file_read(const char *data_dir, struct buffer *into, struct error *error);

#endif
