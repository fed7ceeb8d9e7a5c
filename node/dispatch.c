/* Finds the method of each request, and refuses what is wrong with any of them. */
#include "node/dispatch.h"

#include "base/assert.h"
#include "base/near.h"
#include "base/text.h"
#include "node/access/access.h"
#include "node/access/quota.h"
#include "node/access/session_expiry.h"
#include "node/accounts/admission.h"
#include "node/core/core.h"
#include "node/leader/read_point.h"
#include "node/metrics/stats.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include "node/request/needs_level.h"
#include "node/request/unset.h"
#include "node/subscribe/subscribe.h"
#include <inttypes.h>
#include <stdio.h>

static const struct method methods[] = {
#define X(name, handler, needs, flags, ...)                                                        \
	{name, handler, needs, flags, (const char *const[]){COMMON_ARGUMENTS, __VA_ARGS__, NULL}},
	METHOD_TABLE(X)
#undef X
};

#define METHOD_COUNT (sizeof methods / sizeof methods[0])

const struct method *method_find(struct span name)
{
	ASSERT(name.data != NULL || name.size == 0);
	for (size_t i = 0; i < METHOD_COUNT; i++)
		if (span_equal_string(name, methods[i].name))
			return &methods[i];
	return NULL;
}

static void answer_unknown_method(struct request *request, struct span method)
{
	static const char *const names[] = {
#define X(name, ...) name,
		METHOD_TABLE(X)
#undef X
			NULL};
	char name[LIMIT_METHOD_NAME_BYTES + 1], message[2 * LIMIT_METHOD_NAME_BYTES + 64];
	const char *meant = near_find(method, names);

	text_copy_printable(method, name, sizeof name);
	if (meant != NULL && meant[0] != '$') /* those are for nodes alone */
		snprintf(message, sizeof message, "unknown method '%s': did you mean `%s`?", name,
			 meant);
	else
		snprintf(message, sizeof message, "unknown method '%s'", name);
	request_answer_error_about(request, STATUS_UNKNOWN_METHOD, message, "method",
				   span_of_string(name));
}

/* Finds the one map in the array, or an empty one if the array is empty. False: the array holds anything else. */
static bool find_params_map(struct span params, struct span *map)
{
	struct mp_reader reader = mp_reader_of(params);
	uint32_t count;

	*map = MP_EMPTY_MAP;
	if (!mp_read_array(&reader, &count))
		return false;
	if (count == 0)
		return true;
	if (count > 1 || mp_read_type(&reader) != MP_TYPE_MAP)
		return false;
	*map = span_of(reader.at, (size_t)(reader.end - reader.at)); /* it is the last element */
	return true;
}

/* The deadline is slightly before the timeout, so that the response reaches the client in time. */
static int64_t deadline_of(const struct request *request, uint64_t timeout_ms)
{
	uint64_t margin_ms =
		timeout_ms / 10 < REQUEST_MARGIN_MS ? timeout_ms / 10 : REQUEST_MARGIN_MS;

	return request->begun_ns / 1000000 + (int64_t)(timeout_ms - margin_ms);
}

/* Most clients send both. A value that is wrong is looked up by its name, to be told of. */
static bool read_common_arguments(struct request *request, const struct span *given)
{
	struct mp_reader forward = mp_reader_of(given[ARGUMENT_FORWARD]);
	struct mp_reader timeout = mp_reader_of(given[ARGUMENT_TIMEOUT_MS]);
	uint64_t timeout_ms = request->node->settings.timeout_ms;

	if (given[ARGUMENT_TIMEOUT_MS].data != NULL &&
	    !(mp_read_u64(&timeout, &timeout_ms) && timeout_ms >= 1 &&
	      timeout_ms <= LIMIT_TIMEOUT_MS_MAX) &&
	    !request_arg_u64(request, "timeout_ms", 1, LIMIT_TIMEOUT_MS_MAX, &timeout_ms))
		return false;
	if (given[ARGUMENT_FORWARD].data != NULL && !mp_read_bool(&forward, &request->forward) &&
	    !request_arg_bool(request, "forward", &request->forward))
		return false;
	request->deadline.at_ms = deadline_of(request, timeout_ms);
	return true;
}

static bool has_too_many_pairs(struct request *request)
{
	uint32_t pairs = request->arguments.pairs;

	if (pairs <= (request->forward ? LIMIT_MAP_PAIRS : ARGUMENTS_MAX))
		return false;
	request_answer_invalid(
		request, "params",
		"invalid request: 'params' must be a map with at most %u entries, but it has %u",
		LIMIT_MAP_PAIRS, pairs);
	return true;
}

/* Handlers may unpack any parameter except the lists of an append, which they read in place. */
static bool has_too_many_values(struct request *request)
{
	if (request->params.size <= LIMIT_TREE_VALUES) /* each value takes at least a byte */
		return false;
	for (const char *const *name = request->method->arguments; *name != NULL; name++) {
		bool in_place = request->method->handle == method_append &&
				(strcmp(*name, "events") == 0 || strcmp(*name, "writes") == 0 ||
				 strcmp(*name, "checks") == 0 || strcmp(*name, "created") == 0);
		struct span raw;
		uint64_t values;

		if (in_place || !arguments_find(&request->arguments, *name, &raw) ||
		    mp_measure(raw, &values) == 0 || values <= LIMIT_TREE_VALUES)
			continue;
		request_answer_invalid(request, *name,
				       "parameter %s is too large: it must contain at most %u "
				       "values, but contains %" PRIu64,
				       *name, LIMIT_TREE_VALUES, values);
		return true;
	}
	return false;
}

/*
 * A connection says in `hello` that it is strict. Of a request that another node sends on, that node says it. `hello`
 * itself takes any key, since a client says there what it is.
 */
static bool refuse_unknown_key(struct request *request, const struct span *given)
{
	struct unknown_key unknown;
	bool strict = session_is_strict(request->session);

	if (request->method->handle == method_hello)
		return false;
	if (given[ARGUMENT_STRICT].data != NULL && !request_arg_bool(request, "strict", &strict))
		return true;
	request->arguments.strict = strict;
	if (arguments_keep_named(&request->arguments, request->method->arguments, &unknown))
		return false;
	request_answer_invalid(request, unknown.name, "%s %s", unknown.name, unknown.message);
	return true;
}

static bool refuse(struct request *request, struct span method, bool has_map)
{
	struct span given[ARGUMENTS_COMMON];

	if (session_is_refused(request->session)) {
		request_answer_error(
			request, STATUS_UNAUTHENTICATED,
			"this port accepts only encrypted connections; use an annals:// or "
			"https:// URL (run `annald --print-connection` to get the URL)");
		return true;
	}
	if (node_has_rival(request->node)) {
		request_answer_retry(request, STATUS_NO_LEADER, NODE_FORMING_REASON,
				     REPLICA_RIVAL_MESSAGE);
		return true;
	}
	request->method = method_find(method);
	if (request->method == NULL) {
		answer_unknown_method(request, method);
		return true;
	}
	if (!has_map) {
		request_answer_invalid(request, "params",
				       "invalid request: 'params' must be an empty array or an "
				       "array that contains exactly one map");
		return true;
	}
	arguments_name(&request->arguments, request->method->arguments);
	arguments_values(&request->arguments, 0, ARGUMENTS_COMMON, given);
	return refuse_unknown_key(request, given) || !read_common_arguments(request, given) ||
	       has_too_many_pairs(request) || has_too_many_values(request);
}

static bool refuse_while_stopping(struct request *request)
{
	if (!request->node->stopping || (request->method->flags & METHOD_BEGINS) == 0)
		return false;
	request_answer_error(request, STATUS_SHUTTING_DOWN,
			     "this node is stopping; the request was not executed");
	return true;
}

void dispatch_admitted(struct request *request)
{
	struct node *node = request->node;

	if ((node->access != NULL && access_refuses(request)) || refuse_while_stopping(request) ||
	    (request->method->handle == method_erase && unset_rejects_erasure(request)) ||
	    !request_check_levels(request))
		request_release(request);
	else if ((request->method->flags & METHOD_READS) == 0 ||
		 !read_points_await_own_writes(node->read_points, request))
		request->method->handle(request);
}

static void admit(struct request *request)
{
	if (!admission_parks(request->node->admission, request))
		dispatch_admitted(request);
}

/* A forwarded request counts toward its client's account, instead of the connection between the nodes. */
static void attribute_forwarded(struct request *request)
{
	struct span who = access_client_of(request);

	if (who.size == 0)
		return;
	activity_release(request->activity);
	request->activity = activity_hold(activity_of_account(&request->node->activities, who));
}

static void dispatch_request(struct node *node, struct session *session, uint32_t msgid,
			     struct span method, struct span params)
{
	struct span map;
	bool has_map = find_params_map(params, &map);
	struct request *request = request_new(node, session, msgid, map);

	node->counters->requests++;
	if (refuse(request, method, has_map) || (node->access != NULL && expiry_rejects(request))) {
		ASSERT(request->answered);
		request_release(request);
		return;
	}
	deadlines_add(node->deadlines, &request->deadline);
	if (node->access != NULL && session_is_peer(session))
		attribute_forwarded(request);
	if (node->admission == NULL)
		dispatch_admitted(request);
	else if (!quota_delays(request, admit))
		admit(request);
}

/*
 * A node is read however much clients send, and there is room for few of them. Where there is a cluster key, a node has shown
 * its certificate; others may not take that room.
 */
static void take_for_node(struct node *node, struct session *session)
{
	if (node->settings.simulated_token != NULL)
		session_set_peer(session);
	if (node->access == NULL || node->settings.allow_plain || session_is_peer(session))
		session_is_of_node(session);
}

/* Unknown notifications are ignored, as MessagePack-RPC wants it. */
static void dispatch_notification(struct node *node, struct session *session, struct span method,
				  struct span params)
{
	ASSERT(node != NULL);
	if (span_equal_string(method, "credit"))
		subscribe_credit(session, params);
	else if (span_equal_string(method, "progress"))
		session_report_progress(session);
	else if (span_equal_string(method, "$node"))
		take_for_node(node, session);
}

static void end_session(struct session *session)
{
	subscriptions_end(session);
	requests_abandon(session);
	access_end_session(session);
}

static bool is_stranger(const struct node *node, const struct session *session)
{
	return node->access != NULL && access_is_stranger(node->access, session);
}

const struct session_handlers dispatch_handlers = {
	.request = dispatch_request,
	.notification = dispatch_notification,
	.cut_short = requests_cut_short,
	.is_stranger = is_stranger,
	.input_ended = requests_end_input,
	.ended = end_session,
};
