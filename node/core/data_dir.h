/*
 * The data directory of a node: who may use it. All functions block on file I/O.
 *
 *   DIR/lock      locked as long as a node runs; holds its process id
 *   DIR/cluster   the name of the cluster, so that a node is not started for another one by mistake
 *   DIR/store     the tables (LMDB)
 *   DIR/raft, DIR/hardstate, DIR/peers   the replica's
 *   DIR/members   the members' client addresses, for --print-connection (node/cluster/member_file.h)
 *   DIR/joining   exists while the node replaces a member (node/cluster/auto_join.h)
 *   DIR/diverged  exists if the node's log differs from the majority's, and says how; no node starts on it
 *   DIR/uncompared   exists during a catch-up that must check local records at its end (node/catch_up/uncompared.h)
 *   DIR/corrupt   exists if a node has found corruption in the store; a node starts on it, but is not ready
 *   DIR/unfinished   what is being done to it while no node runs: no node starts on it meanwhile, nor
 *                    after that was cut off
 */
#ifndef NODE_DATA_DIR_H
#define NODE_DATA_DIR_H

#include "base/error.h"

#include <stddef.h>
#include <sys/types.h>

/*
 * Look at the directory without changing anything: 0 when it may be used or made. *lock_fd is the lock,
 * or -1 when there is none yet. -ENOTDIR, -EACCES; -EEXIST: it is somebody else's; -EBUSY: another
 * process uses it; -EXDEV: it is of a cluster of another name; -EUCLEAN: it is incomplete or has diverged.
 */
int data_dir_check(const char *path, const char *cluster_name, int *lock_fd, struct error *error);
/* Makes what is missing, and locks the folder if *lock_fd is -1. */
int data_dir_make(const char *path, const char *cluster_name, int *lock_fd, struct error *error);

/* The message of a node that has diverged, as a format whose argument is the evidence. */
#define DATA_DIR_DIVERGED_FORMAT                                                                   \
	"this node has diverged from the majority (%s): keep a copy of its data "                  \
	"directory and replace the node"
/* Durably records that the node has diverged from the majority. `evidence` is one line of text. */
int data_dir_mark_diverged(const char *path, const char *evidence, struct error *error);
/* Durably records that the store is corrupt. Only an operator removes the marker. */
int data_dir_mark_corrupt(const char *path, struct error *error);
/* Returns 1, 0, or an error if it cannot tell. */
int data_dir_is_corrupt(const char *path, struct error *error);

/* To whom the files of a data folder belong. */
struct data_dir_owner {
	uid_t user;
	gid_t group;
	int problem; /* an errno if the owner is unknown */
};

/* The owner of the folder, or of the nearest one above it while it is not there. */
void data_dir_find_owner(const char *path, struct data_dir_owner *owner);
/*
 * Gives the files that root has made in another user's directory to that user, whose service could not open them otherwise. Only
 * warns if root lacks the privilege, as in a container whose node runs as root too.
 */
int data_dir_give_to_owner(const char *path, const struct data_dir_owner *owner,
			   struct error *error);

/* ---- for what is done to it while no node runs ---- */

#define DATA_DIR_RESTORE "restore"
#define DATA_DIR_RECOVER "recover"

/* 0 when it does not exist or has nothing in it; -ENOTEMPTY. */
int data_dir_check_empty(const char *path, struct error *error);
/* Returns -EUCLEAN if a restore or a recovery was interrupted. */
int data_dir_check_finished(const char *path, struct error *error);
/* Like data_dir_check, for a folder that is there and may have this mark. */
int data_dir_check_marked(const char *path, const char *cluster_name, const char *mark,
			  int *lock_fd, struct error *error);
/* Locks the folder for reading. *lock_fd is -1 when no node has run on it, or this user or file system cannot lock it. -EBUSY. */
int data_dir_lock_to_read(const char *path, int *lock_fd, struct error *error);
/* The name of the cluster; empty when there is none. */
int data_dir_cluster(const char *path, char *name, size_t size, struct error *error);
/* Both are durable when they return. */
int data_dir_mark(const char *path, const char *mark, struct error *error);
int data_dir_unmark(const char *path, struct error *error);

#endif
