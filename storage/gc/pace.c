#include "storage/gc/pace.h"

#include "base/clock.h"

#include <sched.h>
#include <time.h>

#define MS_NS 1000000

/* Between two steps: so many times as long as the first of them took, its own sleeps included … */
#define REST_PART      4
#define REST_PART_LONG 12   /* … so many while much is removed that nobody waits for … */
#define REST_MS        2000 /* … but no longer, … */
#define REST_BUSY_MS   6000 /* … or than this where flushes set the pace */
/*
 * Within a step: after so long it sleeps REST_PART times as long. With few processors an append would else wait until the
 * system takes the step off one.
 */
#define BREATH_NS     200000
#define BREATH_NS_MAX 1000000 /* who has worked longer was off the processor for a part of it */
#define YIELD_NS      20000   /* in between it lets other threads go first, after so long */
/*
 * There is no rest between steps until they have removed so many records for each hundred that flushes have written meanwhile.
 * Much more would come in waves, which cost appends more than the same work spread out. For the last ones that are owed there
 * is time enough with rests.
 */
#define OWED_PERCENT 150
#define OWED_SPARED  8192
#define AHEAD_MAX    262144 /* what was removed beyond that in quiet times counts for nothing */
/*
 * A node is busy for a while after a flush of so many records; a snapshot may ask for a small one at any time. Sleeps would
 * make a step end early for the next flush, and small steps cost more for each record.
 */
#define BUSY_RECORDS 4096
#define BUSY_MS      4000
/*
 * The tail, in hundredths of its mark. A busy node begins no step beyond EARLY: it would end small for the flush. Beyond URGENT
 * the tail could be full before that flush has ended.
 */
#define TAIL_EARLY  50
#define TAIL_URGENT 160

/* ---- between steps ---- */

void pace_note_flush(struct pace *pace, uint64_t flushed, int64_t now_ms)
{
	int64_t records = (int64_t)(flushed - pace->flushed);

	pace->owed = (pace->removes ? pace->owed : 0) + records * OWED_PERCENT / 100;
	pace->flushed = flushed;
	if (records > BUSY_RECORDS)
		pace->busy_ms = now_ms + BUSY_MS;
}

bool pace_is_busy(const struct pace *pace, int64_t now_ms)
{
	return now_ms < pace->busy_ms;
}

int64_t pace_rest_ms(const struct pace *pace, int64_t now_ms)
{
	bool is_behind = pace->removes && pace->owed > OWED_SPARED;

	return is_behind || now_ms >= pace->rested_ms ? 0 : pace->rested_ms - now_ms;
}

bool pace_awaits_flush(const struct pace *pace, uint64_t tail_percent, int64_t now_ms)
{
	return pace_is_busy(pace, now_ms) && tail_percent >= TAIL_EARLY;
}

/* ---- one step ---- */

/* On a busy node a flush that is due for its age, or for a snapshot, can wait for the step. */
enum pace_haste pace_find_haste(const struct pace *pace, uint64_t tail_percent, bool flush_is_due,
				int64_t now_ms)
{
	if (tail_percent >= TAIL_URGENT)
		return PACE_URGENT;
	bool ends = pace_is_busy(pace, now_ms) ? tail_percent >= 100 : flush_is_due;

	return ends ? PACE_ENDING : pace->haste;
}

void pace_begin_step(struct pace *pace, int64_t now_ns)
{
	pace->haste = PACE_CALM;
	pace->begun_ns = pace->slept_ns = now_ns;
	pace->given_ns = 0;
}

/* On a processor that is always wanted, those who go first take long: the step then works the longer. */
static void give_way(struct pace *pace, int64_t now_ns)
{
	sched_yield();
	int64_t given_ns = clock_monotonic_ns() - now_ns;

	pace->given_ns += given_ns;
	pace->yield_ns = now_ns + given_ns + YIELD_NS + given_ns / REST_PART;
}

static void take_breath(struct pace *pace, int64_t worked_ns)
{
	int64_t rest_ns = (worked_ns < BREATH_NS_MAX ? worked_ns : BREATH_NS_MAX) * REST_PART;
	const struct timespec time = {.tv_nsec = (long)rest_ns};

	nanosleep(&time, NULL);
	pace->slept_ns = clock_monotonic_ns();
}

void pace_breathe(struct pace *pace, int64_t now_ns)
{
	int64_t worked_ns = now_ns - pace->slept_ns;

	if (pace->haste == PACE_CALM && worked_ns >= BREATH_NS &&
	    !pace_is_busy(pace, now_ns / MS_NS))
		take_breath(pace, worked_ns);
	else if (pace->haste != PACE_URGENT && now_ns >= pace->yield_ns)
		give_way(pace, now_ns);
}

void pace_end_step(struct pace *pace, const struct pace_step *step, int64_t now_ns)
{
	int64_t now_ms = now_ns / MS_NS;

	pace->removes = step->has_left && (step->prepares || step->removed > pace->removed);
	pace->owed -= (int64_t)(step->removed - pace->removed);
	if (pace->owed < -AHEAD_MAX)
		pace->owed = -AHEAD_MAX;
	pace->removed = step->removed;
	bool has_time = pace->removes && !step->is_awaited;
	int64_t took_ms = (now_ns - pace->begun_ns - pace->given_ns) / MS_NS;
	int64_t rest_ms = took_ms * (has_time ? REST_PART_LONG : REST_PART);
	int64_t longest_ms = has_time && pace_is_busy(pace, now_ms) ? REST_BUSY_MS : REST_MS;

	pace->rested_ms = now_ms + (rest_ms < longest_ms ? rest_ms : longest_ms);
}
