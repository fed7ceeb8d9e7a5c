/* Asks the other members in rounds which level they read. */
#include "node/cluster/level_watch.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/format/feature_level.h"
#include "base/memory.h"
#include "node/core/core.h"
#include "node/leader/peer_client.h"

#include <stdio.h>
#include <uv.h>

#define TICK_MS   250
#define ROUND_MS  1000 /* between two rounds that did not raise the level */
#define ANSWER_MS 2000

struct question {
	struct question *next;
	struct level_watch *watch;
	struct peer_client *peer;
	struct peer_call call;
	int64_t until_ms;
	void (*answered)(void *arg, uint32_t level);
	void *arg;
};

struct level_watch {
	struct node *node;
	uv_timer_t timer; /* active while a question is out, or the level might be raised */
	struct question *questions;
	int64_t next_round_ms;
	/* The round: the members that it began with, how many have not answered, and the lowest level so far. */
	uint64_t members[LIMIT_MEMBERS];
	uint32_t member_count, unanswered, lowest;
};

/* ---- questions ---- */

static void question_end(struct question *question, uint32_t level)
{
	struct question **link = &question->watch->questions;

	while (*link != question)
		link = &(*link)->next;
	*link = question->next;
	question->answered(question->arg, level);
	memory_free(question);
}

static uint32_t level_in(struct span result)
{
	struct arguments answer;
	struct span raw;
	uint64_t level = LEVEL_FIRST;

	if (arguments_index(&answer, result) && arguments_find(&answer, "max_level", &raw)) {
		struct mp_reader reader = mp_reader_of(raw);

		if (!mp_read_u64(&reader, &level) || level > UINT32_MAX)
			level = LEVEL_FIRST;
	}
	return level_of(level);
}

static void on_hello(struct peer_call *call, enum peer_result result, struct span error,
		     struct span value)
{
	struct question *question = CONTAINER_OF(call, struct question, call);
	bool answered = result == PEER_ANSWERED && error.size == 0;
	struct peer_client *peer = question->peer;

	if (peer == NULL) /* question_give_up is at work */
		return;
	question->peer = NULL;
	question_end(question, answered ? level_in(value) : 0);
	peer_client_free(peer);
}

static void question_give_up(struct question *question)
{
	struct peer_client *peer = question->peer;

	question->peer = NULL;
	peer_client_free(peer);
	question_end(question, 0);
}

static void give_up_late(struct level_watch *watch, int64_t now_ms)
{
	struct question *question = watch->questions;

	while (question != NULL) {
		struct question *next = question->next;

		if (question->until_ms <= now_ms)
			question_give_up(question);
		question = next;
	}
}

/* ---- rounds ---- */

static bool is_wanted(struct level_watch *watch)
{
	const struct replica_status *status = node_replica_status(watch->node);

	return status->role == REPLICA_LEADER && status->ready && !watch->node->stopping &&
	       status->level < watch->node->settings.level_highest;
}

static bool members_are_the_same(const struct level_watch *watch,
				 const struct replica_status *status)
{
	bool same = status->member_count == watch->member_count;

	for (uint32_t i = 0; same && i < status->member_count; i++)
		same = status->members[i].id == watch->members[i];
	return same;
}

static void end_round(struct level_watch *watch)
{
	if (is_wanted(watch) && members_are_the_same(watch, node_replica_status(watch->node)) &&
	    watch->lowest > node_replica_status(watch->node)->level)
		(void)replica_raise_level(watch->node->replica, watch->lowest);
}

static void on_member_answered(void *arg, uint32_t level)
{
	struct level_watch *watch = arg;

	ASSERT(watch->unanswered > 0);
	if (level < watch->lowest)
		watch->lowest = level;
	if (--watch->unanswered == 0)
		end_round(watch);
}

static void begin_round(struct level_watch *watch)
{
	const struct replica_status *status = node_replica_status(watch->node);

	watch->lowest = watch->node->settings.level_highest;
	watch->member_count = status->member_count;
	for (uint32_t i = 0; i < status->member_count; i++) {
		watch->members[i] = status->members[i].id;
		if (status->members[i].id == watch->node->settings.node_id)
			continue;
		watch->unanswered++;
		level_watch_ask(watch, status->members[i].client_address, on_member_answered,
				watch);
	}
	if (watch->unanswered == 0)
		end_round(watch);
}

static void on_tick(uv_timer_t *timer)
{
	struct level_watch *watch = CONTAINER_OF(timer, struct level_watch, timer);
	int64_t now_ms = clock_monotonic_ms();

	give_up_late(watch, now_ms);
	if (!is_wanted(watch)) {
		if (watch->questions == NULL)
			uv_timer_stop(timer);
		return;
	}
	if (watch->unanswered > 0 || now_ms < watch->next_round_ms)
		return;
	watch->next_round_ms = now_ms + ROUND_MS;
	begin_round(watch);
}

/* ---- doors ---- */

static void keep_ticking(struct level_watch *watch, uint64_t first_ms)
{
	if (!uv_is_active((uv_handle_t *)&watch->timer))
		uv_timer_start(&watch->timer, on_tick, first_ms, TICK_MS);
}

void level_watch_ask(struct level_watch *watch, const char *client_address,
		     void (*answered)(void *arg, uint32_t level), void *arg)
{
	static const uint8_t no_arguments[] = {0x80};
	struct question *question = memory_zeroed(1, sizeof *question);

	question->watch = watch;
	question->answered = answered;
	question->arg = arg;
	question->until_ms = clock_monotonic_ms() + ANSWER_MS;
	question->peer = peer_client_new(watch->node->loop, watch->node->identity, client_address);
	question->call.done = on_hello;
	question->next = watch->questions;
	watch->questions = question;
	peer_client_call(question->peer, &question->call, "hello",
			 span_of(no_arguments, sizeof no_arguments));
	keep_ticking(watch, TICK_MS);
}

void level_watch_changed(struct level_watch *watch)
{
	watch->next_round_ms = 0;
	if (is_wanted(watch))
		keep_ticking(watch, 0);
}

struct level_watch *level_watch_new(struct node *node)
{
	struct level_watch *watch = memory_zeroed(1, sizeof *watch);
	int rc = uv_timer_init(node->loop, &watch->timer);

	ASSERT(rc == 0);
	watch->node = node;
	return watch;
}

static void timer_closed(uv_handle_t *handle)
{
	memory_free(CONTAINER_OF(handle, struct level_watch, timer));
}

void level_watch_free(struct level_watch *watch)
{
	while (watch->questions != NULL)
		question_give_up(watch->questions);
	uv_close((uv_handle_t *)&watch->timer, timer_closed);
}
