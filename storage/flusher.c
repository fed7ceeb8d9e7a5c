/*
 * The flush thread, which also trims. It sleeps until a flush is due. flusher_notice is called
 * after each command and wakes the thread in three cases only: the first change since a flush
 * starts the clock of age, the tail has reached its mark, or an index that was asked for is applied
 * now.
 */
#include "storage/flusher.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"
#include "base/thread.h"
#include "storage/compaction.h"
#include "storage/flusher_step.h"
#include "storage/gc/pace.h"

#include <errno.h>
#include <stdatomic.h>
#include <time.h>

/* How often an idle store checks whether garbage collection or a scrub has become due. */
#define POLL_MS  1000
#define HASTE_NS 200000 /* so often a step looks whether it holds up a flush */

struct flusher {
	struct flusher_options options;
	pthread_t thread;
	struct compaction *compaction;
	/* Only the thread looks at these three. */
	struct pace pace;
	int64_t haste_ns; /* when a step last looked whether it holds up a flush */
	enum flusher_step last_step;
	pthread_mutex_t lock; /* guards the fields below, except the atomic ones */
	pthread_cond_t wake;  /* the flush thread waits for a reason to flush */
	pthread_cond_t done;  /* callers of flusher_wait wait for their index */
	bool stopping;
	bool failed;
	int64_t changed_ms; /* when the oldest change that is not durable was noticed; 0: all is durable */
	uint64_t requested; /* raft index */
	uint64_t durable;   /* raft index */
	/* flusher_notice reads these two without the lock. */
	atomic_bool clock_runs;
	atomic_uint_fast64_t wanted; /* `requested` until it is durable, then 0 */
};

/* The invariants of a flusher, whose lock is held. */
static void flusher_check(struct flusher *flusher)
{
	bool waits = flusher->requested > flusher->durable;

	ASSERT(flusher->changed_ms == 0 || atomic_load(&flusher->clock_runs));
	ASSERT(atomic_load(&flusher->wanted) == (waits ? flusher->requested : 0));
}

/* ---- deadlines on the monotonic clock ---- */

static void init_condition(pthread_cond_t *condition)
{
	pthread_condattr_t attributes;

	pthread_condattr_init(&attributes);
	pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
	pthread_cond_init(condition, &attributes);
	pthread_condattr_destroy(&attributes);
}

/* ---- the thread ---- */

static bool is_requested(const struct flusher *flusher, const struct store_status *status)
{
	return flusher->requested > flusher->durable && status->applied_index >= flusher->requested;
}

/* Milliseconds until a flush is due. 0: now; -1: there is no reason to flush. *status: what that goes by. The lock is held. */
static int64_t due_in_ms(const struct flusher *flusher, struct store_status *status)
{
	store_get_status(flusher->options.store, status);
	if (status->tail_bytes >= flusher->options.tail_bytes || is_requested(flusher, status))
		return 0;
	if (flusher->changed_ms == 0)
		return -1;
	int64_t left = flusher->changed_ms + flusher->options.age_ms - clock_monotonic_ms();
	return left > 0 ? left : 0;
}

/*
 * Garbage collection and scrubs can become due without a write: after a start, a catch-up or a backup, and as time passes.
 * Returns true if nobody has woken the thread.
 */
static bool waits_in_vain(struct flusher *flusher)
{
	struct timespec deadline = thread_deadline_after(POLL_MS);

	return pthread_cond_timedwait(&flusher->wake, &flusher->lock, &deadline) == ETIMEDOUT;
}

/* A scrub goes before a compaction, unless the compaction is already copying the database. */
static bool is_turn_of_scrub(struct flusher *flusher)
{
	return store_wants_scrub(flusher->options.store) &&
	       !compaction_is_copying(flusher->compaction);
}

static bool wants_rebuild(struct flusher *flusher)
{
	return is_turn_of_scrub(flusher) || compaction_wants_step(flusher->compaction);
}

static int take_rebuild_step(struct flusher *flusher, uint64_t room, struct error *error)
{
	bool again;

	if (is_turn_of_scrub(flusher))
		return store_scrub(flusher->options.store, room, &again, error);
	return compaction_wants_step(flusher->compaction)
		       ? compaction_step(flusher->compaction, error)
		       : 0;
}

static void wait_for_reason(struct flusher *flusher)
{
	for (;;) {
		struct store_status status;
		int64_t due_ms = due_in_ms(flusher, &status);

		if (flusher->stopping || due_ms == 0 || wants_rebuild(flusher))
			return;
		/* If a flush is pending, packing continues after it; returning now would bring the flush forward. */
		if (due_ms < 0 && store_wants_pack(flusher->options.store))
			return;
		if (due_ms < 0 && (store_expects_gc(flusher->options.store) ||
				   store_is_to_scrub(flusher->options.store) ||
				   compaction_is_active(flusher->compaction))) {
			if (waits_in_vain(flusher) && store_wants_gc(flusher->options.store))
				return;
		} else if (due_ms < 0) {
			pthread_cond_wait(&flusher->wake, &flusher->lock);
		} else {
			struct timespec deadline = thread_deadline_after(due_ms);

			pthread_cond_timedwait(&flusher->wake, &flusher->lock, &deadline);
		}
	}
}

static int flush(struct flusher *flusher, struct manifest *manifest)
{
	struct store *store = flusher->options.store;
	struct error error;
	int rc = store_flush(store, &error);

	store_get_manifest(store, manifest);
	if (rc == 0 && flusher->options.flushed != NULL)
		flusher->options.flushed(flusher->options.arg);
	if (rc != 0)
		flusher->options.failed(flusher->options.arg, &error);
	return rc;
}

static void note_flushed(struct flusher *flusher)
{
	struct store_status status;

	store_get_status(flusher->options.store, &status);
	pace_note_flush(&flusher->pace, status.flushed_records, clock_monotonic_ms());
}

/* The lock is held on entry and on return. */
static void flush_now(struct flusher *flusher)
{
	struct manifest manifest;

	/* The next command that is applied starts the clock again. */
	flusher->changed_ms = 0;
	atomic_store(&flusher->clock_runs, false);
	pthread_mutex_unlock(&flusher->lock);
	int rc = flush(flusher, &manifest);
	pthread_mutex_lock(&flusher->lock);
	flusher->failed = rc != 0;
	note_flushed(flusher);
	flusher->durable = manifest.applied_index;
	if (flusher->durable >= flusher->requested)
		atomic_store(&flusher->wanted, 0);
	pthread_cond_broadcast(&flusher->done);
}

static uint64_t tail_percent(const struct flusher *flusher, const struct store_status *status)
{
	return status->tail_bytes * 100 / flusher->options.tail_bytes;
}

/* Leaves the processor and the disk to others for a while after a step. False: a flush comes before the next one. */
static bool rest(struct flusher *flusher)
{
	for (bool has_waited = false;; has_waited = true) {
		struct store_status status;
		int64_t now_ms = clock_monotonic_ms(), due_ms = due_in_ms(flusher, &status);
		int64_t left_ms = pace_rest_ms(&flusher->pace, now_ms);

		if (has_waited && due_ms >= 0 &&
		    pace_awaits_flush(&flusher->pace, tail_percent(flusher, &status), now_ms))
			return false;
		if (due_ms == 0 || left_ms == 0 || flusher->stopping)
			return left_ms == 0;
		struct timespec deadline =
			thread_deadline_after(due_ms > 0 && due_ms < left_ms ? due_ms : left_ms);

		pthread_cond_timedwait(&flusher->wake, &flusher->lock, &deadline);
	}
}

static enum pace_haste find_haste(struct flusher *flusher, int64_t now_ms)
{
	struct store_status status;

	pthread_mutex_lock(&flusher->lock);
	bool stopping = flusher->stopping, is_due = due_in_ms(flusher, &status) == 0;
	pthread_mutex_unlock(&flusher->lock);
	return stopping ? PACE_URGENT
			: pace_find_haste(&flusher->pace, tail_percent(flusher, &status), is_due,
					  now_ms);
}

/* Called by a step of a trim. False: it should end soon. */
static bool breathe(void *arg)
{
	struct flusher *flusher = arg;
	int64_t now_ns = clock_monotonic_ns();

	if (flusher->pace.haste != PACE_URGENT && now_ns - flusher->haste_ns >= HASTE_NS) {
		flusher->pace.haste = find_haste(flusher, now_ns / 1000000);
		flusher->haste_ns = now_ns;
	}
	pace_breathe(&flusher->pace, now_ns);
	return flusher->pace.haste == PACE_CALM;
}

static void end_step(struct flusher *flusher, bool trims, bool scrubs)
{
	struct store *store = flusher->options.store;
	struct store_status status;

	store_get_status(store, &status);
	const struct pace_step step = {.removed = status.removed,
				       .has_left =
					       trims && flusher->last_step == FLUSHER_STEP_REMOVE,
				       .prepares = status.sweeps_ids,
				       .is_awaited = scrubs || store_is_erasing(store)};

	pace_end_step(&flusher->pace, &step, clock_monotonic_ns());
}

/* The two share a step, so that neither can starve the other. *trims says whether garbage collection has work. */
static int collect_and_pack(struct store *store, bool *trims, struct error *error)
{
	int rc = *trims ? store_gc(store, trims, error) : 0;

	if (rc != 0 || !store_wants_pack(store))
		return rc;
	rc = store_pack(store, error);
	*trims = *trims || store_wants_gc(store); /* converting a store can take hours */
	return rc;
}

/*
 * Takes steps until nothing is left to do, or the next flush is due. A node that flushes continuously takes one step between two
 * flushes, once it has rested. The lock is held on entry and on return.
 */
static void take_steps(struct flusher *flusher)
{
	struct store *store = flusher->options.store;
	bool trims = store_wants_gc(store), scrubs = wants_rebuild(flusher);
	struct store_status status;
	struct error error;

	while ((trims || scrubs || store_wants_pack(store)) && !flusher->failed && rest(flusher) &&
	       !flusher->stopping) {
		flusher->last_step =
			flusher_choose_step(flusher->last_step, trims || !scrubs, scrubs);
		uint64_t room = flusher->options.room;

		pace_begin_step(&flusher->pace, clock_monotonic_ns());
		pthread_mutex_unlock(&flusher->lock);
		int rc = flusher->last_step == FLUSHER_STEP_REBUILD
				 ? take_rebuild_step(flusher, room, &error)
				 : collect_and_pack(store, &trims, &error);
		if (rc != 0)
			flusher->options.failed(flusher->options.arg, &error);
		scrubs = wants_rebuild(flusher);
		pthread_mutex_lock(&flusher->lock);
		flusher->failed = rc != 0;
		if (rc != 0)
			pthread_cond_broadcast(&flusher->done);
		end_step(flusher, trims, scrubs);
		if (due_in_ms(flusher, &status) == 0)
			return;
	}
}

static void *run(void *arg)
{
	struct flusher *flusher = arg;

	pthread_setname_np(pthread_self(), "flush");
	pthread_mutex_lock(&flusher->lock);
	for (bool last = false; !last && !flusher->failed;) {
		wait_for_reason(flusher);
		last = flusher->stopping;
		flush_now(flusher);
		take_steps(flusher);
	}
	pthread_mutex_unlock(&flusher->lock);
	return NULL;
}

/* ---- doors ---- */

struct flusher *flusher_new(const struct flusher_options *options)
{
	struct flusher *flusher = memory_zeroed(1, sizeof *flusher);
	struct manifest manifest;

	ASSERT(options->failed != NULL && options->tail_bytes > 0);
	flusher->options = *options;
	flusher->compaction = compaction_new(options->store);
	store_rest_in_gc(options->store, breathe, flusher);
	store_get_manifest(options->store, &manifest);
	flusher->durable = manifest.applied_index;
	pthread_mutex_init(&flusher->lock, NULL);
	init_condition(&flusher->wake);
	init_condition(&flusher->done);
	atomic_init(&flusher->clock_runs, false);
	atomic_init(&flusher->wanted, 0);
	thread_start(&flusher->thread, run, flusher);
	return flusher;
}

void flusher_free(struct flusher *flusher)
{
	pthread_mutex_lock(&flusher->lock);
	flusher->stopping = true;
	pthread_cond_signal(&flusher->wake);
	pthread_mutex_unlock(&flusher->lock);
	pthread_join(flusher->thread, NULL);
	store_rest_in_gc(flusher->options.store, NULL, NULL);
	pthread_mutex_destroy(&flusher->lock);
	pthread_cond_destroy(&flusher->wake);
	pthread_cond_destroy(&flusher->done);
	compaction_free(flusher->compaction);
	memory_free(flusher);
}

void flusher_notice(struct flusher *flusher)
{
	struct store_status status;

	store_get_status(flusher->options.store, &status);
	uint64_t wanted = atomic_load(&flusher->wanted);
	bool due = status.tail_bytes >= flusher->options.tail_bytes ||
		   (wanted > 0 && status.applied_index >= wanted);

	if (atomic_load(&flusher->clock_runs) && !due)
		return;
	pthread_mutex_lock(&flusher->lock);
	flusher_check(flusher);
	if (flusher->changed_ms == 0)
		flusher->changed_ms = clock_monotonic_ms();
	atomic_store(&flusher->clock_runs, true);
	pthread_cond_signal(&flusher->wake);
	pthread_mutex_unlock(&flusher->lock);
}

static void request_locked(struct flusher *flusher, uint64_t index)
{
	flusher_check(flusher);
	if (index <= flusher->requested)
		return;
	flusher->requested = index;
	if (index <= flusher->durable)
		return;
	atomic_store(&flusher->wanted, index);
	pthread_cond_signal(&flusher->wake);
}

void flusher_request(struct flusher *flusher, uint64_t index)
{
	pthread_mutex_lock(&flusher->lock);
	request_locked(flusher, index);
	pthread_mutex_unlock(&flusher->lock);
}

void flusher_scrub(struct flusher *flusher, uint64_t erasure)
{
	store_ask_scrub(flusher->options.store, erasure);
	pthread_mutex_lock(&flusher->lock);
	pthread_cond_signal(&flusher->wake);
	pthread_mutex_unlock(&flusher->lock);
}

void flusher_compact(struct flusher *flusher, uint64_t room)
{
	struct store_status status;

	store_get_status(flusher->options.store, &status);
	compaction_request(flusher->compaction, status.applied_index, room);
	pthread_mutex_lock(&flusher->lock);
	request_locked(flusher, status.applied_index);
	pthread_cond_signal(&flusher->wake);
	pthread_mutex_unlock(&flusher->lock);
}

struct compaction *flusher_compaction(struct flusher *flusher)
{
	return flusher->compaction;
}

void flusher_set_room(struct flusher *flusher, uint64_t room)
{
	pthread_mutex_lock(&flusher->lock);
	flusher->options.room = room;
	pthread_mutex_unlock(&flusher->lock);
}

int flusher_wait(struct flusher *flusher, uint64_t index, uint32_t timeout_ms)
{
	struct timespec deadline = thread_deadline_after(timeout_ms);
	int rc = 0;

	pthread_mutex_lock(&flusher->lock);
	request_locked(flusher, index);
	while (rc == 0 && flusher->durable < index && !flusher->failed)
		rc = pthread_cond_timedwait(&flusher->done, &flusher->lock, &deadline);
	bool durable = flusher->durable >= index, failed = flusher->failed;
	pthread_mutex_unlock(&flusher->lock);
	if (durable)
		return 0;
	return failed ? -EIO : -ETIMEDOUT;
}
