/*
 * A response that waits for no new journal record is based only on this node's memory. A leader that was frozen or cut off may not
 * know yet that it has been replaced, so it first confirms that it still leads. An account check does that without a write, so
 * groups can be inspected while the disks are full. If the check fails or is slow, a read barrier runs as well, and the first
 * success counts.
 */
#include "node/group/group.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/accounts/account_check.h"
#include "node/leader/read_point.h"
#include "node/leader/route.h"
#include "node/net/error_answer.h"

#include <stdarg.h>
#include <stdio.h>

struct confirmation {
	struct account_check check;
	struct waiter waiter;
	struct deadline retry;
	uint64_t term;
	struct buffer response;
	bool is_error, has_barrier;
};

static void free_confirmation(struct confirmation *confirmation)
{
	struct request *request = confirmation->waiter.request;

	account_check_cancel(&confirmation->check);
	deadlines_remove(request->node->deadlines, &confirmation->retry);
	if (confirmation->has_barrier)
		read_points_give_up(request->node->read_points, &confirmation->waiter);
	request->ended = NULL;
	request->handler = NULL;
	request_release(request);
	buffer_close(&confirmation->response);
	memory_free(confirmation);
}

static bool is_deposed(const struct confirmation *confirmation)
{
	struct groups *groups = confirmation->waiter.request->node->groups;

	return !groups_are_listed(groups) || groups->term != confirmation->term;
}

static void respond(struct confirmation *confirmation, bool is_confirmed)
{
	struct request *request = confirmation->waiter.request;

	request->ended = NULL;
	if (!is_confirmed || is_deposed(confirmation))
		route_answer_no_leader(request);
	else if (confirmation->is_error)
		request_answer_error_map(request, buffer_span(&confirmation->response));
	else
		request_answer_result(request, buffer_span(&confirmation->response));
	free_confirmation(confirmation);
}

static void on_barrier(struct waiter *waiter, bool is_reached)
{
	struct confirmation *confirmation = CONTAINER_OF(waiter, struct confirmation, waiter);

	confirmation->has_barrier = false;
	respond(confirmation, is_reached);
}

static void on_checked(struct account_check *check, bool is_confirmed, uint64_t position)
{
	const struct consistency linearizable = {.kind = CONSISTENCY_LINEARIZABLE};
	struct confirmation *confirmation = CONTAINER_OF(check, struct confirmation, check);
	struct waiter *waiter = &confirmation->waiter;

	(void)position;
	if (is_confirmed || is_deposed(confirmation)) {
		respond(confirmation, is_confirmed);
	} else if (!confirmation->has_barrier) {
		confirmation->has_barrier = true;
		if (read_points_add(waiter->request->node->read_points, waiter, linearizable))
			on_barrier(waiter, true);
	}
}

static void schedule_retry(struct confirmation *confirmation)
{
	struct node *node = confirmation->waiter.request->node;

	confirmation->retry.at_ms =
		clock_monotonic_ms() + (int64_t)node->settings.election_timeout_ms / 2;
	deadlines_add(node->deadlines, &confirmation->retry);
}

/* Neither way is sure to respond: a check may wait for a frozen node, and a barrier cannot commit while the disks are full. */
static void on_retry(struct deadline *retry)
{
	struct confirmation *confirmation = CONTAINER_OF(retry, struct confirmation, retry);

	schedule_retry(confirmation);
	if (confirmation->has_barrier && confirmation->check.poll == NULL)
		account_check_start(&confirmation->check, confirmation->waiter.request->node);
	else
		on_checked(&confirmation->check, false, 0);
}

static void on_request_ended(struct request *request)
{
	free_confirmation(request->handler);
}

void groups_respond_if_leading(struct request *request, struct buffer *response, bool is_error)
{
	struct confirmation *confirmation = memory_alloc(sizeof *confirmation);

	*confirmation = (struct confirmation){.check.done = on_checked,
					      .waiter = {.request = request, .done = on_barrier},
					      .retry.expired = on_retry,
					      .term = request->node->groups->term,
					      .response = *response,
					      .is_error = is_error};
	buffer_init(response);
	request->handler = confirmation;
	request->ended = on_request_ended;
	if (request->answered) {
		free_confirmation(confirmation);
		return;
	}
	schedule_retry(confirmation);
	account_check_start(&confirmation->check, request->node);
}

void groups_reject_if_leading(struct request *request, const char *argument, const char *format,
			      ...)
{
	struct buffer error = {0};
	char message[256];
	va_list list;

	va_start(list, format);
	vsnprintf(message, sizeof message, format, list);
	va_end(list);
	error_answer_begin(&error, 1, STATUS_INVALID_ARGUMENT, message);
	mp_put_string(&error, "argument", argument);
	groups_respond_if_leading(request_hold(request), &error, true);
}
