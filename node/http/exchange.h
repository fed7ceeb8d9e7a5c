/*
 * One HTTP connection: the translator between its socket and its session (node/net/translator.h). Its requests are
 * answered one after the other:
 *
 *              a request is whole           http_exchange_call          its answer
 *   READING ─────────────────────► SERVING ─────────────────► CALLING ─────────────► READING
 *      ▲                              │                          │
 *      └──────── http_exchange_reply ─┘                          └─ of `subscribe` ─► STREAMING
 *
 *   any of them ── an answer says "Connection: close" ──► CLOSING
 *
 * If the node requires authentication, a body that grows beyond SESSION_ANONYMOUS_BYTES first takes the same path with a `ping`,
 * which checks its credentials. The incomplete bodies of an HTTP/2 connection count together.
 *
 * What is sent meanwhile waits, up to EXCHANGE_AHEAD_BYTES; then the socket is not read. Messages of the session beyond
 * EXCHANGE_LOOP_BYTES become JSON on a read thread (rendering.h). Loop thread.
 */
#ifndef NODE_HTTP_EXCHANGE_H
#define NODE_HTTP_EXCHANGE_H

#include "base/mp.h"
#include "node/http/reader.h"
#include "node/http/reply.h"
#include "node/net/socket.h"
#include "node/net/translator.h"

#define EXCHANGE_AHEAD_BYTES (64u * 1024u)
#define EXCHANGE_LOOP_BYTES                                                                        \
	(128 * KIB) /* a larger body or response is converted on another thread */
/* Checks come every 250 ms. Proxies end what is silent for a minute, and want to be the ones who end it. */
#define EXCHANGE_COMMENT_CHECKS 60u /* then a stream that has nothing to tell says so */

enum exchange_state {
	EXCHANGE_READING,
	EXCHANGE_SERVING,
	EXCHANGE_CALLING,
	EXCHANGE_STREAMING,
	EXCHANGE_CLOSING,
};

struct http_exchange;

/* What a method has answered: one map, or any value. Valid during the call. */
typedef void exchange_answered(struct http_exchange *exchange, bool failed, struct span answer);
/* Continues a request with its body as one MessagePack map, which is valid during the call. */
typedef void exchange_converted(struct http_exchange *exchange, struct span params);

struct http_exchange {
	struct node *node;
	struct session *session;
	size_t anonymous_bytes; /* its part of the sum in way.shared */
	struct translator_way way;
	char proxy[SOCKET_NAME_BYTES]; /* the peer's name if it is a trusted proxy, or empty */
	enum exchange_state state;
	struct http_reader reader; /* has the request while it is served */
	struct buffer ahead;       /* what has come behind it */
	struct buffer token;       /* the session has logged in with it; empty: it has not */
	struct buffer call;        /* a message that waits for the login */
	struct rendering *
		rendering; /* holds large messages of the session while they become JSON, or NULL */
	struct buffer later; /* the messages that follow those */
	uint32_t msgid;      /* of the call under way */
	exchange_answered *answered;
	struct conversion *conversion; /* holds a large body while it is converted, or NULL */
	exchange_converted *converted;
	bool logging_in;
	bool spoilt;     /* the session is not to be used for another request */
	bool by_stream;  /* ids of streamed events are versions */
	bool is_allowed; /* the origin of the request may read the answer from a page of its own */
	bool is_authenticated; /* the credentials of a large request were checked ahead of its body */
	bool is_event_source;  /* the request subscribes and accepts server-sent events */
	uint32_t quiet_checks; /* since the node has said something */
};

extern const struct translation http_translation;

/* ---- for what serves a request: one of these, once ---- */

/*
 * Sends a response and takes the contents of `body`, which may be empty. `more` is NULL or further header lines. An
 * EventSource never reconnects after an error status, so it gets a 5xx error as a `dropped` event with status 200.
 */
void http_exchange_reply(struct http_exchange *exchange, unsigned status, const char *type,
			 struct buffer *body, const char *more);
/* {"code", "message"}, with the status of the code. */
void http_exchange_refuse(struct http_exchange *exchange, enum status_code code,
			  const char *message);
/* Rejects an invalid JSON body, or passes it to converted(), which serves the request. A large body is passed later. */
void http_exchange_convert(struct http_exchange *exchange, uint32_t depth_max,
			   exchange_converted *converted);
/* Calls a method with `params`, one map. answered() is called once, perhaps from within this call, and replies. */
void http_exchange_call(struct http_exchange *exchange, struct span method, struct span params,
			exchange_answered *answered);
/* An answered() that replies with the answer as JSON, an error with its status. */
void http_exchange_reply_json(struct http_exchange *exchange, bool failed, struct span answer);
/* Responds to `subscribe`, whose result is given. Each later notification is sent as server-sent events. */
void http_exchange_stream(struct http_exchange *exchange, struct span result);

#endif
