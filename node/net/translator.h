/*
 * What stands between a socket and its session when the other side does not speak MessagePack:
 *
 *   socket ── receive ──► translator ── session_receive ──► session
 *          ◄── write ────            ◄───── answer ────────
 *
 * The session stays what limits the client, knows its rights and ends with its connection. A translator keeps what is no
 * whole message yet, and tells its session how much that is (session_set_kept). Loop thread.
 */
#ifndef NODE_TRANSLATOR_H
#define NODE_TRANSLATOR_H

#include "base/buffer.h"
#include "base/format/status_code.h"
#include "base/limits.h"

/* What the gRPC translator can hold on one node. Its input is throttled first, at LIMIT_NODE_INPUT_BYTES. */
#define LIMIT_GRPC_INPUT_BYTES  (LIMIT_NODE_INPUT_BYTES + 64 * MIB)
#define LIMIT_GRPC_FILTERS      2048u
#define LIMIT_GRPC_FILTER_BYTES (128 * KIB) /* of one filter, at worst */

/* An idle HTTP connection ends after this many checks, which come every CONNECTION_CHECK_MS ... */
#define EXCHANGE_IDLE_CHECKS     300u
#define EXCHANGE_STRANGER_CHECKS 20u /* ... or these, if its last request was not authenticated */

struct node;
struct session;
struct session_shared;
struct translator;

/* How far a connection's output has come. */
struct output_progress {
	uint64_t sent; /* bytes that the kernel has put on the network */
	bool has_more; /* further bytes wait, in the node or in the kernel */
};

/* What a connection offers to its translator. */
struct translator_way {
	void *arg;
	/* Takes what is in `out`, as session_transport does. */
	void (*write)(void *arg, struct buffer *out);
	/* Sends what was written, then closes. */
	void (*close)(void *arg);
	/* flush() has something to do. */
	void (*dirty)(void *arg);
	/* Ends the session, which has nothing in flight, and begins one for another user. Not from within answer(). */
	struct session *(*renew)(void *arg);
	struct output_progress (*progress)(void *arg);
	/* Set if the request shares its connection with others. The connection then counts its input until it is complete. */
	struct session_shared *shared;
	bool encrypted;
	bool figures_only; /* the port is for those who may look at health and figures, and no more */
	bool refused; /* there are too many connections: one request is answered, if it needs no session */
};

/* What a translator adds if it serves its requests through sessions of its own, one for each user. */
struct multiplexing {
	/* Returns the number of requests in flight in those sessions. */
	uint32_t (*in_flight)(const struct translator *translator);
	/* Returns whether the node requires authentication and none of those sessions is authenticated. */
	bool (*is_stranger)(const struct translator *translator);
	/* The node stops: responds to every request now. */
	void (*stop)(struct translator *translator);
};

/* The head of a request that another protocol has already parsed. */
struct translator_head {
	struct span method, target;
	struct span fields;      /* each lowercase name, and each value, ends with a zero */
	uint64_t content_length; /* UINT64_MAX: not declared */
};

/* One kind of translator. */
struct translation {
	struct translator *(*begin)(struct node *node, struct session *session,
				    const struct translator_way *way);
	void (*receive)(struct translator *translator, const uint8_t *bytes, size_t size);
	/* These two take the place of receive() if HTTP/2 frames the requests. The second follows the first. NULL with multiplexing. */
	void (*receive_head)(struct translator *translator, const struct translator_head *head);
	void (*receive_body)(struct translator *translator, struct span bytes, bool is_last);
	/* Whole messages of the session; leaves `messages` empty. */
	void (*answer)(struct translator *translator, struct buffer *messages);
	/* Bytes of messages that wait for a later turn. */
	size_t (*holds)(const struct translator *translator);
	/* Returns whether a request awaits its response, even outside the session. NULL with multiplexing. */
	bool (*owes_response)(const struct translator *translator);
	/* Responds to a request that is not complete, and closes. NULL with multiplexing. */
	void (*reject)(struct translator *translator, unsigned status, enum status_code code,
		       const char *message);
	/* The end of a turn of the loop, behind session_flush. */
	void (*flush)(struct translator *translator);
	/* Whether more bytes may come now; asked after each of the calls above. */
	bool (*may_read)(const struct translator *translator);
	/* Comes every CONNECTION_CHECK_MS. */
	void (*check)(struct translator *translator);
	/* The connection is gone, and the session with it. */
	void (*end)(struct translator *translator);
	const struct multiplexing *multiplexing; /* may be NULL */
};

#endif
