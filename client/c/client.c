/*
 * A client from its birth to its end, and its loop: one turn sends what waits and receives what has
 * come.
 */
#include "client/c/client.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"
#include "base/process_id.h"
#include "base/random.h"
#include "base/uuid.h"
#include "client/c/hello.h"
#include <errno.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#define CHECK_MS     100 /* how often silence is looked for while calls are in flight */
#define NODE_WAIT_MS 10  /* how soon a call that waits for a server looks for one again */
#define JITTER_MS    8u

const char *annal_version(void)
{
	return ANNAL_VERSION;
}

struct annal_bytes annal_text(const char *text)
{
	return (struct annal_bytes){text, text != NULL ? strlen(text) : 0};
}

void annal_new_id(uint8_t id[ANNAL_ID_BYTES])
{
	if (id != NULL)
		uuid7_generate(id);
}

void annal_id_from_name(const uint8_t name_space[ANNAL_ID_BYTES], const char *name,
			uint8_t id[ANNAL_ID_BYTES])
{
	/* A constant ID would make different events look like duplicates. */
	if (name_space == NULL || name == NULL || id == NULL)
		annal_new_id(id);
	else
		uuid5_of_name(name_space, span_of_string(name), id);
}

void annal_id_format(const uint8_t id[ANNAL_ID_BYTES], char text[ANNAL_ID_TEXT_BYTES])
{
	if (id != NULL && text != NULL)
		uuid_format(id, text);
	else if (text != NULL)
		text[0] = '\0';
}

bool annal_id_parse(const char *text, uint8_t id[ANNAL_ID_BYTES])
{
	return text != NULL && id != NULL && uuid_parse(text, id);
}

/* ---- life ---- */

static void write_ping(struct annal_client *client)
{
	struct wire_request request;

	wire_request_init(&request);
	wire_request_begin(&request, "ping", 0, false);
	wire_request_patch(&request, CLIENT_MSGID_PING, LIMIT_HANDSHAKE_MS, false);
	client->ping = request.bytes;
}

static struct annal_client *create(const struct uri *uri, struct error *error)
{
	struct tls_trust *trust = NULL;

	if (uri->encrypted && tls_trust_new(&trust, uri->ca, error) != 0)
		return NULL;
	struct annal_client *client = memory_zeroed(1, sizeof *client);

	client->options = *uri;
	client->trust = trust;
	TAILQ_INIT(&client->waiting);
	LIST_INIT(&client->subscriptions);
	decode_error_init(&client->error);
	decode_error_init(&client->answer_error);
	decode_events_init(&client->page_events);
	buffer_init(&client->answer);
	for (uint32_t i = 0; i < CLIENT_CALLS_MAX; i++)
		client->free_slots[i] = CLIENT_CALLS_MAX - 1 - i; /* slot 0 is taken first */
	client->free_count = CLIENT_CALLS_MAX;
	client->deadline_ms = INT64_MAX;
	client->now_ms = clock_monotonic_ms();
	client->looked_ms = client->now_ms;
	client->process = process_id();
	wake_open(&client->wake);
	client->loop_fd = -1;
	client->jitter_ms = (uint32_t)(random_u64() % JITTER_MS);
	for (uint32_t i = 0; i < uri->count; i++)
		server_add(client, &uri->addresses[i]);
	write_ping(client);
	return client;
}

struct annal_client *annal_client_new(const char *url, char *message, size_t size)
{
	struct uri uri;
	struct error error;
	struct annal_client *client =
		uri_parse(url, &uri, &error) == 0 ? create(&uri, &error) : NULL;

	if (client == NULL && message != NULL && size > 0)
		snprintf(message, size, "%s", error.message);
	return client;
}

struct annal_client *client_clone(struct annal_client *client)
{
	struct error error;
	struct annal_client *clone = create(&client->options, &error);

	if (clone == NULL) {
		client_fail(client, ANNAL_INVALID_ARGUMENT, "%s", error.message);
		return NULL;
	}
	for (uint32_t i = 0; i < client->servers_count; i++)
		server_add(clone, &client->servers[i].address);
	memcpy(clone->cluster, client->cluster, sizeof clone->cluster);
	return clone;
}

static void end_calls(struct annal_client *client)
{
	for (uint32_t slot = 0; slot < CLIENT_CALLS_MAX && client->calls[slot] != NULL; slot++) {
		struct call *call = client->calls[slot];

		if (call->done != NULL)
			call_give_up(client, call, ANNAL_MISUSE,
				     "the client was freed before the response arrived");
	}
}

void annal_client_free(struct annal_client *client)
{
	if (client == NULL)
		return;
	ASSERT(!client->calling_back && LIST_EMPTY(&client->subscriptions));
	client->closing = true;
	end_calls(client);
	ASSERT(call_count(client) == 0);
	for (uint32_t i = 0; i < client->servers_count; i++) {
		link_close(&client->servers[i].link);
		lookup_release(client->servers[i].lookup);
	}
	tls_trust_free(client->trust);
	for (uint32_t slot = 0; slot < CLIENT_CALLS_MAX && client->calls[slot] != NULL; slot++) {
		wire_request_close(&client->calls[slot]->request);
		buffer_close(&client->calls[slot]->refusal);
		memory_free(client->calls[slot]);
	}
	decode_error_close(&client->error);
	decode_error_close(&client->answer_error);
	buffer_close(&client->answer);
	buffer_close(&client->hello);
	buffer_close(&client->ping);
	decode_events_close(&client->page_events);
	memory_free(client->versions.items);
	marks_close(&client->stale);
	memory_free(client->pollfds);
	wake_close(&client->wake);
	if (client->loop_fd >= 0)
		close(client->loop_fd);
	memory_free(client);
}

enum annal_code client_fail(struct annal_client *client, enum annal_code code, const char *format,
			    ...)
{
	struct decode_error *error = &client->error;
	va_list args;

	ASSERT(code != ANNAL_OK);
	decode_error_clear(error);
	error->public.code = code;
	va_start(args, format);
	vsnprintf(error->public.message, sizeof error->public.message, format, args);
	va_end(args);
	return code;
}

const struct annal_error *annal_client_error(const struct annal_client *client)
{
	static const struct annal_error no_client = {
		.code = ANNAL_INVALID_ARGUMENT,
		.message = "the client is NULL; check the result of annal_client_new()"};

	return client != NULL ? &client->error.public : &no_client;
}

bool client_error_is_temporary(const struct annal_client *client)
{
	enum annal_code code = client->error.public.code;

	return code == ANNAL_UNREACHABLE || code == ANNAL_TIMEOUT || code == ANNAL_NO_LEADER ||
	       code == ANNAL_NOT_LEADER || code == ANNAL_OVERLOADED || code == ANNAL_NOT_READY ||
	       code == ANNAL_SHUTTING_DOWN;
}

struct decode_error client_take_error(struct annal_client *client)
{
	struct decode_error error = client->error;

	decode_error_init(&client->error);
	return error;
}

void client_restore_error(struct annal_client *client, const struct decode_error *error)
{
	decode_error_close(&client->error);
	client->error = *error;
}

/* ---- session ---- */

void client_observe(struct annal_client *client, uint64_t position)
{
	if (position > client->position)
		client->position = position;
}

uint64_t client_session_position(const struct annal_client *client)
{
	return client->options.session ? client->position : 0;
}

uint64_t annal_client_position(const struct annal_client *client)
{
	if (client == NULL)
		return 0;
	return client->position;
}

void annal_client_observe(struct annal_client *client, uint64_t position)
{
	if (client == NULL)
		return;
	client_observe(client, position);
}

/* ---- loop ---- */

static void client_check(const struct annal_client *client)
{
	ASSERT(client->servers_count > 0 && client->servers_count <= ANNAL_NODES_MAX);
	ASSERT(client->current < client->servers_count);
	ASSERT(client->leader == NULL ||
	       (client->leader >= client->servers &&
		client->leader < client->servers + client->servers_count));
	ASSERT(client->free_count <= CLIENT_CALLS_MAX && client->answering == NULL);
}

static void take_message(struct annal_client *client, struct server *server, struct span bytes)
{
	struct decode_message message;
	char farewell[DECODE_FAREWELL_BYTES];

	if (!decode_message(bytes, &message)) {
		server_failed(client, server,
			      "the node sent a message that is not part of the annal protocol");
	} else if (message.kind == DECODE_NOTIFICATION) {
		/* Without a subscription only "error" comes, and then the end of the connection. */
		if (span_equal_string(message.method, "error")) {
			MP_UNPACK(params, message.body);

			decode_farewell(message.body, farewell);
			if (mp_equals(mp_get(mp_at(params, 0), "reason"), "expired"))
				call_repeat_unexecuted(client, server, farewell);
			server_failed(client, server, farewell);
		}
	} else if (message.msgid == CLIENT_MSGID_HELLO) {
		if (message.failed && !server_has_open_twin(server) &&
		    !hello_may_pass_later(client, message.body, client->was_revoked))
			call_refuse_waiting(client, message.body);
		client->was_revoked &= message.failed;
		server_greeting(client, server, &message);
	} else if (message.msgid == CLIENT_MSGID_PING) {
		if (server_take_ping(client, server, message.body))
			call_leave_stalled(client, server);
	} else {
		call_answer(client, server, &message);
	}
}

static void receive(struct annal_client *client, struct server *server)
{
	struct error error;
	struct span bytes;
	int status = link_receive(&server->link, client->now_ms, &error);

	if (status == 0)
		server_heard(server);
	while (status == 0 && server->link.state == LINK_OPEN) {
		status = link_next(&server->link, &bytes, &error);
		if (status != 1)
			break;
		take_message(client, server, bytes);
		status = 0;
	}
	/* The next turn may be far away, and a handshake in the background must not wait for it. */
	if (status == 0 && !server->greeted)
		status = link_flush(&server->link, &error);
	if (status == -ECONNRESET && !server->greeted)
		server_failed(client, server,
			      "the node closed the connection before the handshake; check that "
			      "this is a client port");
	else if (status < 0)
		server_failed(client, server, error.message);
	server->distrusted = status == -EACCES;
}

static void work_on_server(struct annal_client *client, struct server *server, short revents)
{
	struct error error;

	if (server->link.state == LINK_CLOSED)
		return;
	bool was_open = server->link.state == LINK_OPEN;

	if (revents != 0 && link_progress(&server->link, client->now_ms, &error) != 0)
		server_failed(client, server, error.message);
	else if (was_open && (revents & (POLLIN | POLLHUP | POLLERR)) != 0)
		receive(client, server);
	call_take_back(client, server);
	if (server->distrusted)
		call_end_without_trust(client);
}

static struct annal_subscription *first_served(const struct annal_client *client)
{
	return client->skips_subscriptions ? NULL : LIST_FIRST(&client->subscriptions);
}

int64_t client_quiet_ms(const struct annal_client *client)
{
	int64_t quiet = INT64_MAX;
	const struct annal_subscription *subscription;
	const struct call *call;

	if (client->deadline_ms != INT64_MAX)
		quiet = client->deadline_ms - client->now_ms;
	TAILQ_FOREACH (call, &client->waiting, entry) {
		int64_t left = call->due_ms - client->now_ms;

		left = left > 0 ? left : NODE_WAIT_MS;
		quiet = left < quiet ? left : quiet;
	}
	for (uint32_t i = 0; i < client->servers_count; i++)
		if (!TAILQ_EMPTY(&client->servers[i].in_flight) && quiet > CHECK_MS)
			quiet = CHECK_MS;
	if (client->skips_subscriptions && quiet > CHECK_MS)
		quiet = CHECK_MS;
	for (subscription = first_served(client); subscription != NULL;
	     subscription = LIST_NEXT(subscription, entry)) {
		int64_t most = subscription->state == SUBSCRIPTION_LIVE ? CHECK_MS : NODE_WAIT_MS;

		quiet = most < quiet ? most : quiet;
	}
	if (client->wake.fd < 0 && quiet > CHECK_MS)
		quiet = CHECK_MS;
	return quiet > 0 ? quiet : 0;
}

/* Adds one to the descriptors of poll(2), as number `count`. It ignores -1, as a closed link has. */
static void watch(struct annal_client *client, size_t count, int fd, short events)
{
	client->pollfds = decode_make_room(client->pollfds, count, &client->pollfds_capacity,
					   sizeof client->pollfds[0]);
	client->pollfds[count] = (struct pollfd){.fd = fd, .events = events};
}

/* Write what is queued for the node. */
static void flush(struct annal_client *client, struct server *server)
{
	struct error error;

	if (link_flush(&server->link, &error) == 0)
		return;
	server_failed(client, server, error.message);
	call_take_back(client, server);
}

/*
 * Adds all links: those of the servers, then those of the subscriptions; and last what wakes the client.
 * Servers are flushed before, so that all requests of a turn leave in one write.
 */
static size_t watch_all(struct annal_client *client)
{
	struct annal_subscription *subscription;
	size_t count = 0;

	for (uint32_t i = 0; i < client->servers_count; i++) {
		struct server *server = &client->servers[i];

		flush(client, server);
		watch(client, count++, server->link.fd, link_poll_events(&server->link, true));
	}
	for (subscription = first_served(client); subscription != NULL;
	     subscription = LIST_NEXT(subscription, entry))
		watch(client, count++, subscription->link.fd,
		      link_poll_events(&subscription->link, subscription->starving_ms != 0));
	watch(client, count++, client->wake.fd, POLLIN);
	return count;
}

static void run_timers(struct annal_client *client)
{
	struct annal_subscription *subscription;

	client->now_ms = clock_monotonic_ms();
	for (uint32_t i = 0; i < client->servers_count; i++) {
		server_check_silence(client, &client->servers[i]);
		call_take_back(client, &client->servers[i]);
	}
	for (subscription = first_served(client); subscription != NULL;
	     subscription = LIST_NEXT(subscription, entry))
		subscription_work(subscription, 0);
	call_expire(client);
	client->started = false;
	call_dispatch(client);
}

/* `count` is what watch_all() returned. */
static void wait_and_work(struct annal_client *client, size_t count, int64_t wait_ms)
{
	uint32_t servers_count = client->servers_count; /* answers may add some */
	const struct pollfd *pollfd = client->pollfds + servers_count;
	struct annal_subscription *subscription;

	ASSERT(wait_ms >= 0 && wait_ms <= INT32_MAX);
	int ready = poll(client->pollfds, count, (int)wait_ms);

	client->now_ms = clock_monotonic_ms();
	client->looked_ms = client->now_ms;
	if (ready <= 0)
		return;
	if (client->pollfds[count - 1].revents != 0)
		wake_heard(&client->wake);
	/*
	 * Subscriptions come first: answers of the servers run callbacks, and a callback may free a
	 * subscription.
	 */
	for (subscription = first_served(client); subscription != NULL;
	     subscription = LIST_NEXT(subscription, entry)) {
		if (pollfd->revents != 0)
			subscription_work(subscription, pollfd->revents);
		pollfd++;
	}
	for (uint32_t i = 0; i < servers_count; i++)
		work_on_server(client, &client->servers[i], client->pollfds[i].revents);
}

/*
 * The program did something else for a while, so answers may lie in the sockets unread. Read them
 * before the timers take that for silence.
 */
static void look_after_absence(struct annal_client *client)
{
	if (clock_monotonic_ms() - client->looked_ms >= 2 * CHECK_MS)
		wait_and_work(client, watch_all(client), 0);
}

void client_leave_parent(struct annal_client *client)
{
	static const char problem[] = "the connection belongs to the parent process";
	struct annal_subscription *subscription;

	if (client->process == process_id())
		return;
	client->process = process_id();
	wake_close(&client->wake);
	wake_open(&client->wake);
	if (client->loop_fd >= 0) /* to change it would change what the parent watches */
		close(client->loop_fd);
	client->loop_fd = -1;
	client->now_ms = clock_monotonic_ms();
	client->jitter_ms = (uint32_t)(random_u64() % JITTER_MS);
	for (uint32_t i = 0; i < client->servers_count; i++) {
		struct server *server = &client->servers[i];

		/* The thread that looks the name up exists in the parent only. */
		if (server->lookup != NULL && !lookup_is_done(server->lookup)) {
			lookup_release(server->lookup);
			server->lookup = NULL;
		}
		if (server->link.state == LINK_CLOSED)
			continue;
		server_failed(client, server, problem);
		call_take_back(client, server);
		server->failures = 0;
		server->retry_ms = client->now_ms;
	}
	LIST_FOREACH (subscription, &client->subscriptions, entry)
		subscription_lose(subscription, problem);
}

void client_turn(struct annal_client *client, int64_t wait_ms)
{
	size_t callbacks = client->callbacks;

	ASSERT(!client->calling_back);
	client_check(client);
	client_leave_parent(client);
	look_after_absence(client);
	run_timers(client);
	size_t count = watch_all(client);

	if (client->callbacks != callbacks)
		return; /* what the callbacks started is sent before the loop waits */
	int64_t quiet = client_quiet_ms(client);

	wait_and_work(client, count, wait_ms < quiet ? wait_ms : quiet);
}

void client_turn_for_call(struct annal_client *client)
{
	if (!LIST_EMPTY(&client->subscriptions)) {
		int64_t now_ms = clock_monotonic_ms();

		client->skips_subscriptions = now_ms < client->subscriptions_due_ms;
		if (!client->skips_subscriptions)
			client->subscriptions_due_ms = now_ms + CHECK_MS;
	}
	client_turn(client, LIMIT_TIMEOUT_MS_DEFAULT);
	client->skips_subscriptions = false;
}

bool client_turn_or_wake(struct annal_client *client, int64_t left_ms)
{
	client_turn(client, left_ms > 0 && !wake_is_due(&client->wake) ? left_ms : 0);
	return wake_take(&client->wake) || left_ms <= 0;
}

void client_send(struct annal_client *client)
{
	client_check(client);
	client_leave_parent(client);
	run_timers(client);
	for (uint32_t i = 0; i < client->servers_count; i++)
		flush(client, &client->servers[i]);
}

size_t annal_poll(struct annal_client *client, uint32_t timeout_ms)
{
	if (client == NULL)
		return 0;
	int64_t end = clock_monotonic_ms() + timeout_ms;

	if (!call_may_block(client))
		return 0;
	client->callbacks = 0;
	while (!client_turn_or_wake(client, end - clock_monotonic_ms()) && client->callbacks == 0)
		;
	client_send(client); /* what the callbacks started goes out with this turn */
	return client->callbacks;
}

size_t annal_in_flight(const struct annal_client *client)
{
	if (client == NULL)
		return 0;
	return call_count(client);
}
