#include "node/subscribe/fan_out.h"

#include "base/assert.h"
#include "base/memory.h"

#include <uv.h>

struct fan_out {
	struct notifier *notifier;
	void (*deliver)(struct history_page *page);
	void (*resume)(struct notifier *notifier);
	uv_idle_t turn;         /* active after a charge */
	uint64_t iteration;     /* counts renewals of the accounts' allowances */
	uint64_t awaited_flush; /* see is_output_pending; 0: none */
	size_t spent;
	STAILQ_HEAD(, history_page) pages;
	TAILQ_HEAD(, activity) queue;
};

/* ---- the budget ---- */

static size_t spent_by(const struct fan_out *fan_out, const struct activity *activity)
{
	return activity->fan_out_iteration == fan_out->iteration ? activity->fan_out_bytes : 0;
}

static size_t allowance_within(const struct subscription *subscription, size_t budget)
{
	const struct fan_out *fan_out = subscription->notifier->fan_out;

	if (fan_out->spent < budget)
		return SIZE_MAX;
	size_t spent = spent_by(fan_out, subscription->subscriber->activity);

	return spent < FAN_OUT_LIGHT_BYTES ? FAN_OUT_LIGHT_BYTES - spent : 0;
}

size_t fan_out_allowance(const struct subscription *subscription)
{
	return allowance_within(subscription, FAN_OUT_FEED_BYTES);
}

/* Returns whether connections have yet to translate, encrypt or send the output that has used up the budget. */
static bool is_output_pending(struct fan_out *fan_out)
{
	const struct activities *output = &fan_out->notifier->node->activities;

	if (fan_out->awaited_flush == 0 && fan_out->spent >= FAN_OUT_PAGE_BYTES)
		fan_out->awaited_flush = output->flushes_queued;
	if (output->flushes_done >= fan_out->awaited_flush)
		fan_out->awaited_flush = 0;
	return fan_out->awaited_flush != 0;
}

static void on_turn(uv_idle_t *turn)
{
	struct fan_out *fan_out = turn->data;
	struct history_page *page;

	fan_out->iteration++;
	if (!is_output_pending(fan_out)) {
		uv_idle_stop(turn);
		fan_out->spent = 0;
	}
	while (fan_out->spent < FAN_OUT_PAGE_BYTES &&
	       (page = STAILQ_FIRST(&fan_out->pages)) != NULL) {
		STAILQ_REMOVE_HEAD(&fan_out->pages, in_fan_out);
		fan_out->deliver(page);
	}
	fan_out->resume(fan_out->notifier);
}

void fan_out_charge(const struct subscription *subscription, size_t bytes)
{
	struct fan_out *fan_out = subscription->notifier->fan_out;
	struct activity *activity = subscription->subscriber->activity;

	if (fan_out->spent == 0)
		uv_idle_start(&fan_out->turn, on_turn);
	fan_out->spent += bytes;
	activity->fan_out_bytes = spent_by(fan_out, activity) + bytes;
	activity->fan_out_iteration = fan_out->iteration;
}

void fan_out_add_page(struct fan_out *fan_out, struct history_page *page)
{
	if (page->subscription == NULL ||
	    page->page.records.size <= allowance_within(page->subscription, FAN_OUT_PAGE_BYTES))
		fan_out->deliver(page);
	else
		STAILQ_INSERT_TAIL(&fan_out->pages, page, in_fan_out);
}

/* ---- the queue ---- */

void fan_out_enqueue(struct subscription *subscription)
{
	struct activity *activity = subscription->subscriber->activity;

	if (TAILQ_EMPTY(&activity->replays))
		TAILQ_INSERT_TAIL(&subscription->notifier->fan_out->queue, activity, in_replays);
	TAILQ_INSERT_TAIL(&activity->replays, subscription, in_place);
}

void fan_out_dequeue(struct subscription *subscription)
{
	struct fan_out *fan_out = subscription->notifier->fan_out;
	struct activity *activity = subscription->subscriber->activity;

	TAILQ_UNLINK(&activity->replays, subscription, in_place);
	TAILQ_REMOVE(&fan_out->queue, activity, in_replays);
	if (!TAILQ_EMPTY(&activity->replays))
		TAILQ_INSERT_TAIL(&fan_out->queue, activity, in_replays);
}

struct subscription *fan_out_first(const struct fan_out *fan_out)
{
	const struct activity *activity = TAILQ_FIRST(&fan_out->queue);

	return activity != NULL ? TAILQ_FIRST(&activity->replays) : NULL;
}

/* ---- lifecycle ---- */

struct fan_out *fan_out_new(struct notifier *notifier, void (*deliver)(struct history_page *page),
			    void (*resume)(struct notifier *notifier))
{
	struct fan_out *fan_out = memory_zeroed(1, sizeof *fan_out);

	fan_out->notifier = notifier;
	fan_out->deliver = deliver;
	fan_out->resume = resume;
	STAILQ_INIT(&fan_out->pages);
	TAILQ_INIT(&fan_out->queue);
	uv_idle_init(notifier->node->loop, &fan_out->turn);
	fan_out->turn.data = fan_out;
	return fan_out;
}

static void on_closed(uv_handle_t *turn)
{
	memory_free(turn->data);
}

void fan_out_free(struct fan_out *fan_out)
{
	struct history_page *page;

	ASSERT(TAILQ_EMPTY(&fan_out->queue));
	while ((page = STAILQ_FIRST(&fan_out->pages)) != NULL) {
		STAILQ_REMOVE_HEAD(&fan_out->pages, in_fan_out);
		fan_out->notifier->pages--;
		history_page_free(page);
	}
	uv_close((uv_handle_t *)&fan_out->turn, on_closed);
}
