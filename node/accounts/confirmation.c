#include "node/accounts/confirmation.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "node/core/core.h"

#define RETRY_MS_MAX 500

static void remove_waiter(struct confirmation *confirmation)
{
	if (confirmation->has_waiter)
		read_points_give_up(confirmation->node->read_points, &confirmation->waiter);
	confirmation->has_waiter = false;
}

void confirmation_cancel(struct confirmation *confirmation)
{
	if (!confirmation->is_running)
		return;
	confirmation->is_running = false;
	account_check_cancel(&confirmation->check);
	deadlines_remove(confirmation->node->deadlines, &confirmation->retry);
	remove_waiter(confirmation);
}

static void finish(struct confirmation *confirmation, bool is_confirmed)
{
	struct request *request = confirmation->waiter.request;

	confirmation->waiter.request = NULL; /* the owner responds */
	confirmation_cancel(confirmation);
	confirmation->waiter.request = request;
	confirmation->done(confirmation, is_confirmed);
}

static void on_reached(struct waiter *waiter, bool is_reached)
{
	struct confirmation *confirmation = CONTAINER_OF(waiter, struct confirmation, waiter);

	confirmation->has_waiter = false;
	finish(confirmation, is_reached);
}

/* Waits for an account record, or for a read barrier if `position` is 0. */
static void add_waiter(struct confirmation *confirmation, uint64_t position)
{
	const struct consistency consistency = {.kind = confirmation->awaits_accounts
								? CONSISTENCY_ACCOUNTS
								: CONSISTENCY_LINEARIZABLE,
						.position = position};

	remove_waiter(confirmation);
	confirmation->has_waiter = true;
	confirmation->waiter =
		(struct waiter){.request = confirmation->waiter.request, .done = on_reached};
	if (read_points_add(confirmation->node->read_points, &confirmation->waiter, consistency))
		on_reached(&confirmation->waiter, true);
}

static void on_checked(struct account_check *check, bool is_confirmed, uint64_t position)
{
	struct confirmation *confirmation = CONTAINER_OF(check, struct confirmation, check);

	if (is_confirmed && confirmation->awaits_accounts && position > 0)
		add_waiter(confirmation, position);
	else if (is_confirmed ||
		 (confirmation->gives_up != NULL && confirmation->gives_up(confirmation)))
		finish(confirmation, is_confirmed);
	else if (!confirmation->has_waiter)
		add_waiter(confirmation, 0);
}

bool confirmation_is_behind(const struct confirmation *confirmation)
{
	return confirmation->has_waiter && waiter_has_position(&confirmation->waiter);
}

static void schedule_retry(struct confirmation *confirmation)
{
	int64_t half_ms = (int64_t)confirmation->node->settings.election_timeout_ms / 2;

	confirmation->retry.at_ms =
		clock_monotonic_ms() + (half_ms < RETRY_MS_MAX ? half_ms : RETRY_MS_MAX);
	deadlines_add(confirmation->node->deadlines, &confirmation->retry);
}

static void on_retry(struct deadline *retry)
{
	struct confirmation *confirmation = CONTAINER_OF(retry, struct confirmation, retry);

	schedule_retry(confirmation);
	if (confirmation->awaits_accounts && confirmation_is_behind(confirmation))
		return;
	if (confirmation->has_waiter && confirmation->check.poll == NULL)
		account_check_start(&confirmation->check, confirmation->node);
	else
		on_checked(&confirmation->check, false, 0);
}

void confirmation_start(struct confirmation *confirmation, struct node *node)
{
	confirmation->node = node;
	confirmation->is_running = true;
	confirmation->check.done = on_checked;
	confirmation->retry.expired = on_retry;
	schedule_retry(confirmation);
	account_check_start(&confirmation->check, node);
}
