/*
 * What the files of node/grpc share.
 *
 *   socket ◄─► channel.c, stream.c ◄─► call.c ◄─► handler
 *                                        ▲           │ grpc_invoke
 *                                        └─ link.c ◄─┘ ◄─► session
 *
 * A request for the HTTP API is also a call, which bridge.c serves in place of a handler and a link.
 *
 * Neither nghttp2 nor a session may be entered from its own callbacks. Those callbacks therefore only queue work, and host_work
 * runs the handlers once per turn of the loop.
 */
#ifndef NODE_GRPC_INSIDE_H
#define NODE_GRPC_INSIDE_H

#include "base/hash_table.h"
#include "base/list.h"
#include "node/core/proxies.h"
#include "node/grpc/channel.h"
#include "node/net/pace.h"
#include "node/net/session.h"
#include "node/request/deadline.h"

#define GRPC_PREFIX_BYTES 5u /* before each message: a compression flag and the length */

TAILQ_HEAD(call_queue, grpc_call);

/* The calls and sessions of a connection, or of a background call. */
struct host {
	struct node *node;
	const struct grpc_service *service; /* NULL in the background */
	struct nghttp2_session *http2;      /* NULL in the background */
	const struct translator_way *way;   /* NULL in the background */
	void (*wake)(struct host *host);    /* asks for host_work in the next turn */
	char peer_name[80];
	struct session_shared shared;
	TAILQ_HEAD(, link) links; /* the least recently used first */
	uint32_t link_count;
	LIST_HEAD(, bridge) busy_bridges, idle_bridges; /* the most recently used first */
	struct call_queue queued_requests; /* complete HTTP requests that wait for room */
	uint32_t requests;                 /* HTTP requests in flight */
	size_t request_bytes;              /* of their bodies */
	uint32_t
		translating; /* those that are still with their translator, which may be converting a large body */
	bool was_stranger; /* the last HTTP request that ended was not authenticated */
	LIST_HEAD(, grpc_call) calls;
	struct call_queue ready;          /* calls that have work */
	struct call_queue drained;        /* calls whose grpc_when_drained callback is due */
	uint32_t blocked;                 /* calls that have input which they cannot take yet */
	struct grpc_call *decoding;       /* whose message another thread decodes, or NULL */
	size_t decoded_bytes;             /* that grpc_may_decode was asked for in this turn */
	uint64_t messages;                /* received so far */
	size_t input_bytes, output_bytes; /* that all calls hold */
	int64_t heard_ms;                 /* when the client last sent anything */
	bool is_proxy;                    /* the peer is one of trusted-proxies */
	bool needs_ping;
	bool is_plain_refused;
	bool working;
};

struct invocation;

struct grpc_call {
	struct host *host;
	const struct grpc_method *method; /* NULL until the call is routed */
	void *state;
	struct link *link; /* NULL before the call is routed and after it has ended */
	int32_t stream_id; /* 0: the HTTP/2 stream is closed, or there never was one */
	struct buffer path, authorization, requires_leader, connection_name;
	char client[PROXIES_CLIENT_BYTES]; /* as reported by a trusted proxy, or empty */
	enum grpc_library library;
	bool is_post, is_grpc;
	bool begun, finished, ended;
	bool canceled;      /* it finishes after the messages that have already arrived */
	bool is_background; /* it lasts until grpc_background_free */
	struct deadline deadline, timer; /* at_ms is 0 if there is no deadline */
	grpc_callback *on_timer, *on_drained;
	bool timer_is_due;

	/* Input. */
	struct buffer in;
	size_t received;       /* in all */
	size_t kept;           /* by the handler */
	size_t counted;        /* in host->input_bytes */
	size_t uncredited;     /* received, and not yet returned to the stream's window */
	int64_t decode_budget; /* what the current message has left of LIMIT_PROTOBUF_VARINT_BYTES */
	bool has_message, input_ended, end_delivered, paused, blocked;
	uint32_t silent_checks;

	/* Output. */
	struct buffer out;
	size_t out_sent, message_at;
	struct activity *activity; /* that `out` counts toward; one reference; may be NULL */
	size_t out_counted;
	struct buffer trailers; /* each name and value ends with a zero */
	bool responding;        /* the response headers were submitted */
	bool deferred;          /* nghttp2 is waiting for more output */
	bool status_is_urgent;  /* it does not wait for the end of the input */
	uint32_t stalled_checks;

	/* For a request of the HTTP API. */
	bool is_http;
	bool in_flight;          /* it counts in host->requests */
	uint64_t content_length; /* UINT64_MAX: not declared */
	struct pace pace;
	uint32_t lingering_checks; /* since its response, while its input is overdue */
	struct bridge *bridge;
	struct buffer
		request_head; /* the method, the target and the fields, in the format of `trailers` */
	struct buffer response_fields; /* in the format of `trailers` */

	/* These belong to link.c. */
	LIST_HEAD(, invocation) invocations;
	struct invocation *subscribing;
	uint64_t subscription; /* 0: none */
	struct hash_table_link in_subscriptions;
	grpc_notified *notified;

	LIST_ENTRY(grpc_call) in_host;
	TAILQ_ENTRY(grpc_call) in_ready, in_drained, in_waiting;
};

/* ---- host.c ---- */

void host_init(struct host *host, struct node *node, const char *peer_name,
	       void (*wake)(struct host *host));
/* Ends all calls and sessions. */
void host_close(struct host *host);
void host_wake(struct host *host);
void host_work(struct host *host);
/* Returns whether the calls hold so much output that the sessions must not produce more. */
bool host_is_backlogged(const struct host *host);

/* ---- call.c ---- */

struct grpc_call *call_new(struct host *host);
void call_schedule(struct grpc_call *call);
/* Runs the callbacks that are due. May free the call. */
void call_serve(struct grpc_call *call);
void call_set_deadline(struct grpc_call *call, int64_t timeout_ms);
void call_receive(struct grpc_call *call, struct span bytes);
/* Counts the call's output toward the session's account, unless the call already has one. */
void call_set_activity(struct grpc_call *call, const struct session *session);
/* Sends bytes without a message's prefix. */
void call_send_bytes(struct grpc_call *call, struct span bytes);
/* The transport has sent this many bytes from the front of the output. */
void call_sent(struct grpc_call *call, size_t bytes);
/* Finishes the call, discards its output and forgets its stream. */
void call_abandon(struct grpc_call *call);
/* The same for a client that has gone. The handler first gets the complete messages that it can take, such as acknowledgments. */
void call_cancel(struct grpc_call *call);
/* Finishes the call with a status that does not wait for the rest of the input. */
void call_cut_short(struct grpc_call *call, enum grpc_status status, const char *message);
/* Finishes the call with the service's translation of one of annal's errors. */
void call_fail(struct grpc_call *call, enum status_code code, const char *message);

/* Returns whether the call lasts for many requests, so that its client may pause between messages. */
static inline bool call_may_idle(const struct grpc_call *call)
{
	return call->method != NULL &&
	       (call->method->flags & (GRPC_CLIENT_STREAM | GRPC_STATUS_AFTER_INPUT)) ==
		       GRPC_CLIENT_STREAM;
}

static inline size_t call_unsent(const struct grpc_call *call)
{
	return call->out.size - call->out_sent;
}

/* ---- bridge.c ---- */

/* The headers that are arriving. Only one request of a connection can be in that state. */
struct bridge_request {
	struct buffer method, target, fields;
	uint64_t content_length;
	bool has_host, has_length, is_malformed;
};
void bridge_add_header(struct bridge_request *request, struct span name, struct span value);
void bridge_request_clear(struct bridge_request *request);
void bridge_request_close(struct bridge_request *request);
/* Makes the call a request of the HTTP API. */
void bridge_route(struct grpc_call *call, const struct bridge_request *request);
/* Passes the request to a bridge as it arrives. Returns false if its input has to wait. */
bool bridge_serve(struct grpc_call *call);
/* Ends a request for a reason of the transport: with an HTTP error, or with a reset if it may have been executed. */
void bridge_fail(struct grpc_call *call, enum grpc_status status, const char *message);
/* Starts the queued requests for which there is room. */
void bridges_work(struct host *host);
void bridge_detach(struct grpc_call *call);
/* Call it every CONNECTION_CHECK_MS. The other functions correspond to those of link.c. */
void bridges_check(struct host *host);
uint32_t bridges_in_flight(const struct host *host);
bool bridges_are_authenticated(const struct host *host);
void bridges_cut_short(struct host *host);
void bridges_close(struct host *host);

/* ---- stream.c ---- */

/* Creates host->http2. Its output is appended to `out` while that holds fewer than *room bytes. */
struct stream_sink {
	struct host host;
	struct buffer out;
	size_t room;
	size_t uncredited; /* received, and not yet returned to the connection's window */
	struct bridge_request request;
	uint64_t data_received, data_sent; /* of all streams */
	bool has_routed_grpc, has_routed_http;
	bool has_full_window;
};
void streams_open(struct stream_sink *sink);
/* Submits the call's new output, or its status. */
void stream_respond(struct grpc_call *call);
/* Sends the interim response 100. */
void stream_continue(struct grpc_call *call);
void stream_reset(struct grpc_call *call);
/* Returns the input that the call has received to the stream's window. */
void stream_credit(struct grpc_call *call);

/* ---- link.c ---- */

/* Gives the call a session for these credentials. Returns false if the connection has too many sessions in use. */
bool link_attach(struct grpc_call *call, struct span authorization);
void link_detach(struct grpc_call *call);
/* Returns whether the call may begin. Otherwise the call has been finished, or is served again when the login is decided. */
bool link_admits(struct grpc_call *call);
/* Returns whether the session can take more requests. Otherwise the call is served again when it can. */
bool link_has_room(struct grpc_call *call);
/* Gives the first call of a background host a session with the identity of another call. */
void link_attach_like(struct grpc_call *call, const struct grpc_call *like);
/* Exchanges messages with each session. Returns whether there were any. */
bool links_work(struct host *host);
uint32_t links_in_flight(const struct host *host);
bool links_are_authenticated(const struct host *host);
/* The node stops: each request in flight gets its response now. */
void links_cut_short(struct host *host);
void links_close(struct host *host);

#endif
