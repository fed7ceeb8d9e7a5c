/*
 * Two lanes run one command at a time each, so that increments do not wait for a full backup that takes hours:
 *
 *   recent   uploads a batch of increments that continue the newest remote chain, and then the state file
 *   bulk     uploads full backups and older increments, and then removes expired files
 *
 *   command fails or hangs    end its process group, and try again with growing pauses and time limits
 *   file lost or corrupt      skip it; the follower takes a new full backup if the remote chain needed that file
 *   killed                    the next start repeats the commands that had not finished (backup_remote.h)
 */
#include "client/tool/backup/backup_upload.h"

#include "base/clock.h"
#include "base/hex.h"
#include "base/memory.h"
#include "base/thread.h"
#include "client/tool/backup/backup_remote.h"
#include "client/tool/shared/child.h"
#include "client/tool/shared/tool.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include <xxhash.h>

#define CLUSTER_VARIABLE "ANNAL_CLUSTER_ID="
#define BACKUP_VARIABLE  "ANNAL_BACKUP_ID="
#define GRACE_MS         5000 /* between SIGTERM and SIGKILL */
#define POLL_MS          50
#define PAUSE_MS_FIRST   250
#define PAUSE_MS_MAX     30000
#define REPEAT_MS        60000 /* between two reports of a lasting failure or backlog */
#define READ_TRIES       4     /* then an unreadable file no longer holds up the later ones */
#define DOUBLINGS_MAX    6     /* of a time limit */

/* A lane's step returns one of these, or a negative errno value. */
enum { STEP_DONE, STEP_IDLE };

struct lane {
	struct backup_upload *upload;
	int (*step)(struct lane *lane); /* called with the mutex, which it releases for its I/O */
	pthread_t thread;
	bool has_news, is_working; /* neither: it is idle, or has failed since the last news */
	int64_t pause_ms, due_ms;
	/* Only the lane's thread uses the rest. */
	int64_t reported_ms;
	uint32_t timeouts, failed_reads;
	uint64_t checked_full; /* 1 + the position of the full backup that it has read; 0: none */
	struct error error;
};

struct backup_upload {
	const struct backup_upload_options *options;
	struct backup_archive *archive;
	uint64_t program_hash; /* of the upload program at the start */
	atomic_bool is_stopping;
	pthread_mutex_t mutex; /* guards the fields below */
	pthread_cond_t changed;
	struct lane recent, bulk;
	struct backup_remote remote;
	bool is_bound; /* the marks are known to belong to this cluster */
	/* The local directory's state: now, and when the recent lane began its batch. `first` is unused. */
	struct backup_dir_state local, batch;
	/* The state file in the remote copy, and the position that a chain reached when it was sent. */
	bool has_sent;
	struct backup_dir_state sent;
	uint64_t reached;
	int64_t progress_ms;
};

/* ---- commands: called without the mutex ---- */

/* SIGTERM comes first, so that the command can abort a multipart upload, which the storage would keep forever. */
static void end_command(pid_t process)
{
	int64_t end_ms = clock_monotonic_ms() + GRACE_MS;
	bool is_reaped = false;

	kill(-process, SIGTERM);
	while (clock_monotonic_ms() < end_ms) {
		usleep(POLL_MS * 1000);
		/* A shell ends at once, while the program that it has started still cleans up. */
		is_reaped = is_reaped || waitpid(process, NULL, WNOHANG) != 0;
		if (is_reaped && kill(-process, 0) != 0)
			return;
	}
	kill(-process, SIGKILL);
	while (!is_reaped && waitpid(process, NULL, 0) < 0 && errno == EINTR)
		continue;
}

/* Waits for the command, and ends it and its descendants at the time limit. */
static int await_command(struct lane *lane, pid_t process, int64_t limit_ms)
{
	int64_t began_ms = clock_monotonic_ms();
	int status = 0;
	pid_t ended;

	while ((ended = waitpid(process, &status, WNOHANG)) == 0) {
		int64_t waited_ms = clock_monotonic_ms() - began_ms;

		if (waited_ms >= limit_ms || atomic_load(&lane->upload->is_stopping)) {
			end_command(process);
			lane->timeouts = MIN(lane->timeouts + 1, DOUBLINGS_MAX);
			return error_set(&lane->error, -ETIMEDOUT,
					 "killed after %" PRId64 " ms (--upload-timeout)",
					 limit_ms);
		}
		usleep((useconds_t)MIN(1 + waited_ms / 16, POLL_MS) * 1000);
	}
	if (ended < 0)
		return error_set_errno(&lane->error, errno, "cannot wait for it");
	if (status != 0)
		return error_set(&lane->error, -EIO, "%s %d",
				 WIFEXITED(status) ? "exit code" : "killed by signal",
				 WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
	lane->timeouts = 0;
	return 0;
}

static int run_command(struct lane *lane, const char *program, char *argument, uint64_t bytes,
		       const uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES])
{
	char name[PATH_MAX], variable[64] = CLUSTER_VARIABLE, backup[64];
	char *const arguments[] = {name, argument, NULL}, *const variables[] = {variable, backup};
	uint64_t limit_ms = (lane->upload->options->timeout_ms + bytes / MIB * 1000)
			    << lane->timeouts;
	sig_atomic_t process = 0;
	int lifeline[2] = {-1, -1};

	snprintf(name, sizeof name, "%s", program);
	hex_format(span_of(cluster_id, BACKUP_CLUSTER_ID_BYTES), variable + strlen(variable));
	snprintf(backup, sizeof backup, BACKUP_VARIABLE "%08" PRIx32, lane->upload->remote.id);
	char **environment = tool_child_environment(variables, 2);
	const struct tool_child child = {.path = program,
					 .arguments = arguments,
					 .environment = environment,
					 .input = open("/dev/null", O_RDONLY | O_CLOEXEC),
					 .lifeline = lifeline};
	int failed = child.input < 0 || pipe2(lifeline, O_CLOEXEC) != 0
			     ? errno
			     : tool_child_start(&child, &process);

	if (child.input >= 0)
		close(child.input);
	memory_free((void *)environment);
	int rc = failed != 0 ? error_set_errno(&lane->error, failed, "cannot run it")
			     : await_command(lane, process, (int64_t)limit_ms);

	for (int i = 0; i < 2 && lifeline[i] >= 0; i++)
		close(lifeline[i]);
	if (rc != 0)
		error_prefix(&lane->error, "%s %s", program, argument);
	return rc;
}

/* Reads the whole file, unless the upload is stopping. */
static int read_file(struct lane *lane, const struct backup_remote_file *file, const char *path,
		     const uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES])
{
	struct backup_reader *reader = NULL;
	struct span items = span_of_string("unread");
	int rc = backup_reader_open(&reader, path, &lane->error);

	if (rc != 0)
		return rc;
	const struct backup_header *header = backup_reader_header(reader);

	if (header->is_increment != file->is_increment || header->after != file->after ||
	    header->position != file->position ||
	    memcmp(header->cluster_id, cluster_id, sizeof header->cluster_id) != 0)
		rc = error_set(&lane->error, -EBADMSG, "%s does not match its name or the cluster",
			       path);
	while (rc == 0 && items.size > 0 && !atomic_load(&lane->upload->is_stopping))
		rc = backup_reader_next(reader, &items, &lane->error);
	backup_reader_close(reader);
	return rc == 0 && items.size > 0 ? -ECANCELED : rc;
}

/*
 * Gets the file's size, and clears is_local if the file is missing or unusable. Returns an error if the check is to be repeated. A
 * full backup is not read again before a retry.
 */
static int check_file(struct lane *lane, struct backup_remote_file *file, const char *path,
		      const uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES], uint64_t *bytes)
{
	struct stat status = {0};
	int rc = stat(path, &status) == 0
			 ? 0
			 : error_set_errno(&lane->error, errno, "cannot read %s", path);

	*bytes = (uint64_t)status.st_size;
	if (rc == 0 && (file->is_increment || lane->checked_full != file->position + 1))
		rc = read_file(lane, file, path, cluster_id);
	if (error_may_pass(rc) && ++lane->failed_reads < READ_TRIES)
		return rc;
	lane->failed_reads = 0;
	if (rc != 0 && rc != -ENOENT && rc != -ECANCELED)
		tool_complain("backup: warning: %s; it is not uploaded", lane->error.message);
	if (rc == 0 && !file->is_increment)
		lane->checked_full = file->position + 1;
	file->is_local = rc == 0;
	return 0;
}

static int set_mark(struct lane *lane, struct backup_remote_file *file, enum backup_mark mark)
{
	int rc = backup_remote_mark(lane->upload->archive->path, file, mark, &lane->error);

	if (rc == 0)
		file->mark = mark;
	return rc;
}

static int upload_file(struct lane *lane, struct backup_remote_file *file, char *path,
		       const uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES])
{
	bool is_retry = !file->is_increment && lane->checked_full == file->position + 1;
	uint64_t bytes = 0;
	int rc = check_file(lane, file, path, cluster_id, &bytes);

	if (rc != 0 || !file->is_local)
		return rc;
	rc = set_mark(lane, file, BACKUP_MARK_STARTED);
	if (rc == 0)
		rc = run_command(lane, lane->upload->options->upload, path, bytes, cluster_id);
	/* A command may succeed with nothing to read if the file was pruned meanwhile. */
	if (rc != 0 || access(path, F_OK) != 0)
		return rc;
	/* The file may have become corrupt during the outage. */
	lane->checked_full = 0;
	rc = is_retry ? check_file(lane, file, path, cluster_id, &bytes) : 0;
	if (rc != 0 || !file->is_local)
		return rc;
	if (!file->is_increment)
		tool_complain("backup: uploaded %s (%" PRIu64 " bytes)", path, bytes);
	return set_mark(lane, file, BACKUP_MARK_DONE);
}

static int remove_file(struct lane *lane, struct backup_remote_file *file, char *path,
		       const uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES])
{
	int rc = set_mark(lane, file, BACKUP_MARK_STARTED);

	if (rc == 0)
		rc = run_command(lane, lane->upload->options->remove, strrchr(path, '/') + 1, 0,
				 cluster_id);
	return rc == 0 ? set_mark(lane, file, BACKUP_MARK_NONE) : rc;
}

/* ---- lanes: called with the mutex ---- */

static void announce(struct backup_upload *upload, struct lane *lane)
{
	lane->has_news = true;
	pthread_cond_broadcast(&upload->changed);
}

/* Runs upload_file() or remove_file() on a copy of the entry, and stores the result. */
static int transfer(struct lane *lane, struct backup_remote_file *entry,
		    int (*action)(struct lane *lane, struct backup_remote_file *file, char *path,
				  const uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES]))
{
	struct backup_upload *upload = lane->upload;
	const struct backup_dir_state local = upload->local;
	struct backup_remote_file file = *entry;
	char path[PATH_MAX];

	backup_dir_standard_path(upload->archive->path, file.is_increment, file.after,
				 file.position, path);
	entry->is_busy = true;
	pthread_mutex_unlock(&upload->mutex);
	int rc = action(lane, &file, path, local.cluster_id);

	pthread_mutex_lock(&upload->mutex);
	entry = backup_remote_entry(&upload->remote, &file);
	/* backup_upload_add() clears is_busy if it replaces the file. */
	file.is_local = file.is_local || !entry->is_busy;
	*entry = file;
	if (rc == 0)
		announce(upload, lane == &upload->bulk ? &upload->recent : &upload->bulk);
	return rc;
}

static int send_state(struct lane *lane)
{
	struct backup_upload *upload = lane->upload;
	struct backup_dir_state state = upload->batch;
	char path[PATH_MAX];
	uint64_t reached;

	if (!backup_remote_range(&upload->remote, false, &state.first, &reached))
		return STEP_IDLE;
	state.last = MAX(state.last, reached);
	if (upload->has_sent && memcmp(&state, &upload->sent, sizeof state) == 0) {
		upload->reached = reached;
		return STEP_IDLE;
	}
	pthread_mutex_unlock(&upload->mutex);
	int rc = backup_remote_save_state(upload->archive->path, &state, path, &lane->error);

	if (rc == 0)
		rc = run_command(lane, upload->options->upload, path, 0, state.cluster_id);
	pthread_mutex_lock(&upload->mutex);
	if (rc != 0)
		return rc;
	upload->has_sent = true;
	upload->sent = state;
	upload->reached = reached;
	announce(upload, &upload->bulk);
	return STEP_DONE;
}

static int step_recent(struct lane *lane)
{
	struct backup_upload *upload = lane->upload;
	struct backup_remote_file *file =
		backup_remote_next_recent(&upload->remote, upload->batch.last);

	if (file != NULL)
		return transfer(lane, file, upload_file);
	int rc = send_state(lane);

	if (rc < 0 || memcmp(&upload->batch, &upload->local, sizeof upload->batch) == 0)
		return rc;
	upload->batch = upload->local;
	return STEP_DONE;
}

static int step_bulk(struct lane *lane)
{
	struct backup_upload *upload = lane->upload;
	struct backup_remote_file *file = backup_remote_next_older(&upload->remote);

	if (file != NULL)
		return transfer(lane, file, upload_file);
	if (upload->has_sent)
		file = backup_remote_next_expired(&upload->remote, upload->sent.first);
	return file != NULL ? transfer(lane, file, remove_file) : STEP_IDLE;
}

/* Reports a failure or a backlog, and schedules the lane's next step. */
static void end_step(struct lane *lane, int rc)
{
	struct backup_upload *upload = lane->upload;
	int64_t now_ms = clock_monotonic_ms();

	lane->has_news = lane->has_news || rc == STEP_DONE;
	lane->pause_ms = rc < 0 ? MIN(MAX(2 * lane->pause_ms, PAUSE_MS_FIRST), PAUSE_MS_MAX) : 0;
	lane->due_ms = now_ms + lane->pause_ms;
	if (rc >= 0) {
		lane->reported_ms = 0;
	} else if (lane->reported_ms == 0 || now_ms - lane->reported_ms >= REPEAT_MS) {
		tool_complain("backup: warning: updating the remote copy failed and will be "
			      "retried: %s",
			      lane->error.message);
		lane->reported_ms = now_ms;
	}
	if (rc == STEP_DONE && now_ms - upload->progress_ms >= REPEAT_MS) {
		size_t waiting = backup_remote_waiting(&upload->remote);

		if (waiting > 1)
			tool_complain("backup: %zu files are waiting for their upload", waiting);
		upload->progress_ms = now_ms;
	}
}

static int take_step(struct lane *lane)
{
	struct backup_upload *upload = lane->upload;
	int rc = 0;

	if (!backup_archive_is_locked(upload->archive))
		return error_set(&lane->error, -ENOLCK, "%s was removed or replaced",
				 upload->archive->path);
	if (!upload->is_bound)
		rc = backup_remote_bind(&upload->remote, upload->archive->path,
					upload->local.cluster_id, upload->program_hash,
					&lane->error);
	upload->is_bound = rc == 0;
	return rc == 0 ? lane->step(lane) : rc;
}

static void *run_lane(void *arg)
{
	struct lane *lane = arg;
	struct backup_upload *upload = lane->upload;

	pthread_mutex_lock(&upload->mutex);
	while (!atomic_load(&upload->is_stopping)) {
		int64_t wait_ms = lane->due_ms - clock_monotonic_ms();

		if (wait_ms > 0 || (!lane->has_news && lane->pause_ms == 0)) {
			const struct timespec deadline =
				thread_deadline_after(wait_ms > 0 ? wait_ms : REPEAT_MS);

			pthread_cond_timedwait(&upload->changed, &upload->mutex, &deadline);
			continue;
		}
		lane->has_news = false;
		lane->is_working = true;
		int rc = take_step(lane);

		lane->is_working = false;
		if (!atomic_load(&upload->is_stopping))
			end_step(lane, rc);
	}
	pthread_mutex_unlock(&upload->mutex);
	return NULL;
}

/* ---- the interface ---- */

/* Hashes the program's content, which names the destination, or its path if it may only be executed. */
static int hash_program(const char *path, uint64_t *hash, struct error *error)
{
	FILE *file = fopen(path, "re");
	char block[4096];

	if (file == NULL) {
		int rc = error_set_errno(error, errno, "cannot open %s", path);

		*hash = XXH3_64bits(path, strlen(path));
		return error_may_pass(rc) ? rc : 0;
	}
	*hash = 0;
	for (size_t size;
	     !feof(file) && !ferror(file) && (size = fread(block, 1, sizeof block, file)) > 0;)
		*hash = XXH3_64bits_withSeed(block, size, *hash);
	int rc = ferror(file) ? error_set_errno(error, errno, "cannot read %s", path) : 0;

	fclose(file);
	return rc;
}

int backup_upload_start(struct backup_upload **started, const struct backup_upload_options *options,
			struct backup_archive *archive, uint64_t keep, struct error *error)
{
	struct backup_upload *upload = memory_zeroed(1, sizeof *upload);
	pthread_condattr_t attributes;
	int rc = backup_remote_open(&upload->remote, archive->path, keep, error);

	if (rc == 0)
		rc = hash_program(options->upload, &upload->program_hash, error);
	if (rc != 0) {
		backup_remote_close(&upload->remote);
		memory_free(upload);
		return rc;
	}
	upload->options = options;
	upload->archive = archive;
	upload->local = archive->state;
	upload->local.last = archive->end.position;
	upload->batch = upload->local;
	upload->progress_ms = clock_monotonic_ms();
	/* Without a usable backup, the directory's cluster is not known before the first new file. */
	upload->recent = upload->bulk =
		(struct lane){.upload = upload, .step = step_bulk, .has_news = archive->end.exists};
	upload->recent.step = step_recent;
	pthread_mutex_init(&upload->mutex, NULL);
	pthread_condattr_init(&attributes);
	pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
	pthread_cond_init(&upload->changed, &attributes);
	pthread_condattr_destroy(&attributes);
	signal(SIGCHLD, SIG_DFL); /* if it stayed ignored, exit statuses would be discarded */
	thread_start(&upload->recent.thread, run_lane, &upload->recent);
	thread_start(&upload->bulk.thread, run_lane, &upload->bulk);
	*started = upload;
	return 0;
}

void backup_upload_stop(struct backup_upload *upload)
{
	pthread_mutex_lock(&upload->mutex);
	atomic_store(&upload->is_stopping, true);
	pthread_cond_broadcast(&upload->changed);
	pthread_mutex_unlock(&upload->mutex);
	pthread_join(upload->recent.thread, NULL);
	pthread_join(upload->bulk.thread, NULL);
}

void backup_upload_free(struct backup_upload *upload)
{
	backup_remote_close(&upload->remote);
	pthread_cond_destroy(&upload->changed);
	pthread_mutex_destroy(&upload->mutex);
	memory_free(upload);
}

void backup_upload_add(struct backup_upload *upload, const struct backup_header *header)
{
	const struct backup_remote_file file = {.after = header->after,
						.position = header->position,
						.is_increment = header->is_increment};

	pthread_mutex_lock(&upload->mutex);
	struct backup_remote_file *entry = backup_remote_entry(&upload->remote, &file);

	entry->is_local = true;
	entry->is_busy = false;
	memcpy(upload->local.cluster_id, header->cluster_id, sizeof header->cluster_id);
	memcpy(upload->batch.cluster_id, header->cluster_id, sizeof header->cluster_id);
	upload->local.erasures = MAX(upload->local.erasures, header->erasures);
	if (header->is_increment)
		upload->local.last = header->position;
	announce(upload, &upload->recent);
	announce(upload, &upload->bulk);
	pthread_mutex_unlock(&upload->mutex);
}

bool backup_upload_has(struct backup_upload *upload, uint64_t position)
{
	pthread_mutex_lock(&upload->mutex);
	bool has = upload->has_sent && upload->reached >= position;

	pthread_mutex_unlock(&upload->mutex);
	return has;
}

bool backup_upload_can_reach(struct backup_upload *upload, uint64_t position)
{
	uint64_t first, reached;

	pthread_mutex_lock(&upload->mutex);
	bool can =
		backup_remote_range(&upload->remote, true, &first, &reached) && reached >= position;

	pthread_mutex_unlock(&upload->mutex);
	return can;
}

bool backup_upload_finish(struct backup_upload *upload, uint64_t position)
{
	struct lane *recent = &upload->recent, *bulk = &upload->bulk;
	int64_t notice_ms = clock_monotonic_ms() + 1000;
	bool goes_on = true;

	pthread_mutex_lock(&upload->mutex);
	recent->due_ms = bulk->due_ms = recent->pause_ms = bulk->pause_ms = 0;
	announce(upload, recent);
	announce(upload, bulk);
	pthread_mutex_unlock(&upload->mutex);
	while (goes_on && !tool_interrupted && !backup_upload_has(upload, position)) {
		usleep(POLL_MS * 1000);
		if (clock_monotonic_ms() >= notice_ms) {
			tool_complain("backup: waiting for the upload; interrupt again to give up");
			notice_ms = INT64_MAX;
		}
		pthread_mutex_lock(&upload->mutex);
		goes_on = recent->has_news || recent->is_working || bulk->has_news ||
			  bulk->is_working;
		pthread_mutex_unlock(&upload->mutex);
	}
	return backup_upload_has(upload, position);
}
