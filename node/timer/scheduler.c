#include "node/timer/scheduler.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/format/feature_level.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/random.h"
#include "base/text.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "storage/timers.h"

#include <inttypes.h>
#include <uv.h>

#define SECOND_NS      INT64_C(1000000000)
#define STEP_TIMERS    1024u
#define WAKE_MS        20  /* from a write to the search for overdue timers in it */
#define QUIET_WAKE_MS  250 /* the same until the store has its first timer */
#define RETRY_MS       1000
#define LOOKUP_WORK    32u   /* a lookup of a stream, in records read */
#define SAVE_WORK      4096u /* the cursor is stored once it spares the next leader this much */
#define SAVE_MS        1000  /* but not more often than this */
#define FIRED_MS       86400000
#define CATEGORIES_MAX 1000u /* in `fired` */
#define NO_TIME        (-1)

struct firing {
	struct proposal proposal; /* first, so that a proposal is its firing */
	struct scheduler *scheduler;
	bool is_cursor;
	bool is_stored, is_rejected; /* neither: its timer has changed, or it is not decided */
};

/* What a step changes only if it succeeds. */
struct progress {
	bool is_loaded, has_timers;
	uint64_t seen;
	struct timer_place sweep; /* all earlier seconds are swept */
	uint64_t held_from;       /* the first timer that an import has held back; 0: none */
	uint64_t unsaved_work;
};

struct scheduler {
	struct node *node;
	uv_timer_t timer;
	uint64_t term; /* in which this node leads; 0: it does not */
	struct progress progress;
	struct buffer consumer; /* of the stored cursor */
	struct map held;        /* the set of categories whose timers were held back */
	struct map fired;       /* category → when it last had a firing, by the monotonic clock */
	int64_t saved_ms, behind_since_ms,
		held_since_ms; /* monotonic clock; 0: never, or not now */
	bool is_busy, is_woken, is_resting;

	/* The step in flight. The worker owns these fields, `consumer` and `held` until it posts. */
	struct work work;
	struct node_post post;
	struct progress next;
	int64_t now_s;  /* or NO_TIME */
	bool sweeps;    /* the two searches take turns, so that neither can starve the other */
	bool holds_all; /* by the setting fire-timers */
	bool may_save, has_more, has_failed;
	int status;
	struct error error;
	struct buffer items, firings; /* struct firing */
	struct map categories;        /* of the timers found → whether they are held */
	uint32_t proposed;            /* done() is still to come for this many */
};

static void on_timer(uv_timer_t *timer);
static void on_decided(struct proposal *proposal, const struct outcome *outcome);
static void on_done(struct proposal *proposal, enum proposal_result result);

/* ---- searching: worker ---- */

/* Notes the item from `offset` on. The buffer can still move, so propose_all() sets its address. */
static void add_firing(struct scheduler *scheduler, size_t offset, bool is_cursor)
{
	const struct firing firing = {.proposal = {.item.size = scheduler->items.size - offset,
						   .decided = on_decided,
						   .done = on_done},
				      .scheduler = scheduler,
				      .is_cursor = is_cursor};

	buffer_append(&scheduler->firings, &firing, sizeof firing);
}

static int take_timer(struct scheduler *scheduler, const struct record *timer, int64_t due,
		      uint64_t salt)
{
	struct store *store = scheduler->node->store;
	const struct span category = text_category(timer->stream);
	const uint64_t *known = map_get(&scheduler->categories, category);
	const size_t offset = scheduler->items.size;
	bool is_held = scheduler->holds_all || (known != NULL && *known != 0);
	int rc = is_held || known != NULL
			 ? 0
			 : timers_are_held(store, category, &is_held, &scheduler->error);

	map_put(&scheduler->categories, category, is_held);
	if (rc == 0 && is_held) {
		map_put(&scheduler->held, category, 0);
		if (scheduler->next.held_from == 0 || timer->position < scheduler->next.held_from)
			scheduler->next.held_from = timer->position;
	} else if (rc == 0) {
		rc = timers_write_firing(store, timer, due, salt, &scheduler->items,
					 &scheduler->error);
		add_firing(scheduler, offset, false);
	}
	return rc;
}

/* Returns the position up to which every timer that was due has fired. */
static uint64_t settled_position(const struct progress *progress)
{
	return progress->held_from != 0 && progress->held_from <= progress->seen
		       ? progress->held_from - 1
		       : progress->seen;
}

/* Goes back to the timers that were held, once an import has ended. Those of other imports are then held again. */
static int check_holds(struct scheduler *scheduler)
{
	const struct map *held = &scheduler->held;
	bool is_held = held->count > 0;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && is_held && !scheduler->holds_all && i < held->count; i++)
		rc = timers_are_held(scheduler->node->store, map_key(held, &held->entries[i]),
				     &is_held, &scheduler->error);
	if (rc == 0 && !is_held) {
		scheduler->next.seen = settled_position(&scheduler->next);
		scheduler->next.held_from = 0;
		map_clear(&scheduler->held);
	}
	return rc;
}

static int search_timers(struct scheduler *scheduler)
{
	struct timer_search search = {
		.store = scheduler->node->store, .until = scheduler->now_s, .limit = STEP_TIMERS};
	struct progress *next = &scheduler->next;
	uint64_t salts[STEP_TIMERS] = {0};
	struct record timer;
	int64_t due;

	if (next->sweep.second > scheduler->now_s) /* the clock may have gone back */
		next->sweep = (struct timer_place){.second = scheduler->now_s + 1};
	scheduler->sweeps = !scheduler->sweeps && next->sweep.second <= scheduler->now_s;
	int rc = scheduler->sweeps ? timers_find_due(&search, &next->sweep, &scheduler->error)
				   : timers_find_set(&search, &next->seen, &scheduler->error);
	struct span found = buffer_span(&search.found);

	if (search.count > 0)
		random_bytes(salts, search.count * sizeof salts[0]);
	for (uint32_t i = 0; rc == 0 && (due = timers_next(&found, &timer)) >= 0; i++)
		rc = take_timer(scheduler, &timer, due, salts[i]);
	scheduler->has_more =
		scheduler->sweeps || !search.is_done || next->sweep.second <= scheduler->now_s;
	next->unsaved_work += search.records + (uint64_t)search.lookups * LOOKUP_WORK;
	buffer_close(&search.found);
	return rc;
}

/* Stores the cursor from before this step, whose own firings can still fail. */
static void save_cursor(struct scheduler *scheduler)
{
	const struct progress *progress = &scheduler->next;
	const size_t offset = scheduler->items.size;

	timers_write_cursor(
		&scheduler->items, buffer_span(&scheduler->consumer),
		(struct timer_cursor){settled_position(progress), progress->sweep.second - 1});
	add_firing(scheduler, offset, true);
	scheduler->next.unsaved_work = 0;
}

static int load(struct scheduler *scheduler)
{
	struct timer_cursor cursor;

	buffer_clear(&scheduler->consumer);
	map_clear(&scheduler->held);
	int rc = timers_load_cursor(scheduler->node->store, &cursor, &scheduler->consumer,
				    &scheduler->error);

	scheduler->next = (struct progress){.is_loaded = true,
					    .has_timers = cursor.seen > 0,
					    .seen = cursor.seen,
					    .sweep.second = cursor.swept + 1};
	return rc;
}

static void run(struct work *work)
{
	struct scheduler *scheduler = CONTAINER_OF(work, struct scheduler, work);
	struct progress *next = &scheduler->next;
	int rc = next->is_loaded ? check_holds(scheduler) : load(scheduler);

	if (rc == 0 && !next->has_timers)
		rc = timers_exist(scheduler->node->store, &next->seen, &next->has_timers,
				  &scheduler->error);
	scheduler->has_more = next->has_timers;
	if (rc == 0 && scheduler->may_save)
		save_cursor(scheduler);
	if (rc == 0 && scheduler->now_s != NO_TIME)
		rc = search_timers(scheduler);
	scheduler->status = rc;
	node_post(scheduler->node, &scheduler->post);
}

/* ---- proposing ---- */

static uint64_t leading_term(const struct node *node)
{
	return node->replica != NULL && !node->stopping && replica_is_leader(node->replica) &&
			       replica_is_ready(node->replica)
		       ? replica_term(node->replica)
		       : 0;
}

static void note_fired(struct scheduler *scheduler, int64_t now_ms)
{
	const struct map *categories = &scheduler->categories;

	for (uint32_t i = 0; i < categories->count; i++) {
		const struct span category = map_key(categories, &categories->entries[i]);

		if (categories->entries[i].value == 0 &&
		    (scheduler->fired.count < CATEGORIES_MAX ||
		     map_get(&scheduler->fired, category) != NULL))
			*map_put(&scheduler->fired, category, 0) = (uint64_t)now_ms;
	}
}

/* Sets *since_ms when a condition begins, and clears it when the condition ends. */
static void note_since(int64_t *since_ms, bool holds, int64_t now_ms)
{
	if (!holds || *since_ms == 0)
		*since_ms = holds ? now_ms : 0;
}

static void end_step(struct scheduler *scheduler)
{
	const int64_t now_ms = clock_monotonic_ms();
	const int64_t now_ns = cluster_clock_now(&scheduler->node->clock).ns;
	const bool has_failed = scheduler->has_failed;
	uint64_t wait_ms = (uint64_t)(SECOND_NS - now_ns % SECOND_NS - 1) / 1000000 + 1;

	scheduler->is_busy = false;
	if (!has_failed) {
		scheduler->progress = scheduler->next;
		note_fired(scheduler, now_ms);
	} else {
		map_clear(
			&scheduler
				 ->held); /* so that the next step looks at all held timers again */
	}
	note_since(&scheduler->behind_since_ms, has_failed || scheduler->has_more, now_ms);
	note_since(&scheduler->held_since_ms, scheduler->progress.held_from != 0, now_ms);
	if (has_failed)
		wait_ms = scheduler->is_resting ? RETRY_MS : WAKE_MS;
	else if (scheduler->has_more ||
		 (scheduler->now_s != NO_TIME && now_ns / SECOND_NS > scheduler->now_s))
		wait_ms = 0;
	scheduler->is_resting = has_failed;
	if (has_failed || scheduler->progress.has_timers)
		uv_timer_start(&scheduler->timer, on_timer, wait_ms, 0);
	if (scheduler->is_woken)
		scheduler_wake(scheduler);
}

static void on_decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct firing *firing = (struct firing *)proposal;
	const enum status_code code = outcome->code;

	if (firing->is_cursor || code == STATUS_WRONG_EXPECTED_VERSION ||
	    code == STATUS_STREAM_TOMBSTONED)
		return;
	/* After a duplicate, the next search finds that the timer has fired or that its ID is taken. */
	firing->is_stored = code == STATUS_OK && !outcome->duplicate;
	firing->is_rejected = !firing->is_stored;
	if (code != STATUS_OK && code != STATUS_EVENT_ID_CONFLICT)
		log_error("timers", "cannot fire a timer", "reason=\"%s\"", outcome->message);
}

static void on_done(struct proposal *proposal, enum proposal_result result)
{
	const struct firing *firing = (struct firing *)proposal;
	struct scheduler *scheduler = firing->scheduler;

	if (result == PROPOSAL_DECIDED)
		scheduler->node->counters->timers_fired += firing->is_stored;
	scheduler->has_failed |= result != PROPOSAL_DECIDED || firing->is_rejected;
	if (--scheduler->proposed == 0)
		end_step(scheduler);
}

static void propose_all(struct node_post *post)
{
	struct scheduler *scheduler = CONTAINER_OF(post, struct scheduler, post);
	struct firing *firings = (void *)scheduler->firings.data;
	const size_t count = scheduler->firings.size / sizeof *firings;
	size_t offset = 0;

	if (scheduler->status != 0)
		log_error("timers", "cannot search for due timers", "reason=\"%s\"",
			  scheduler->error.message);
	scheduler->has_failed =
		scheduler->status != 0 || leading_term(scheduler->node) != scheduler->term;
	for (size_t i = 0; i < count && !scheduler->has_failed; i++) {
		struct proposal *proposal = &firings[i].proposal;

		proposal->item.data = scheduler->items.data + offset;
		offset += proposal->item.size;
		if (replica_propose(scheduler->node->replica, proposal) == PROPOSE_ACCEPTED)
			scheduler->proposed++;
		else
			scheduler->has_failed = true;
	}
	if (scheduler->proposed == 0)
		end_step(scheduler);
}

/* ---- starting a step ---- */

static void on_timer(uv_timer_t *timer)
{
	struct scheduler *scheduler = CONTAINER_OF(timer, struct scheduler, timer);
	struct node *node = scheduler->node;
	const uint64_t term = leading_term(node);
	const int64_t now_ms = clock_monotonic_ms();
	int64_t now_ns = 0;

	if (term != scheduler->term) {
		scheduler->term = term;
		scheduler->progress = (struct progress){0};
		scheduler->behind_since_ms = scheduler->held_since_ms = 0;
		map_clear(&scheduler->fired);
	}
	scheduler->is_resting &= term != 0;
	if (term == 0)
		return;
	/* A wrong time would fire timers early, so wait for the other clocks as a write does. */
	if (scheduler->progress.has_timers &&
	    !member_monitor_stamp(node->member_monitor, &now_ns)) {
		uv_timer_start(timer, on_timer, WAKE_MS, 0);
		return;
	}
	scheduler->now_s = scheduler->progress.has_timers ? now_ns / SECOND_NS : NO_TIME;
	/* Below this level, a node of release 1.3 would take the cursor for a consumer's checkpoint. */
	scheduler->may_save = scheduler->progress.unsaved_work >= SAVE_WORK &&
			      now_ms - scheduler->saved_ms >= SAVE_MS &&
			      store_level(node->store) >= LEVEL_SAFE_DEFAULTS;
	if (scheduler->may_save)
		scheduler->saved_ms = now_ms;
	if (!scheduler->holds_all && !node->settings.fire_timers)
		log_warn("timers", "this leader fires no timer, because fire-timers is off",
			 "term=%" PRIu64, term);
	scheduler->holds_all = !node->settings.fire_timers;
	scheduler->is_busy = true;
	scheduler->is_woken = false;
	scheduler->next = scheduler->progress;
	buffer_clear(&scheduler->items);
	buffer_clear(&scheduler->firings);
	map_clear(&scheduler->categories);
	workers_submit_shared(node->workers, &scheduler->work);
}

void scheduler_wake(struct scheduler *scheduler)
{
	const struct progress *progress = &scheduler->progress;
	const uint64_t wait_ms =
		progress->has_timers || !progress->is_loaded ? WAKE_MS : QUIET_WAKE_MS;

	scheduler->is_woken = true;
	if (scheduler->is_busy || scheduler->is_resting ||
	    (scheduler->term == 0 && leading_term(scheduler->node) == 0))
		return;
	if (!uv_is_active((uv_handle_t *)&scheduler->timer) ||
	    uv_timer_get_due_in(&scheduler->timer) > wait_ms)
		uv_timer_start(&scheduler->timer, on_timer, wait_ms, 0);
}

/* ---- for the rest of the node ---- */

uint64_t scheduler_late_ms(const struct scheduler *scheduler)
{
	const int64_t behind_ms = scheduler->behind_since_ms, held_ms = scheduler->held_since_ms;
	const int64_t since_ms =
		behind_ms == 0 || (held_ms != 0 && held_ms < behind_ms) ? held_ms : behind_ms;

	return since_ms != 0 ? (uint64_t)(clock_monotonic_ms() - since_ms) : 0;
}

void scheduler_visit_fired(const struct scheduler *scheduler,
			   void (*visit)(void *arg, struct span category), void *arg)
{
	const struct map *fired = &scheduler->fired;

	for (uint32_t i = 0; i < fired->count; i++)
		if (clock_monotonic_ms() - (int64_t)fired->entries[i].value < FIRED_MS)
			visit(arg, map_key(fired, &fired->entries[i]));
}

struct scheduler *scheduler_new(struct node *node)
{
	struct scheduler *scheduler = memory_zeroed(1, sizeof *scheduler);

	scheduler->node = node;
	scheduler->work.run = run;
	scheduler->post.run = propose_all;
	uv_timer_init(node->loop, &scheduler->timer);
	return scheduler;
}

void scheduler_free(struct scheduler *scheduler)
{
	buffer_close(&scheduler->consumer);
	buffer_close(&scheduler->items);
	buffer_close(&scheduler->firings);
	map_close(&scheduler->held);
	map_close(&scheduler->fired);
	map_close(&scheduler->categories);
	node_free_with_timer(scheduler, &scheduler->timer);
}
