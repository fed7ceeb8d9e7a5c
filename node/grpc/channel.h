/*
 * HTTP/2 on a client connection: the translator (node/net/translator.h) that turns streams into gRPC calls (call.h), or into
 * requests for node->http. Its memory is bounded in each direction:
 *
 * - A call gets flow control credit only while its handler takes messages. A call that pushes the input of its connection or
 *   node beyond the limit fails with UNAVAILABLE, and one that stalls in the middle of its input with DEADLINE_EXCEEDED.
 * - A handler produces output only while its call is not congested, so a slow reader delays only its own call. If all calls of a
 *   connection together hold too much, their sessions wait and the calls that are not being read are reset.
 *
 * Both directions count toward the node's budgets. Loop thread.
 */
#ifndef NODE_GRPC_CHANNEL_H
#define NODE_GRPC_CHANNEL_H

#include "base/format/status_code.h"
#include "node/grpc/call.h"
#include "node/net/translator.h"

#define GRPC_CALLS             16384u /* of one connection; each subscription takes one */
#define GRPC_SESSIONS          16u    /* different credentials in use on one connection */
#define GRPC_PROXY_SESSIONS    1024u  /* pairs of credentials and address from a trusted proxy */
#define GRPC_CALL_WINDOW_BYTES (1 * MIB)
#define GRPC_CONNECTION_WINDOW_BYTES (16 * MIB)
#define GRPC_STRANGER_WINDOW_BYTES   (256 * KIB) /* of a connection that must still authenticate */
#define GRPC_INPUT_BYTES             (80 * MIB)  /* of one connection */
#define GRPC_PUBLIC_MESSAGE_BYTES    (4 * KIB)
#define GRPC_CONGESTED_BYTES         (256 * KIB)              /* of one call's output */
#define GRPC_BACKLOG_BYTES           (64 * MIB)               /* of one connection's output */
#define GRPC_QUEUED_FRAMES           (2 * (size_t)GRPC_CALLS) /* of one connection, besides data */
#define GRPC_PING_MS                                                                               \
	10000u /* of silence before a PING, and again before the connection is closed */
#define GRPC_SILENCE_MS 60000u /* in the middle of a call's input */

/* An API that is served over gRPC. */
struct grpc_service {
	/* Returns the method of a path, or finishes the call and returns NULL. */
	const struct grpc_method *(*route)(struct grpc_call *call, struct span path);
	/* Finishes a call with one of annal's error maps. */
	void (*fail)(struct grpc_call *call, struct span error);
};

/* Set node->grpc_service before the first connection. */
extern const struct translation grpc_translation;

#endif
