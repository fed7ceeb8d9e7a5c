/*
 * One gRPC call, as its handler sees it. The handler receives the client's messages, invokes annal's methods with the client's
 * credentials, sends messages, and finishes the call with a status.
 *
 *   authentication ─► begin() ─► message()… ─► input_ended() ─► grpc_finish ─► end()
 *                        └───── cancellation, deadline, lost connection, node stops ─────┘
 *
 * No callback runs within any function of this header, so a handler may call them at any time, also for another call. Once a call
 * has finished for any reason, end() is its only remaining callback, and sending, finishing and waiting do nothing. The call and
 * its state are valid until end() returns. Spans that a callback receives are valid until it returns. Loop thread.
 */
#ifndef NODE_GRPC_CALL_H
#define NODE_GRPC_CALL_H

#include "base/mp.h"
#include "node/grpc/proto.h"
#include "node/request/methods.h"

struct node;
struct grpc_call;

enum grpc_status {
	GRPC_OK = 0,
	GRPC_CANCELLED = 1,
	GRPC_UNKNOWN = 2,
	GRPC_INVALID_ARGUMENT = 3,
	GRPC_DEADLINE_EXCEEDED = 4,
	GRPC_NOT_FOUND = 5,
	GRPC_ALREADY_EXISTS = 6,
	GRPC_PERMISSION_DENIED = 7,
	GRPC_RESOURCE_EXHAUSTED = 8,
	GRPC_FAILED_PRECONDITION = 9,
	GRPC_ABORTED = 10,
	GRPC_UNIMPLEMENTED = 12,
	GRPC_INTERNAL = 13,
	GRPC_UNAVAILABLE = 14,
	GRPC_UNAUTHENTICATED = 16,
};

enum grpc_method_flag {
	/* The client sends any number of messages. Without this flag, message() is called exactly once. */
	GRPC_CLIENT_STREAM = 1,
	/* The status waits until the client has sent everything, because some clients lose an earlier one. */
	GRPC_STATUS_AFTER_INPUT = 2,
	/* Credentials are ignored, and messages must be small. */
	GRPC_PUBLIC = 4,
	/* The status waits for the client's first message, because some clients misreport an earlier one. */
	GRPC_STATUS_AFTER_MESSAGE = 8,
	/* Messages after the first are acknowledgments. They invoke no method, so they do not wait for an overloaded session. */
	GRPC_ACKNOWLEDGES = 16,
};

/* The client's gRPC library, according to its user agent. */
enum grpc_library { GRPC_LIBRARY_OTHER, GRPC_LIBRARY_JAVA, GRPC_LIBRARY_DOTNET, GRPC_LIBRARY_NODE };

#define GRPC_DETAILS_TRAILER "grpc-status-details-bin"

typedef void grpc_callback(struct grpc_call *call);

/* All callbacks except message() may be NULL. */
struct grpc_method {
	const char *path;     /* "/package.Service/Method" */
	const char *features; /* announced to clients, separated by spaces; may be NULL */
	unsigned flags;
	size_t state_bytes; /* of grpc_state */
	grpc_callback *begin;
	void (*message)(struct grpc_call *call, struct span message);
	grpc_callback *input_ended;
	grpc_callback *end; /* not called for a call that was rejected before begin() */
	/* Can add GRPC_DETAILS_TRAILER to an error that lacks it. Runs within grpc_finish, even before begin(). The text is UTF-8. */
	void (*add_details)(struct grpc_call *call, enum grpc_status status, const char *text);
};

/* ---- the call ---- */

/* Returns the handler's state, which is zeroed at first. */
void *grpc_state(struct grpc_call *call);
struct node *grpc_node(const struct grpc_call *call);
const struct grpc_method *grpc_method_of(const struct grpc_call *call);
bool grpc_is_finished(const struct grpc_call *call);
/* Returns the value of a request header, or an empty span. Only "requires-leader" and "connection-name" are kept. */
struct span grpc_header(const struct grpc_call *call, const char *name);
enum grpc_library grpc_library_of(const struct grpc_call *call);
/* Returns whether the client has sent anything after a monotonic time. If it has not, it is sent a PING. */
bool grpc_probe(struct grpc_call *call, int64_t since_ms);
const char *grpc_peer_name(const struct grpc_call *call);
/* Returns the name of the authenticated user or token, or "". */
const char *grpc_user(const struct grpc_call *call);
/* Returns the session of the caller's credentials, for node/access/quota.h. It is valid until end() has returned. */
struct session *grpc_session(const struct grpc_call *call);
/* Returns whether the caller has a grant right now. It is for data that another session has read. */
bool grpc_allows(const struct grpc_call *call, enum method_needs verb, struct span name);

/* ---- input ---- */

/* Decodes the message that message() has received, or a part of it. Otherwise finishes the call with INVALID_ARGUMENT and returns false. */
#define GRPC_DECODE(call, type, bytes, message)                                                    \
	grpc_decode(call, bytes, type##_fields, (type *){message}, sizeof(type))
bool grpc_decode(struct grpc_call *call, struct span bytes, const pb_msgdesc_t *fields,
		 void *message, size_t size);
/* The same, but finishes the call only if the message has too many fields. */
bool grpc_try_decode(struct grpc_call *call, struct span bytes, const pb_msgdesc_t *fields,
		     void *message, size_t size);
/* Suspends message() and input_ended(), or resumes them. Flow control then stops the client. */
void grpc_pause(struct grpc_call *call, bool paused);
/* Returns whether the connection may decode this many more bytes of slow input in this turn of the loop. */
bool grpc_may_decode(struct grpc_call *call, size_t bytes);
/*
 * Set it in message() while another thread decodes the message. It pauses the call and holds back the messages of the whole
 * connection, which keeps them in order and slows the client down. It ends with the call.
 */
void grpc_set_decoding(struct grpc_call *call, bool is_decoding);
/*
 * Reports how many bytes of input the handler is keeping, such as the events of an incomplete append. They count toward the limits
 * of the connection and the node. The call may be finished when this returns.
 */
void grpc_set_kept(struct grpc_call *call, size_t bytes);

/* ---- output ---- */

/* Sends a message. `fields` is TYPE_fields. */
void grpc_send(struct grpc_call *call, const pb_msgdesc_t *fields, const void *message);
/* The same for a message that is encoded by hand: append it to the returned buffer, then call grpc_send_end. */
struct buffer *grpc_send_begin(struct grpc_call *call);
void grpc_send_end(struct grpc_call *call);
/* Returns whether so much output is waiting that the handler should produce no more until grpc_when_drained calls back. */
bool grpc_is_congested(const struct grpc_call *call);
/* Calls then() once, in a later turn of the loop, when the call is not congested. Replaces an earlier callback. */
void grpc_when_drained(struct grpc_call *call, grpc_callback *then);
/* Calls then() once, after the delay. Replaces an earlier timer. */
void grpc_after(struct grpc_call *call, uint32_t delay_ms, grpc_callback *then);

/* Adds a trailer for grpc_finish. The value is base64-encoded if the name ends in "-bin", or else percent-encoded if necessary. */
void grpc_trailer(struct grpc_call *call, const char *name, struct span value);
/* Finishes the call with an error. Messages that were sent before are still delivered. */
void grpc_finish(struct grpc_call *call, enum grpc_status status, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
void grpc_finish_ok(struct grpc_call *call);
/* Sends a message and finishes with OK. */
void grpc_reply(struct grpc_call *call, const pb_msgdesc_t *fields, const void *message);

/* ---- annal's methods ---- */

/* Receives the result of a method or, if `failed`, its error map. */
typedef void grpc_answered(struct grpc_call *call, void *arg, bool failed, struct span answer);
/* Receives a notification such as "events". `params` is positioned after the subscription's number, with `count` values left. */
typedef void grpc_notified(struct grpc_call *call, struct span name, struct mp_reader *params,
			   uint32_t count);

/*
 * Invokes a method. `params` is one MessagePack map and is copied. Unless it has `timeout_ms`, the call's deadline applies.
 * Invocations reach the session in order, and any number may be in flight. While the session is overloaded, message() is
 * suspended. answered() may be NULL, and is not called after the call has finished, so end() must free each `arg`. A finished call
 * can still invoke methods, even from end().
 */
void grpc_invoke(struct grpc_call *call, const char *method, struct span params,
		 grpc_answered *answered, void *arg);
/* Returns the timeout that grpc_invoke would give this method now. */
uint64_t grpc_timeout_ms(const struct grpc_call *call, const char *name);
/* Returns whether the session is overloaded. A handler must then add no invocation to those that it has in flight for one task. */
bool grpc_is_overloaded(const struct grpc_call *call);
/*
 * Invokes `subscribe`. A call has at most one subscription, which ends with the call. Unsubscribe while the
 * call is congested. A node that stops ends the subscription with "dropped".
 */
void grpc_subscribe(struct grpc_call *call, struct span params, grpc_answered *answered,
		    grpc_notified *notified);
void grpc_unsubscribe(struct grpc_call *call);

/*
 * Makes a call without a client, for work that several calls share. It has its own session with the credentials of `like`, and
 * supports grpc_invoke, grpc_subscribe, grpc_after and grpc_when_drained. grpc_state returns `state`. It has no callback after
 * grpc_background_free, which may be called from a callback and must be called by the time that the last connection has ended.
 */
struct grpc_call *grpc_background_new(const struct grpc_call *like, void *state);
void grpc_background_free(struct grpc_call *call);

#endif
