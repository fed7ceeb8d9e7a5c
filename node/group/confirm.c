/*
 * A response that waits for no new journal record is based only on this node's memory. A leader that was frozen or cut off may not
 * know yet that it has been replaced, so it first confirms that it still leads. An account check does that without a write, so
 * groups can be inspected while the disks are full. If the check fails, a read barrier decides.
 */
#include "node/group/group.h"

#include "base/container_of.h"
#include "base/memory.h"
#include "node/accounts/account_check.h"
#include "node/leader/read_point.h"
#include "node/leader/route.h"

struct confirmation {
	struct account_check check;
	struct waiter waiter;
	uint64_t term;
	struct buffer response;
	bool is_error;
};

static void free_confirmation(struct confirmation *confirmation)
{
	struct request *request = confirmation->waiter.request;

	request->ended = NULL;
	request->handler = NULL;
	request_release(request);
	buffer_close(&confirmation->response);
	memory_free(confirmation);
}

static void on_barrier(struct waiter *waiter, bool is_reached)
{
	struct confirmation *confirmation = CONTAINER_OF(waiter, struct confirmation, waiter);
	struct request *request = waiter->request;
	struct groups *groups = request->node->groups;

	request->ended = NULL;
	if (!is_reached || !groups_are_listed(groups) || groups->term != confirmation->term)
		route_answer_no_leader(request);
	else if (confirmation->is_error)
		request_answer_error_map(request, buffer_span(&confirmation->response));
	else
		request_answer_result(request, buffer_span(&confirmation->response));
	free_confirmation(confirmation);
}

static void on_checked(struct account_check *check, bool is_confirmed, uint64_t position)
{
	const struct consistency linearizable = {.kind = CONSISTENCY_LINEARIZABLE};
	struct waiter *waiter = &CONTAINER_OF(check, struct confirmation, check)->waiter;
	struct node *node = waiter->request->node;

	(void)position;
	if (is_confirmed || !groups_are_listed(node->groups) ||
	    read_points_add(node->read_points, waiter, linearizable))
		on_barrier(waiter, true);
}

static void on_request_ended(struct request *request)
{
	struct confirmation *confirmation = request->handler;

	if (confirmation->check.poll != NULL)
		account_check_cancel(&confirmation->check);
	else
		read_points_give_up(request->node->read_points, &confirmation->waiter);
	free_confirmation(confirmation);
}

void groups_respond_if_leading(struct request *request, struct buffer *response, bool is_error)
{
	struct confirmation *confirmation = memory_alloc(sizeof *confirmation);

	*confirmation = (struct confirmation){.check.done = on_checked,
					      .waiter = {.request = request, .done = on_barrier},
					      .term = request->node->groups->term,
					      .response = *response,
					      .is_error = is_error};
	buffer_init(response);
	request->handler = confirmation;
	request->ended = on_request_ended;
	if (request->answered)
		free_confirmation(confirmation);
	else
		account_check_start(&confirmation->check, request->node);
}
