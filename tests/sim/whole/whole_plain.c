/*
 * A connection to one node, for programs that speak the protocol themselves, as one in any language would: no
 * retry, no second node, and every answer taken at its word.
 */
#include "tests/sim/whole/whole_plain.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>

#define HELLO_MSGID UINT32_MAX
#define SILENT_NS   (4 * OS_SECOND) /* without a word although something is awaited: another node */

void plain_init(struct plain *plain)
{
	*plain = (struct plain){0};
	link_init(&plain->link);
}

void plain_close(struct plain *plain)
{
	link_close(&plain->link);
	plain->node = 0;
}

static void lost(struct plain *plain, const char *problem)
{
	os_trace("plain connection to node %u: %s", plain->node, problem);
	whole_saw(WHOLE_SEEN_PLAIN_LOST);
	plain_close(plain);
}

/* The requests behind it wait until it is decided. */
static void log_in(struct plain *plain)
{
	struct wire_request request;

	wire_request_init(&request);
	wire_request_begin(&request, "hello", 1, false);
	wire_write_text(&request.bytes, "token", WHOLE_TOKEN);
	wire_request_patch(&request, HELLO_MSGID, 5000, false);
	plain_write(plain, buffer_span(&request.bytes));
	wire_request_close(&request);
}

bool plain_open(struct plain *plain, unsigned node)
{
	struct address address = {.port = WHOLE_CLIENT_PORT};
	struct error error;

	ASSERT(plain->node == 0);
	snprintf(address.host, sizeof address.host, "10.0.0.%u", node);
	plain->node = node;
	plain->heard_at = os.now;
	plain->is_authenticated = !whole.login;
	if (link_open(&plain->link, &address, 0, &error) == 0) {
		if (whole.login)
			log_in(plain);
		return true;
	}
	lost(plain, error.message);
	return false;
}

void plain_write(struct plain *plain, struct span bytes)
{
	link_write(&plain->link, bytes);
}

bool plain_turn(struct plain *plain, uint32_t wait_ms, bool reads)
{
	struct pollfd pollfd = {.fd = plain->link.fd,
				.events = link_poll_events(&plain->link, reads)};
	struct error error;
	int status;

	ASSERT(plain->node != 0);
	poll(&pollfd, 1, (int)wait_ms);
	bool was_open = plain->link.state == LINK_OPEN;

	status = link_progress(&plain->link, 0, &error);
	if (status == 0 && was_open && reads &&
	    (pollfd.revents & (POLLIN | POLLHUP | POLLERR)) != 0) {
		status = link_receive(&plain->link, 0, &error);
		plain->heard_at = os.now;
	}
	if (status == 0 && reads && os.now > plain->heard_at + SILENT_NS)
		status = error_set(&error, -ETIMEDOUT, "silence");
	if (status != 0)
		lost(plain, error.message);
	return status == 0;
}

/* A node that was frozen or has no leader may fail to authenticate a valid token in time. */
static bool is_transient(struct span error_map)
{
	struct decode_error error;

	decode_error_init(&error);
	enum annal_code code =
		decode_error(error_map, &error) ? error.public.code : ANNAL_BAD_ANSWER;

	os_trace("hello failed: %s", error.public.message);
	decode_error_close(&error);
	return code == ANNAL_TIMEOUT || code == ANNAL_NO_LEADER || code == ANNAL_NOT_READY ||
	       code == ANNAL_SHUTTING_DOWN;
}

/* A node closes a connection that has not authenticated within five seconds. */
static bool is_login_overdue(const struct plain *plain, const struct decode_message *message)
{
	struct mp_reader reader = mp_reader_of(message->body);
	struct decode_error error;
	struct span map;
	uint32_t count;

	if (plain->is_authenticated || message->kind != DECODE_NOTIFICATION ||
	    !span_equal_string(message->method, "error") || !mp_read_array(&reader, &count) ||
	    !mp_read_raw(&reader, &map))
		return false;
	decode_error_init(&error);
	bool is_overdue = decode_error(map, &error) && error.public.code == ANNAL_UNAUTHENTICATED;

	decode_error_close(&error);
	return is_overdue;
}

bool plain_next(struct plain *plain, struct decode_message *message)
{
	struct error error;
	struct span bytes;
	int status = plain->node == 0 ? 0 : link_next(&plain->link, &bytes, &error);

	if (status == 0)
		return false;
	if (status < 0 || !decode_message(bytes, message)) {
		os_violation("node %u sent what is no message", plain->node);
		return false;
	}
	if (is_login_overdue(plain, message)) {
		lost(plain, "it did not authenticate in time");
		return false;
	}
	if (message->msgid != HELLO_MSGID || (message->failed && !is_transient(message->body)))
		return true;
	if (message->failed) { /* the node rejects the requests that follow as UNAUTHENTICATED */
		lost(plain, "it could not authenticate");
		return false;
	}
	plain->is_authenticated = true;
	return plain_next(plain, message);
}
