#include "client/c/client.h"

#include "client/c/require.h"

static uint32_t count_events(const struct annal_append *append)
{
	size_t count = 0;

	for (size_t i = 0; i < append->writes_count; i++)
		count += append->writes[i].events_count;
	return (uint32_t)count; /* of at most 10,000 writes with 10,000 events each */
}

/* The answer to an append of so many events, in one write or several. */
static bool decode_result(struct annal_client *client, struct span answer, uint32_t events,
			  bool one_write, struct annal_append_result *result)
{
	if (!decode_append_result(answer, events > 0, result, &client->versions))
		return false;
	/* Nodes tell these two only in answer to the short form of the request. */
	if (one_write && result->version == 0 && result->versions_count == 1) {
		result->version = result->versions[0].version;
		if (result->version >= events)
			result->first_version = result->version - events + 1;
	}
	return true;
}

static const char *ack_problem(const struct annal_append *append, const struct annal_group_ack *ack)
{
	if (append->writes_count == 0 || append->checkpoint != NULL)
		return "an append with an ack requires events, and cannot have a checkpoint";
	if (ack->failed_count > 0 || ack->renew || ack->release)
		return "an append can only acknowledge positions; use annal_group_ack() to report "
		       "failures, renew or release";
	return wire_ack_problem(ack);
}

/* An encoded call, or NULL with the error set. */
static struct call *new_append(struct annal_client *client, const struct annal_append *append,
			       const struct annal_append_options *options)
{
	const char *problem = wire_append_problem(append);

	if (problem == NULL && options->if_position != NULL && append->checkpoint == NULL)
		problem = "if_position requires a checkpoint in the append";
	if (problem == NULL && options->ack != NULL)
		problem = ack_problem(append, options->ack);
	if (problem != NULL) {
		client_fail(client, ANNAL_INVALID_ARGUMENT, "%s", problem);
		return NULL;
	}
	struct call *call = call_new(client);

	if (call == NULL)
		return NULL;
	wire_append_with(&call->request, append, options);
	if (call_rejects_size(client, call))
		return NULL;
	call->route = CALL_ROUTE_LEADER;
	/* Every event has an id; checks and a checkpoint alone may be done twice. */
	call->idempotent = !options->refuse_duplicate &&
			   (append->writes_count > 0 || options->if_position == NULL);
	call->has_ids = append->writes_count > 0 && !options->refuse_duplicate;
	call->events = count_events(append);
	call->one_write = append->writes_count == 1;
	call->writes = true;
	return call;
}

/* A program built with an earlier version has fewer of them. */
static bool take_options(struct annal_client *client, const struct annal_append_options *given,
			 struct annal_append_options *options)
{
	*options = (struct annal_append_options){.size = sizeof *options};
	if (given == NULL)
		return true;
	if (given->size < sizeof given->size || given->size > sizeof *options) {
		client_fail(client, ANNAL_INVALID_ARGUMENT,
			    "invalid options size %zu: set the size field to sizeof(struct "
			    "annal_append_options)",
			    given->size);
		return false;
	}
	memcpy(options, given, given->size);
	return true;
}

enum annal_code annal_append(struct annal_client *client, const struct annal_append *append,
			     struct annal_append_result *result)
{
	return annal_append_with(client, append, NULL, result);
}

enum annal_code annal_append_with(struct annal_client *client, const struct annal_append *append,
				  const struct annal_append_options *given,
				  struct annal_append_result *result)
{
	REQUIRE(client, append);
	struct annal_append_options options;
	struct annal_append_result decoded;
	struct span answer;

	if (!call_may_block(client))
		return ANNAL_MISUSE;
	if (!take_options(client, given, &options))
		return ANNAL_INVALID_ARGUMENT;
	struct call *call = new_append(client, append, &options);

	if (call == NULL)
		return client->error.public.code;
	enum annal_code code = call_run(client, call, append->timeout_ms, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!decode_result(client, answer, count_events(append), append->writes_count == 1,
			   &decoded))
		return call_bad_answer(client, "append");
	client_observe(client, decoded.position);
	if (result != NULL)
		*result = decoded;
	return ANNAL_OK;
}

enum annal_code annal_append_stream(struct annal_client *client, const char *stream,
				    struct annal_expect expect,
				    const struct annal_new_event *events, size_t count,
				    struct annal_append_result *result)
{
	const struct annal_write write = {
		.stream = stream, .expect = expect, .events = events, .events_count = count};
	const struct annal_append append = {.writes = &write, .writes_count = 1};

	return annal_append(client, &append, result);
}

static void append_done(struct annal_client *client, struct call *call, enum annal_code code,
			struct span answer)
{
	struct annal_append_result result;

	if (code == ANNAL_OK &&
	    !decode_result(client, answer, call->events, call->one_write, &result)) {
		decode_error_set(&client->answer_error, ANNAL_BAD_ANSWER,
				 "the response to append is malformed");
		client->answer_error.public.outcome_unknown = true;
		code = ANNAL_BAD_ANSWER;
	}
	if (code != ANNAL_OK) {
		call->append_done(call->arg, code, NULL, &client->answer_error.public);
		return;
	}
	client_observe(client, result.position);
	call->append_done(call->arg, ANNAL_OK, &result, NULL);
}

enum annal_code annal_append_async(struct annal_client *client, const struct annal_append *append,
				   annal_append_done *done, void *arg)
{
	return annal_append_async_with(client, append, NULL, done, arg);
}

enum annal_code annal_append_async_with(struct annal_client *client,
					const struct annal_append *append,
					const struct annal_append_options *given,
					annal_append_done *done, void *arg)
{
	REQUIRE(client, append, done);
	struct annal_append_options options;

	if (!take_options(client, given, &options))
		return ANNAL_INVALID_ARGUMENT;
	struct call *call = new_append(client, append, &options);

	if (call == NULL)
		return client->error.public.code;
	call->done = append_done;
	call->append_done = done;
	call->arg = arg;
	call_start(client, call, append->timeout_ms);
	return ANNAL_OK;
}
