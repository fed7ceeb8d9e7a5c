/*
 * One backup at a time, on a thread of its own that gives way to the node's other work. It goes into a file, or through a
 * pipe to the client that asks for one piece after the other.
 */
#include "node/backup/backup.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/thread.h"
#include "node/access/audit.h"
#include "node/backup/backup_pipe.h"
#include "node/core/core.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include "storage/backup/backup.h"
#include "storage/format/erasure.h"
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define FLUSH_WAIT_MS    60000
#define IO_PRIORITY_OF   1         /* IOPRIO_WHO_PROCESS; 0: this thread */
#define IO_CLASS_IDLE    (3 << 13) /* IOPRIO_CLASS_IDLE: when nobody else wants the disk */
#define FREE_MORE_BYTES  (64 * MIB)
#define ERASURE_POLL_US  20000
#define PACE_REST        3
#define PACE_REST_MAX_US 100000
#define FETCH_IDLE_MS    300000 /* a client that asks for no further piece is waited for so long */

enum backup_phase { BACKUP_RUNNING, BACKUP_PUBLISHING, BACKUP_CANCELLED };

struct backup_service {
	struct node *node;
	struct request *request; /* NULL: none runs */
	bool fetched;            /* piece by piece: `request` is the first that asked */
	struct request *reading; /* waits for the next piece */
	struct backup_pipe pipe;
	struct node_post woken;
	pthread_t thread;
	bool joined;
	char path[PATH_MAX];
	atomic_int phase; /* enum backup_phase */
	_Atomic uint64_t position, wanted, bytes;
	int64_t began_ms;
	struct backup_history history; /* changes on the loop, while no backup runs */
	/* These belong to the thread until its post runs: */
	struct backup_progress progress;
	bool shares_disk; /* with the data folder */
	uint64_t seen_head;
	int64_t worked_us; /* processor time, as of the last rest */
	int status;
	struct error error;
	struct backup_history history_next;
	struct node_post post;
};

/* ---- on its thread ---- */

static void lower_priority(void)
{
	/*
	 * A backup is right without these; they keep it from disturbing the node. What it takes is bounded by its
	 * pace.
	 */
	thread_give_way();
	(void)syscall(SYS_ioprio_set, IO_PRIORITY_OF, 0, IO_CLASS_IDLE);
}

/* The folder in which the file is made. */
static void folder_of(const char *path, char folder[PATH_MAX])
{
	const char *slash = strrchr(path, '/');

	ASSERT(slash != NULL);
	snprintf(folder, PATH_MAX, "%.*s", slash == path ? 1 : (int)(slash - path), path);
}

static int check_place(struct backup_service *service, struct error *error)
{
	const char *data_dir = service->node->settings.data_dir;
	char folder[PATH_MAX], real[PATH_MAX], real_data[PATH_MAX];
	struct stat target, data;

	folder_of(service->path, folder);
	if (realpath(folder, real) == NULL || stat(real, &target) < 0)
		return error_set_errno(error, errno, "%s", folder);
	if (realpath(data_dir, real_data) == NULL || stat(real_data, &data) < 0)
		return error_set_errno(error, EIO, "%s", data_dir);
	size_t size = strlen(real_data);

	if (strncmp(real, real_data, size) == 0 && (real[size] == '\0' || real[size] == '/'))
		return error_set(error, -EINVAL,
				 "backup path %s is inside the data directory of this node; choose "
				 "another path",
				 service->path);
	service->shares_disk = target.st_dev == data.st_dev;
	return 0;
}

/* A flush makes the applied index, the position and the hash durable together. */
static int flush_first(struct backup_service *service, struct error *error)
{
	struct node *node = service->node;
	struct store_status status;

	store_get_status(node->store, &status);
	if (status.ingesting)
		return error_set(error, -EBUSY,
				 "cannot make a backup while this node is catching up");
	if (status.applied_index == 0)
		return 0;
	int rc = flusher_wait(node->flusher, status.applied_index, FLUSH_WAIT_MS);

	return rc == 0 ? 0
		       : error_set(error, rc,
				   "cannot start the backup: the database flush took too long: %s",
				   strerror(-rc));
}

/* Processor time of this thread. */
static int64_t thread_time_us(void)
{
	struct timespec time;

	if (clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time) != 0)
		return 0;
	return (int64_t)time.tv_sec * 1000000 + time.tv_nsec / 1000;
}

static bool is_cancelled(struct backup_service *service)
{
	return atomic_load(&service->phase) == BACKUP_CANCELLED;
}

/* Wait until the backup can contain nothing that the first `count` erasures cover. They must be durable. */
static int await_erasures(struct backup_service *service, uint64_t count)
{
	struct store_status status;

	store_get_status(service->node->store, &status);
	while (!backup_may_start(service->node->store, count, status.durable_position)) {
		if (is_cancelled(service))
			return -ECANCELED;
		usleep(ERASURE_POLL_US);
	}
	return 0;
}

/* The node stops taking appends when its disk is nearly full, and a backup must not be what fills it. */
static bool leaves_room(struct backup_service *service)
{
	struct statvfs disk;

	if (!service->shares_disk || statvfs(service->node->settings.data_dir, &disk) < 0)
		return true;
	return (uint64_t)disk.f_bavail * disk.f_frsize >=
	       node_settings_disk_floor(&service->node->settings) + FREE_MORE_BYTES;
}

/*
 * While appends come in the backup rests PACE_REST times as long as it has worked, since both share disk and
 * caches.
 */
static void pace(struct backup_service *service)
{
	uint64_t head = store_head(service->node->store);
	int64_t now_us = thread_time_us(), rest_us = (now_us - service->worked_us) * PACE_REST;
	bool busy = head != service->seen_head;

	service->seen_head = head;
	if (busy && rest_us > 0)
		usleep(rest_us < PACE_REST_MAX_US ? (useconds_t)rest_us : PACE_REST_MAX_US);
	service->worked_us = thread_time_us();
}

static bool go_on(void *arg, const struct backup_progress *progress)
{
	struct backup_service *service = arg;

	atomic_store(&service->position, progress->position);
	atomic_store(&service->wanted, progress->wanted);
	atomic_store(&service->bytes, progress->bytes);
	if (is_cancelled(service))
		return false;
	if (leaves_room(service)) {
		pace(service);
		return true;
	}
	service->status = error_set(
		&service->error, -ENOSPC,
		"cannot write the backup: free space on the data disk would fall below the "
		"configured minimum (disk-free-bytes); back up to another disk, or free up space");
	return false;
}

/* Of the pipe. A client that asks for nothing more is an error with a message of its own. */
static bool succeeds(struct backup_service *service, int rc)
{
	if (rc == -ETIMEDOUT)
		service->status = error_set(
			&service->error, rc,
			"the backup timed out: the client has requested no data for %d seconds",
			FETCH_IDLE_MS / 1000);
	return rc == 0;
}

static bool publish(void *arg)
{
	struct backup_service *service = arg;
	int running = BACKUP_RUNNING;

	atomic_store(&service->position, service->progress.position);
	if (service->fetched && !succeeds(service, backup_pipe_finish(&service->pipe)))
		return false;
	return atomic_compare_exchange_strong(&service->phase, &running, BACKUP_PUBLISHING) ||
	       service->fetched;
}

static int put(void *arg, struct span bytes, struct error *error)
{
	struct backup_service *service = arg;

	(void)error; /* succeeds() says it */
	atomic_store(&service->wanted, service->progress.wanted);
	int rc = backup_pipe_write(&service->pipe, bytes);

	return succeeds(service, rc) ? 0 : -ECANCELED;
}

static int run(struct backup_service *service, struct error *error)
{
	const struct backup_options options = {.path = service->fetched ? NULL : service->path,
					       .sink = {put, service},
					       .go_on = go_on,
					       .publish = publish,
					       .arg = service};
	struct stream_status erasures = {0};
	int rc = service->fetched ? 0 : check_place(service, error);

	if (rc == 0)
		rc = store_stream_status(service->node->store, span_of_string(ERASURE_STREAM),
					 &erasures, error);
	if (rc == 0)
		rc = flush_first(service, error);
	if (rc == 0)
		rc = await_erasures(service, erasures.version);
	if (rc == 0)
		rc = backup_write(service->node->store, &options, &service->progress, error);
	return rc;
}

/* Without the file, what is known of backups is missing after a restart. */
static void remember_success(struct backup_service *service)
{
	const struct backup_made made = {.at_ns = clock_realtime_ns(),
					 .position = service->progress.position};
	struct error error;

	service->history_next = service->history;
	backup_history_add(&service->history_next, &made);
	if (backup_history_save(&service->history_next, service->node->settings.data_dir, &error) !=
	    0)
		log_warn("backup",
			 "cannot record the completion time of the backup in the data directory",
			 "reason=\"%s\"", error.message);
}

static void *thread_run(void *arg)
{
	struct backup_service *service = arg;
	struct error error;

	pthread_setname_np(pthread_self(), "annal-backup");
	lower_priority();
	int rc = run(service, &error);

	/* go_on may have said why it gave up. */
	if (rc != 0 && service->status == 0) {
		service->status = rc;
		if (rc != -ECANCELED)
			service->error = error;
	}
	if (rc == 0)
		remember_success(service);
	node_post(service->node, &service->post);
	return NULL;
}

/* ---- on the loop ---- */

static void answer_result(struct backup_service *service, struct request *request)
{
	struct buffer result;

	buffer_init(&result);
	mp_write_map(&result, 3);
	mp_put_string(&result, "path", service->path);
	mp_put_u64(&result, "position", service->progress.position);
	mp_put_u64(&result, "bytes", service->progress.bytes);
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
}

static void answer_failure(struct backup_service *service, struct request *request)
{
	const char *message = service->error.message;

	switch (service->status) {
	case -ECANCELED:
		request_answer_error(request, STATUS_SHUTTING_DOWN,
				     "the backup was aborted because this node is stopping; the "
				     "partial backup was discarded");
		break;
	case -EBUSY:
	case -ENODATA:
		request_answer_retry(request, STATUS_OVERLOADED, "catching_up", message);
		break;
	case -EEXIST:
	case -EINVAL:
	case -ENOENT:
	case -ENOTDIR:
	case -EISDIR:
	case -EACCES:
	case -EPERM:
	case -EROFS:
	case -ELOOP:
	case -ENAMETOOLONG:
		request_answer_invalid(request, "path", "%s", message);
		break;
	default:
		request_answer_error(request, STATUS_INTERNAL, "%s", message);
		break;
	}
}

static void log_end(const struct backup_service *service)
{
	long long took_ms = (long long)(clock_monotonic_ms() - service->began_ms);

	if (service->status == 0)
		log_info("backup", "backup finished",
			 "path=\"%s\" position=%" PRIu64 " bytes=%" PRIu64 " ms=%lld",
			 service->path, service->progress.position, service->progress.bytes,
			 took_ms);
	else if (service->status == -ECANCELED)
		log_info("backup", "backup canceled", "path=\"%s\" ms=%lld", service->path,
			 took_ms);
	else
		log_warn("backup", "backup failed", "path=\"%s\" reason=\"%s\" ms=%lld",
			 service->path, service->error.message, took_ms);
}

static void answer_fetch_failure(struct backup_service *service, struct request *request)
{
	const char *message = service->error.message;

	if (service->status == -ECANCELED)
		request_answer_not_found(
			request, "backup",
			"the backup was canceled: the data received so far is incomplete");
	else if (service->status == -EBUSY || service->status == -ENODATA)
		request_answer_retry(request, STATUS_OVERLOADED, "catching_up", message);
	else
		request_answer_error(request, STATUS_INTERNAL, "%s", message);
}

/* The request that waits for a piece, if there is one; the caller gets its reference. */
static struct request *take_reading(struct backup_service *service)
{
	struct request *request = service->reading;

	service->reading = NULL;
	if (request != NULL)
		request->ended = NULL;
	return request;
}

/* Without bytes it is the end. Releases the request. */
static void answer_piece(struct backup_service *service, struct request *request, struct span piece)
{
	struct buffer result;

	buffer_init(&result);
	mp_write_map(&result, 4);
	mp_put_bin(&result, "piece", piece);
	mp_put_bool(&result, "end", piece.size == 0);
	mp_put_u64(&result, "position", atomic_load(&service->wanted));
	mp_put_u64(&result, "reached", atomic_load(&service->position));
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
	request_release(request);
}

static void thread_done(struct node_post *post)
{
	struct backup_service *service = CONTAINER_OF(post, struct backup_service, post);
	struct request *request = service->request, *reading = take_reading(service);

	log_end(service);
	backup_pipe_close(&service->pipe);
	request->ended = NULL;
	request->left = NULL;
	if (service->status == 0)
		service->history = service->history_next;
	service->request = NULL;
	if (reading != NULL && service->status == 0) {
		answer_piece(service, reading, span_of_string(""));
	} else if (reading != NULL) {
		answer_fetch_failure(service, reading);
		request_release(reading);
	} else if (!service->fetched && service->status == 0) {
		answer_result(service, request);
	} else if (!service->fetched) {
		answer_failure(service, request);
	}
	request_release(request);
}

/* The request's deadline has passed, or its session has gone. */
static void request_ended(struct request *request)
{
	struct backup_service *service = request->handler;

	ASSERT(service->request == request);
	backup_service_stop(service);
	request->maybe_proposed = atomic_load(&service->phase) == BACKUP_PUBLISHING;
}

/* True: a backup to this path may be tried. */
static bool take_path(struct request *request, char path[PATH_MAX])
{
	struct span given = {0};

	if (!request_arg_str(request, "path", &given))
		return false;
	if (given.size == 0 || given.data[0] != '/' || given.data[given.size - 1] == '/' ||
	    memchr(given.data, '\0', given.size) != NULL) {
		request_answer_invalid(request, "path",
				       "the 'path' parameter must be the absolute path of a new "
				       "file on this node");
		return false;
	}
	if (given.size >= PATH_MAX - 16) {
		request_answer_invalid(request, "path", "the backup path must not exceed %d bytes",
				       PATH_MAX - 17);
		return false;
	}
	memcpy(path, given.data, given.size);
	path[given.size] = '\0';
	return true;
}

/* Takes the reference. */
static void begin(struct backup_service *service, struct request *request)
{
	/*
	 * The thread of the last backup ended long ago. Nobody has waited for it yet, because it may be slow to
	 * end.
	 */
	backup_service_join(service);
	service->request = request;
	service->status = 0;
	service->progress = (struct backup_progress){0};
	service->shares_disk = false;
	service->seen_head = 0;
	service->worked_us = 0;
	service->began_ms = clock_monotonic_ms();
	service->post.run = thread_done;
	atomic_store(&service->phase, BACKUP_RUNNING);
	atomic_store(&service->position, 0);
	atomic_store(&service->wanted, 0);
	atomic_store(&service->bytes, 0);
	request->handler = service;
	log_info("backup", "backup started", "path=\"%s\" head=%" PRIu64, service->path,
		 store_head(service->node->store));
	int failed = pthread_create(&service->thread, NULL, thread_run, service);

	service->joined = failed != 0;
	if (failed == 0)
		return;
	service->status = error_set_errno(&service->error, failed, "cannot start a thread");
	thread_done(&service->post);
}

void method_backup(struct request *request)
{
	struct backup_service *service = request->node->backup;
	char path[PATH_MAX];

	if (!take_path(request, path)) {
		request_release(request);
		return;
	}
	if (service->request != NULL) {
		request_answer_retry(
			request, STATUS_OVERLOADED, "backup",
			"cannot start a backup: another backup is running on this node");
		request_release(request);
		return;
	}
	memcpy(service->path, path, strlen(path) + 1);
	service->fetched = false;
	request->ended = request_ended;
	begin(service, request);
}

/* ---- piece by piece ---- */

/* Answers the request that waits, if there is something to say. */
static void hand_out(struct backup_service *service)
{
	uint64_t limit = BACKUP_PIPE_BYTES;
	struct buffer piece;

	if (service->reading == NULL)
		return;
	(void)request_arg_u64(service->reading, "limit", 1, BACKUP_PIPE_BYTES, &limit);
	buffer_init(&piece);
	/* The end is answered when the thread has ended, so that the next backup may begin at once. */
	if (backup_pipe_take(&service->pipe, limit, &piece) == BACKUP_TAKEN_SOME)
		answer_piece(service, take_reading(service), buffer_span(&piece));
	buffer_close(&piece);
}

static void on_woken(struct node_post *post)
{
	struct backup_service *service = CONTAINER_OF(post, struct backup_service, woken);

	backup_pipe_woken(&service->pipe);
	hand_out(service);
}

static void wake(void *arg)
{
	struct backup_service *service = arg;

	node_post(service->node, &service->woken);
}

/* The client of a backup that is fetched has gone. */
static void fetch_left(struct request *request)
{
	backup_service_stop(request->handler);
}

/* Nobody waits for this piece any more. It can be asked for again, unless the client has gone. */
static void reading_ended(struct request *request)
{
	struct backup_service *service = request->handler;

	ASSERT(service->reading == request);
	if (request->session == NULL)
		backup_service_stop(service);
	(void)take_reading(service);
	request_release(request);
}

static void begin_fetch(struct backup_service *service, struct request *request)
{
	if (request->node->access != NULL && !session_is_peer(request->session))
		audit_request(request); /* once for all pieces */
	snprintf(service->path, sizeof service->path, "to %s", session_peer_name(request->session));
	service->fetched = true;
	backup_pipe_open(&service->pipe);
	request->left = fetch_left;
	begin(service, request_hold(request));
}

/* False: the request was answered, since the piece that it asks for is not the next one of its connection. */
static bool may_read(struct backup_service *service, struct request *request, uint64_t offset)
{
	bool own = service->request != NULL && service->fetched &&
		   service->request->session == request->session;

	if (own && service->reading != NULL) {
		request_answer_retry(request, STATUS_OVERLOADED, "backup",
				     "cannot read the backup: another request on this connection "
				     "is already waiting for the next piece");
	} else if (own) {
		uint64_t next = backup_pipe_offset(&service->pipe);

		if (offset != next)
			request_answer_invalid(request, "offset",
					       "invalid offset: the next piece of the backup "
					       "begins at byte %" PRIu64,
					       next);
	} else if (offset > 0) {
		request_answer_not_found(
			request, "backup",
			"cannot continue the backup: no backup is in progress on this connection; "
			"discard the incomplete data and start a new backup");
	} else if (service->request != NULL) {
		request_answer_retry(
			request, STATUS_OVERLOADED, "backup",
			"cannot start a backup: another backup is running on this node");
	} else if (request->node->stopping) {
		request_answer_error(request, STATUS_SHUTTING_DOWN,
				     "this node is stopping; retry on another node");
	}
	return !request->answered;
}

void method_backup_read(struct request *request)
{
	struct backup_service *service = request->node->backup;
	uint64_t offset = 0, limit;

	if (!request_arg_u64(request, "offset", 0, UINT64_MAX, &offset) ||
	    !request_arg_u64(request, "limit", 1, BACKUP_PIPE_BYTES, &limit) ||
	    !may_read(service, request, offset)) {
		request_release(request);
		return;
	}
	service->reading = request;
	request->handler = service;
	request->ended = reading_ended;
	if (service->request == NULL)
		begin_fetch(service, request);
	hand_out(service);
}

/* ---- life ---- */

struct backup_service *backup_service_new(struct node *node)
{
	struct backup_service *service = memory_zeroed(1, sizeof *service);

	service->node = node;
	service->joined = true;
	service->woken.run = on_woken;
	backup_pipe_init(&service->pipe, FETCH_IDLE_MS, wake, service);
	backup_history_load(&service->history, node->settings.data_dir);
	return service;
}

void backup_service_stop(struct backup_service *service)
{
	int running = BACKUP_RUNNING;

	(void)atomic_compare_exchange_strong(&service->phase, &running, BACKUP_CANCELLED);
	backup_pipe_close(&service->pipe);
}

void backup_service_join(struct backup_service *service)
{
	if (service->joined)
		return;
	int failed = pthread_join(service->thread, NULL);

	ASSERT(failed == 0);
	service->joined = true;
}

void backup_service_free(struct backup_service *service)
{
	ASSERT(service->joined && service->request == NULL);
	backup_pipe_destroy(&service->pipe);
	memory_free(service);
}

void backup_service_get_status(const struct backup_service *service, struct backup_status *status)
{
	*status = (struct backup_status){.history = &service->history};
	if (service->history.count > 0)
		status->last_ns = service->history.made[0].at_ns;
	if (service->request == NULL)
		return;
	status->position = atomic_load(&service->position);
	status->wanted = atomic_load(&service->wanted);
	status->bytes = atomic_load(&service->bytes);
}
