/*
 * Tells live subscriptions of queries that get no events how far the log has gone, by a `checkpoint`. Without it
 * they would begin from afar when they resume.
 *
 * They stand in a row, in the order in which they last got a notification. A tick looks at the first of them. One
 * that has got nothing for a second, though events came, is told; so is one that has got nothing for a tick, in
 * which the log went on by LIMIT_CHECKPOINT_POSITIONS. Then it stands last. A tick tells no more than
 * CHECKPOINTS_MAX, so that ten thousand subscriptions cost the loop little, whatever the log does. The timer rests
 * while the log does.
 *
 * Subscriptions of one session that were notified at nearly the same time stand together, so that what a tick has
 * for them goes out in one system call.
 */
#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/subscribe/subscription.h"

#include <uv.h>

#define TICK_MS         100
#define QUIET_TICKS     10u /* without a notification, before a small distance is reported, too */
#define JOIN_TICKS      5u
#define CHECKPOINTS_MAX 250u

struct progress {
	struct notifier *notifier;
	bool (*report)(struct subscription *subscription);
	uv_timer_t timer;
	struct subscription_list row;
	uint64_t seen;        /* as of the tick before */
	uint32_t quiet_ticks; /* since `seen` moved, or a subscription lacked a notification */
};

static uint32_t now_tick(void)
{
	return (uint32_t)(clock_monotonic_ms() / TICK_MS);
}

/* ---- the row ---- */

/*
 * Puts a subscription at the end of the row; or behind one of its session that was notified lately, as if both had
 * been at that time.
 */
static void row_add(struct progress *progress, struct subscription *subscription)
{
	struct subscription *neighbour = subscription->subscriber->last_in_row;
	uint32_t now = now_tick();

	ASSERT(!TAILQ_IS_LINKED(subscription, in_row));
	if (neighbour != NULL && now - neighbour->reported_tick <= JOIN_TICKS) {
		subscription->reported_tick = neighbour->reported_tick;
		TAILQ_INSERT_AFTER(&progress->row, neighbour, subscription, in_row);
	} else {
		subscription->reported_tick = now;
		TAILQ_INSERT_TAIL(&progress->row, subscription, in_row);
	}
	subscription->subscriber->last_in_row = subscription;
}

/* The subscription before this one in the row, if both are of one session; else NULL. */
static struct subscription *neighbour_before(const struct progress *progress,
					     const struct subscription *subscription)
{
	if (subscription == TAILQ_FIRST(&progress->row))
		return NULL;
	struct subscription *before =
		CONTAINER_OF(subscription->in_row.tqe_prev, struct subscription, in_row);

	return before->subscriber == subscription->subscriber ? before : NULL;
}

static void row_remove(struct progress *progress, struct subscription *subscription)
{
	struct subscriber *subscriber = subscription->subscriber;

	ASSERT(TAILQ_IS_LINKED(subscription, in_row));
	if (subscriber->last_in_row == subscription)
		subscriber->last_in_row = neighbour_before(progress, subscription);
	TAILQ_UNLINK(&progress->row, subscription, in_row);
}

void progress_enter(struct subscription *subscription)
{
	if (subscription->live_stream == NULL) /* one of a stream resumes after a version */
		row_add(subscription->notifier->progress, subscription);
}

void progress_leave(struct subscription *subscription)
{
	if (TAILQ_IS_LINKED(subscription, in_row))
		row_remove(subscription->notifier->progress, subscription);
}

void progress_reported(struct subscription *subscription)
{
	struct progress *progress = subscription->notifier->progress;

	if (!TAILQ_IS_LINKED(subscription, in_row))
		return;
	subscription->end_tick = (uint8_t)now_tick();
	row_remove(progress, subscription);
	row_add(progress, subscription);
}

/* ---- ticks ---- */

static bool is_due(const struct subscription *subscription, uint32_t now)
{
	uint32_t ticks = now - subscription->reported_tick;
	uint64_t behind = subscription_cursor(subscription) - subscription->last_reported;

	return ticks >= QUIET_TICKS || (ticks > 0 && behind >= LIMIT_CHECKPOINT_POSITIONS);
}

/*
 * A few system records are no news: one of them may be the client's own checkpoint, which it stored because it was
 * notified.
 */
static bool lacks_a_word(const struct subscription *subscription)
{
	uint64_t cursor = subscription_cursor(subscription);

	return cursor - subscription->last_reported >= LIMIT_CHECKPOINT_POSITIONS ||
	       (cursor != subscription->last_reported &&
		subscription->notifier->last_work > subscription->last_reported);
}

/* Whether a subscription lacked a notification. */
static bool report_to_those_due(struct progress *progress)
{
	uint32_t now = now_tick();
	bool lacking = false;

	for (uint32_t looked = 0; looked < CHECKPOINTS_MAX; looked++) {
		struct subscription *subscription = TAILQ_FIRST(&progress->row);

		if (subscription == NULL || !is_due(subscription, now))
			break;
		bool lacks = lacks_a_word(subscription);

		/* One whose session does not keep up stands last again, too. */
		if (!lacks || !progress->report(subscription))
			progress_reported(subscription);
		lacking = lacking || lacks;
	}
	return lacking;
}

/* Some clients show only the positions of events. Once a subscription has been quiet for a whole tick, it gets the append's end. */
static void repeat_ends(struct progress *progress)
{
	struct subscription *subscription = TAILQ_LAST(&progress->row, subscription_list), *before;
	uint32_t now = now_tick();

	for (uint32_t told = 0; subscription != NULL && told < CHECKPOINTS_MAX;
	     subscription = before) {
		before = TAILQ_PREV(subscription, subscription_list, in_row);
		if (subscription->owes_end && (uint8_t)(now - subscription->end_tick) > 1) {
			(void)progress->report(subscription);
			told++;
		}
	}
}

static void tick(uv_timer_t *timer)
{
	struct progress *progress = CONTAINER_OF(timer, struct progress, timer);
	uint64_t seen = progress->notifier->seen;
	bool moved = seen != progress->seen;

	progress->seen = seen;
	repeat_ends(progress);
	progress->quiet_ticks =
		report_to_those_due(progress) || moved ? 0 : progress->quiet_ticks + 1;
	if (TAILQ_EMPTY(&progress->row) || progress->quiet_ticks > 2 * QUIET_TICKS)
		uv_timer_stop(timer);
}

void progress_moved(struct progress *progress)
{
	if (TAILQ_EMPTY(&progress->row) || uv_is_active((uv_handle_t *)&progress->timer))
		return;
	progress->quiet_ticks = 0;
	uv_timer_start(&progress->timer, tick, TICK_MS, TICK_MS);
}

/* Looks only at the most recently notified subscriptions. The others get their `checkpoint` within a second anyway. */
void progress_hurry(struct progress *progress, uint64_t position)
{
	struct subscription *subscription = TAILQ_LAST(&progress->row, subscription_list), *before;

	for (uint32_t looked = 0; subscription != NULL && looked < CHECKPOINTS_MAX;
	     looked++, subscription = before) {
		before = TAILQ_PREV(subscription, subscription_list, in_row);
		if (subscription->owes_end && subscription->last_reported == position)
			(void)progress->report(subscription);
	}
}

/* ---- beginning and end ---- */

struct progress *progress_new(struct notifier *notifier,
			      bool (*report)(struct subscription *subscription))
{
	struct progress *progress = memory_zeroed(1, sizeof *progress);

	uv_timer_init(notifier->node->loop, &progress->timer);
	progress->notifier = notifier;
	progress->report = report;
	TAILQ_INIT(&progress->row);
	return progress;
}

void progress_free(struct progress *progress)
{
	ASSERT(TAILQ_EMPTY(&progress->row));
	node_free_with_timer(progress, &progress->timer);
}
