/*
 * Converts a session's large messages to JSON on a read thread, in the lane of the session's account, so that the event loop only
 * sends the result. Call these functions on the loop thread.
 */
#ifndef NODE_HTTP_RENDERING_H
#define NODE_HTTP_RENDERING_H

#include "node/core/core.h"

enum rendering_kind {
	RENDERING_RESULT,      /* one successful response, as a body */
	RENDERING_BY_POSITION, /* a subscription's notifications, as server-sent events */
	RENDERING_BY_VERSION,  /* the same, with versions as their IDs */
};

struct rendering {
	struct work work;
	struct node_post post;
	struct node *node;
	struct activity *activity; /* one reference */
	enum rendering_kind kind;
	void (*on_done)(void *arg); /* NULL once the rendering is abandoned */
	void *arg;
	struct buffer messages; /* read-only until is_done */
	bool is_done;           /* the fields below may be read only after this is set */
	size_t consumed; /* the bytes of the first messages, which are those that fit `kind` */
	bool ends_subscription;
	struct buffer text;
};

/* Takes the contents of `messages`. Calls on_done() in a later iteration of the loop. */
struct rendering *rendering_start(struct node *node, struct activity *activity,
				  enum rendering_kind kind, struct buffer *messages,
				  void (*on_done)(void *arg), void *arg);
/* Accepts NULL, and an unfinished rendering, whose on_done() is then never called. */
void rendering_free(struct rendering *rendering);

#endif
