#include "node/backup/backup_pipe.h"

#include "base/assert.h"
#include "base/thread.h"
#include <errno.h>
#include <time.h>

void backup_pipe_init(struct backup_pipe *pipe, uint32_t idle_ms, void (*wake)(void *arg),
		      void *arg)
{
	pthread_condattr_t attributes;

	*pipe = (struct backup_pipe){.wake = wake, .arg = arg, .idle_ms = idle_ms};
	buffer_init(&pipe->bytes);
	pthread_mutex_init(&pipe->mutex, NULL);
	pthread_condattr_init(&attributes);
	pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
	pthread_cond_init(&pipe->taken, &attributes);
	pthread_condattr_destroy(&attributes);
}

void backup_pipe_destroy(struct backup_pipe *pipe)
{
	ASSERT(!pipe->waking);
	buffer_close(&pipe->bytes);
	pthread_cond_destroy(&pipe->taken);
	pthread_mutex_destroy(&pipe->mutex);
}

void backup_pipe_open(struct backup_pipe *pipe)
{
	pthread_mutex_lock(&pipe->mutex);
	buffer_clear(&pipe->bytes);
	pipe->offset = 0;
	pipe->awaited = pipe->whole = pipe->ended = pipe->closed = false;
	pthread_mutex_unlock(&pipe->mutex);
}

void backup_pipe_close(struct backup_pipe *pipe)
{
	pthread_mutex_lock(&pipe->mutex);
	pipe->closed = true;
	buffer_close(&pipe->bytes);
	pthread_cond_signal(&pipe->taken);
	pthread_mutex_unlock(&pipe->mutex);
}

/* ---- the thread ---- */

/* Until the reader has asked for something. The mutex is held. */
static int await_reader(struct backup_pipe *pipe)
{
	struct timespec until = thread_deadline_after(pipe->idle_ms);
	uint64_t asked = pipe->asked;
	int failed = 0;

	while (failed == 0 && !pipe->closed && pipe->asked == asked)
		failed = pthread_cond_timedwait(&pipe->taken, &pipe->mutex, &until);
	if (pipe->closed)
		return -ECANCELED;
	return pipe->asked != asked ? 0 : -ETIMEDOUT;
}

static bool is_filling(const struct backup_pipe *pipe)
{
	return pipe->batches && pipe->offset > 0 && !pipe->whole &&
	       pipe->bytes.size < BACKUP_PIPE_BYTES;
}

static void wake_reader(struct backup_pipe *pipe)
{
	if (!pipe->awaited || pipe->waking || is_filling(pipe))
		return;
	pipe->waking = true;
	pipe->wake(pipe->arg);
}

int backup_pipe_write(struct backup_pipe *pipe, struct span bytes)
{
	int rc = 0;

	pthread_mutex_lock(&pipe->mutex);
	ASSERT(!pipe->whole);
	while (rc == 0 && bytes.size > 0) {
		size_t room = BACKUP_PIPE_BYTES - pipe->bytes.size;
		size_t size = bytes.size < room ? bytes.size : room;

		if (pipe->closed) {
			rc = -ECANCELED;
		} else if (size == 0) {
			rc = await_reader(pipe);
		} else {
			buffer_append(&pipe->bytes, bytes.data, size);
			bytes = span_of(bytes.data + size, bytes.size - size);
			wake_reader(pipe);
		}
	}
	pthread_mutex_unlock(&pipe->mutex);
	return rc;
}

int backup_pipe_finish(struct backup_pipe *pipe)
{
	int rc = 0;

	pthread_mutex_lock(&pipe->mutex);
	pipe->whole = true;
	wake_reader(pipe);
	while (rc == 0 && !pipe->ended)
		rc = await_reader(pipe);
	if (pipe->ended)
		rc = 0;
	pthread_mutex_unlock(&pipe->mutex);
	return rc;
}

/* ---- the loop ---- */

enum backup_taken backup_pipe_take(struct backup_pipe *pipe, size_t limit, struct buffer *into)
{
	enum backup_taken taken = BACKUP_TAKEN_SOME;

	ASSERT(limit > 0);
	pthread_mutex_lock(&pipe->mutex);
	size_t size = pipe->bytes.size < limit ? pipe->bytes.size : limit;

	if (size > 0 && !is_filling(pipe)) {
		buffer_append(into, pipe->bytes.data, size);
		buffer_consume(&pipe->bytes, size);
		pipe->offset += size;
	} else if (pipe->whole && !pipe->closed) {
		pipe->ended = true;
		taken = BACKUP_TAKEN_END;
	} else {
		taken = BACKUP_TAKEN_NOTHING_YET;
	}
	pipe->awaited = taken == BACKUP_TAKEN_NOTHING_YET;
	pipe->asked++;
	pthread_cond_signal(&pipe->taken);
	pthread_mutex_unlock(&pipe->mutex);
	return taken;
}

uint64_t backup_pipe_offset(struct backup_pipe *pipe)
{
	pthread_mutex_lock(&pipe->mutex);
	uint64_t offset = pipe->offset;

	pthread_mutex_unlock(&pipe->mutex);
	return offset;
}

void backup_pipe_woken(struct backup_pipe *pipe)
{
	pthread_mutex_lock(&pipe->mutex);
	pipe->waking = false;
	pthread_mutex_unlock(&pipe->mutex);
}
