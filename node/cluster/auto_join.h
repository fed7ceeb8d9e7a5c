/*
 * The auto-join setting: a node with an empty data directory replaces the member that had its peer address.
 *
 *   BOOTSTRAP ──a leader exists without this node──► restart under a random ID ──► JOIN ──this node is a voter──► done
 *
 * BOOTSTRAP  The node waits for the other initial members, as any new node does. It can neither vote nor bootstrap unless
 *            all of them are new too (raft/members/founding.h). Meanwhile it asks their client ports for the leader's status.
 * JOIN       The node asks the leader to remove the silent member at its own peer address, and then to add this node.
 *
 * `annald restore --join --replace` draws the ID itself, so a node that was made from a copy or a backup begins at JOIN.
 *
 * Both changes are ordinary requests that a majority of the old members must commit. Without a leader, the node waits and logs
 * why. The file DIR/joining exists from the decision until the node is a voter, so a restart continues the procedure, and a later
 * demotion or removal by an operator is not undone. Loop thread.
 */
#ifndef NODE_CLUSTER_AUTO_JOIN_H
#define NODE_CLUSTER_AUTO_JOIN_H

#include "node/core/core.h"

struct auto_join;

/* Checks that the other settings allow auto-join, if it is set. Returns 0 or -EINVAL. */
int auto_join_check(const struct node_settings *settings, struct error *error);
/*
 * Replaces settings->node_id with the random ID of the data directory, after drawing that ID if it is due. The caller holds the
 * directory's lock. Blocks on file I/O.
 */
int auto_join_choose_id(struct node_settings *settings, struct error *error);

/* Returns a random ID, which takes precedence over node-id once a data directory has it. */
uint64_t auto_join_draw_id(void);
bool auto_join_is_random_id(uint64_t id);
/* Durably notes in the data directory that the node must join by itself. Blocks on file I/O. */
int auto_join_mark(const struct node_settings *settings, struct error *error);

/* Returns 1 if the node has taken a random ID and is not known to be a voter yet, 0 if not, or an error. Blocks on file I/O. */
int auto_join_is_unfinished(const struct node_settings *settings, struct error *error);

/* Returns NULL if there is nothing to do. restart() must stop the node and start it again. */
struct auto_join *auto_join_new(struct node *node, void (*restart)(struct node *node));
/* Accepts NULL. The memory is freed when the loop has closed the timer. */
void auto_join_free(struct auto_join *join);

#endif
