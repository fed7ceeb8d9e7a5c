/* The timing wheel: each slot lists the deadlines of one tick, and of the same tick in later rounds. */
#include "node/request/deadline.h"

#include "base/assert.h"
#include "base/memory.h"

struct deadlines *deadlines_new(int64_t now_ms)
{
	struct deadlines *deadlines = memory_zeroed(1, sizeof *deadlines);

	deadlines->tick = now_ms / DEADLINE_TICK_MS;
	return deadlines;
}

void deadlines_free(struct deadlines *deadlines)
{
	ASSERT(deadlines->count == 0);
	memory_free(deadlines);
}

static struct deadline_list *slot_at(struct deadlines *deadlines, int64_t tick)
{
	return &deadlines->slots[(uint64_t)tick % DEADLINE_SLOTS];
}

/* Uses the slot of the first tick that begins at the deadline or later, and was not looked at yet. */
static void put_in_slot(struct deadlines *deadlines, struct deadline *deadline)
{
	int64_t tick = (deadline->at_ms + DEADLINE_TICK_MS - 1) / DEADLINE_TICK_MS;
	struct deadline_list *slot =
		slot_at(deadlines, tick > deadlines->tick ? tick : deadlines->tick + 1);

	ASSERT(!LIST_IS_LINKED(deadline, entry));
	LIST_INSERT_HEAD(slot, deadline, entry);
}

void deadlines_add(struct deadlines *deadlines, struct deadline *deadline)
{
	ASSERT(deadline->expired != NULL);
	put_in_slot(deadlines, deadline);
	deadlines->count++;
}

void deadlines_remove(struct deadlines *deadlines, struct deadline *deadline)
{
	if (!LIST_IS_LINKED(deadline, entry))
		return;
	ASSERT(deadlines->count > 0);
	LIST_UNLINK(deadline, entry);
	deadlines->count--;
}

/* An expired() may remove other deadlines, of this slot too. So each time the first one of the list is taken. */
static void expire_slot(struct deadlines *deadlines, struct deadline_list *slot, int64_t now_ms)
{
	struct deadline_list later = {0};
	struct deadline *deadline;

	while ((deadline = LIST_FIRST(slot)) != NULL) {
		if (deadline->at_ms <= now_ms) {
			deadlines_remove(deadlines, deadline);
			deadline->expired(deadline);
		} else { /* of a later round */
			LIST_UNLINK(deadline, entry);
			LIST_INSERT_HEAD(&later, deadline, entry);
		}
	}
	while ((deadline = LIST_FIRST(&later)) != NULL) {
		LIST_UNLINK(deadline, entry);
		put_in_slot(deadlines, deadline);
	}
}

void deadlines_advance(struct deadlines *deadlines, int64_t now_ms)
{
	int64_t until = now_ms / DEADLINE_TICK_MS;

	/* After a long pause each slot is looked at once. */
	if (until - deadlines->tick > (int64_t)DEADLINE_SLOTS)
		deadlines->tick = until - (int64_t)DEADLINE_SLOTS;
	while (deadlines->tick < until) {
		deadlines->tick++;
		expire_slot(deadlines, slot_at(deadlines, deadlines->tick), now_ms);
	}
}
