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

#include <errno.h>
#include <sched.h>
#include <stdatomic.h>
#include <time.h>

#define REST_PART                                                                                  \
	4 /* between two steps of a trim or scrub, so many times as long as the first of them took, its own rests included … */
#define REST_PART_LONG 12   /* … so many while much is removed that nobody waits for … */
#define REST_MS        2000 /* … but no longer */
/*
 * Within a step of a trim, too: after so long it rests so many times as long. With few processors an append would else wait until
 * the system takes it off one.
 */
#define BREATH_NS     200000
#define BREATH_NS_MAX 1000000 /* who has worked longer was off the processor for a part of it */
#define YIELD_NS      20000   /* in between it lets other threads go first, after so long */
/*
 * So that removal keeps up with what comes, it does not rest between steps until it has removed so many times as many records as
 * flushes have written meanwhile. For the last ones of these there is time enough with rests.
 */
#define PACE_PART   2
#define PACE_SPARED 8192
/*
 * A node is busy when one flush calls for more than those. Rests within a step would then make it end early for the next flush,
 * and small steps cost more for each record. So it only lets other threads go first, and may hold up a flush
 * until the tail has passed its mark by this part.
 */
#define BUSY_LATE_PART 4
#define ERASING_MS                                                                                 \
	1000 /* until it is looked again whether what was erased can be removed, or scrubbed */

/* The rests within one step of a trim. Only the flush thread looks at it. */
struct breath {
	int64_t rested_ns; /* when the last one ended */
	int64_t yield_ns;  /* when other threads may go first again */
	int64_t given_ns; /* so long others went first: no reason for a longer rest after the step */
	int64_t asked_ns; /* when it was last asked whether the step … */
	bool hurries;     /* … must do without them */
};

struct flusher {
	struct flusher_options options;
	pthread_t thread;
	pthread_mutex_t lock; /* guards the fields below, except the atomic ones */
	pthread_cond_t wake;  /* the flush thread waits for a reason to flush */
	pthread_cond_t done;  /* callers of flusher_wait wait for their index */
	bool stopping;
	bool failed;
	int64_t changed_ms; /* when the oldest change that is not durable was noticed; 0: all is durable */
	int64_t rested_ms; /* when the next step of a trim or scrub may begin */
	struct breath breath;
	bool is_busy; /* by the last flush, see BUSY_LATE_PART */
	bool removes; /* the last step has removed something, and left something */
	bool scrubs;  /* the last step was one of a scrub */
	uint64_t flushed,
		removed; /* records, as the store counts them: by the last flush, the last step */
	int64_t owed; /* records to remove without a rest, see PACE_PART; below 0: removal is ahead */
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

static struct timespec deadline_after(int64_t ms)
{
	struct timespec at;

	clock_gettime(CLOCK_MONOTONIC, &at);
	at.tv_sec += (time_t)(ms / 1000);
	at.tv_nsec += (long)(ms % 1000) * 1000000;
	if (at.tv_nsec >= 1000000000) {
		at.tv_sec++;
		at.tv_nsec -= 1000000000;
	}
	return at;
}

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

/* Milliseconds until a flush is due. 0: now; -1: there is no reason to flush. The lock is held. */
static int64_t due_in_ms(const struct flusher *flusher)
{
	struct store_status status;

	store_get_status(flusher->options.store, &status);
	if (status.tail_bytes >= flusher->options.tail_bytes || is_requested(flusher, &status))
		return 0;
	if (flusher->changed_ms == 0)
		return -1;
	int64_t left = flusher->changed_ms + flusher->options.age_ms - clock_monotonic_ms();
	return left > 0 ? left : 0;
}

/*
 * What was erased leaves the tables also where nothing is written any more: after a start, after records were taken over, and
 * after a backup. A scrub that was put off begins in its time. True: nobody has woken the thread.
 */
static bool waits_in_vain(struct flusher *flusher)
{
	struct timespec deadline = deadline_after(ERASING_MS);

	return pthread_cond_timedwait(&flusher->wake, &flusher->lock, &deadline) == ETIMEDOUT;
}

static void wait_for_reason(struct flusher *flusher)
{
	for (;;) {
		int64_t due_ms = due_in_ms(flusher);

		if (flusher->stopping || due_ms == 0 || store_wants_scrub(flusher->options.store))
			return;
		if (due_ms < 0 && (store_is_erasing(flusher->options.store) ||
				   store_is_to_scrub(flusher->options.store))) {
			if (waits_in_vain(flusher) && store_wants_trim(flusher->options.store))
				return;
		} else if (due_ms < 0) {
			pthread_cond_wait(&flusher->wake, &flusher->lock);
		} else {
			struct timespec deadline = deadline_after(due_ms);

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
	int64_t more = (int64_t)(status.flushed_records - flusher->flushed) * PACE_PART;

	flusher->owed = (flusher->removes ? flusher->owed : 0) + more;
	flusher->is_busy = more > PACE_SPARED;
	flusher->flushed = status.flushed_records;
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

/* Leaves the processor and the disk to others for a while after a step. False: a flush is due before the rest is over. */
static bool rest(struct flusher *flusher)
{
	for (;;) {
		int64_t due_ms = due_in_ms(flusher),
			left_ms = flusher->rested_ms - clock_monotonic_ms();
		bool rested = left_ms <= 0 || (flusher->removes && flusher->owed > PACE_SPARED);

		if (due_ms == 0 || rested || flusher->stopping)
			return rested;
		struct timespec deadline =
			deadline_after(due_ms > 0 && due_ms < left_ms ? due_ms : left_ms);

		pthread_cond_timedwait(&flusher->wake, &flusher->lock, &deadline);
	}
}

/* `more`: it was a step of a trim, and not its last. */
static void note_removed(struct flusher *flusher, bool more)
{
	struct store_status status;

	store_get_status(flusher->options.store, &status);
	flusher->removes = more && status.removed > flusher->removed;
	flusher->owed -= (int64_t)(status.removed - flusher->removed);
	flusher->removed = status.removed;
}

/* Whether the step has held up a flush for long enough. */
static bool must_hurry(struct flusher *flusher)
{
	uint64_t mark = flusher->options.tail_bytes;
	struct store_status status;

	store_get_status(flusher->options.store, &status);
	pthread_mutex_lock(&flusher->lock);
	bool hurries = flusher->stopping || status.tail_bytes >= mark + mark / BUSY_LATE_PART ||
		       (!flusher->is_busy && due_in_ms(flusher) == 0);
	pthread_mutex_unlock(&flusher->lock);
	return hurries;
}

/* On a processor that is always wanted, those who go first take long: the step then works the longer. */
static void give_way(struct breath *breath, int64_t now_ns)
{
	sched_yield();
	int64_t given_ns = clock_monotonic_ns() - now_ns;

	breath->given_ns += given_ns;
	breath->yield_ns = now_ns + given_ns + YIELD_NS + given_ns / REST_PART;
}

static void take_breath(struct breath *breath, int64_t worked_ns)
{
	int64_t rest_ns = (worked_ns < BREATH_NS_MAX ? worked_ns : BREATH_NS_MAX) * REST_PART;
	const struct timespec time = {.tv_nsec = (long)rest_ns};

	nanosleep(&time, NULL);
	breath->rested_ns = clock_monotonic_ns();
}

/* Called by a step of a trim. False: it did not rest, and should end soon. */
static bool breathe(void *arg)
{
	struct flusher *flusher = arg;
	struct breath *breath = &flusher->breath;
	int64_t now_ns = clock_monotonic_ns(), worked_ns = now_ns - breath->rested_ns;

	if (!breath->hurries && now_ns - breath->asked_ns >= BREATH_NS) {
		breath->hurries = must_hurry(flusher);
		breath->asked_ns = now_ns;
	}
	if (breath->hurries)
		return false;
	if (!flusher->is_busy && worked_ns >= BREATH_NS)
		take_breath(breath, worked_ns);
	else if (now_ns >= breath->yield_ns)
		give_way(breath, now_ns);
	return true;
}

static void rest_later(struct flusher *flusher, int64_t step_ms)
{
	bool has_time =
		flusher->removes && !flusher->is_busy && !store_is_erasing(flusher->options.store);
	int64_t rest_ms = (step_ms - flusher->breath.given_ns / 1000000) *
			  (has_time ? REST_PART_LONG : REST_PART);

	flusher->rested_ms = clock_monotonic_ms() + (rest_ms < REST_MS ? rest_ms : REST_MS);
}

/*
 * Take steps until nothing is left to do, or the next flush is due. A node that flushes without a pause takes one between two
 * flushes, when it has rested. Removal and scrubbing take turns, since under load removal always has something left. The lock
 * is held on entry and on return.
 */
static void take_steps(struct flusher *flusher)
{
	struct store *store = flusher->options.store;
	bool trims = store_wants_trim(store), scrubs = store_wants_scrub(store);
	struct error error;

	while ((trims || scrubs) && !flusher->failed && rest(flusher) && !flusher->stopping) {
		int64_t begun_ms = clock_monotonic_ms();

		flusher->scrubs = scrubs && !(trims && flusher->scrubs);
		flusher->breath = (struct breath){.rested_ns = clock_monotonic_ns()};
		pthread_mutex_unlock(&flusher->lock);
		int rc = flusher->scrubs
				 ? store_scrub(store, flusher->options.room, &scrubs, &error)
				 : store_trim(store, &trims, &error);
		if (rc != 0)
			flusher->options.failed(flusher->options.arg, &error);
		scrubs = store_wants_scrub(store);
		pthread_mutex_lock(&flusher->lock);
		flusher->failed = rc != 0;
		if (rc != 0)
			pthread_cond_broadcast(&flusher->done);
		note_removed(flusher, trims && !flusher->scrubs);
		rest_later(flusher, clock_monotonic_ms() - begun_ms);
		if (due_in_ms(flusher) == 0)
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
	store_rest_in_trim(options->store, breathe, flusher);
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
	pthread_mutex_destroy(&flusher->lock);
	pthread_cond_destroy(&flusher->wake);
	pthread_cond_destroy(&flusher->done);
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

int flusher_wait(struct flusher *flusher, uint64_t index, uint32_t timeout_ms)
{
	struct timespec deadline = deadline_after(timeout_ms);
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
