/* A client that speaks HTTP to a whole node (whole_node.h): what node/net/connection.c does, without a socket. */
#ifndef TESTS_HTTP_CLIENT_H
#define TESTS_HTTP_CLIENT_H

#include "node/http/exchange.h"
#include "tests/unit/node/whole_node.h"

struct http_client {
	struct whole_node *whole;
	struct session *session;
	struct translator *translator;
	struct buffer out; /* what the node has sent */
	bool paused, closed;
};

static void http_client_write(void *arg, struct buffer *out)
{
	struct http_client *client = arg;

	ASSERT(!client->closed);
	buffer_append_span(&client->out, buffer_span(out));
	buffer_clear(out);
}

static void http_client_answer(void *arg, struct buffer *out)
{
	struct http_client *client = arg;

	if (client->closed)
		buffer_clear(out);
	else
		http_translation.answer(client->translator, out);
	if (client->session != NULL)
		session_set_unsent(client->session, 0);
}

static void http_client_pause(void *arg, bool paused)
{
	struct http_client *client = arg;

	client->paused = paused;
}

static void http_client_end(void *arg)
{
	struct http_client *client = arg;

	client->closed = true;
}

static void http_client_dirty(void *arg)
{
	(void)arg; /* each turn looks at it */
}

static inline struct session *http_client_session(struct http_client *client)
{
	const struct session_transport transport = {.arg = client,
						    .write = http_client_answer,
						    .pause = http_client_pause,
						    .close = http_client_end};

	client->session = session_new(&client->whole->node, &transport, "test");
	return client->session;
}

static struct session *http_client_renew(void *arg)
{
	struct http_client *client = arg;
	struct session *before = client->session;

	client->session = NULL;
	session_free(before);
	return http_client_session(client);
}

static inline void http_client_open(struct http_client *client, struct whole_node *whole)
{
	const struct translator_way way = {.arg = client,
					   .write = http_client_write,
					   .close = http_client_end,
					   .dirty = http_client_dirty,
					   .renew = http_client_renew};

	*client = (struct http_client){.whole = whole};
	client->translator =
		http_translation.begin(&whole->node, http_client_session(client), &way);
}

static inline void http_client_send(struct http_client *client, const void *bytes, size_t size)
{
	if (!client->closed && size > 0)
		http_translation.receive(client->translator, bytes, size);
}

static inline void http_client_turn(struct http_client *client)
{
	whole_node_turn(client->whole);
	session_flush(client->session);
	if (!client->closed)
		http_translation.flush(client->translator);
}

/* Turns until nothing has been under way for a while, or for about ten seconds. */
static inline void http_client_settle(struct http_client *client)
{
	for (int turns = 0, quiet = 0; turns < 10000 && quiet < 20; turns++) {
		http_client_turn(client);
		bool is_busy = session_requests_in_flight(client->session) > 0 ||
			       http_translation.owes_response(client->translator);

		quiet = is_busy ? 0 : quiet + 1;
		if (quiet == 0)
			usleep(turns < 100 ? 50 : 1000);
	}
}

static inline void http_client_close(struct http_client *client)
{
	session_free(client->session);
	client->session = NULL;
	http_translation.end(client->translator);
	buffer_close(&client->out);
}

#endif
