/*
 * Checks the free space under a directory, at the start and then once per second off the loop. libraft 0.15 must never meet a
 * full disk, so a node rejects writes earlier, in two steps:
 *
 *   low        below the floor: the rest is a reserve for elections and for an operator's remedies
 *   exhausted  below a quarter of the floor, or DISK_WATCH_LAST_BYTES if that is less: no new entries at all
 *
 * Each state lasts until there is an eighth more space than its threshold. Near the floor, the checks are more frequent. A
 * lack of inodes leads to the same states.
 *
 * The database's reusable pages count toward the floor, so that deleting data ends `low`. They count for at most half of it,
 * because the Raft log cannot use them, and neither can a record that needs more adjacent pages than are free.
 *
 * The watch also looks whether a file that the node needs is still there: what a node writes into a folder that was
 * removed is lost, though it was acknowledged. Loop thread.
 */
#ifndef RAFT_DISK_WATCH_H
#define RAFT_DISK_WATCH_H

#include <stdint.h>
#include <uv.h>

#define DISK_WATCH_MS         1000
#define DISK_WATCH_LAST_BYTES (UINT64_C(128) << 20) /* for a flush and new log segments */

struct store;

struct disk_watch {
	uv_timer_t timer;
	uv_work_t work;
	const char *path;    /* borrowed */
	struct store *store; /* borrowed */
	char *kept_path;     /* the file that must stay; NULL: none */
	bool kept_was_seen;  /* set by the worker, like the next one */
	bool kept_is_gone;
	uint64_t floor_bytes;
	uint64_t found_bytes, found_size_bytes; /* set by the worker, like the next two */
	uint64_t found_reusable_bytes, found_inodes;
	uint64_t near_bytes; /* less free space is near the floor; constant while the worker runs */
	uint64_t free_bytes,
		size_bytes; /* what it found last, of the file system; 0: nothing yet */
	bool floor_changed; /* since the last check */
	bool low, exhausted;
	bool lacks_inodes;
	bool scarce; /* less than twice the floor */
	bool working, timer_closed;
	void (*gone)(void *arg); /* called once */
	void *gone_arg;
	void (*closed)(void *arg);
	void *arg;
};

/* Returns the free space below which the reserve is exhausted. */
static inline uint64_t disk_watch_last_bytes(uint64_t floor_bytes)
{
	return floor_bytes / 4 < DISK_WATCH_LAST_BYTES ? floor_bytes / 4 : DISK_WATCH_LAST_BYTES;
}

bool disk_watch_judge(bool low, uint64_t free_bytes, uint64_t floor_bytes);
void disk_watch_start(struct disk_watch *watch, uv_loop_t *loop, const char *path,
		      struct store *store, uint64_t floor_bytes);
/* The next check compares the free space with the new floor itself, without the margin of an eighth. */
void disk_watch_set_floor(struct disk_watch *watch, uint64_t floor_bytes);
/*
 * Call `gone` once a file of this name has been in the directory and is not there any more. Call this after
 * disk_watch_start.
 */
void disk_watch_keep(struct disk_watch *watch, const char *name, void (*gone)(void *arg),
		     void *arg);
void disk_watch_close(struct disk_watch *watch, void (*closed)(void *arg), void *arg);

#endif
