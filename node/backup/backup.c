/* The backup methods, on the event loop: they start a job, hand out its pieces, and respond when its thread has ended. */
#include "node/backup/backup_job.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/file.h"
#include "base/hex.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/mp_packer.h"
#include "base/text.h"
#include "node/access/access.h"
#include "node/access/audit.h"
#include "node/core/page_pool.h"
#include "node/leader/read_point.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

/* How long a client may take to ask for the next piece. */
#define FETCH_IDLE_MS     300000
#define INCREMENT_IDLE_MS 60000

/* Confirmations are saved this often, and also for a new name and when the node stops. */
#define HISTORY_SAVE_MS 60000

#define PIECE_OFFSET (SESSION_PAGE_HEADROOM + 12) /* in a response */

static void cancel(struct backup_job *job)
{
	int running = BACKUP_RUNNING;

	(void)atomic_compare_exchange_strong(&job->phase, &running, BACKUP_CANCELLED);
	backup_pipe_close(&job->pipe);
}

static void join(struct backup_job *job)
{
	if (job->joined)
		return;
	int failed = pthread_join(job->thread, NULL);

	ASSERT(failed == 0);
	job->joined = true;
}

static void add_to_history(struct backup_service *service, const struct backup_made *made)
{
	pthread_mutex_lock(&service->history_lock);
	backup_history_add(&service->history, made);
	pthread_mutex_unlock(&service->history_lock);
}

static void save_confirmations(struct work *work)
{
	struct backup_service *service = CONTAINER_OF(work, struct backup_service, save);
	unsigned wanted = atomic_load(&service->saves_wanted);

	do
		backup_save_history(service, NULL);
	while (!atomic_compare_exchange_strong(&service->saves_wanted, &wanted, 0));
}

static void note_confirmation(struct node *node, const struct backup_made *made, struct span name)
{
	struct backup_service *service = node->backup;

	pthread_mutex_lock(&service->history_lock);
	backup_history_add(&service->history, made);
	bool is_new =
		name.size > 0 && backup_history_add_name(&service->history, name, made->at_ns);

	pthread_mutex_unlock(&service->history_lock);
	if (!is_new && clock_monotonic_ms() < service->save_due_ms)
		return;
	service->save_due_ms = clock_monotonic_ms() + HISTORY_SAVE_MS;
	if (!node->stopping && atomic_fetch_add(&service->saves_wanted, 1) == 0)
		workers_submit_shared(node->workers, &service->save);
}

static void answer_result(struct backup_job *job, struct request *request)
{
	struct buffer result;

	buffer_init(&result);
	mp_write_map(&result, 3);
	mp_put_string(&result, "path", job->path);
	mp_put_u64(&result, "position", job->progress.position);
	mp_put_u64(&result, "bytes", job->progress.bytes);
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
}

static void answer_failure(struct backup_job *job, struct request *request)
{
	const char *message = job->error.message;

	switch (job->status) {
	case -ECANCELED:
		request_answer_error(request, STATUS_SHUTTING_DOWN,
				     "the backup was aborted because this node is stopping; the "
				     "partial backup was discarded");
		break;
	case -EBUSY:
	case -ERESTART:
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
	case -ENOSPC:
	case -EDQUOT:
	case -EFBIG:
	case -ELOOP:
	case -ENAMETOOLONG:
		request_answer_invalid(request, "path", "%s", message);
		break;
	default:
		request_answer_error(request, STATUS_INTERNAL, "%s", message);
		break;
	}
}

static void log_end(const struct backup_job *job)
{
	long long took_ms = (long long)(clock_monotonic_ms() - job->began_ms);

	if (job->is_increment && (job->status == 0 || job->status == -ECANCELED))
		return;
	if (job->status == 0)
		log_info("backup", "backup finished",
			 "path=\"%s\" position=%" PRIu64 " bytes=%" PRIu64 " ms=%lld", job->path,
			 job->progress.position, job->progress.bytes, took_ms);
	else if (job->status == -ECANCELED)
		log_info("backup", "backup canceled", "path=\"%s\" ms=%lld", job->path, took_ms);
	else
		log_warn("backup", "backup failed", "path=\"%s\" reason=\"%s\" ms=%lld", job->path,
			 job->error.message, took_ms);
}

static void answer_fetch_failure(struct backup_job *job, struct request *request)
{
	const char *message = job->error.message;

	if (job->status == -ECANCELED)
		request_answer_not_found(
			request, "backup",
			"the backup was canceled: the data received so far is incomplete");
	else if (job->status == -ERESTART) /* a retry of this piece would hide the reason */
		request_answer_not_found(request, "backup", message);
	else if (job->status == -EBUSY || job->status == -ENODATA)
		request_answer_retry(request, STATUS_OVERLOADED, "catching_up", message);
	else if (job->status == -EXDEV)
		request_answer_invalid(request, "hash", "%s", message);
	else
		request_answer_error(request, STATUS_INTERNAL, "%s", message);
}

/* The request that waits for a piece, if there is one; the caller gets its reference. */
static struct request *take_reading(struct backup_job *job)
{
	struct request *request = job->reading;

	job->reading = NULL;
	if (request != NULL)
		request->ended = NULL;
	return request;
}

/* A continuous backup, which names the cluster, must leave the node's reserve if it writes to the same disk. */
static bool describes_disk(struct request *request)
{
	struct span cluster_id = {0};

	return request_arg_str(request, "cluster_id", &cluster_id) && cluster_id.data != NULL;
}

/* Begins a response in pooled memory, which saves a page fault for every 4 KiB. The piece is appended to it. */
static void begin_piece(struct request *request, struct buffer *page)
{
	static const uint8_t headroom[SESSION_PAGE_HEADROOM], bin_header[MP_WIDE_HEADER_BYTES];

	page_pool_take(request->node->page_pool, true, page);
	buffer_append(page, headroom, sizeof headroom);
	mp_write_map(page, describes_disk(request) ? 6 : 4);
	mp_write_string(page, "piece");
	buffer_append(page, bin_header, sizeof bin_header); /* send_piece fills it in */
	ASSERT(page->size == PIECE_OFFSET);
}

/* An empty piece is the end. Releases the request. */
static void send_piece(struct request *request, struct buffer *page, uint64_t position,
		       uint64_t reached)
{
	size_t size = page->size - PIECE_OFFSET;

	mp_pack_wide_bin(page->data + PIECE_OFFSET - MP_WIDE_HEADER_BYTES, (uint32_t)size);
	mp_put_bool(page, "end", size == 0);
	mp_put_u64(page, "position", position);
	mp_put_u64(page, "reached", reached);
	if (describes_disk(request)) {
		mp_put_u64(page, "file_system_id", request->node->backup->file_system_id);
		mp_put_u64(page, "disk_reserve_bytes", request->node->settings.disk_free_bytes);
	}
	request_answer_page(request, page);
	request_release(request);
}

static void send_end(struct request *request, uint64_t position)
{
	struct node *node = request->node;
	struct buffer page;

	begin_piece(request, &page);
	send_piece(request, &page, position, position);
	page_pool_give(node->page_pool, &page);
}

static void thread_done(struct node_post *post)
{
	struct backup_job *job = CONTAINER_OF(post, struct backup_job, post);
	struct request *request = job->request, *reading = take_reading(job);

	log_end(job);
	backup_pipe_close(&job->pipe);
	request->ended = NULL;
	request->left = NULL;
	if (job->status == 0 && !job->is_increment)
		add_to_history(job->node->backup, &job->made);
	job->request = NULL;
	if (reading != NULL && job->status == 0) {
		send_end(reading, job->progress.position);
	} else if (reading != NULL) {
		answer_fetch_failure(job, reading);
		request_release(reading);
	} else if (!job->fetched && job->status == 0) {
		answer_result(job, request);
	} else if (!job->fetched) {
		answer_failure(job, request);
	}
	request_release(request);
}

/* The request's deadline has passed, or its session has gone. */
static void request_ended(struct request *request)
{
	struct backup_job *job = request->handler;

	ASSERT(job->request == request);
	cancel(job);
	request->maybe_proposed = atomic_load(&job->phase) == BACKUP_PUBLISHING;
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
static void begin(struct backup_job *job, struct request *request)
{
	/*
	 * The thread of the last backup ended long ago. Nobody has waited for it yet, because it may be slow to
	 * end.
	 */
	join(job);
	job->request = request;
	job->status = 0;
	job->progress = (struct backup_progress){0};
	job->shares_disk = false;
	job->seen_head = 0;
	job->worked_us = 0;
	job->began_ms = clock_monotonic_ms();
	job->post.run = thread_done;
	atomic_store(&job->phase, BACKUP_RUNNING);
	atomic_store(&job->position, 0);
	atomic_store(&job->wanted, 0);
	atomic_store(&job->bytes, 0);
	request->handler = job;
	if (!job->is_increment)
		log_info("backup", "backup started", "path=\"%s\" head=%" PRIu64, job->path,
			 store_head(job->node->store));
	int failed = pthread_create(&job->thread, NULL, backup_thread_run, job);

	job->joined = failed != 0;
	if (failed == 0)
		return;
	job->status = error_set_errno(&job->error, failed, "cannot start a thread");
	thread_done(&job->post);
}

/* Grows while a backup copies records, or waits for garbage collection to remove them. */
static uint64_t progress_of(struct backup_job *job)
{
	struct store_status status;

	store_get_status(job->node->store, &status);
	return atomic_load(&job->position) + (atomic_load(&job->wanted) == 0 ? status.removed : 0);
}

static void renew_or_expire(struct deadline *deadline)
{
	struct request *request = CONTAINER_OF(deadline, struct request, deadline);
	struct backup_job *job = request->handler;
	uint64_t progress = progress_of(job);

	if (progress == job->renewed_at) {
		job->expire(deadline);
		return;
	}
	job->renewed_at = progress;
	deadline->at_ms = clock_monotonic_ms() + LIMIT_TIMEOUT_MS_MAX;
	deadlines_add(job->node->deadlines, deadline);
}

/* The longest timeout that a request can have is too short for a large store, so it is renewed while there is progress. */
static void make_renewable(struct backup_job *job, struct request *request)
{
	uint64_t timeout_ms = 0;

	(void)request_arg_u64(request, "timeout_ms", 1, LIMIT_TIMEOUT_MS_MAX, &timeout_ms);
	if (timeout_ms != LIMIT_TIMEOUT_MS_MAX)
		return;
	job->renewed_at = 0;
	job->expire = request->deadline.expired;
	request->deadline.expired = renew_or_expire;
}

void method_backup(struct request *request)
{
	struct backup_job *job = &request->node->backup->jobs[0];
	char path[PATH_MAX];

	if (read_points_refuse_outside(request) || !take_path(request, path)) {
		request_release(request);
		return;
	}
	if (job->request != NULL) {
		request_answer_retry(
			request, STATUS_OVERLOADED, "backup",
			"cannot start a backup: another backup is running on this node");
		request_release(request);
		return;
	}
	memcpy(job->path, path, strlen(path) + 1);
	job->fetched = false;
	request->ended = request_ended;
	make_renewable(job, request);
	begin(job, request);
}

/* ---- piece by piece ---- */

/* Answers the request that waits, if there is something to say. */
static void hand_out(struct backup_job *job)
{
	uint64_t limit = BACKUP_PIPE_BYTES;
	struct buffer page;

	if (job->reading == NULL)
		return;
	(void)request_arg_u64(job->reading, "limit", 1, BACKUP_PIPE_BYTES, &limit);
	begin_piece(job->reading, &page);
	/* The end is answered when the thread has ended, so that the next backup may begin at once. */
	if (backup_pipe_take(&job->pipe, limit, &page) == BACKUP_TAKEN_SOME)
		send_piece(take_reading(job), &page, atomic_load(&job->wanted),
			   atomic_load(&job->position));
	page_pool_give(job->node->page_pool, &page);
}

static void on_woken(struct node_post *post)
{
	struct backup_job *job = CONTAINER_OF(post, struct backup_job, woken);

	backup_pipe_woken(&job->pipe);
	hand_out(job);
}

static void wake(void *arg)
{
	struct backup_job *job = arg;

	node_post(job->node, &job->woken);
}

/* The client of a backup that is fetched has gone. */
static void fetch_left(struct request *request)
{
	cancel(request->handler);
}

/* Nobody waits for this piece any more. It can be asked for again, unless the client has gone. */
static void reading_ended(struct request *request)
{
	struct backup_job *job = request->handler;

	ASSERT(job->reading == request);
	if (request->session == NULL)
		cancel(job);
	(void)take_reading(job);
	request_release(request);
}

/* An audit entry for every increment would itself require the next increment, so a connection gets only one. */
static bool is_new_reader(struct backup_service *service, struct session *session)
{
	const char *who = access_who(session), *peer = session_peer_name(session);
	uint64_t reader = checksum64_seeded(who, strlen(who), checksum64(peer, strlen(peer)));

	for (size_t i = 0; i < BACKUP_AUDITED_READERS; i++)
		if (service->audited[i] == reader)
			return false;
	service->audited[service->audited_count++ % BACKUP_AUDITED_READERS] = reader;
	return true;
}

static void begin_fetch(struct backup_job *job, struct request *request)
{
	if (request->node->access != NULL && !session_is_peer(request->session) &&
	    (!job->is_increment || is_new_reader(request->node->backup, request->session)))
		audit_request(request); /* once for all pieces */
	snprintf(job->path, sizeof job->path, "to %s", session_peer_name(request->session));
	job->fetched = true;
	backup_pipe_open(&job->pipe);
	request->left = fetch_left;
	begin(job, request_hold(request));
}

/* The parameters of backup_read. */
struct wanted {
	uint64_t offset;
	bool is_increment, confirms;
	uint64_t after, hash;
	struct span cluster_id, hash_text, name; /* data is NULL if they are absent */
};

/* These functions return false or NULL if they have responded to the request. */
static bool read_wanted(struct request *request, struct wanted *wanted)
{
	uint8_t hash[8] = {0};
	uint64_t limit;

	*wanted = (struct wanted){.after = UINT64_MAX};
	if (!request_arg_u64(request, "offset", 0, UINT64_MAX, &wanted->offset) ||
	    !request_arg_u64(request, "limit", 1, BACKUP_PIPE_BYTES, &limit) ||
	    !request_arg_u64(request, "after", 0, INT64_MAX, &wanted->after) ||
	    !request_arg_str(request, "cluster_id", &wanted->cluster_id) ||
	    !request_arg_str(request, "hash", &wanted->hash_text) ||
	    !request_arg_name(request, "name", BACKUP_NAME_BYTES, &wanted->name) ||
	    !request_arg_check(request, "name",
			       text_is_utf8(wanted->name) ? NULL : "must be valid UTF-8") ||
	    !request_arg_bool(request, "confirm", &wanted->confirms))
		return false;
	wanted->is_increment = wanted->after != UINT64_MAX;
	if (!wanted->is_increment && (wanted->confirms || wanted->hash_text.data != NULL))
		request_answer_invalid(request, "after",
				       "'hash' and 'confirm' require the 'after' parameter");
	else if (wanted->is_increment && wanted->cluster_id.data == NULL)
		request_answer_invalid(request, "cluster_id",
				       "'after' requires the 'cluster_id' parameter");
	else if (wanted->is_increment && !wanted->confirms &&
		 (wanted->hash_text.size != 2 * sizeof hash ||
		  !hex_parse(wanted->hash_text.data, hash, sizeof hash)))
		request_answer_invalid(request, "hash",
				       "the 'hash' parameter must be the running hash at position "
				       "'after', as 16 hexadecimal digits");
	wanted->hash = bytes_be64(hash);
	return !request->answered;
}

static bool is_this_cluster(struct request *request, struct span cluster_id)
{
	char own[CLUSTER_ID_TEXT_BYTES];
	struct store_identity identity;
	struct error error;

	if (store_get_identity(request->node->store, &identity, &error) != 0) {
		request_answer_retry(request, STATUS_OVERLOADED, "catching_up", error.message);
		return false;
	}
	cluster_id_format(identity.cluster_id, own);
	if (!span_equal_string(cluster_id, own))
		request_answer_invalid(request, "cluster_id",
				       "the backup is of another cluster: this cluster's ID is %s",
				       own);
	return !request->answered;
}

/* Responds to a confirmation, or to a request for an increment that would be empty. */
static bool has_increment(struct request *request, const struct wanted *wanted)
{
	const struct backup_made made = {.at_ns = cluster_clock_ns(&request->node->clock),
					 .position = wanted->after,
					 .is_chain = true,
					 .first = wanted->after};
	struct store_status status;

	store_get_status(request->node->store, &status);
	if (status.ingesting || status.applied_position < wanted->after) {
		request_answer_not_ready(
			request, wanted->after,
			"this node is behind the backup, or is catching up; use another node");
		return false;
	}
	if (wanted->confirms)
		note_confirmation(request->node, &made, wanted->name);
	if (wanted->confirms || status.applied_position == wanted->after)
		send_end(request_hold(request), wanted->after);
	return !request->answered;
}

/* A batch of tags can end a backup between two of its client's requests. */
static const char *explain_absence(const struct request *request)
{
	const struct backup_job *jobs = request->node->backup->jobs;

	for (const struct backup_job *job = jobs; job < jobs + BACKUP_JOBS; job++)
		if (job->request == NULL && job->fetched && job->status == -ERESTART &&
		    strstr(job->path, session_peer_name(request->session)) != NULL)
			return job->error.message;
	return "cannot continue the backup: no backup is in progress on this connection; "
	       "discard the incomplete data and start a new backup";
}

static struct backup_job *find_idle_job(struct request *request, const struct wanted *wanted)
{
	struct backup_job *jobs = request->node->backup->jobs;

	if (wanted->offset > 0) {
		request_answer_not_found(request, "backup", explain_absence(request));
		return NULL;
	}
	if ((wanted->cluster_id.data != NULL && !is_this_cluster(request, wanted->cluster_id)) ||
	    (wanted->is_increment && !has_increment(request, wanted)))
		return NULL;
	if (request->node->stopping) {
		request_answer_error(request, STATUS_SHUTTING_DOWN,
				     "this node is stopping; retry on another node");
		return NULL;
	}
	for (struct backup_job *job = jobs; job < jobs + BACKUP_JOBS; job++) {
		if (job->request != NULL || job->is_increment != wanted->is_increment)
			continue;
		job->after = job->is_increment ? wanted->after : 0;
		job->after_hash = wanted->hash;
		return job;
	}
	request_answer_retry(request, STATUS_OVERLOADED, "backup",
			     "cannot start a backup: another backup is running on this node");
	return NULL;
}

/* Returns the job that is sending a backup to the request's connection, or else an idle one. */
static struct backup_job *find_job(struct request *request, const struct wanted *wanted)
{
	struct backup_job *job = request->node->backup->jobs, *end = job + BACKUP_JOBS;

	while (job < end &&
	       !(job->request != NULL && job->fetched && job->request->session == request->session))
		job++;
	if (job == end)
		return read_points_refuse_outside(request) ? NULL : find_idle_job(request, wanted);
	uint64_t next = backup_pipe_offset(&job->pipe);
	bool is_another =
		wanted->confirms || (wanted->offset == 0 && next == 0 &&
				     (wanted->is_increment != job->is_increment ||
				      (job->is_increment && wanted->after != job->after)));

	if (job->reading != NULL || is_another)
		request_answer_retry(request, STATUS_OVERLOADED, "backup",
				     "cannot read the backup: another request on this connection "
				     "is already waiting for the next piece");
	else if (wanted->offset != next)
		request_answer_invalid(request, "offset",
				       "invalid offset: the next piece of the backup "
				       "begins at byte %" PRIu64,
				       next);
	return request->answered ? NULL : job;
}

void method_backup_read(struct request *request)
{
	struct wanted wanted;
	struct backup_job *job = read_wanted(request, &wanted) ? find_job(request, &wanted) : NULL;

	if (job == NULL) {
		request_release(request);
		return;
	}
	job->reading = request;
	request->handler = job;
	request->ended = reading_ended;
	if (job->request == NULL)
		begin_fetch(job, request);
	hand_out(job);
}

/* ---- lifecycle ---- */

struct backup_service *backup_service_new(struct node *node)
{
	struct backup_service *service = memory_zeroed(1, sizeof *service);

	for (size_t i = 0; i < BACKUP_JOBS; i++) {
		struct backup_job *job = &service->jobs[i];

		job->node = node;
		job->is_increment = i > 0;
		job->joined = true;
		job->woken.run = on_woken;
		backup_pipe_init(&job->pipe, job->is_increment ? INCREMENT_IDLE_MS : FETCH_IDLE_MS,
				 wake, job);
		job->pipe.batches = job->is_increment;
	}
	pthread_mutex_init(&service->history_lock, NULL);
	pthread_mutex_init(&service->save_lock, NULL);
	service->file_system_id = file_system_id(node->settings.data_dir);
	service->save.run = save_confirmations;
	struct error error;
	int status = backup_history_load(&service->history, node->settings.data_dir, &error);

	/* The next backup would replace a history that another start may be able to read. */
	if (error_may_pass(status)) {
		error_prefix(&error,
			     "if this persists, delete the file, which only lists earlier backups");
		node_fail(node, &error);
	}
	if (status != 0)
		log_warn("backup", "cannot load the list of earlier backups", "reason=\"%s\"",
			 error.message);
	return service;
}

void backup_service_stop(struct backup_service *service)
{
	for (size_t i = 0; i < BACKUP_JOBS; i++)
		cancel(&service->jobs[i]);
}

void backup_service_join(struct backup_service *service)
{
	for (size_t i = 0; i < BACKUP_JOBS; i++)
		join(&service->jobs[i]);
}

void backup_service_free(struct backup_service *service)
{
	for (size_t i = 0; i < BACKUP_JOBS; i++) {
		ASSERT(service->jobs[i].joined && service->jobs[i].request == NULL);
		backup_pipe_destroy(&service->jobs[i].pipe);
	}
	if (service->save_due_ms != 0)
		backup_save_history(service, NULL);
	pthread_mutex_destroy(&service->history_lock);
	pthread_mutex_destroy(&service->save_lock);
	memory_free(service);
}

void backup_service_get_status(const struct backup_service *service, struct backup_status *status)
{
	const struct backup_job *full = &service->jobs[0];

	*status = (struct backup_status){.history = &service->history};
	if (service->history.count > 0)
		status->last_ns = service->history.made[0].at_ns;
	if (full->request == NULL)
		return;
	status->position = atomic_load(&full->position);
	status->wanted = atomic_load(&full->wanted);
	status->bytes = atomic_load(&full->bytes);
}
