#include "node/net/read_budget.h"

void read_budget_init(struct read_budget *budget)
{
	budget->spent = 0;
	TAILQ_INIT(&budget->waiting);
}

/* The cost of the first connection's read is reserved, because the others may read before it does. */
void read_budget_renew(struct read_budget *budget)
{
	struct read_share *first = TAILQ_FIRST(&budget->waiting);

	budget->spent = 0;
	if (first == NULL)
		return;
	read_budget_leave(budget, first);
	first->has_turn = true;
	budget->spent = first->held;
}

static void enqueue(struct read_budget *budget, struct read_share *share)
{
	if (!TAILQ_IS_LINKED(share, entry))
		TAILQ_INSERT_TAIL(&budget->waiting, share, entry);
}

size_t read_budget_allow(struct read_budget *budget, struct read_share *share, size_t held,
			 size_t wanted)
{
	share->held = held;
	if (share->has_turn || budget->spent < READ_BUDGET_BYTES)
		return wanted;
	if (held < READ_SMALL_BYTES)
		return READ_SMALL_BYTES;
	enqueue(budget, share);
	return 0;
}

void read_budget_charge(struct read_budget *budget, struct read_share *share, size_t count,
			size_t allowed)
{
	budget->spent += count + (share->has_turn ? 0 : share->held);
	share->has_turn = false;
	if (allowed == READ_SMALL_BYTES && count == allowed)
		enqueue(budget, share);
	else
		read_budget_leave(budget, share);
}

void read_budget_leave(struct read_budget *budget, struct read_share *share)
{
	if (TAILQ_IS_LINKED(share, entry))
		TAILQ_UNLINK(&budget->waiting, share, entry);
}
