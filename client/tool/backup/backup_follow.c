/*
 * The main thread fetches an increment at every interval. A second thread takes the full backups and prunes old chains, so that
 * increments continue during a full backup that takes hours. With --upload, the backup is confirmed to the node only once the
 * remote copy (backup_upload.h) has caught up with a recent increment.
 *
 *   node fails or is stale      try the other nodes, then again after a second
 *   destination fails           keep what is there, and try again at the next interval
 *   full backup fails           try again, with growing pauses if the directory has a working chain
 *   file lost or corrupt        take a new full backup (backup_patrol.h)
 *   directory replaced          lock the new directory and continue from its files; exit if another follower has it
 *   stopped by a signal         take a last increment, and report a failure unless the directory is then up to date
 *   another cluster, no grant   exit: waiting would not help
 *   killed                      the next start discards the partial files and continues after the last complete one
 */
#include "client/tool/backup/backup_follow.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/thread.h"
#include "client/tool/backup/backup_archive.h"
#include "client/tool/backup/backup_patrol.h"
#include "client/tool/backup/backup_source.h"
#include "client/tool/shared/child.h"

#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <sys/param.h>
#include <unistd.h>

#define CLOCK_SKEW_MS     5000 /* by which two correct clocks may differ */
#define POLL_MS           50
#define RETRY_MS          1000
#define FULL_RETRY_MS_MAX (3600 * 1000)
#define REPEAT_MS         60000 /* between two reports of a lasting failure */
#define UPLOAD_LAG_MS     60000 /* beyond the interval, up to which a remote copy is current */

/* Increments or full backups. */
struct task {
	const char *name;
	struct backup_source source;
	int64_t due_ms;
	int64_t reported_ms; /* when its failure was last reported; 0: it is not failing */
};

struct follower {
	const struct backup_follow_options *options;
	struct backup_archive archive;
	struct backup_patrol patrol;
	struct task increments, full;
	bool has_caught_up;
	struct backup_upload *upload; /* NULL without --upload */
	/* The position to confirm when it is uploaded, unless that is later than goal_until_ms. */
	uint64_t goal;
	int64_t goal_until_ms;
	bool upload_has_caught_up;
	int64_t full_retry_ms;
	bool full_runs; /* the thread owns `full` and `full_outcome` until it sets full_has_ended */
	atomic_bool full_has_ended;
	pthread_t full_thread;
	enum backup_outcome full_outcome;
};

/* Returns false if the follower must exit. */
static bool report(struct task *task, enum backup_outcome outcome)
{
	int64_t now_ms = clock_monotonic_ms();

	if (outcome == BACKUP_DONE || tool_interrupted) {
		task->reported_ms = 0;
		return true;
	}
	if (outcome == BACKUP_REJECTED) {
		tool_complain("backup: %s", task->source.error.message);
		return false;
	}
	if (task->reported_ms == 0 || now_ms - task->reported_ms >= REPEAT_MS) {
		tool_complain("backup: warning: %s failed and will be retried: %s", task->name,
			      task->source.error.message);
		task->reported_ms = now_ms;
	}
	return true;
}

/* Adds a download to the directory, and to the upload. */
static int add_file(struct follower *follower, const struct backup_header *header,
		    struct error *error)
{
	int rc = backup_archive_add(&follower->archive, header, error);

	if (rc == 0 && follower->upload != NULL)
		backup_upload_add(follower->upload, header);
	return rc == 0 ? backup_archive_sync(&follower->archive, error) : rc;
}

/* Both threads may prune at the same time. */
static void prune(struct follower *follower)
{
	struct error error;
	uint64_t removed = 0;

	if (follower->options->keep > 0 &&
	    backup_archive_prune(&follower->archive, follower->options->keep, &removed, &error) !=
		    0)
		tool_complain("backup: warning: cannot delete old backups: %s", error.message);
	if (removed > 0)
		tool_complain("backup: deleted %" PRIu64 " old %s (--keep %" PRIu64 ")", removed,
			      removed == 1 ? "file" : "files", follower->options->keep);
}

/* ---- increments ---- */

/* Confirms the goal if it was uploaded in time. */
static enum backup_outcome confirm_goal(struct follower *follower)
{
	struct backup_source *source = &follower->increments.source;

	if (clock_monotonic_ms() > follower->goal_until_ms || source->client == NULL ||
	    !backup_upload_has(follower->upload, follower->goal))
		return BACKUP_DONE;
	if (!follower->upload_has_caught_up)
		tool_complain("backup: the remote copy is current at position %" PRIu64,
			      follower->goal);
	follower->upload_has_caught_up = true;
	follower->goal_until_ms = 0;
	return backup_source_confirm(source, follower->goal, follower->options->name);
}

/* Handles a position up to which the directory has every acknowledged write. */
static enum backup_outcome confirm(struct follower *follower, uint64_t position)
{
	int64_t now_ms = clock_monotonic_ms(), every_ms = (int64_t)follower->options->every_ms;

	if (follower->upload == NULL)
		return backup_source_confirm(&follower->increments.source, position,
					     follower->options->name);
	/* A pending goal stays, or an upload that is always one increment behind would never count. */
	if (now_ms > follower->goal_until_ms || backup_upload_has(follower->upload, position)) {
		if (follower->goal_until_ms != 0 && now_ms > follower->goal_until_ms)
			follower->upload_has_caught_up = false;
		follower->goal = position;
		follower->goal_until_ms = now_ms + every_ms + MIN(5 * every_ms, UPLOAD_LAG_MS);
	}
	return confirm_goal(follower);
}

static enum backup_outcome attempt_increment(void *arg, struct backup_source *source)
{
	struct follower *follower = arg;
	struct backup_archive *archive = &follower->archive;
	const struct backup_archive_end end = backup_archive_end(archive);
	struct backup_download download = {.path = archive->increment_partial,
					   .directory = archive->path,
					   .is_increment = true,
					   .after = end.position,
					   .after_hash = end.hash};
	enum backup_outcome outcome = backup_source_download(source, &download);

	if (outcome != BACKUP_DONE)
		return outcome;
	if ((download.is_empty ? backup_archive_sync(archive, &source->error)
			       : add_file(follower, &download.header, &source->error)) != 0)
		return BACKUP_CANNOT_WRITE;
	/* A full backup that has overtaken this increment may have pruned the rest of its chain already. */
	if (!download.is_empty &&
	    download.header.position <= backup_archive_end(archive).full_position)
		prune(follower);
	if (!source->is_current || end.needs_full) /* the latest writes cannot be restored yet */
		return BACKUP_DONE;
	return confirm(follower, backup_archive_end(archive).position);
}

static bool take_increment(struct follower *follower)
{
	struct task *task = &follower->increments;
	int64_t every_ms = (int64_t)follower->options->every_ms, began_ms = clock_monotonic_ms();
	enum backup_outcome outcome = backup_source_try(&task->source, attempt_increment, follower);

	task->due_ms = began_ms +
		       (outcome == BACKUP_UNAVAILABLE && every_ms > RETRY_MS ? RETRY_MS : every_ms);
	const struct backup_archive_end end = backup_archive_end(&follower->archive);
	bool is_up_to_date = outcome == BACKUP_DONE && !end.needs_full;

	if (is_up_to_date && !follower->has_caught_up)
		tool_complain("backup: %s is up to date at position %" PRIu64 "; following %s",
			      follower->archive.path, end.position,
			      task->source.addresses[task->source.current]);
	follower->has_caught_up = is_up_to_date;
	if (follower->upload != NULL && !follower->full_runs && !end.needs_full &&
	    !backup_upload_can_reach(follower->upload, end.position))
		backup_archive_break_chain(&follower->archive, &end,
					   "a file was lost before its upload");
	return report(task, outcome);
}

/* ---- full backups ---- */

static enum backup_outcome attempt_full(void *arg, struct backup_source *source)
{
	struct follower *follower = arg;
	struct backup_archive *archive = &follower->archive;
	struct backup_download download = {.path = archive->full_partial,
					   .directory = archive->path};

	if (!source->is_current)
		return BACKUP_UNAVAILABLE;
	enum backup_outcome outcome = backup_source_download(source, &download);

	if (outcome != BACKUP_DONE)
		return outcome;
	if (download.is_empty) {
		(void)error_set(&source->error, -EPROTO, "the node sent an empty backup");
		return BACKUP_UNAVAILABLE;
	}
	if (add_file(follower, &download.header, &source->error) != 0)
		return BACKUP_CANNOT_WRITE;
	tool_complain("backup: wrote a full backup up to position %" PRIu64 " (%" PRIu64 " bytes)",
		      download.header.position, download.bytes);
	return BACKUP_DONE;
}

static void *run_full(void *arg)
{
	struct follower *follower = arg;

	follower->full_outcome = backup_source_try(&follower->full.source, attempt_full, follower);
	backup_source_disconnect(&follower->full.source);
	if (follower->full_outcome == BACKUP_DONE)
		prune(follower);
	atomic_store(&follower->full_has_ended, true);
	return NULL;
}

static bool is_full_due(struct follower *follower, const struct backup_archive_end *end)
{
	if (follower->full_runs || clock_monotonic_ms() < follower->full.due_ms)
		return false;
	/* A full backup from the future was dated by a wrong clock, so its age is unknown. */
	int64_t age_ms = (clock_realtime_ns() - end->full_time_ns) / 1000000;

	return !end->exists || end->needs_full ||
	       (end->position > end->full_position &&
		(age_ms < -CLOCK_SKEW_MS || age_ms >= (int64_t)follower->options->full_every_ms));
}

/* Gives a source the nodes and the cluster ID that the other has learned. Neither may be in use. */
static void share_nodes(struct backup_source *into, const struct backup_source *from)
{
	backup_source_disconnect(into);
	*into = *from;
	into->client = NULL;
}

static void begin_full(struct follower *follower)
{
	share_nodes(&follower->full.source, &follower->increments.source);
	follower->full_runs = true;
	atomic_store(&follower->full_has_ended, false);
	thread_start(&follower->full_thread, run_full, follower);
}

static bool end_full(struct follower *follower)
{
	const struct backup_archive_end end = backup_archive_end(&follower->archive);
	int64_t *retry_ms = &follower->full_retry_ms;

	pthread_join(follower->full_thread, NULL);
	follower->full_runs = false;
	if (follower->increments.due_ms == 0) /* increments have not begun */
		share_nodes(&follower->increments.source, &follower->full.source);
	/* Every attempt costs a node a pass over its store. */
	bool may_wait =
		follower->full_outcome == BACKUP_CANNOT_WRITE || (end.exists && !end.needs_full);

	if (follower->full_outcome == BACKUP_DONE)
		*retry_ms = 0;
	else if (*retry_ms == 0 || !may_wait)
		*retry_ms = RETRY_MS;
	else if (*retry_ms < FULL_RETRY_MS_MAX / 2)
		*retry_ms *= 2;
	follower->full.due_ms = clock_monotonic_ms() + *retry_ms;
	return report(&follower->full, follower->full_outcome);
}

/* ---- the loop ---- */

/* Opens the directory, and accepts only nodes of the directory's cluster from then on. */
static int open_archive(struct follower *follower, bool may_create, struct error *error)
{
	struct backup_archive *archive = &follower->archive;
	struct backup_source *source = &follower->increments.source;
	int rc = backup_archive_open(archive, follower->options->directory, may_create, error);

	if (rc == 0 && archive->has_cluster_id) {
		source->has_cluster_id = true;
		memcpy(source->cluster_id, archive->state.cluster_id, sizeof source->cluster_id);
	}
	if (rc == 0 && follower->options->remote.upload[0] != '\0')
		rc = backup_upload_start(&follower->upload, &follower->options->remote, archive,
					 follower->options->keep, error);
	return rc;
}

/* A running full backup keeps using the directory, so the process must then exit. */
static void close_archive(struct follower *follower)
{
	if (follower->upload != NULL)
		backup_upload_stop(follower->upload);
	if (follower->full_runs)
		return;
	if (follower->upload != NULL)
		backup_upload_free(follower->upload);
	follower->upload = NULL;
	follower->goal_until_ms = 0;
	backup_archive_close(&follower->archive);
}

/* Does not create a missing directory, which may be on a volume that is not mounted. Returns false if the follower must exit. */
static bool reopen_archive(struct follower *follower)
{
	struct error *error = &follower->increments.source.error;

	backup_patrol_close(&follower->patrol);
	close_archive(follower);
	follower->has_caught_up = false;
	int rc = open_archive(follower, false, error);

	if (rc == 0) {
		tool_complain("backup: warning: %s or its lock file was replaced; locked it again",
			      follower->archive.path);
		return true;
	}
	usleep(RETRY_MS * 1000);
	return report(&follower->increments, rc == -EBUSY || follower->archive.lock_file >= 0
						     ? BACKUP_REJECTED
						     : BACKUP_CANNOT_WRITE);
}

static bool step(struct follower *follower)
{
	if (follower->full_runs && atomic_load(&follower->full_has_ended) && !end_full(follower))
		return false;
	if (!backup_archive_is_locked(&follower->archive)) {
		if (!follower->full_runs)
			return reopen_archive(follower);
		usleep(POLL_MS * 1000); /* the full backup cannot be added, and will fail */
		return true;
	}
	if (follower->upload != NULL) /* the next increment reports a failure of the node */
		(void)confirm_goal(follower);
	backup_patrol_step(&follower->patrol, &follower->archive,
			   (int64_t)follower->options->every_ms, false);
	const struct backup_archive_end end = backup_archive_end(&follower->archive);
	int64_t wait_ms = follower->increments.due_ms - clock_monotonic_ms();
	/* The first increment needs the cluster ID from the first full backup's thread. */
	bool may_increment = end.exists && follower->increments.source.has_cluster_id;

	if (is_full_due(follower, &end))
		begin_full(follower);
	if (may_increment && wait_ms <= 0)
		return take_increment(follower);
	usleep((useconds_t)(may_increment && wait_ms < POLL_MS ? wait_ms : POLL_MS) * 1000);
	return true;
}

/* Copies the writes that were acknowledged before the signal. A second signal ends the attempt. */
static enum tool_exit finish(struct follower *follower)
{
	struct backup_archive *archive = &follower->archive;
	struct backup_source *source = &follower->increments.source;
	enum backup_outcome outcome = BACKUP_CANNOT_WRITE;

	tool_interrupted = 0;
	errno = 0;
	const bool is_locked = backup_archive_is_locked(archive);

	if (!is_locked && error_may_pass(-errno))
		(void)error_set_errno(&source->error, errno, "cannot check its lock file");
	else
		(void)error_set(&source->error, -ENOENT, "it has no complete chain");
	if (is_locked && backup_archive_end(archive).exists) {
		source->has_cluster_id = true;
		memcpy(source->cluster_id, archive->state.cluster_id, sizeof source->cluster_id);
		backup_patrol_step(&follower->patrol, archive, 0, true);
		outcome = backup_source_try(source, attempt_increment, follower);
	}
	const struct backup_archive_end end = backup_archive_end(archive);

	if (follower->upload != NULL && end.exists &&
	    !backup_upload_finish(follower->upload, end.position)) {
		tool_complain("backup: stopped, but the remote copy lacks the latest writes; the "
			      "next start continues the upload");
		return TOOL_REFUSED;
	}
	if (outcome == BACKUP_DONE && !end.needs_full) {
		tool_complain("backup: stopped; %s has every write up to position %" PRIu64,
			      archive->path, end.position);
		return TOOL_DONE;
	}
	tool_complain("backup: stopped, but %s may lack the latest writes: %s", archive->path,
		      outcome == BACKUP_DONE ? "it needs a new full backup"
		      : tool_interrupted     ? "interrupted again"
					     : source->error.message);
	return outcome == BACKUP_UNAVAILABLE ? TOOL_UNREACHABLE : TOOL_REFUSED;
}

static enum tool_exit run(struct follower *follower)
{
	bool goes_on = true;

	signal(SIGXFSZ, SIG_IGN); /* a file size limit is handled like a full disk */
	signal(SIGPIPE, SIG_IGN); /* the backup outlives the reader of its messages */
	tool_catch_interruption();
	prune(follower); /* the last pruning may have been interrupted */
	while (goes_on && !tool_interrupted)
		goes_on = step(follower);
	enum tool_exit outcome = goes_on ? finish(follower) : TOOL_REFUSED;

	backup_source_disconnect(&follower->increments.source);
	backup_patrol_close(&follower->patrol);
	return outcome;
}

enum tool_exit backup_follow(const struct tool *tool, const struct backup_follow_options *options)
{
	struct follower *follower = memory_zeroed(1, sizeof *follower);
	enum tool_exit outcome;
	struct error error;

	tool_child_reap_orphans();
	follower->options = options;
	follower->increments.name = "an increment";
	follower->full.name = "a full backup";
	backup_source_init(&follower->increments.source, tool);
	int rc = open_archive(follower, true, &error);

	if (rc == 0) {
		outcome = run(follower);
	} else {
		tool_complain("backup: %s", error.message);
		/* A service manager does not restart after a usage error. */
		outcome = rc == -EBUSY || rc == -EBADMSG || error_may_pass(rc) ? TOOL_REFUSED
									       : TOOL_USAGE;
	}
	close_archive(follower);
	if (follower->full_runs) { /* the thread may be waiting for a node, and every step is safe to abandon */
		if (backup_archive_is_locked(&follower->archive))
			(void)unlink(follower->archive.full_partial);
		_exit((int)outcome);
	}
	memory_free(follower);
	return outcome;
}
