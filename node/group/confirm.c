/*
 * A response that waits for no new journal record is based only on this node's memory. A leader that was frozen or cut off may not
 * know yet that it has been replaced, so it first confirms that it still leads.
 */
#include "node/group/group.h"

#include "base/memory.h"
#include "node/accounts/confirmation.h"
#include "node/leader/route.h"
#include "node/net/error_answer.h"

#include <stdarg.h>
#include <stdio.h>

struct held_response {
	struct confirmation confirmation;
	uint64_t term;
	struct buffer bytes;
	bool is_error;
};

static void free_response(struct request *request)
{
	struct held_response *held = request->handler;

	confirmation_cancel(&held->confirmation);
	request->ended = NULL;
	request->handler = NULL;
	request_release(request);
	buffer_close(&held->bytes);
	memory_free(held);
}

static bool is_deposed(const struct confirmation *confirmation)
{
	const struct request *request = confirmation->waiter.request;
	const struct held_response *held = request->handler;

	return !groups_are_listed(request->node->groups) ||
	       request->node->groups->term != held->term;
}

static void respond(struct confirmation *confirmation, bool is_confirmed)
{
	struct request *request = confirmation->waiter.request;
	const struct held_response *held = request->handler;

	request->ended = NULL;
	if (!is_confirmed || is_deposed(confirmation))
		route_answer_no_leader(request);
	else if (held->is_error)
		request_answer_error_map(request, buffer_span(&held->bytes));
	else
		request_answer_result(request, buffer_span(&held->bytes));
	free_response(request);
}

void groups_respond_if_leading(struct request *request, struct buffer *response, bool is_error)
{
	struct held_response *held = memory_alloc(sizeof *held);

	*held = (struct held_response){.confirmation = {.done = respond,
							.gives_up = is_deposed,
							.waiter.request = request},
				       .term = request->node->groups->term,
				       .bytes = *response,
				       .is_error = is_error};
	buffer_init(response);
	request->handler = held;
	request->ended = free_response;
	if (request->answered)
		free_response(request);
	else
		confirmation_start(&held->confirmation, request->node);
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
