#include "node/leader/write_turns.h"

#include "base/assert.h"
#include "base/memory.h"
#include "node/core/activity.h"
#include "node/leader/forward.h"
#include "node/net/session.h"
#include "node/request/methods.h"

/* ---- shares ---- */

static void init_share(struct write_share *share)
{
	share->weight = 1;
	TAILQ_INIT(&share->turns);
	TAILQ_INIT(&share->due);
}

static void forget_shares(struct write_turns *turns, int64_t before_ms)
{
	for (struct write_share *share = TAILQ_FIRST(&turns->all), *next;
	     share != NULL && share->touched_ms < before_ms; share = next) {
		next = TAILQ_NEXT(share, in_all);
		if (share->references > 0 || !TAILQ_EMPTY(&share->turns))
			continue;
		share->parent->references--;
		TAILQ_REMOVE(&turns->all, share, in_all);
		hash_table_remove(&turns->shares, &share->link);
		memory_free(share);
	}
}

/* The key of an account has no connection. */
static struct write_share *share_of(struct write_turns *turns, struct share_key key)
{
	uint64_t hash =
		hash_table_hash_number(key.account << 48 ^ key.origin << 24 ^ key.connection);
	struct hash_table_link *link = hash_table_first(&turns->shares, hash);

	while (link != NULL && memcmp(&((struct write_share *)link)->key, &key, sizeof key) != 0)
		link = hash_table_next(link);
	struct write_share *share = (struct write_share *)link;

	if (share != NULL) {
		TAILQ_REMOVE(&turns->all, share, in_all);
	} else {
		forget_shares(turns, turns->now_ms - LIMIT_OVERLOAD_MEMORY_MS);
		share = memory_zeroed(1, sizeof *share);
		init_share(share);
		share->key = key;
		share->parent =
			key.connection == 0
				? &turns->root
				: share_of(turns, (struct share_key){.account = key.account});
		share->parent->references++;
		hash_table_put(&turns->shares, &share->link, hash);
	}
	TAILQ_INSERT_TAIL(&turns->all, share, in_all);
	share->touched_ms = turns->now_ms;
	return share;
}

struct write_share *write_turns_share(struct write_turns *turns, const struct request *request)
{
	struct share_key key = {.account = request->activity->number, .connection = UINT64_MAX};

	if (request->session != NULL) {
		key.connection = session_requests(request->session)->number;
		if (arguments_has(&request->arguments, ARGUMENT_FORWARD_BY) &&
		    session_serves_node(request->session))
			key.origin = forward_origin_of(request);
	}
	return share_of(turns, key);
}

static bool is_waiting(const struct write_share *share)
{
	return !TAILQ_EMPTY(&share->turns) || share->due_count > 0;
}

/* Counting the next write too lets a cheap one precede expensive ones whose shares have used the same time. */
static int64_t due_ns(const struct write_share *share)
{
	return share->used_ns + share->last_ns;
}

/* Adds to the share's used time, and moves it to its place among those that wait. An idle share saves up no time. */
static void reschedule(struct write_share *share, int64_t ns)
{
	struct write_share *parent = share->parent;

	if (TAILQ_IS_LINKED(share, in_due)) {
		TAILQ_UNLINK(&parent->due, share, in_due);
		parent->due_count--;
	} else if (share->used_ns < parent->clock_ns) {
		share->used_ns = parent->clock_ns;
	}
	share->used_ns += ns;
	if (!is_waiting(share))
		return;
	struct write_share *before = TAILQ_LAST(&parent->due, share_list);

	while (before != NULL && due_ns(before) > due_ns(share))
		before = TAILQ_PREV(before, share_list, in_due);
	if (before == NULL)
		TAILQ_INSERT_HEAD(&parent->due, share, in_due);
	else
		TAILQ_INSERT_AFTER(&parent->due, before, share, in_due);
	parent->due_count++;
}

/* ---- turns ---- */

void write_turns_add(struct write_turns *turns, struct write_turn *turn)
{
	struct write_share *share = turn->share = write_turns_share(turns, turn->request);

	TAILQ_INSERT_TAIL(&share->turns, turn, in_share);
	for (; share->parent != NULL && !TAILQ_IS_LINKED(share, in_due); share = share->parent) {
		share->weight = 1;
		reschedule(share, 0);
	}
}

void write_turns_remove(struct write_turn *turn)
{
	struct write_share *share = turn->share;

	ASSERT(share != NULL && is_waiting(share));
	turn->share = NULL;
	TAILQ_REMOVE(&share->turns, turn, in_share);
	for (; share->parent != NULL && !is_waiting(share); share = share->parent)
		reschedule(share, 0);
}

void write_turns_take(struct write_turn *turn)
{
	for (struct write_share *share = turn->share; share->parent != NULL;
	     share = share->parent) {
		struct write_share *parent = share->parent;

		if (share == TAILQ_FIRST(&parent->due) && parent->clock_ns < share->used_ns)
			parent->clock_ns = share->used_ns;
		reschedule(share, LIMIT_WRITE_NS_MIN / share->weight + 1);
	}
	write_turns_remove(turn);
}

/* Sets the children's weights. Returns when the share's most urgent write at risk is overdue, or INT64_MAX if it has none. */
static int64_t weigh(struct write_turns *turns, const struct write_share *share)
{
	const struct write_turn *turn = TAILQ_FIRST(&share->turns);
	struct write_share *child, *urgent = NULL;
	int64_t old_weight = 1;
	int64_t overdue_ms =
		turn != NULL && turns->now_ms >= turn->at_risk_ms ? turn->overdue_ms : INT64_MAX;

	if (turns->now_ms >= overdue_ms)
		turns->overloaded_until_ms = turns->now_ms + LIMIT_OVERLOAD_MEMORY_MS;
	TAILQ_FOREACH (child, &share->due, in_due) {
		int64_t of_child_ms = weigh(turns, child);

		if (of_child_ms < overdue_ms) {
			overdue_ms = of_child_ms;
			urgent = child;
			old_weight = child->weight;
		}
		child->weight = 1;
	}
	if (urgent == NULL || share->due_count == 1)
		return overdue_ms;
	urgent->weight = (int64_t)(share->due_count - 1) *
			 (turns->now_ms < turns->overloaded_until_ms ? 1 : LIMIT_AT_RISK_WEIGHT);
	/* When the weight rises, the urgent share's lead in virtual time is rescaled too, or the new weight would take effect late. */
	int64_t ahead_ns =
		urgent->used_ns > share->clock_ns ? urgent->used_ns - share->clock_ns : 0;

	if (urgent->weight > old_weight) {
		urgent->last_ns = urgent->last_ns * old_weight / urgent->weight;
		reschedule(urgent, ahead_ns * old_weight / urgent->weight - ahead_ns);
	}
	return overdue_ms;
}

void write_turns_weigh(struct write_turns *turns)
{
	(void)weigh(turns, &turns->root);
}

bool write_turns_may_start(const struct write_budget *budget, const struct request *request)
{
	return write_budget_admits(budget, request->params.size) &&
	       (request->session == NULL ||
		session_requests(request->session)->held < LIMIT_WRITES_HELD);
}

static struct write_turn *next_of(const struct write_share *share,
				  const struct write_budget *budget, int64_t now_ms)
{
	struct write_turn *turn = TAILQ_FIRST(&share->turns);

	if (turn != NULL && budget == NULL)
		return turn;
	if (turn != NULL)
		return turn->not_before_ms <= now_ms && write_turns_may_start(budget, turn->request)
			       ? turn
			       : NULL;
	for (const struct write_share *child = TAILQ_FIRST(&share->due);
	     child != NULL && turn == NULL; child = TAILQ_NEXT(child, in_due))
		turn = next_of(child, budget, now_ms);
	return turn;
}

struct write_turn *write_turns_next(struct write_turns *turns, const struct write_budget *budget)
{
	return budget == NULL || write_budget_admits(budget, 0)
		       ? next_of(&turns->root, budget, turns->now_ms)
		       : NULL;
}

/* ---- costs ---- */

static void add_cost(struct write_share *share, int64_t ns)
{
	reschedule(share, ns);
	/*
	 * A share that leaves advances the virtual time, or a stream of new connections would always come before those that wait.
	 * A full fair part would be ns / (due_count + 1). Half of it keeps newcomers, which are usually light, ahead of the backlog.
	 */
	if (!is_waiting(share))
		share->parent->clock_ns += ns / (share->parent->due_count + 1) / 2;
}

struct turn_charge write_turns_charge(struct write_share *share, const struct write_charge *write,
				      bool others_wait)
{
	/* The account's average would overcharge a service beside a job, so the connection's last condition is the estimate. */
	int64_t ns = write->ns - (int64_t)write->condition_ns +
		     (write->kind != CONDITION_NONE ? share->condition_ns : 0);
	struct turn_charge charge = {.share = share, .ns = ns};

	share->references++;
	for (size_t i = 0; others_wait && share->parent != NULL; i++, share = share->parent) {
		charge.weights[i] = share->weight;
		share->last_ns = ns / share->weight;
		add_cost(share, share->last_ns);
	}
	return charge;
}

void write_turns_settle(const struct turn_charge *charge, int64_t ns, uint64_t condition_ns)
{
	struct write_share *share = charge->share;

	ASSERT(share->references > 0);
	share->references--;
	if (condition_ns > 0)
		share->condition_ns = (int64_t)condition_ns;
	for (size_t i = 0; charge->weights[0] > 0 && share->parent != NULL;
	     i++, share = share->parent) {
		int64_t weight =
			charge->weights[i] > share->weight ? charge->weights[i] : share->weight;

		share->last_ns = ns / weight;
		add_cost(share, (ns - charge->ns) / weight);
	}
}

void write_turns_init(struct write_turns *turns)
{
	*turns = (struct write_turns){0};
	init_share(&turns->root);
	TAILQ_INIT(&turns->all);
}

void write_turns_close(struct write_turns *turns)
{
	forget_shares(turns, INT64_MAX); /* the connections release their accounts */
	forget_shares(turns, INT64_MAX);
	hash_table_close(&turns->shares);
}
