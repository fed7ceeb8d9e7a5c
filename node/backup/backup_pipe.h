/*
 * What the thread of a backup writes and the loop hands out: at most BACKUP_PIPE_BYTES are kept, so a slow reader
 * makes the thread wait and costs no more memory.
 *
 *   thread: write … write, finish ─► bytes ─► take … take :loop
 *              │ full: waits                     │ empty: wake() is called once there is more
 *              └─ nobody takes for idle_ms: -ETIMEDOUT; closed: -ECANCELED
 *
 * What was taken is gone. The end is told only to one who asks behind the last byte, so he has got all of them.
 */
#ifndef NODE_BACKUP_BACKUP_PIPE_H
#define NODE_BACKUP_BACKUP_PIPE_H

#include "base/buffer.h"
#include "base/limits.h"
#include <pthread.h>

#define BACKUP_PIPE_BYTES (1 * MIB)

struct backup_pipe {
	pthread_mutex_t mutex;
	pthread_cond_t taken;
	void (*wake)(void *arg); /* called by the thread, again only after backup_pipe_woken() */
	void *arg;
	uint32_t idle_ms;
	bool batches; /* after the first bytes, take only when the pipe is full or complete; set before use */
	/* Under the mutex: */
	struct buffer bytes;
	uint64_t offset; /* of the first byte in there */
	uint64_t asked;  /* how often somebody wanted bytes */
	bool awaited, waking;
	bool whole, ended; /* all is written; and the reader knows it */
	bool closed;
};

void backup_pipe_init(struct backup_pipe *pipe, uint32_t idle_ms, void (*wake)(void *arg),
		      void *arg);
void backup_pipe_destroy(struct backup_pipe *pipe);
/* Empty and open, for another backup. No thread writes. */
void backup_pipe_open(struct backup_pipe *pipe);
/* The thread stops waiting, and is refused from now on. */
void backup_pipe_close(struct backup_pipe *pipe);

/* ---- the thread ---- */

/* 0, -ETIMEDOUT, or -ECANCELED. */
int backup_pipe_write(struct backup_pipe *pipe, struct span bytes);
/* All is written. Returns when the reader has been told so; errors as above. */
int backup_pipe_finish(struct backup_pipe *pipe);

/* ---- the loop ---- */

enum backup_taken { BACKUP_TAKEN_SOME, BACKUP_TAKEN_NOTHING_YET, BACKUP_TAKEN_END };

/* Moves 1 to `limit` bytes behind what is in `into`. */
enum backup_taken backup_pipe_take(struct backup_pipe *pipe, size_t limit, struct buffer *into);
uint64_t backup_pipe_offset(struct backup_pipe *pipe); /* how many bytes were taken */
/* The loop has heard wake(). */
void backup_pipe_woken(struct backup_pipe *pipe);

#endif
