/*
 * Calls that are waited for. Each public function that blocks begins one, and turns the loop until it has ended. A
 * callback must not do that: it runs within a turn already.
 */
#include "client/c/client.h"

#include "base/assert.h"

struct waiter {
	bool done;
	enum annal_code code;
	struct buffer *answer;
	struct span result; /* points into `answer` */
};

bool call_may_block(struct annal_client *client)
{
	if (!client->calling_back)
		return true;
	client_fail(client, ANNAL_MISUSE,
		    "cannot call a blocking function from a callback; use the asynchronous "
		    "function instead");
	return false;
}

static struct call *new_blocking(struct annal_client *client, enum call_route route,
				 bool idempotent, bool writes)
{
	struct call *call = call_may_block(client) ? call_new(client) : NULL;

	if (call == NULL)
		return NULL;
	call->route = route;
	call->idempotent = idempotent;
	call->writes = writes;
	return call;
}

struct call *call_new_read(struct annal_client *client)
{
	return new_blocking(client, CALL_ROUTE_READ, true, false);
}

struct call *call_new_write(struct annal_client *client, bool idempotent)
{
	return new_blocking(client, CALL_ROUTE_LEADER, idempotent, true);
}

static void wake_waiter(struct annal_client *client, struct call *call, enum annal_code code,
			struct span result)
{
	struct waiter *waiter = call->arg;

	waiter->done = true;
	waiter->code = code;
	if (code == ANNAL_OK) {
		waiter->result = result;
		call_keep_answer(client, &waiter->result, waiter->answer);
	} else {
		struct decode_error error = client->error;

		client->error = client->answer_error;
		client->answer_error = error;
	}
}

enum annal_code call_run(struct annal_client *client, struct call *call, uint32_t timeout_ms,
			 struct span *result)
{
	enum annal_code code = call_run_into(client, call, timeout_ms, &client->answer, result);

	/* Callers take client->answer over, and expect the result at its beginning. */
	if (code == ANNAL_OK && result->data != client->answer.data) {
		buffer_consume(&client->answer, (size_t)(result->data - client->answer.data));
		client->answer.size = result->size;
		*result = buffer_span(&client->answer);
	}
	return code;
}

enum annal_code call_run_into(struct annal_client *client, struct call *call, uint32_t timeout_ms,
			      struct buffer *answer, struct span *result)
{
	struct waiter waiter = {.answer = answer};

	ASSERT(!client->calling_back);
	if (call_rejects_size(client, call))
		return ANNAL_TOO_LARGE;
	client->wrote = call->writes;
	call->done = wake_waiter;
	call->arg = &waiter;
	call_start(client, call, timeout_ms);
	while (!waiter.done) {
		if (wake_take_interrupt(&client->wake))
			call_give_up(client, call, ANNAL_INTERRUPTED,
				     "interrupted by annal_client_interrupt() before the response "
				     "arrived");
		else
			client_turn_for_call(client);
	}
	*result = waiter.result;
	return waiter.code;
}

enum annal_code call_run_write(struct annal_client *client, struct call *call, const char *method)
{
	uint64_t position = 0;
	struct span answer;
	const struct decode_field fields[] = {{"log_position", DECODE_U64, &position}};
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields))
		return call_bad_answer(client, method);
	client_observe(
		client,
		position); /* so that later reads see this write, whichever node answers them */
	return ANNAL_OK;
}

enum annal_code call_bad_answer(struct annal_client *client, const char *method)
{
	client_fail(client, ANNAL_BAD_ANSWER, "the response to %s is malformed", method);
	client->error.public.outcome_unknown = client->wrote;
	return ANNAL_BAD_ANSWER;
}
