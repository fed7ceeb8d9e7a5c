#include "client/c/client.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"
#include <stdio.h>

/* Pings wait behind a large request, so the notification [2, "progress", []] asks the node for signs of life meanwhile. */
#define LARGE_REQUEST_BYTES (64 * KIB)
#define ASK_FOR_PROGRESS    "\x93\x02\xa8progress\x90"

#define BACKOFF_MS_FIRST   10u
#define BACKOFF_MS_MAX     400u
#define RETRY_AFTER_MS_MAX 2000u
#define EXTENSION_MS       100        /* of a patient call's deadline, at a time */
#define ATTEMPT_MS_MIN     1000       /* a call with a shorter deadline gets it for one attempt */
#define REQUEST_KEPT_BYTES (64 * KIB) /* a free call keeps no larger buffer */

/* For a call between call_new() and its end. */
static void call_check(const struct annal_client *client, const struct call *call)
{
	ASSERT(client->calls[call->slot] == call);
	ASSERT(call->msgid % CLIENT_CALLS_MAX == call->slot && call->msgid < CLIENT_MSGID_CALLS);
	ASSERT(call->server == NULL || (call->done != NULL && call->attempts > 0));
}

struct call *call_new(struct annal_client *client)
{
	if (client->closing) {
		decode_error_set(&client->error, ANNAL_MISUSE, "the client is being freed");
		return NULL;
	}
	if (client->free_count == 0) {
		decode_error_set(&client->error, ANNAL_MISUSE,
				 "too many calls in flight (%u); call annal_poll() until some have "
				 "completed",
				 CLIENT_CALLS_MAX);
		return NULL;
	}
	uint32_t slot = client->free_slots[--client->free_count];
	struct call *call = client->calls[slot];

	if (call == NULL) {
		call = memory_zeroed(1, sizeof *call);
		wire_request_init(&call->request);
		buffer_init(&call->refusal);
		call->slot = slot;
		call->msgid = slot;
		client->calls[slot] = call;
	}
	call->server = NULL;
	call->attempts = 0;
	call->maybe_happened = false;
	call->last_code = ANNAL_OK;
	call->told_by_outsider = false;
	call->done = NULL;
	call->append_done = NULL;
	call->read_done = NULL;
	call->backup_done = NULL;
	call->once = false;
	call->goes_on = false;
	call->has_ids = false;
	call->events = 0;
	call->one_write = false;
	call->reads_backup = false;
	return call;
}

static void recycle(struct annal_client *client, struct call *call)
{
	ASSERT(client->free_count < CLIENT_CALLS_MAX && client->calls[call->slot] == call);
	if (call->request.bytes.capacity > REQUEST_KEPT_BYTES)
		wire_request_close(&call->request);
	call->done = NULL;
	client->free_slots[client->free_count++] = call->slot;
}

void call_abandon(struct annal_client *client, struct call *call)
{
	ASSERT(call->done == NULL && call->server == NULL);
	call_check(client, call);
	recycle(client, call);
}

bool call_rejects_size(struct annal_client *client, struct call *call)
{
	size_t size = call->request.bytes.size;

	if (size <= LIMIT_MESSAGE_BYTES)
		return false;
	decode_error_set(&client->error, ANNAL_TOO_LARGE,
			 "the request is too large: %zu bytes, but the message limit is %llu bytes",
			 size, (unsigned long long)LIMIT_MESSAGE_BYTES);
	client->error.public.size = size;
	client->error.public.limit = LIMIT_MESSAGE_BYTES;
	call_abandon(client, call);
	return true;
}

size_t call_count(const struct annal_client *client)
{
	return CLIENT_CALLS_MAX - client->free_count;
}

void call_start(struct annal_client *client, struct call *call, uint32_t timeout_ms)
{
	ASSERT(call->done != NULL && call->server == NULL);
	call_check(client, call);
	call->timeout_ms = timeout_ms > 0 ? timeout_ms : client->options.timeout_ms;
	call->patient = timeout_ms == 0 && !call->writes;
	client->writes_started += call->writes;
	/* Within a callback the clock of the turn is fresh enough. */
	if (!client->calling_back)
		client->now_ms = clock_monotonic_ms();
	call->deadline_ms = client->now_ms + call->timeout_ms;
	call->due_ms = client->now_ms;
	if (call->deadline_ms < client->deadline_ms)
		client->deadline_ms = call->deadline_ms;
	TAILQ_INSERT_TAIL(&client->waiting, call, entry);
	client->started = true;
}

static void leave_list(struct annal_client *client, struct call *call)
{
	if (call->server != NULL)
		TAILQ_REMOVE(&call->server->in_flight, call, entry);
	else
		TAILQ_REMOVE(&client->waiting, call, entry);
	call->server = NULL;
}

static void finish(struct annal_client *client, struct call *call, enum annal_code code,
		   struct span result)
{
	bool outer = client->calling_back;
	call_done *done = call->done;

	call_check(client, call);
	leave_list(client, call);
	recycle(client, call); /* first, so that the callback can start another call */
	client->calling_back = true;
	client->callbacks++;
	done(client, call, code, result);
	client->calling_back = outer;
}

void call_fail(struct annal_client *client, struct call *call)
{
	struct annal_error *error = &client->answer_error.public;

	ASSERT(error->code != ANNAL_OK);
	if (call->maybe_happened)
		error->outcome_unknown = true;
	finish(client, call, error->code, (struct span){0});
}

void call_forget_position(struct annal_client *client)
{
	for (uint32_t slot = 0; slot < CLIENT_CALLS_MAX && client->calls[slot] != NULL; slot++)
		if (client->calls[slot]->done != NULL)
			wire_request_forget_position(&client->calls[slot]->request);
}

void call_give_up(struct annal_client *client, struct call *call, enum annal_code code,
		  const char *why)
{
	call->maybe_happened |= call->server != NULL && call->writes;
	decode_error_set(&client->answer_error, code, "%s", why);
	call_fail(client, call);
}

/* ---- sending ---- */

/*
 * An attempt gets half of the time that is left, so that another one can follow. One that cannot be
 * repeated gets nearly all, less what the answer needs to come back before the deadline.
 */
static uint32_t attempt_timeout_ms(const struct annal_client *client, const struct call *call)
{
	int64_t left = call->deadline_ms - client->now_ms;

	if (call->idempotent && left > ATTEMPT_MS_MIN)
		return (uint32_t)(left / 2);
	left -= left / 10 < 50 ? left / 10 : 50;
	if (call->once &&
	    left > LIMIT_TIMEOUT_MS_MAX) /* the node renews this timeout while a backup makes progress */
		return LIMIT_TIMEOUT_MS_MAX;
	return left > 0 ? (uint32_t)left : 1;
}

static void send_call(struct annal_client *client, struct call *call, struct server *server)
{
	if (client->leader != NULL)
		client->last_leader = client->leader;
	bool forward = choice_may_forward(client, call, server);

	/*
	 * Each attempt has an id of its own, so that a late answer to an earlier attempt is
	 * ignored.
	 */
	call->msgid += CLIENT_CALLS_MAX;
	if (call->msgid >= CLIENT_MSGID_CALLS)
		call->msgid = call->slot;
	wire_request_patch(&call->request, call->msgid, attempt_timeout_ms(client, call), forward);
	TAILQ_REMOVE(&client->waiting, call, entry);
	server_asked(client, server);
	TAILQ_INSERT_TAIL(&server->in_flight, call, entry);
	call->server = server;
	call->attempts++;
	if (call->once)
		link_end_by_reset(&server->link);
	if (call->reads_backup)
		client->backup_source = server;
	if (forward && call->route == CALL_ROUTE_LEADER && server != client->leader) {
		client->forwarder = server;
		client->forwarded_ms = client->now_ms;
	}
	server_ask_for_status(client, server);
	if (call->request.bytes.size >= LARGE_REQUEST_BYTES)
		link_write(&server->link, span_of_string(ASK_FOR_PROGRESS));
	link_write(&server->link, buffer_span(&call->request.bytes));
}

/* The node would close the connection, which fails the other calls and leaves this one's outcome unknown. */
static void reject_oversized(struct annal_client *client, struct call *call,
			     const struct server *node)
{
	size_t size = call->request.bytes.size;

	decode_error_set(&client->answer_error, ANNAL_TOO_LARGE,
			 "the request was not sent: it has %zu bytes, but %s accepts at most %llu",
			 size, node->text, (unsigned long long)node->max_message);
	client->answer_error.public.size = size;
	client->answer_error.public.limit = node->max_message;
	call_fail(client, call);
}

void call_dispatch(struct annal_client *client)
{
	size_t left = call_count(client); /* callbacks can keep adding calls */
	struct call *next;

	for (struct call *call = TAILQ_FIRST(&client->waiting); call != NULL && left > 0;
	     call = next, left--) {
		next = TAILQ_NEXT(call, entry);
		if (call->due_ms > client->now_ms)
			continue;
		struct server *server = choice_for_call(client, call);
		bool is_ready = server != NULL && server->greeted &&
				!choice_would_overtake(client, call, server);

		if (is_ready && call->request.bytes.size > server->max_message)
			reject_oversized(client, call, server);
		else if (is_ready)
			send_call(client, call, server);
		else if (call->goes_on)
			call_give_up(client, call, ANNAL_UNREACHABLE,
				     "the connection to the node was closed");
	}
}

/* ---- trying again ---- */

static void wait_again(struct annal_client *client, struct call *call, uint64_t at_least_ms)
{
	uint32_t doublings = call->attempts < 6 ? call->attempts : 6;
	uint64_t delay = (BACKOFF_MS_FIRST << doublings) / 2;

	delay = delay < BACKOFF_MS_MAX ? delay : BACKOFF_MS_MAX;
	if (at_least_ms > RETRY_AFTER_MS_MAX)
		at_least_ms = RETRY_AFTER_MS_MAX;
	delay = delay > at_least_ms ? delay : at_least_ms;
	leave_list(client, call);
	call->due_ms = client->now_ms + (int64_t)delay + client->jitter_ms;
	TAILQ_INSERT_TAIL(&client->waiting, call, entry);
}

/* Whether the call may be sent again after this error. */
static bool may_try_again(const struct call *call, const struct annal_error *error)
{
	switch (error->code) {
	case ANNAL_NOT_LEADER:
	case ANNAL_SHUTTING_DOWN:
		return true;
	case ANNAL_NO_LEADER:
	case ANNAL_NOT_READY:
		/* A backup's long timeout is for the copy: try each node, but do not wait for a quorum. */
		return !call->once || call->attempts < LIMIT_MEMBERS;
	case ANNAL_OVERLOADED:
		return !call->once;
	case ANNAL_TIMEOUT:
		return call->idempotent || !error->outcome_unknown;
	default:
		return false;
	}
}

static void remember_reason(struct annal_client *client, struct call *call, enum annal_code code,
			    const char *server, const char *message)
{
	call->last_code = code;
	call->told_by_outsider = false;
	buffer_clear(&call->refusal);
	snprintf(client->retry_reason, sizeof client->retry_reason, "%s: %.400s", server, message);
}

/*
 * Learns from the refusal which server to ask next. Returns how long the node wants to be left
 * alone, in ms.
 */
static uint64_t learn_from_refusal(struct annal_client *client, struct server *server)
{
	const struct annal_error *error = &client->answer_error.public;

	/* A detour through another node would let later calls overtake each other. */
	if (client->answer_error.is_queued)
		return 0;
	switch (error->code) {
	case ANNAL_NOT_LEADER:
		if (client->leader == server)
			client->leader = NULL;
		server_learn_leader(client, error->leader);
		if (client->leader == NULL)
			server_prefer_another(client, server);
		break;
	case ANNAL_NO_LEADER:
	case ANNAL_TIMEOUT:
	case ANNAL_SHUTTING_DOWN:
		if (client->leader == server)
			client->leader = NULL;
		server_prefer_another(client, server);
		break;
	case ANNAL_NOT_READY:
		server_prefer_another(client, server);
		break;
	default:
		break;
	}
	/* Until its next ping, it is no better than a stalled node, which may still serve local reads. */
	if (error->code == ANNAL_NO_LEADER || error->code == ANNAL_NOT_READY)
		for (uint32_t i = 0; i < client->servers_count; i++)
			server->stalled |= client->servers[i].stalled;
	return error->retry_after_ms;
}

/*
 * What a removed node says does not explain why its cluster does not answer, so it replaces no reason of a member. Asked
 * as a leader, such a node answers as any other that does not lead.
 */
static void note_reason(struct annal_client *client, struct call *call, struct server *server)
{
	const struct annal_error *error = &client->answer_error.public;
	bool knows_better = call->last_code != ANNAL_OK && !call->told_by_outsider;

	if (client->answer_error.outsider) {
		server->outsider = true;
		snprintf(server->problem, sizeof server->problem, "%.*s",
			 (int)strcspn(error->message, ":"), error->message);
	}
	if (server->outsider &&
	    (knows_better || (error->code == ANNAL_NOT_LEADER && call->last_code != ANNAL_OK)))
		return;
	remember_reason(client, call, error->code, server->text, error->message);
	buffer_append_span(&call->refusal, buffer_span(&client->answer_error.raw));
	call->told_by_outsider = server->outsider;
}

/*
 * Returns whether no attempt of the append is stored or ever will be. A node compares versions only
 * after it has looked for the IDs, and a stream never returns to an earlier version. Any other cause
 * of a rejection can disappear before a delayed attempt arrives.
 */
static bool is_final(const struct annal_error *error)
{
	for (size_t i = 0; i < error->violations_count; i++) {
		const struct annal_violation *violation = &error->violations[i];

		if (violation->expect.kind == ANNAL_EXPECT_VERSION &&
		    violation->expect.version < violation->actual)
			return true;
	}
	return false;
}

static void refused(struct annal_client *client, struct call *call)
{
	const struct annal_error *error = &client->answer_error.public;
	struct server *server = call->server;

	/* A new connection reads the token file again. */
	if (error->code == ANNAL_UNAUTHENTICATED && client->options.token_file[0] != '\0') {
		client->was_revoked = true;
		remember_reason(client, call, ANNAL_UNREACHABLE, server->text, error->message);
		wait_again(client, call, 0);
		server_failed(client, server, error->message);
		return;
	}
	if (error->code == ANNAL_TIMEOUT && error->outcome_unknown && call->writes)
		call->maybe_happened = true;
	uint64_t delay = learn_from_refusal(client, server);

	if (!may_try_again(call, error) || client->answer_error.is_lasting) {
		if (call->has_ids && is_final(error))
			call->maybe_happened = false;
		call_fail(client, call);
		return;
	}
	note_reason(client, call, server);
	bool elsewhere = error->code == ANNAL_NOT_LEADER && client->leader != NULL &&
			 client->leader != server && server_usable(client, client->leader) &&
			 call->attempts <= client->servers_count;

	wait_again(client, call, delay);
	if (elsewhere)
		call->due_ms = client->now_ms;
}

/* The connection that it was sent on has ended. */
static void lost(struct annal_client *client, struct call *call, const char *problem)
{
	struct server *server = call->server;

	ASSERT(server != NULL);
	if (call->writes)
		call->maybe_happened = true;
	if (call->idempotent) {
		remember_reason(client, call, ANNAL_UNREACHABLE, server->text, problem);
		wait_again(client, call, 0);
		return;
	}
	decode_error_set(&client->answer_error, ANNAL_UNREACHABLE, "%s: %s; the outcome is unknown",
			 server->text, problem);
	call_fail(client, call);
}

void call_repeat_unexecuted(struct annal_client *client, struct server *server, const char *problem)
{
	struct call *call;

	while ((call = TAILQ_FIRST(&server->in_flight)) != NULL) {
		remember_reason(client, call, ANNAL_UNREACHABLE, server->text, problem);
		wait_again(client, call, 0);
	}
}

void call_take_back(struct annal_client *client, struct server *server)
{
	struct call *call;

	if (server->link.state != LINK_CLOSED)
		return;
	while ((call = TAILQ_FIRST(&server->in_flight)) != NULL)
		lost(client, call, server->problem);
}

void call_leave_stalled(struct annal_client *client, struct server *server)
{
	if (!choice_has_working(client))
		return;
	for (struct call *call = TAILQ_FIRST(&server->in_flight), *next; call != NULL;
	     call = next) {
		next = TAILQ_NEXT(call, entry);
		if (call->idempotent && !call->once && (!call->writes || call->maybe_happened))
			lost(client, call, "the node is stalled");
	}
}

/* Whether every node of the cluster would refuse this greeting. */
static bool is_refused_everywhere(enum annal_code code)
{
	return code == ANNAL_UNAUTHENTICATED || code == ANNAL_ACCESS_DENIED ||
	       code == ANNAL_INVALID_ARGUMENT;
}

void call_refuse_waiting(struct annal_client *client, struct span refusal)
{
	size_t count = call_count(client); /* not those that callbacks start */
	struct call *call;

	while (count-- > 0 && (call = TAILQ_FIRST(&client->waiting)) != NULL) {
		/*
		 * The error is decoded anew for each call, because a callback may have changed it.
		 */
		if (!decode_error(refusal, &client->answer_error) ||
		    !is_refused_everywhere(client->answer_error.public.code))
			return;
		call_fail(client, call);
	}
}

void call_fail_waiting(struct annal_client *client, enum annal_code code, const char *message)
{
	size_t count = call_count(client); /* not those that callbacks start */
	struct call *call;

	while (count-- > 0 && (call = TAILQ_FIRST(&client->waiting)) != NULL)
		call_give_up(client, call, code, message);
}

void call_end_without_trust(struct annal_client *client)
{
	char problems[400], message[sizeof problems + 32];

	for (uint32_t i = 0; i < client->servers_count; i++)
		if (!client->servers[i].distrusted)
			return;
	server_describe_problems(client, problems, sizeof problems);
	snprintf(message, sizeof message, "no node could be verified: %s", problems);
	call_fail_waiting(client, ANNAL_UNREACHABLE, message);
}

/* ---- ends ---- */

void call_answer(struct annal_client *client, struct server *server,
		 const struct decode_message *message)
{
	struct call *call = client->calls[message->msgid % CLIENT_CALLS_MAX];

	if (call == NULL || call->server != server || call->msgid != message->msgid)
		return; /* the deadline of that call has ended it before */
	server->doubted = false;
	if (!message->failed) {
		client->answering = server;
		finish(client, call, ANNAL_OK, message->body);
		client->answering = NULL;
	} else if (decode_error(message->body, &client->answer_error)) {
		refused(client, call);
	} else {
		decode_error_set(&client->answer_error, ANNAL_BAD_ANSWER,
				 "%s sent an error response without an error code", server->text);
		call->maybe_happened |= call->writes;
		call_fail(client, call);
	}
}

void call_keep_answer(struct annal_client *client, struct span *result, struct buffer *into)
{
	ASSERT(client->answering != NULL);
	link_keep(&client->answering->link, result, into);
}

/* The server may be alive but cut off from its leader, so the next call asks another one. */
static void leave_after_silence(struct annal_client *client, const struct call *call)
{
	if (call->server == NULL || call->route != CALL_ROUTE_LEADER)
		return;
	if (client->leader == call->server)
		client->leader = NULL;
	server_prefer_another(client, call->server);
}

/* The time is over for a call that was refused, or whose connection was lost, and could have been sent again. */
static void report_last_refusal(struct annal_client *client, const struct call *call)
{
	struct decode_error *error = &client->answer_error;

	if (call->refusal.size == 0 || !decode_error(buffer_span(&call->refusal), error))
		decode_error_clear(error);
	error->public.code = call->last_code;
	error->public.outcome_unknown = false;
	snprintf(error->public.message, sizeof error->public.message,
		 "%.380s (tried %u times in %u ms)", client->retry_reason, call->attempts,
		 call->timeout_ms);
}

static void expire(struct annal_client *client, struct call *call)
{
	struct decode_error *error = &client->answer_error;
	char problems[400];

	leave_after_silence(client, call);
	if (call->server != NULL && call->writes)
		call->maybe_happened = true;
	if (call->server != NULL && call->server->owes)
		call->server->silent = true;
	if (call->server != NULL) {
		decode_error_set(error, ANNAL_TIMEOUT, "no response from %s within %u ms",
				 call->server->text, call->timeout_ms);
	} else if (call->maybe_happened) {
		decode_error_set(error, ANNAL_TIMEOUT,
				 "the request was not confirmed within %u ms, but it may still "
				 "happen; last error: %.380s",
				 call->timeout_ms, client->retry_reason);
	} else if (call->last_code == ANNAL_NOT_LEADER) {
		server_describe_problems(client, problems, sizeof problems);
		decode_error_set(error, ANNAL_NO_LEADER,
				 "no leader was found (tried %u times in %u ms): %s",
				 call->attempts, call->timeout_ms, problems);
	} else if (call->told_by_outsider && client->servers_count > 1) {
		server_describe_problems(client, problems, sizeof problems);
		decode_error_set(error, call->last_code,
				 "no member of the cluster responded within %u ms: %s",
				 call->timeout_ms, problems);
	} else if (call->last_code != ANNAL_OK) {
		report_last_refusal(client, call);
	} else {
		server_describe_problems(client, problems, sizeof problems);
		decode_error_set(error, ANNAL_UNREACHABLE, "no node responded within %u ms: %s",
				 call->timeout_ms, problems);
	}
	call_fail(client, call);
}

static bool waits_for_download(const struct annal_client *client, const struct call *call)
{
	return call->patient && call->server != NULL &&
	       client->now_ms - call->server->link.partial_ms < call->timeout_ms;
}

void call_expire(struct annal_client *client)
{
	if (client->now_ms < client->deadline_ms)
		return;
	client->deadline_ms = INT64_MAX; /* callbacks may lower it again */
	for (uint32_t slot = 0; slot < CLIENT_CALLS_MAX && client->calls[slot] != NULL; slot++) {
		struct call *call = client->calls[slot];

		if (call->done == NULL)
			continue;
		if (call->deadline_ms <= client->now_ms && waits_for_download(client, call))
			call->deadline_ms = client->now_ms + EXTENSION_MS;
		if (call->deadline_ms <= client->now_ms)
			expire(client, call);
		else if (call->deadline_ms < client->deadline_ms)
			client->deadline_ms = call->deadline_ms;
	}
}
