/*
 * The thread for files, called "log-files": the next segment is made before it is needed, a snapshot is saved, and what it
 * covers is dropped. The writer passes on what is not its own, so that it comes here when all before it is written.
 */
#include "raft/log/wal_inside.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/thread.h"

static void save(struct wal *wal, struct wal_job *job)
{
	struct error error;
	int status = wal_save_snapshot(wal, job, &error);

	if (status == 0)
		status = wal_files_drop(&wal->files, job->keep_from - 1, &error);
	job->status = status < 0 ? wal_fail(wal, status, &error) : 0;
}

static void drop_void(struct wal *wal, struct wal_job *job)
{
	struct error error;
	int status = wal_files_drop_before(&wal->files, job->first_segment, &error);

	job->status = status < 0 ? wal_fail(wal, status, &error) : 0;
}

static void renew(struct wal *wal)
{
	struct error error;

	if (wal_files_renew(&wal->files, &error) != 0) {
		log_warn("raft", "cannot remove an unused raft log segment file", "reason=\"%s\"",
			 error.message);
		atomic_store(&wal->renewal_failed, true);
	}
	atomic_store(&wal->renewing, false);
}

/* Returns false after the last job. */
static bool keep(struct wal *wal, struct wal_job *job)
{
	bool last = job->kind == WAL_END;

	if (job->kind == WAL_PREPARE || job->kind == WAL_RENEW) {
		if (job->kind == WAL_RENEW)
			renew(wal);
		else /* the thread has made the segment before it took this job */
			wal_files_cut_found(&wal->files);
		memory_free(job);
		return true;
	}
	if (job->status == 0 && job->kind == WAL_PUT)
		save(wal, job);
	else if (job->status == 0 && job->kind == WAL_INSTALL)
		drop_void(wal, job);
	mailbox_put(&wal->done, &job->mail);
	return !last;
}

static struct wal_job *wait_for_job(struct wal *wal)
{
	struct wal_job *job;

	pthread_mutex_lock(&wal->keeper_lock);
	while ((job = wal_jobs_take(&wal->keeper_inbox)) == NULL)
		pthread_cond_wait(&wal->keeper_filled, &wal->keeper_lock);
	pthread_mutex_unlock(&wal->keeper_lock);
	return job;
}

static void *run(void *arg)
{
	struct wal *wal = arg;

	pthread_setname_np(pthread_self(), "log-files");
	do { /* the segment comes first, because the writer may wait for it */
		wal_files_prepare(&wal->files);
	} while (keep(wal, wait_for_job(wal)));
	return NULL;
}

void wal_keeper_put(struct wal *wal, struct wal_job *job)
{
	pthread_mutex_lock(&wal->keeper_lock);
	wal_jobs_put(&wal->keeper_inbox, job);
	pthread_cond_signal(&wal->keeper_filled);
	pthread_mutex_unlock(&wal->keeper_lock);
}

void wal_keeper_open(struct wal *wal)
{
	pthread_mutex_init(&wal->keeper_lock, NULL);
	pthread_cond_init(&wal->keeper_filled, NULL);
	wal_jobs_init(&wal->keeper_inbox);
	thread_start(&wal->keeper, run, wal);
}

void wal_keeper_close(struct wal *wal)
{
	ASSERT(wal->keeper_inbox.first == NULL);
	pthread_mutex_destroy(&wal->keeper_lock);
	pthread_cond_destroy(&wal->keeper_filled);
}
