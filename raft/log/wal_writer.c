/*
 * Writing, by the loop or by a thread. As long as a write only goes over blocks that the segment has already, the loop gives
 * it to the kernel (io_submit, which does not block), and the kernel tells of its end: waking a thread and being woken by it
 * would take half as long as the write itself. A thread does whatever could block: it takes the next segment, saves a snapshot
 * that replaces the log, and makes a write for which the kernel has said EAGAIN, because it would have to wait (RWF_NOWAIT).
 *
 *   NOBODY ──an append──► LOOP ──a write that may wait──► THREAD ──nothing left──► NOBODY
 *      └──────any other job──────────────────────────────────▲
 *
 * The owner takes all jobs in the inbox, gathers their entries into one batch, writes it, ends the jobs, and looks again.
 */
#include "raft/log/wal_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"
#include "base/thread.h"

#include <errno.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#define WRITE_BYTES (1u << 20) /* in one write; a larger entry makes its own */

/* ---- whose turn it is ---- */

/* Take the jobs that have come meanwhile. False: there are none, and nobody owns the writer any more. */
static bool take_more(struct wal_writer *writer)
{
	pthread_mutex_lock(&writer->lock);
	struct mail *more = writer->inbox.first;

	if (more != NULL) {
		*writer->queue.last = more;
		writer->queue.last = writer->inbox.last;
		wal_jobs_init(&writer->inbox);
	} else if (writer->queue.first == NULL) {
		writer->owner = LOG_OWNER_NOBODY;
	}
	bool some = writer->queue.first != NULL;

	/* From here on another owner may use the queue. */
	pthread_mutex_unlock(&writer->lock);
	return some;
}

static void give_to_thread(struct wal_writer *writer)
{
	pthread_mutex_lock(&writer->lock);
	writer->owner = LOG_OWNER_THREAD;
	pthread_cond_signal(&writer->changed);
	pthread_mutex_unlock(&writer->lock);
}

/* ---- a batch ---- */

static const struct wal_job *first_job(const struct wal_writer *writer)
{
	return (const struct wal_job *)writer->queue.first;
}

/* Take entries from the queue as long as they follow each other and fit. */
static void gather(struct wal_writer *writer)
{
	struct wal_batch *batch = &writer->batch;
	const struct wal_job *job;

	while ((job = first_job(writer)) != NULL && job->kind == WAL_APPEND) {
		const struct raft_entry *entry = &job->entries[writer->entry];
		uint64_t index = job->index + writer->entry;
		size_t more = WAL_ENTRY_BYTES + entry->buf.len;

		if (batch->count > 0 && (batch->size + more > WRITE_BYTES ||
					 batch->first_index + batch->count != index))
			return;
		if (batch->count == 0)
			wal_batch_clear(batch, index);
		wal_batch_add(batch, entry);
		if (++writer->entry == job->count) {
			wal_jobs_put(&writer->ending, wal_jobs_take(&writer->queue));
			writer->entry = 0;
		}
	}
}

/* An old segment is left as soon as nothing has to be waited for. */
static bool is_to_be_left(struct wal *wal)
{
	return wal_files_is_old(&wal->files, wal->writer.segment) &&
	       wal_files_has_next(&wal->files);
}

static bool fits(struct wal *wal)
{
	const struct wal_writer *writer = &wal->writer;

	return writer->file >= 0 && !is_to_be_left(wal) &&
	       writer->at + writer->batch.size <= wal->options.segment_bytes;
}

static void seal(struct wal *wal)
{
	struct wal_writer *writer = &wal->writer;

	writer->sealed = wal_batch_seal(&writer->batch, writer->segment, writer->previous,
					wal->options.key, &writer->checksum);
	writer->sealed_ns = clock_monotonic_ns();
}

static void note_written(struct wal *wal)
{
	struct wal_writer *writer = &wal->writer;
	const struct wal_batch *batch = &writer->batch;

	uint64_t last_index = batch->first_index + batch->count - 1;
	int64_t taken_ns = clock_monotonic_ns() - writer->sealed_ns;

	if (last_index > writer->last_index)
		writer->last_index = last_index;
	if (wal->options.writes != NULL)
		durations_add(wal->options.writes, taken_ns > 0 ? taken_ns : 0);
	writer->at += writer->sealed.size;
	writer->previous = writer->checksum;
}

/* The batch is over: the jobs whose last entry was in it. */
static struct mail *take_ending(struct wal_writer *writer)
{
	struct mail *ending = writer->ending.first;

	wal_jobs_init(&writer->ending);
	writer->batch.count = 0;
	writer->sealed.size = 0;
	return ending;
}

/* True for the owner between two writes. */
static void writer_check(const struct wal_writer *writer)
{
	ASSERT(writer->batch.count == 0 && writer->sealed.size == 0);
	ASSERT(writer->ending.first == NULL);
	ASSERT(writer->at % WAL_BLOCK_BYTES == 0);
	ASSERT(writer->file >= 0 || writer->at == 0);
	ASSERT(writer->entry == 0 || writer->queue.first != NULL);
}

/* ---- the loop's turn ---- */

/* Give the batch to the kernel. False: it would have to wait, or does not take it. */
static bool submit(struct wal_writer *writer)
{
	struct iocb *requests[] = {&writer->request};

	if (writer->context == 0)
		return false;
	writer->request = (struct iocb){
		.aio_lio_opcode = IOCB_CMD_PWRITE,
		.aio_fildes = (uint32_t)writer->file,
		.aio_buf = (uint64_t)(uintptr_t)writer->sealed.data,
		.aio_nbytes = writer->sealed.size,
		.aio_offset = (int64_t)writer->at,
		.aio_flags = IOCB_FLAG_RESFD,
		.aio_resfd = (uint32_t)writer->event,
		.aio_rw_flags = RWF_NOWAIT | RWF_DSYNC,
	};
	return syscall(SYS_io_submit, writer->context, 1L, requests) == 1;
}

static void take_loops_turn(struct wal *wal)
{
	struct wal_writer *writer = &wal->writer;

	writer_check(writer);
	if (!take_more(writer))
		return;
	if (!writer->failed)
		gather(writer);
	/* The thread is needed for jobs that have to fail or are no appends, and for the next segment. */
	if (writer->batch.count == 0 || !fits(wal)) {
		give_to_thread(writer);
		return;
	}
	seal(wal);
	if (!submit(writer))
		give_to_thread(writer);
}

static void on_written(uv_poll_t *poll, int status, int events)
{
	struct wal *wal = poll->data;
	struct wal_writer *writer = &wal->writer;
	struct io_event event = {0};
	uint64_t count;

	(void)status, (void)events;
	if (read(writer->event, &count, sizeof count) != (ssize_t)sizeof count)
		return; /* there is no event after all */
	long got;

	do /* the event is there, but a signal may come first */
		got = syscall(SYS_io_getevents, writer->context, 1L, 1L, &event, NULL);
	while (got < 0 && errno == EINTR);
	ASSERT(got == 1);
	/* Unless the whole batch was written, the thread tries again, and tells what is wrong. */
	if (event.res != (int64_t)writer->sealed.size) {
		give_to_thread(writer);
		return;
	}
	note_written(wal);
	/*
	 * Jobs that the thread has ended up to here came before this batch. What it ends after the next line
	 * came later.
	 */
	struct mail *earlier = mailbox_take_all(&wal->done), *ending = take_ending(writer);

	/* The next write begins before the jobs are told, so that the disk is not idle. */
	take_loops_turn(wal);
	wal_end_jobs(wal, earlier);
	wal_end_jobs(wal, ending);
}

void wal_hold(struct wal *wal)
{
	ASSERT(!wal->writer.held);
	wal->writer.held = true;
}

void wal_go_on(struct wal *wal)
{
	struct wal_writer *writer = &wal->writer;

	ASSERT(writer->held);
	writer->held = false;
	pthread_mutex_lock(&writer->lock);
	bool is_free = writer->owner == LOG_OWNER_NOBODY && writer->inbox.first != NULL;

	if (is_free)
		writer->owner = LOG_OWNER_LOOP;
	pthread_mutex_unlock(&writer->lock);
	if (is_free)
		take_loops_turn(wal);
}

void wal_writer_put(struct wal *wal, struct wal_job *job)
{
	struct wal_writer *writer = &wal->writer;

	pthread_mutex_lock(&writer->lock);
	bool is_free = writer->owner == LOG_OWNER_NOBODY && !writer->held;

	wal_jobs_put(&writer->inbox, job);
	if (is_free)
		writer->owner = LOG_OWNER_LOOP;
	pthread_mutex_unlock(&writer->lock);
	if (is_free)
		take_loops_turn(wal);
}

/* ---- the thread's turn ---- */

static void ask_for_segment(struct wal *wal)
{
	struct wal_job *prepare = memory_zeroed(1, sizeof *prepare);

	prepare->kind = WAL_PREPARE;
	wal_keeper_put(wal, prepare);
}

void wal_retry_segment(struct wal *wal)
{
	if (wal_files_forget_failure(&wal->files))
		ask_for_segment(wal);
}

static int next_segment(struct wal *wal, struct error *error)
{
	struct wal_writer *writer = &wal->writer;
	int file;

	wal_retry_segment(wal);
	if (writer->file >= 0)
		wal_files_note_end(&wal->files, writer->last_index, writer->at);
	int64_t number = wal_files_take(&wal->files, &file, error);

	if (number < 0)
		return (int)number;
	ask_for_segment(wal);
	if (writer->file >= 0)
		close(writer->file);
	writer->file = file;
	writer->segment = (uint64_t)number;
	writer->at = writer->last_index = 0;
	return 0;
}

static int write_sealed(const struct wal_writer *writer, struct error *error)
{
	struct span left = writer->sealed;
	uint64_t at = writer->at;

	while (left.size > 0) {
		ssize_t written = wal_file_write(writer->file, left.data, left.size, at);

		if (written < 0 && errno == EINTR)
			continue;
		if (written <= 0)
			return error_set_errno(error, written < 0 ? errno : ENOSPC,
					       "cannot write to raft log segment %llu",
					       (unsigned long long)writer->segment);
		at += (size_t)written;
		left = span_of(left.data + written, left.size - (size_t)written);
	}
	return 0;
}

static int write_batch(struct wal *wal, struct error *error)
{
	struct wal_writer *writer = &wal->writer;
	int status = 0;

	if (writer->sealed.size == 0) {
		status = fits(wal) ? 0 : next_segment(wal, error);
		if (status < 0)
			return status;
		seal(wal);
	}
	status = write_sealed(writer, error);
	if (status == 0)
		note_written(wal);
	return status;
}

static void tell(struct wal *wal, struct mail *jobs, int status)
{
	while (jobs != NULL) {
		struct wal_job *job = (struct wal_job *)jobs;

		jobs = jobs->next;
		job->status = status;
		mailbox_put(&wal->done, &job->mail);
	}
}

/* Write the batch, or fail its jobs: after a write that failed nothing more is written. */
static void write_or_fail(struct wal *wal)
{
	struct wal_writer *writer = &wal->writer;
	struct error error;
	int status = RAFT_IOERR;

	if (!writer->failed) {
		status = write_batch(wal, &error);
		writer->failed = status < 0;
		if (status < 0)
			status = wal_fail(wal, status, &error);
	}
	tell(wal, take_ending(writer), status);
}

/* The log goes on in a new segment. The snapshot says so, and makes earlier segments void. */
static int begin_anew(struct wal *wal, struct wal_job *job, struct error *error)
{
	struct wal_writer *writer = &wal->writer;
	int status = next_segment(wal, error);

	if (status < 0)
		return status;
	job->first_segment = writer->segment;
	writer->previous = 0;
	return wal_save_snapshot(wal, job, error);
}

static void install(struct wal *wal, struct wal_job *job)
{
	struct error error;
	int status = begin_anew(wal, job, &error);

	job->status = status < 0 ? wal_fail(wal, status, &error) : 0;
	wal->writer.failed = status < 0;
}

/* Do one batch, or one other job. False: it was the last one. */
static bool work(struct wal *wal)
{
	struct wal_writer *writer = &wal->writer;

	if (writer->sealed.size == 0)
		gather(writer);
	if (writer->batch.count > 0) {
		write_or_fail(wal);
		return true;
	}
	struct wal_job *job = wal_jobs_take(&writer->queue);
	bool last = job->kind == WAL_END;

	/*
	 * This waits for the kernel, some 40 ms. It is done before the loop hears of the end, because the loop
	 * then waits for this thread.
	 */
	if (last && writer->context != 0)
		syscall(SYS_io_destroy, writer->context);
	if (writer->failed)
		job->status = RAFT_IOERR;
	else if (job->kind == WAL_INSTALL)
		install(wal, job);
	/*
	 * All earlier entries are written by now. The rest of this job is about files, so the other thread
	 * does it.
	 */
	wal_keeper_put(wal, job);
	return !last;
}

static void *run(void *arg)
{
	struct wal *wal = arg;
	struct wal_writer *writer = &wal->writer;
	bool more = true;

	pthread_setname_np(pthread_self(), "log");
	while (more) {
		pthread_mutex_lock(&writer->lock);
		while (writer->owner != LOG_OWNER_THREAD)
			pthread_cond_wait(&writer->changed, &writer->lock);
		pthread_mutex_unlock(&writer->lock);
		while (more && (writer->batch.count > 0 || take_more(writer)))
			more = work(wal);
	}
	return NULL;
}

/* ---- life ---- */

/* Without a context for io_submit the thread makes all writes. */
static void open_context(struct wal *wal)
{
	struct wal_writer *writer = &wal->writer;

	writer->event = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
	if (writer->event < 0)
		return;
	if (uv_poll_init(wal->options.loop, &writer->poll, writer->event) != 0)
		return;
	writer->poll.data = wal;
	wal->handles++;
	if (uv_poll_start(&writer->poll, UV_READABLE, on_written) != 0 ||
	    syscall(SYS_io_setup, 1L, &writer->context) != 0)
		writer->context = 0;
}

void wal_writer_open(struct wal *wal, uint64_t previous)
{
	struct wal_writer *writer = &wal->writer;

	pthread_mutex_init(&writer->lock, NULL);
	pthread_cond_init(&writer->changed, NULL);
	wal_jobs_init(&writer->inbox);
	wal_jobs_init(&writer->queue);
	wal_jobs_init(&writer->ending);
	writer->file = -1;
	writer->previous = previous;
	open_context(wal);
	thread_start(&writer->thread, run, wal);
}

void wal_writer_close(struct wal *wal)
{
	struct wal_writer *writer = &wal->writer;

	ASSERT(writer->inbox.first == NULL && writer->queue.first == NULL);
	pthread_mutex_destroy(&writer->lock);
	pthread_cond_destroy(&writer->changed);
	wal_batch_close(&writer->batch);
	if (writer->file >= 0)
		close(writer->file);
	if (writer->event >= 0)
		close(writer->event);
}
