#include "raft/disk_watch.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/memory.h"
#include "storage/store/store.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

/* Within NEAR_BYTES of the floor, a second of writes could take most of the reserve. */
#define NEAR_BYTES (512 * MIB)
#define NEAR_MS    100
/* The thresholds for `low` and `exhausted`. Log segments, Raft snapshots and compactions need new files. */
#define FLOOR_INODES 32
#define LAST_INODES  8

static void look_for_kept(struct disk_watch *watch)
{
	struct stat found;

	if (watch->kept_path == NULL)
		return;
	if (stat(watch->kept_path, &found) == 0)
		watch->kept_was_seen = true;
	else
		watch->kept_is_gone = watch->kept_was_seen && (errno == ENOENT || errno == ENOTDIR);
}

/* Some file systems have no limit on inodes and report none as free, so only a failure to create a file confirms a zero. */
static uint64_t count_free_inodes(const char *path, const struct statvfs *found)
{
	if (found->f_files == 0)
		return UINT64_MAX;
	if (found->f_favail > 0)
		return found->f_favail;
	int file = open(path, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);

	if (file < 0)
		return errno == ENOSPC || errno == EDQUOT ? 0 : UINT64_MAX;
	close(file);
	return UINT64_MAX;
}

static void look(uv_work_t *work)
{
	struct disk_watch *watch = work->data;
	struct statvfs found;

	look_for_kept(watch);
	if (statvfs(watch->path, &found) != 0)
		return;
	watch->found_bytes = (uint64_t)found.f_bavail * found.f_frsize;
	watch->found_size_bytes = (uint64_t)found.f_blocks * found.f_frsize;
	watch->found_inodes = count_free_inodes(watch->path, &found);
	watch->found_reusable_bytes =
		watch->found_bytes < watch->near_bytes ? store_reusable_bytes(watch->store) : 0;
}

static void maybe_closed(struct disk_watch *watch)
{
	if (watch->closed == NULL || !watch->timer_closed || watch->working)
		return;
	memory_free(watch->kept_path);
	watch->closed(watch->arg);
}

bool disk_watch_judge(bool low, uint64_t free_bytes, uint64_t floor_bytes)
{
	uint64_t margin = floor_bytes / 8;

	if (!low)
		return free_bytes < floor_bytes;
	return free_bytes < floor_bytes || free_bytes - floor_bytes < margin;
}

/* In time to do something about it. */
static void warn_of_scarce(struct disk_watch *watch)
{
	bool scarce = disk_watch_judge(watch->scarce, watch->found_bytes / 2, watch->floor_bytes);

	if (scarce && !watch->scarce)
		log_warn("disk",
			 "disk space is low (less than twice the disk-free-bytes setting); free up "
			 "space, or appends will soon be rejected",
			 "path=%s free=%" PRIu64 " floor=%" PRIu64, watch->path, watch->found_bytes,
			 watch->floor_bytes);
	watch->scarce = scarce;
}

static void judge_inodes(struct disk_watch *watch)
{
	bool lacks = watch->floor_bytes > 0 &&
		     disk_watch_judge(watch->lacks_inodes, watch->found_inodes, FLOOR_INODES);

	if (lacks && !watch->lacks_inodes)
		log_error("disk",
			  "the file system is running out of inodes; this node rejects appends "
			  "until other files are deleted",
			  "path=%s free_inodes=%" PRIu64, watch->path, watch->found_inodes);
	watch->lacks_inodes = lacks;
}

static void judge_reserve(struct disk_watch *watch)
{
	uint64_t last_bytes = disk_watch_last_bytes(watch->floor_bytes);
	bool exhausted = disk_watch_judge(watch->exhausted, watch->found_bytes, last_bytes) ||
			 (watch->lacks_inodes && watch->found_inodes < LAST_INODES);

	if (exhausted && !watch->exhausted)
		log_error("disk",
			  "the reserved disk space is exhausted: all writes are rejected until "
			  "disk space is freed",
			  "path=%s free=%" PRIu64, watch->path, watch->found_bytes);
	watch->exhausted = exhausted;
}

static void take_what_was_found(struct disk_watch *watch)
{
	judge_inodes(watch);
	uint64_t usable_bytes =
		watch->found_bytes + MIN(watch->found_reusable_bytes, watch->floor_bytes / 2);
	bool lacks_bytes = disk_watch_judge(watch->low && !watch->floor_changed, usable_bytes,
					    watch->floor_bytes);
	bool low = lacks_bytes || watch->lacks_inodes;

	watch->floor_changed = false;
	if (watch->found_size_bytes > 0) {
		watch->free_bytes = watch->found_bytes;
		watch->size_bytes = watch->found_size_bytes;
	}
	warn_of_scarce(watch);
	judge_reserve(watch);
	if (low == watch->low)
		return;
	watch->low = low;
	if (lacks_bytes)
		log_error("disk",
			  "free space is below disk-free-bytes; this node rejects appends until "
			  "space is freed",
			  "path=%s free=%" PRIu64 " floor=%" PRIu64, watch->path,
			  watch->found_bytes, watch->floor_bytes);
	else if (!low)
		log_info("disk", "free disk space is above the disk-free-bytes threshold again",
			 "path=%s free=%" PRIu64 " reusable=%" PRIu64, watch->path,
			 watch->found_bytes, watch->found_reusable_bytes);
}

/* The margin of disk_watch_judge is included. */
static uint64_t near_bytes_of(uint64_t floor_bytes)
{
	return floor_bytes < UINT64_MAX / 2 ? floor_bytes + floor_bytes / 8 + NEAR_BYTES
					    : UINT64_MAX;
}

static void on_timer(uv_timer_t *timer);

static void looked(uv_work_t *work, int status)
{
	struct disk_watch *watch = work->data;

	watch->working = false;
	if (status == 0)
		take_what_was_found(watch);
	if (watch->found_bytes < watch->near_bytes && !watch->exhausted && watch->closed == NULL)
		uv_timer_start(&watch->timer, on_timer, NEAR_MS, DISK_WATCH_MS);
	if (watch->kept_is_gone && watch->gone != NULL && watch->closed == NULL) {
		void (*gone)(void *arg) = watch->gone;

		watch->gone = NULL;
		gone(watch->gone_arg);
	}
	maybe_closed(watch);
}

static void on_timer(uv_timer_t *timer)
{
	struct disk_watch *watch = timer->data;

	if (watch->working)
		return;
	watch->near_bytes = near_bytes_of(watch->floor_bytes);
	watch->working = uv_queue_work(timer->loop, &watch->work, look, looked) == 0;
}

void disk_watch_start(struct disk_watch *watch, uv_loop_t *loop, const char *path,
		      struct store *store, uint64_t floor_bytes)
{
	*watch = (struct disk_watch){.path = path, .store = store, .floor_bytes = floor_bytes};
	watch->near_bytes = near_bytes_of(floor_bytes);
	watch->found_bytes = floor_bytes;
	watch->found_inodes = UINT64_MAX;
	watch->work.data = watch;
	look(&watch->work);
	take_what_was_found(watch);
	uv_timer_init(loop, &watch->timer);
	watch->timer.data = watch;
	uv_timer_start(&watch->timer, on_timer, 0, DISK_WATCH_MS);
}

void disk_watch_set_floor(struct disk_watch *watch, uint64_t floor_bytes)
{
	if (floor_bytes != watch->floor_bytes)
		watch->floor_changed = true;
	watch->floor_bytes = floor_bytes;
}

void disk_watch_keep(struct disk_watch *watch, const char *name, void (*gone)(void *arg), void *arg)
{
	size_t size = strlen(watch->path) + strlen(name) + 2;

	ASSERT(watch->kept_path == NULL && !watch->working);
	watch->kept_path = memory_alloc(size);
	snprintf(watch->kept_path, size, "%s/%s", watch->path, name);
	watch->gone = gone;
	watch->gone_arg = arg;
}

static void on_timer_closed(uv_handle_t *handle)
{
	struct disk_watch *watch = handle->data;

	watch->timer_closed = true;
	maybe_closed(watch);
}

void disk_watch_close(struct disk_watch *watch, void (*closed)(void *arg), void *arg)
{
	ASSERT(watch->closed == NULL);
	watch->closed = closed;
	watch->arg = arg;
	uv_close((uv_handle_t *)&watch->timer, on_timer_closed);
}
