/*
 * Detects that this node's log differs from the other members' logs, which only a bug or corruption can cause.
 *
 * Once per second the node compares a mark of its own state with the `digest` of every member that it can reach:
 *
 *   - At the same position, the running hashes must be equal.
 *   - At the same applied Raft index, the heads must be equal. This finds a missing or extra last event in an idle cluster.
 *
 * If a majority of the voters agree with each other and differ from this node, the node has diverged. It notifies the members
 * (`$diverged`), records the fact in its data directory so that it cannot start again, and exits. A node decides only about
 * itself, so a diverged leader cannot stop healthy followers. Without such a majority no node stops; the difference is logged
 * and counted in the `diverged_members` gauge.
 *
 * Comparing writes nothing, and no request is sent while all members agree and the log does not grow. Loop thread.
 */
#ifndef NODE_CLUSTER_DIVERGENCE_H
#define NODE_CLUSTER_DIVERGENCE_H

#include <stdint.h>

struct divergence;
struct node;

struct divergence *divergence_new(struct node *node);
/* Call after member_monitor_free(), which ends the calls in flight. The memory is freed when the loop has closed the timer. */
void divergence_free(struct divergence *divergence);
/* Returns the number of members whose log is known to differ from this node's. */
uint32_t divergence_member_count(const struct divergence *divergence);

#endif
