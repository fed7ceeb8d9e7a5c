/*
 * A link is a session with one set of credentials and one client address, shared by the calls of a connection that have both.
 * It logs in with `hello`, sends the calls' requests to the session, and passes responses and notifications back.
 */
#include "node/grpc/inside.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/access/access.h"
#include "node/access/audit.h"
#include "node/access/jwt.h"
#include "node/access/session_expiry.h"
#include "node/core/core.h"
#include "node/grpc/credentials.h"
#include "node/net/envelope.h"
#include "node/net/error_answer.h"
#include "node/net/session.h"
#include "node/request/methods.h"

#define QUEUED_BYTES    (1 * MIB)  /* of requests; beyond this, calls wait */
#define KEPT_BYTES      (64 * KIB) /* an empty buffer that is larger is freed */
#define READ_TIMEOUT_MS 30000      /* for each page of a read without a deadline */
#define HELLO_MSGID     0u

struct invocation {
	struct hash_table_link in_link;
	uint32_t msgid;
	struct grpc_call *call; /* NULL: the call has ended */
	grpc_answered *answered;
	void *arg;
	bool subscribes;
	LIST_ENTRY(invocation) in_call, in_all;
};

struct link {
	struct host *host;
	struct session *session;
	struct buffer authorization;
	struct buffer requests, responses; /* that the other side has not taken yet */
	struct buffer refusal;             /* the error map of a failed login */
	struct hash_table invocations;     /* by msgid */
	LIST_HEAD(, invocation) all;
	struct hash_table subscribers; /* calls, by the number of their subscription */
	struct call_queue waiting;     /* for the login, or for room */
	uint32_t calls, msgid;
	unsigned logins; /* attempts so far */
	bool needs_hello, logging_in;
	bool serves_waiting;            /* otherwise a call must not overtake those that wait */
	bool retired;                   /* new calls do not use it */
	bool dirty, paused, backlogged; /* as told by, or to, the session */
	TAILQ_ENTRY(link) in_host;
};

/* ---- the session's transport ---- */

static void transport_write(void *arg, struct buffer *out)
{
	struct link *link = arg;
	struct buffer empty = link->responses;

	if (empty.size == 0) {
		link->responses = *out;
		*out = empty;
	} else {
		buffer_append_span(&link->responses, buffer_span(out));
		buffer_clear(out);
	}
	host_wake(link->host);
}

static void transport_pause(void *arg, bool paused)
{
	struct link *link = arg;

	link->paused = paused;
	host_wake(link->host);
}

static void transport_close(void *arg)
{
	struct link *link = arg;

	link->retired = true;
}

static void transport_dirty(void *arg)
{
	struct link *link = arg;

	link->dirty = true;
	host_wake(link->host);
}

/* ---- requests ---- */

static void write_request(struct buffer *into, uint32_t msgid, const char *method)
{
	mp_write_array(into, 4);
	mp_write_u64(into, 0);
	mp_write_u64(into, msgid);
	mp_write_string(into, method);
	mp_write_array(into, 1);
}

uint64_t grpc_timeout_ms(const struct grpc_call *call, const char *name)
{
	if (call == NULL || call->deadline.at_ms == 0 || call->finished) {
		const struct method *method = method_find(span_of_string(name));
		uint64_t usual = call != NULL ? call->host->node->settings.timeout_ms
					      : LIMIT_TIMEOUT_MS_DEFAULT;
		bool reads = method != NULL && (method->flags & METHOD_READS) != 0;

		return reads && usual < READ_TIMEOUT_MS ? READ_TIMEOUT_MS : usual;
	}
	int64_t left_ms = call->deadline.at_ms - clock_monotonic_ms();

	if (left_ms > (int64_t)LIMIT_TIMEOUT_MS_MAX)
		return LIMIT_TIMEOUT_MS_MAX;
	return left_ms > 0 ? (uint64_t)left_ms : 1;
}

/* A message beyond the session's limits would end the session, and with it every call that shares it. */
static void withdraw_if_too_large(struct link *link, size_t at, uint32_t msgid)
{
	struct span request = span_of(link->requests.data + at, link->requests.size - at);
	uint64_t limit = link->host->node->settings.max_message, values = 0;

	if (request.size > LIMIT_MESSAGE_VALUES)
		(void)mp_measure(request, &values);
	if (request.size <= limit && values <= LIMIT_MESSAGE_VALUES)
		return;
	link->requests.size = at;
	mp_write_array(&link->responses, 4);
	mp_write_u64(&link->responses, 1);
	mp_write_u64(&link->responses, msgid);
	if (request.size > limit)
		error_answer_too_large(&link->responses, limit, request.size,
				       "the request is too large");
	else
		error_answer_too_large(&link->responses, LIMIT_MESSAGE_VALUES, values,
				       "the request has too many values");
	mp_write_nil(&link->responses);
}

/* The timeout comes first, so that one in `params` overrides it. */
static struct invocation *invoke(struct link *link, struct grpc_call *call, const char *method,
				 struct span params)
{
	struct invocation *invocation = memory_zeroed(1, sizeof *invocation);
	struct mp_reader reader = mp_reader_of(params);
	size_t at = link->requests.size;
	uint32_t pairs;
	bool is_map = mp_read_map(&reader, &pairs);

	ASSERT(is_map);
	link->msgid = link->msgid % UINT32_MAX + 1;
	invocation->msgid = link->msgid;
	invocation->call = call;
	hash_table_put(&link->invocations, &invocation->in_link,
		       hash_table_hash_number(link->msgid));
	LIST_INSERT_HEAD(&link->all, invocation, in_all);
	if (call != NULL)
		LIST_INSERT_HEAD(&call->invocations, invocation, in_call);
	write_request(&link->requests, link->msgid, method);
	mp_write_map(&link->requests, pairs + 1);
	mp_put_u64(&link->requests, "timeout_ms", grpc_timeout_ms(call, method));
	buffer_append(&link->requests, reader.at, (size_t)(reader.end - reader.at));
	withdraw_if_too_large(link, at, link->msgid);
	host_wake(link->host);
	return invocation;
}

static void disown(struct invocation *invocation)
{
	if (invocation->call == NULL)
		return;
	if (invocation->call->subscribing == invocation)
		invocation->call->subscribing = NULL;
	LIST_REMOVE(invocation, in_call);
	invocation->call = NULL;
}

static void free_invocation(struct link *link, struct invocation *invocation)
{
	disown(invocation);
	hash_table_remove(&link->invocations, &invocation->in_link);
	LIST_REMOVE(invocation, in_all);
	memory_free(invocation);
}

void grpc_invoke(struct grpc_call *call, const char *method, struct span params,
		 grpc_answered *answered, void *arg)
{
	struct invocation *invocation = invoke(call->link, call, method, params);

	invocation->answered = answered;
	invocation->arg = arg;
}

/* ---- subscriptions ---- */

static void end_subscription(struct link *link, uint64_t number)
{
	struct buffer params = {0};

	mp_write_map(&params, 1);
	mp_put_u64(&params, "subscription", number);
	(void)invoke(link, NULL, "unsubscribe", buffer_span(&params));
	buffer_close(&params);
}

static void forget_subscription(struct grpc_call *call)
{
	hash_table_remove(&call->link->subscribers, &call->in_subscriptions);
	call->subscription = 0;
}

void grpc_unsubscribe(struct grpc_call *call)
{
	if (call->subscribing != NULL)
		disown(call->subscribing);
	if (call->subscription == 0)
		return;
	end_subscription(call->link, call->subscription);
	forget_subscription(call);
}

void grpc_subscribe(struct grpc_call *call, struct span params, grpc_answered *answered,
		    grpc_notified *notified)
{
	grpc_unsubscribe(call);
	call->notified = notified;
	call->subscribing = invoke(call->link, call, "subscribe", params);
	call->subscribing->answered = answered;
	call->subscribing->subscribes = true;
}

static void take_subscription(struct link *link, struct grpc_call *call, struct span result)
{
	MP_UNPACK(map, result);
	uint64_t number;

	if (!mp_u64(mp_get(map, "subscription"), &number))
		return;
	if (call == NULL) {
		end_subscription(link, number);
		return;
	}
	call->subscription = number;
	hash_table_put(&link->subscribers, &call->in_subscriptions, hash_table_hash_number(number));
}

/* ---- what the session sends ---- */

/* Returns whether the error is about a JWT with a valid signature, which is therefore no user's password. */
static bool is_about_signed_jwt(const msgpack_object *error)
{
	for (enum jwt_verdict verdict = JWT_AUDIENCE; verdict < JWT_ACCEPTED; verdict++)
		if (mp_equals(mp_get(error, "reason"), jwt_reason(verdict)))
			return true;
	return false;
}

/* If a JWT is not a password either, the client learns why it was rejected as a JWT. */
static void take_hello(struct link *link, bool failed, struct span error)
{
	MP_UNPACK(map, error);
	bool is_wrong = mp_equals(mp_get(map, "code"), "UNAUTHENTICATED");

	link->needs_hello = is_wrong && !is_about_signed_jwt(map) &&
			    credentials_attempts(buffer_span(&link->authorization)) > link->logins;
	link->logging_in = link->needs_hello;
	link->retired |= failed && !link->needs_hello;
	if (!is_wrong && !mp_equals(mp_get(map, "code"), "INVALID_ARGUMENT"))
		buffer_clear(&link->refusal);
	if (failed && link->refusal.size == 0 &&
	    (!link->needs_hello || mp_get(map, "reason") != NULL))
		buffer_append_span(&link->refusal, error);
}

static struct invocation *find_invocation(const struct link *link, uint64_t msgid)
{
	for (struct hash_table_link *at =
		     hash_table_first(&link->invocations, hash_table_hash_number(msgid));
	     at != NULL; at = hash_table_next(at))
		if (CONTAINER_OF(at, struct invocation, in_link)->msgid == msgid)
			return CONTAINER_OF(at, struct invocation, in_link);
	return NULL;
}

static void complete(struct link *link, struct invocation *invocation, bool failed,
		     struct span answer)
{
	struct invocation done = *invocation;

	free_invocation(link, invocation);
	if (done.subscribes && !failed)
		take_subscription(link, done.call, answer);
	if (done.call != NULL && !done.call->finished && done.answered != NULL)
		done.answered(done.call, done.arg, failed, answer);
}

static void take_response(struct link *link, const struct envelope *response)
{
	struct invocation *invocation = find_invocation(link, response->msgid);
	bool failed = response->error.size > 0;

	if (response->msgid == HELLO_MSGID)
		take_hello(link, failed, response->error);
	else if (invocation != NULL)
		complete(link, invocation, failed, failed ? response->error : response->value);
}

static struct grpc_call *find_subscriber(const struct link *link, uint64_t number)
{
	for (struct hash_table_link *at =
		     hash_table_first(&link->subscribers, hash_table_hash_number(number));
	     at != NULL; at = hash_table_next(at))
		if (CONTAINER_OF(at, struct grpc_call, in_subscriptions)->subscription == number)
			return CONTAINER_OF(at, struct grpc_call, in_subscriptions);
	return NULL;
}

/* The session has ended and responds to nothing more. */
static void take_last_error(struct link *link)
{
	struct grpc_call *call;

	LIST_FOREACH (call, &link->host->calls, in_host)
		if (call->link == link)
			call_cut_short(
				call, GRPC_UNAVAILABLE,
				expiry_has_passed(link->session)
					? EXPIRY_MESSAGE
					: "the call's session has ended; see the node's log");
	while (!LIST_EMPTY(&link->all))
		free_invocation(link, LIST_FIRST(&link->all));
}

static void take_notification(struct link *link, struct span name, struct span params)
{
	struct mp_reader inside = mp_reader_of(params);
	uint64_t number;
	uint32_t count;

	if (span_equal_string(name, "error"))
		take_last_error(link);
	if (!mp_read_array(&inside, &count) || !mp_read_u64(&inside, &number))
		return;
	struct grpc_call *call = find_subscriber(link, number);

	if (call != NULL && span_equal_string(name, "dropped"))
		forget_subscription(call);
	if (call != NULL && !call->finished)
		call->notified(call, name, &inside, count - 1);
}

/* ---- the exchange ---- */

/* Gives the memory of a buffer that has been processed back to its place, if that is still empty. */
static void recycle(struct buffer *place, struct buffer *used)
{
	if (place->data != NULL || used->capacity > KEPT_BYTES) {
		buffer_close(used);
		return;
	}
	buffer_clear(used);
	*place = *used;
}

static void send_hello(struct link *link)
{
	struct buffer hello = {0};

	link->needs_hello = false;
	write_request(&hello, HELLO_MSGID, "hello");
	credentials_write(&hello, buffer_span(&link->authorization), link->logins++);
	session_receive(link->session, hello.data, hello.size);
	buffer_close(&hello);
}

static void send_requests(struct link *link)
{
	struct buffer requests = link->requests;

	buffer_init(&link->requests);
	session_receive(link->session, requests.data, requests.size);
	recycle(&link->requests, &requests);
}

/* A session writes only complete messages. */
static void take_responses(struct link *link)
{
	struct buffer responses = link->responses;
	struct mp_reader reader = mp_reader_of(buffer_span(&responses));
	struct envelope message;

	buffer_init(&link->responses);
	while (envelope_read(&reader, &message)) {
		if (message.is_response)
			take_response(link, &message);
		else
			take_notification(link, message.method, message.value);
	}
	recycle(&link->responses, &responses);
}

static bool has_room(const struct link *link)
{
	return !link->logging_in && !link->paused && !host_is_backlogged(link->host) &&
	       link->host->decoding == NULL && link->requests.size < QUEUED_BYTES &&
	       link->invocations.count < LIMIT_REQUESTS_IN_FLIGHT;
}

static bool exchange(struct link *link)
{
	bool sends = link->requests.size > 0 && !link->logging_in;
	bool busy = link->needs_hello || sends || link->dirty;
	struct grpc_call *call;

	if (link->needs_hello)
		send_hello(link);
	if (sends)
		send_requests(link);
	if (link->dirty) {
		link->dirty = false;
		session_flush(link->session);
	}
	bool responded = link->responses.size > 0;

	if (responded)
		take_responses(link);
	/* The session learns of the calls' output only when there is too much, so that one slow call does not stall the others. */
	if (responded || link->backlogged != host_is_backlogged(link->host)) {
		link->backlogged = host_is_backlogged(link->host);
		session_set_unsent(link->session,
				   link->backlogged ? session_unsent_max(link->session) + 1 : 0);
		busy = true;
	}
	link->serves_waiting = true;
	while (has_room(link) && (call = TAILQ_FIRST(&link->waiting)) != NULL) {
		TAILQ_UNLINK(&link->waiting, call, in_waiting);
		call_serve(call);
		busy = true;
	}
	link->serves_waiting = false;
	return busy;
}

/* ---- beginning and end ---- */

static struct link *new_link(struct host *host, struct span authorization, const char *peer_name)
{
	struct link *link = memory_zeroed(1, sizeof *link);
	const struct session_transport transport = {.arg = link,
						    .shared = &host->shared,
						    .write = transport_write,
						    .pause = transport_pause,
						    .close = transport_close,
						    .dirty = transport_dirty};

	link->host = host;
	link->session = session_new(host->node, &transport, peer_name);
	session_set_client(link->session, span_of_string("gRPC"));
	session_set_grpc(link->session);
	session_usage(link->session)->is_internal = host->service == NULL;
	buffer_append_span(&link->authorization, authorization);
	link->needs_hello = link->logging_in = authorization.size > 0;
	if (host->node->settings.providers_file[0] == '\0' &&
	    credentials_have_jwt_password(authorization))
		link->logins = 1; /* it can only be a password */
	TAILQ_INIT(&link->waiting);
	TAILQ_INSERT_TAIL(&host->links, link, in_host);
	host->link_count++;
	host_wake(host);
	return link;
}

static void free_link(struct link *link)
{
	ASSERT(link->calls == 0);
	if (link->requests.size > 0 && !link->logging_in)
		send_requests(link); /* those of the last end() */
	session_free(link->session);
	while (!LIST_EMPTY(&link->all))
		free_invocation(link, LIST_FIRST(&link->all));
	hash_table_close(&link->invocations);
	hash_table_close(&link->subscribers);
	buffer_close(&link->authorization);
	buffer_close(&link->requests);
	buffer_close(&link->responses);
	buffer_close(&link->refusal);
	TAILQ_REMOVE(&link->host->links, link, in_host);
	link->host->link_count--;
	memory_free(link);
}

static bool is_idle(const struct link *link)
{
	return link->calls == 0 &&
	       (link->invocations.count == 0 || session_has_failed(link->session)) &&
	       !link->logging_in;
}

bool links_work(struct host *host)
{
	struct link *next;
	bool busy = false;

	for (struct link *link = TAILQ_FIRST(&host->links); link != NULL; link = next) {
		busy |= exchange(link);
		next = TAILQ_NEXT(link, in_host);
		if (link->retired && is_idle(link))
			free_link(link);
	}
	return busy;
}

/*
 * A session whose user or token has been changed or deleted is retired, so that the credentials are checked again. A proxy does
 * not report that a client has left, so a new address replaces an idle session with the same credentials. Otherwise, former
 * clients would use up the account's connection limit.
 */
static struct link *find_link(struct host *host, struct span authorization, const char *peer_name)
{
	struct link *link, *idle = NULL, *replaced = NULL;
	uint32_t limit = host->is_proxy ? GRPC_PROXY_SESSIONS : GRPC_SESSIONS;

	TAILQ_FOREACH (link, &host->links, in_host) {
		link->retired |=
			link->authorization.size > 0 && !link->logging_in &&
			(session_is_stranger(link->session) || expiry_has_passed(link->session));
		if (!link->retired &&
		    span_equal(buffer_span(&link->authorization), authorization)) {
			if (strcmp(session_peer_name(link->session), peer_name) == 0)
				return link;
			if (replaced == NULL && is_idle(link))
				replaced = link;
		}
		if (idle == NULL && is_idle(link))
			idle = link;
	}
	if (replaced != NULL)
		free_link(replaced);
	else if (host->link_count >= GRPC_SESSIONS && idle != NULL)
		free_link(idle);
	return host->link_count < limit ? new_link(host, authorization, peer_name) : NULL;
}

bool link_attach(struct grpc_call *call, struct span authorization)
{
	struct host *host = call->host;

	if (host->node->access == NULL)
		authorization = span_of(NULL, 0);
	call->link = find_link(host, authorization, grpc_peer_name(call));
	if (call->link == NULL)
		return false;
	call->link->calls++;
	TAILQ_REMOVE(&host->links, call->link, in_host);
	TAILQ_INSERT_TAIL(&host->links, call->link, in_host);
	return true;
}

void link_detach(struct grpc_call *call)
{
	if (call->link == NULL)
		return;
	grpc_unsubscribe(call);
	while (!LIST_EMPTY(&call->invocations))
		disown(LIST_FIRST(&call->invocations));
	if (TAILQ_IS_LINKED(call, in_waiting))
		TAILQ_UNLINK(&call->link->waiting, call, in_waiting);
	call->link->calls--;
	call->link = NULL;
}

bool link_has_room(struct grpc_call *call)
{
	bool is_next = call->link->serves_waiting || TAILQ_EMPTY(&call->link->waiting);

	if (call->has_message && (call->method->flags & GRPC_ACKNOWLEDGES) != 0)
		return true;
	/* A canceled call cannot wait. */
	if (has_room(call->link) && (is_next || call->canceled))
		return true;
	if (!TAILQ_IS_LINKED(call, in_waiting))
		TAILQ_INSERT_TAIL(&call->link->waiting, call, in_waiting);
	return false;
}

bool grpc_is_overloaded(const struct grpc_call *call)
{
	return !has_room(call->link);
}

bool link_admits(struct grpc_call *call)
{
	struct link *link = call->link;

	if (link == NULL || !link_has_room(call))
		return false;
	if (link->refusal.size > 0) {
		call->host->service->fail(call, buffer_span(&link->refusal));
	} else if (expiry_has_passed(link->session)) {
		call_fail(call, STATUS_OVERLOADED, EXPIRY_MESSAGE);
	} else if ((call->method->flags & GRPC_PUBLIC) == 0 && session_is_stranger(link->session)) {
		audit_stranger(call->host->node->access, link->session, call->method->path);
		call_fail(call,
			  link->authorization.size > 0 ? STATUS_UNAUTHENTICATED
						       : STATUS_ACCESS_DENIED,
			  "this cluster requires authentication: put a user and password into the "
			  "connection string, or any user with a token as its password");
	}
	return !call->finished;
}

/* A JWT is not verified again, because its session can outlive both the token and its key. */
void link_attach_like(struct grpc_call *call, const struct grpc_call *like)
{
	bool is_attached = link_attach(call, buffer_span(&like->link->authorization));

	ASSERT(is_attached);
	if (expiry_share_identity(call->link->session, like->link->session))
		call->link->needs_hello = call->link->logging_in = false;
}

const char *grpc_user(const struct grpc_call *call)
{
	return access_who(call->link->session);
}

struct session *grpc_session(const struct grpc_call *call)
{
	return call->link->session;
}

bool grpc_allows(const struct grpc_call *call, enum method_needs verb, struct span name)
{
	return access_allows(call->link->session, verb, name);
}

uint32_t links_in_flight(const struct host *host)
{
	const struct link *link;
	size_t count = 0;

	TAILQ_FOREACH (link, &host->links, in_host)
		count += link->invocations.count + link->logging_in;
	return (uint32_t)count;
}

bool links_are_authenticated(const struct host *host)
{
	const struct link *link;

	TAILQ_FOREACH (link, &host->links, in_host)
		if (!session_is_stranger(link->session))
			return true;
	return false;
}

void links_cut_short(struct host *host)
{
	struct link *link;

	TAILQ_FOREACH (link, &host->links, in_host)
		session_cut_requests_short(link->session);
}

void links_close(struct host *host)
{
	while (!TAILQ_EMPTY(&host->links))
		free_link(TAILQ_FIRST(&host->links));
}
