/* The state that the event loop (backup.c) shares with the threads of running backups (backup_thread.c). */
#ifndef NODE_BACKUP_BACKUP_JOB_H
#define NODE_BACKUP_BACKUP_JOB_H

#include "node/backup/backup.h"
#include "node/backup/backup_pipe.h"
#include "node/core/core.h"
#include "node/request/deadline.h"
#include "storage/backup/backup.h"

#include <stdatomic.h>

/* The first job makes full backups. The others send increments, which must not wait for a full backup. */
#define BACKUP_JOBS            3
#define BACKUP_AUDITED_READERS 8

enum backup_phase { BACKUP_RUNNING, BACKUP_PUBLISHING, BACKUP_CANCELLED };

struct backup_job {
	struct node *node;
	bool is_increment;       /* constant */
	struct request *request; /* NULL: the job is idle */
	bool fetched;            /* piece by piece: `request` is the first that asked */
	struct request *reading; /* waits for the next piece */
	struct backup_pipe pipe;
	struct node_post woken;
	pthread_t thread;
	bool joined;
	char path[PATH_MAX];
	uint64_t after, after_hash; /* of an increment */
	atomic_int phase;           /* enum backup_phase */
	_Atomic uint64_t position, wanted, bytes;
	int64_t began_ms;
	void (*expire)(struct deadline *deadline); /* ends `request`, if its timeout is renewable */
	uint64_t renewed_at;                       /* progress when the timeout was last renewed */
	/* These belong to the thread until its post runs: */
	struct backup_progress progress;
	bool shares_disk; /* with the data directory */
	uint64_t seen_head;
	int64_t worked_us; /* CPU time, as of the last rest */
	int status;
	struct error error;
	struct backup_made made;
	struct node_post post;
};

struct backup_service {
	struct backup_job jobs[BACKUP_JOBS];
	struct backup_history history; /* only the loop changes it, under history_lock */
	pthread_mutex_t history_lock;
	pthread_mutex_t save_lock; /* held while a thread writes the history's file */
	struct work save;
	atomic_uint saves_wanted; /* 0: `save` is neither queued nor running */
	int64_t save_due_ms;      /* 0: no backup has confirmed since the node started */
	uint64_t audited
		[BACKUP_AUDITED_READERS]; /* hashes of the last accounts and connections that read increments */
	uint32_t audited_count;
	uint64_t file_system_id; /* of the data directory */
};

/* Writes the history's file, including `made` unless it is NULL, and logs a failure. Any thread. */
void backup_save_history(struct backup_service *service, const struct backup_made *made);
/* Runs a job, which is `arg`, and then posts job->post. */
void *backup_thread_run(void *arg);

#endif
