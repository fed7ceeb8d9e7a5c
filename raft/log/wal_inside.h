/* What the files of the raft log share: wal.c, wal_writer.c, wal_keeper.c. Nobody else includes it; wal.h is the contract. */
#ifndef RAFT_WAL_INSIDE_H
#define RAFT_WAL_INSIDE_H

#include "base/buffer.h"
#include "base/mailbox.h"
#include "raft/log/wal.h"

#include <linux/aio_abi.h>
#include <pthread.h>

enum wal_job_kind {
	WAL_APPEND,
	WAL_INSTALL, /* a snapshot that replaces the log */
	WAL_PUT,     /* a snapshot of this node's own */
	WAL_GET,
	WAL_PREPARE, /* the next segment */
	WAL_RENEW,   /* all files that there are become old */
	WAL_END,     /* both threads have to end */
};

/* The loop begins each job and ends it; the threads do the work in between. */
struct wal_job {
	struct mail mail; /* first */
	enum wal_job_kind kind;
	int status; /* of libraft */
	union {
		struct raft_io_append *append;
		struct raft_io_snapshot_put *put;
		struct raft_io_snapshot_get *get;
	};
	/* WAL_APPEND */
	const struct raft_entry *entries;
	unsigned count;
	uint64_t index; /* of the first entry */
	/* WAL_INSTALL, WAL_PUT */
	const struct raft_snapshot *snapshot;
	uint64_t first_segment; /* the first segment that counts beside the snapshot; 0: all do */
	uint64_t keep_from;     /* an index: the entries below it may be dropped */
	struct buffer bytes;    /* of the file */
};

struct wal_jobs {
	struct mail *first, **last;
};

/* The thread that may write, and owns the writer. */
enum log_owner {
	LOG_OWNER_NOBODY,
	LOG_OWNER_LOOP,
	LOG_OWNER_THREAD,
};

struct wal_writer {
	pthread_t thread;
	pthread_mutex_t lock; /* guards the next three */
	pthread_cond_t changed;
	enum log_owner owner;
	struct wal_jobs inbox;
	bool held; /* the loop's: what comes waits in the inbox, unless there is an owner */
	/* Only the owner may touch what is below. */
	struct wal_jobs queue;  /* taken from the inbox */
	unsigned entry;         /* the next entry to be written, in the first job of the queue */
	struct wal_jobs ending; /* jobs whose last entry is in the batch */
	struct wal_batch batch;
	struct span sealed;    /* the batch, ready to be written; size 0: it is not */
	uint64_t checksum;     /* of it */
	int64_t sealed_ns;     /* when */
	int file;              /* of the segment that is written; -1: none yet */
	uint64_t segment;      /* its number */
	uint64_t at;           /* where in it the next write begins */
	uint64_t last_index;   /* the highest that it holds; 0: nothing */
	uint64_t previous;     /* checksum of the last write; 0: the next one begins the log */
	bool failed;           /* nothing is written any more */
	aio_context_t context; /* 0: the thread writes */
	struct iocb request;
	int event; /* of writes that are done; -1: none */
	uv_poll_t poll;
};

struct wal {
	struct wal_options options;
	struct wal_files files;
	struct wal_writer writer;
	pthread_t keeper;
	pthread_mutex_t keeper_lock;
	pthread_cond_t keeper_filled;
	struct wal_jobs keeper_inbox;
	pthread_mutex_t failure_lock;
	struct error failure; /* of the first job that failed; "": none has */
	struct mailbox done;  /* from both threads to the loop */
	/* All below is the loop's. */
	uv_async_t async;
	unsigned handles; /* open: async, poll */
	uint64_t next_index;
	uint32_t jobs;                        /* not ended */
	struct buffer snapshot;               /* the last one, encoded */
	bool saving;                          /* the next one */
	atomic_bool renewing, renewal_failed; /* WAL_RENEW is under way; it is to be tried again */
	int64_t retry_due_ms;                 /* loop thread; see wal_old_index */
	bool failure_told;
	bool ending; /* both threads were told to */
	void (*closed)(void *arg);
	void *arg;
};

/* wal.c */
void wal_jobs_init(struct wal_jobs *jobs);
void wal_jobs_put(struct wal_jobs *jobs, struct wal_job *job);
struct wal_job *wal_jobs_take(struct wal_jobs *jobs); /* NULL: there is none */
/* The status that libraft gets for an error. The message of the first one is kept for people. */
int wal_fail(struct wal *wal, int status, const struct error *error);
int wal_save_snapshot(struct wal *wal, struct wal_job *job, struct error *error);
/* On the loop: call back for each of these jobs. */
void wal_end_jobs(struct wal *wal, struct mail *jobs);

/* wal_writer.c */
void wal_writer_open(struct wal *wal, uint64_t previous);
/* Asks for the next segment again if it could not be made before, perhaps because the disk was full. Any thread. */
void wal_retry_segment(struct wal *wal);
void wal_writer_put(struct wal *wal, struct wal_job *job); /* loop */
void wal_writer_close(struct wal *wal);                    /* its thread has ended */

/* wal_keeper.c */
void wal_keeper_open(struct wal *wal);
void wal_keeper_put(struct wal *wal, struct wal_job *job); /* any thread */
void wal_keeper_close(struct wal *wal);                    /* its thread has ended */

#endif
