/*
 * Sends many requests together, so that a command waits once for a list of items instead of once
 * per item. Prepare each call, run them all, and then look at their outcomes.
 */
#ifndef CLIENT_TOOL_CALLS_H
#define CLIENT_TOOL_CALLS_H

#include "base/buffer.h"
#include "client/c/annal.h"

/* Starts zeroed. Preparing it again discards its outcome. */
struct tool_call {
	bool is_due; /* it is prepared, and the cluster has not responded to it yet */
	struct annal_client *client;
	const char *method; /* NULL: `read` is the request */
	bool to_leader;
	uint32_t pairs; /* of `params`, unless it goes to the leader */
	struct buffer params;
	struct annal_read read;
	/* If set after preparing a read, this receives the page, which is valid only meanwhile. */
	void (*on_page)(struct tool_call *call, const struct annal_page *page);
	void *arg;
	uint32_t index; /* for the caller */

	struct annal_error error; /* only the code, the message and the fields */
	struct buffer result;     /* MessagePack; after a failure, the error's fields */
	struct annal_page page;   /* of a read, without `events` and `state` */
	struct annal_event first; /* only the numbers of the page's first event */
	bool is_narrowed;
};

/* Prepares a read of one page, with the marks of erased events. The pointers in `read` are borrowed. */
void tool_call_read(struct tool_call *call, const struct annal_read *read);
/* Prepares a method that reads within the session. Returns the buffer for its `pairs` parameters, without a map header. */
struct buffer *tool_call_session(struct tool_call *call, const char *method, uint32_t pairs);
/* Prepares such a method that takes only a stream. */
void tool_call_stream(struct tool_call *call, const char *method, const char *stream);
/* Prepares a request to the leader. Returns the buffer for its map of parameters. */
struct buffer *tool_call_leader(struct tool_call *call, const char *method);

/* Sends the calls that are due, and waits for them. Those that are worth repeating stay due. */
void tool_calls_run(struct annal_client *client, struct tool_call *calls, size_t count);
/* Returns the call's code. A failure also becomes the client's error, for tool_failed(). */
enum annal_code tool_call_code(const struct tool_call *call);
/* Returns a number of the result, or 0 if it has none with this key. */
uint64_t tool_call_number(const struct tool_call *call, const char *key);
/* Frees an array that memory_zeroed() has allocated. */
void tool_calls_free(struct tool_call *calls, size_t count);

#endif
