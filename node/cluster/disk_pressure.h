/*
 * Decides what the cluster does when disks are below disk-free-bytes, from this node's disk and the members' reports.
 *
 *   - A majority of the voters has room: a leader without room hands leadership to one of them.
 *   - No majority has room: the node tells its replica (replica_set_disk_shortage). The leader then rejects ordinary writes,
 *     and followers without room use their reserve, so that elections and an operator's remedies can still commit.
 *
 * A leader whose store is corrupt also hands leadership over, to an intact voter with room. It stays a voter, because its log and
 * its other records are still useful, and a second corrupt node must not end the majority.
 *
 * Loop thread.
 */
#ifndef NODE_CLUSTER_DISK_PRESSURE_H
#define NODE_CLUSTER_DISK_PRESSURE_H

struct disk_pressure;
struct node;

struct disk_pressure *disk_pressure_new(struct node *node);
/* The memory is freed when the loop has closed the timer. */
void disk_pressure_free(struct disk_pressure *pressure);

#endif
