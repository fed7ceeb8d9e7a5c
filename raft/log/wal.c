/* The doors of the raft log, and what comes back to the loop. */
#include "raft/log/wal_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/memory.h"
#include "raft/log/wal_snapshot.h"

#include <errno.h>

/* ---- for all threads ---- */

void wal_jobs_init(struct wal_jobs *jobs)
{
	jobs->first = NULL;
	jobs->last = &jobs->first;
}

void wal_jobs_put(struct wal_jobs *jobs, struct wal_job *job)
{
	job->mail.next = NULL;
	*jobs->last = &job->mail;
	jobs->last = &job->mail.next;
}

struct wal_job *wal_jobs_take(struct wal_jobs *jobs)
{
	struct mail *mail = jobs->first;

	if (mail == NULL)
		return NULL;
	jobs->first = mail->next;
	if (jobs->first == NULL)
		jobs->last = &jobs->first;
	return (struct wal_job *)mail;
}

int wal_fail(struct wal *wal, int status, const struct error *error)
{
	ASSERT(status < 0);
	pthread_mutex_lock(&wal->failure_lock);
	if (wal->failure.message[0] == '\0')
		wal->failure = *error;
	pthread_mutex_unlock(&wal->failure_lock);
	return status == -ENOSPC ? RAFT_NOSPACE : RAFT_IOERR;
}

int wal_save_snapshot(struct wal *wal, struct wal_job *job, struct error *error)
{
	char path[WAL_PATH_BYTES];

	wal_snapshot_encode(job->snapshot, job->first_segment, &job->bytes);
	wal_snapshot_path(wal->options.directory, path);
	return file_replace(path, buffer_span(&job->bytes), error);
}

/* ---- the end ---- */

static void on_handle_closed(uv_handle_t *handle)
{
	struct wal *wal = handle->data;
	void (*closed)(void *arg) = wal->closed;
	void *arg = wal->arg;

	if (--wal->handles > 0)
		return;
	wal_writer_close(wal);
	wal_keeper_close(wal);
	wal_files_close(&wal->files);
	mailbox_close(&wal->done);
	buffer_close(&wal->snapshot);
	pthread_mutex_destroy(&wal->failure_lock);
	memory_free(wal);
	closed(arg);
}

static void on_threads_ended(struct wal *wal)
{
	pthread_join(wal->writer.thread, NULL);
	pthread_join(wal->keeper, NULL);
	uv_close((uv_handle_t *)&wal->async, on_handle_closed);
	if (wal->handles > 1)
		uv_close((uv_handle_t *)&wal->writer.poll, on_handle_closed);
}

static void end_threads_when_idle(struct wal *wal)
{
	if (wal->closed == NULL || wal->jobs > 0 || wal->ending)
		return;
	struct wal_job *job = memory_zeroed(1, sizeof *job);

	wal->ending = true;
	job->kind = WAL_END;
	wal_writer_put(wal, job);
}

void wal_close(struct wal *wal, void (*closed)(void *arg), void *arg)
{
	ASSERT(wal->closed == NULL);
	wal->closed = closed;
	wal->arg = arg;
	end_threads_when_idle(wal);
}

/* ---- what has ended ---- */

static void tell_failure(struct wal *wal)
{
	pthread_mutex_lock(&wal->failure_lock);
	struct error failure = wal->failure;

	pthread_mutex_unlock(&wal->failure_lock);
	wal->failure_told = true;
	wal->options.failed(wal->options.arg, &failure);
}

static void answer_get(struct wal *wal, struct raft_io_snapshot_get *request)
{
	struct raft_snapshot *snapshot = NULL;
	uint64_t first_segment;
	struct error error;
	int status =
		wal_snapshot_decode(buffer_span(&wal->snapshot), &snapshot, &first_segment, &error);

	ASSERT(status == 0); /* it was encoded here */
	request->cb(request, snapshot, 0);
}

static void remember_snapshot(struct wal *wal, struct wal_job *job)
{
	buffer_close(&wal->snapshot);
	wal->snapshot = job->bytes;
	buffer_init(&job->bytes);
}

static void end_job(struct wal *wal, struct wal_job *job)
{
	ASSERT(wal->jobs > 0);
	wal->jobs--;
	if (job->status != 0 && !wal->failure_told)
		tell_failure(wal);
	if (job->kind == WAL_APPEND) {
		job->append->cb(job->append, job->status);
	} else if (job->kind == WAL_GET) {
		answer_get(wal, job->get);
	} else {
		wal->saving = false;
		if (job->status == 0)
			remember_snapshot(wal, job);
		job->put->cb(job->put, job->status);
	}
	buffer_close(&job->bytes);
	memory_free(job);
}

void wal_end_jobs(struct wal *wal, struct mail *jobs)
{
	while (jobs != NULL) {
		struct wal_job *job = (struct wal_job *)jobs;

		jobs = jobs->next;
		if (job->kind == WAL_END) {
			memory_free(job);
			on_threads_ended(wal);
		} else {
			end_job(wal, job);
		}
	}
	end_threads_when_idle(wal);
}

static void on_done(uv_async_t *async)
{
	struct wal *wal = async->data;

	wal_end_jobs(wal, mailbox_take_all(&wal->done));
}

static void wake(void *arg)
{
	struct wal *wal = arg;

	uv_async_send(&wal->async);
}

/* ---- the beginning ---- */

int wal_begin(const struct wal_options *options, const struct raft_configuration *first,
	      struct error *error)
{
	struct raft_entry entry = {.term = 1, .type = RAFT_CHANGE};
	struct wal_batch batch = {0};
	char path[WAL_PATH_BYTES];
	uint64_t checksum;
	int status = raft_configuration_encode(first, &entry.buf);

	ASSERT(status == 0);
	wal_batch_clear(&batch, 1);
	wal_batch_add(&batch, &entry);
	raft_free(entry.buf.base);
	wal_segment_path(options->directory, 1, path);
	status = file_replace(path, wal_batch_seal(&batch, 1, 0, options->key, &checksum), error);
	wal_batch_close(&batch);
	return status;
}

static int load(struct wal *wal, struct wal_loaded *loaded, struct error *error)
{
	int status = wal_load_all(&wal->files, wal->options.key, loaded, error);

	if (status < 0)
		return status;
	status = uv_async_init(wal->options.loop, &wal->async, on_done);
	if (status == 0)
		return 0;
	wal_loaded_free(loaded);
	return error_set_errno(error, -status, "cannot watch the raft log");
}

static void start(struct wal *wal, const struct wal_loaded *loaded)
{
	wal->async.data = wal;
	wal->handles = 1;
	wal->next_index = loaded->start + loaded->count;
	if (loaded->snapshot != NULL)
		wal_snapshot_encode(loaded->snapshot, loaded->first_segment, &wal->snapshot);
	pthread_mutex_init(&wal->failure_lock, NULL);
	mailbox_init(&wal->done, wake, wal);
	wal_keeper_open(wal);
	wal_writer_open(wal, loaded->previous);
}

int wal_open(struct wal **into, const struct wal_options *options, struct wal_loaded *loaded,
	     struct error *error)
{
	struct wal *wal = memory_zeroed(1, sizeof *wal);

	ASSERT(options->segment_bytes % WAL_BLOCK_BYTES == 0 && options->failed != NULL);
	wal->options = *options;
	buffer_init(&wal->snapshot);
	wal_files_open(&wal->files, options->directory, options->segment_bytes);
	wal->options.directory = wal->files.directory;
	int status = load(wal, loaded, error);

	if (status < 0) {
		wal_files_close(&wal->files);
		memory_free(wal);
		return status;
	}
	start(wal, loaded);
	*into = wal;
	return 0;
}

/* ---- jobs ---- */

static struct wal_job *new_job(struct wal *wal, enum wal_job_kind kind)
{
	struct wal_job *job = memory_zeroed(1, sizeof *job);

	ASSERT(wal->closed == NULL);
	job->kind = kind;
	wal->jobs++;
	return job;
}

void wal_append(struct wal *wal, struct raft_io_append *request, const struct raft_entry entries[],
		unsigned count)
{
	struct wal_job *job = new_job(wal, WAL_APPEND);

	ASSERT(count > 0);
	job->append = request;
	job->entries = entries;
	job->count = count;
	job->index = wal->next_index;
	wal->next_index += count;
	wal_writer_put(wal, job);
}

void wal_truncate(struct wal *wal, uint64_t index)
{
	ASSERT(index > 0 && index <= wal->next_index);
	wal->next_index = index;
}

void wal_put_snapshot(struct wal *wal, struct raft_io_snapshot_put *request,
		      const struct raft_snapshot *snapshot, unsigned trailing)
{
	struct wal_job *job = new_job(wal, trailing == 0 ? WAL_INSTALL : WAL_PUT);

	ASSERT(!wal->saving);
	wal->saving = true;
	job->put = request;
	job->snapshot = snapshot;
	job->keep_from = snapshot->index > trailing ? snapshot->index - trailing : 1;
	if (trailing == 0)
		wal->next_index = snapshot->index + 1;
	wal_writer_put(wal, job);
}

void wal_get_snapshot(struct wal *wal, struct raft_io_snapshot_get *request)
{
	struct wal_job *job = new_job(wal, WAL_GET);

	ASSERT(wal->snapshot.size > 0);
	job->get = request;
	mailbox_put(&wal->done, &job->mail);
}

uint64_t wal_bytes(struct wal *wal, uint64_t index)
{
	return wal_files_bytes(&wal->files, index);
}

#define SEGMENT_RETRY_MS 2000

void wal_renew(struct wal *wal)
{
	struct wal_job *job;

	ASSERT(wal->closed == NULL);
	if (atomic_exchange(&wal->renewing, true))
		return;
	job = memory_zeroed(1, sizeof *job);
	job->kind = WAL_RENEW;
	wal_keeper_put(wal, job);
}

uint64_t wal_old_index(struct wal *wal)
{
	int64_t now_ms = clock_monotonic_ms();

	/* The writer leaves an old segment only for one that is ready, so it would not ask until the old one is full. */
	if (now_ms >= wal->retry_due_ms) {
		wal->retry_due_ms = now_ms + SEGMENT_RETRY_MS;
		wal_retry_segment(wal);
	}
	if (!atomic_load(&wal->renewing) && atomic_exchange(&wal->renewal_failed, false))
		wal_renew(wal);
	return atomic_load(&wal->renewing) ? UINT64_MAX : wal_files_old_index(&wal->files);
}
