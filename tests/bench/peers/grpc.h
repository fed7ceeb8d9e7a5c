/*
 * gRPC calls over HTTP/2 (libnghttp2), many on one connection. A call is the message that is sent, and
 * functions for what comes back.
 */
#ifndef TESTS_BENCH_PEERS_GRPC_H
#define TESTS_BENCH_PEERS_GRPC_H

#include "tests/bench/peers/connection.h"
#include "tests/bench/peers/work.h"

struct nghttp2_session;

struct grpc_channel {
	struct connection connection;
	struct nghttp2_session *session;
	const char *authority;
};

/* Belongs to grpc.c once it is submitted, and is used again after `ended`. */
struct grpc_call {
	struct buffer out; /* put the message here, behind what is there */
	/* Each message that comes; NULL: only whether one came counts. */
	void (*answer)(struct grpc_call *call, struct span message);
	/* Nothing more will come; NULL: the operation `token` has ended. */
	void (*ended)(struct grpc_call *call);
	bool stays_open; /* the request ends with the connection */
	uint64_t token;
	uint32_t events;           /* counted by `answer` */
	enum work_outcome outcome; /* WORK_CONFLICT: a condition did not hold */
	/* inside */
	struct buffer in;
	size_t sent;
	int32_t stream;
	bool answered;
	struct grpc_call *next_free;
};

void grpc_open(struct grpc_channel *channel, const char *server);
void grpc_close(struct grpc_channel *channel);
struct grpc_call *grpc_call_new(void (*answer)(struct grpc_call *call, struct span message));
/* Sent by the next grpc_flush(). */
void grpc_submit(struct grpc_channel *channel, const char *path, struct grpc_call *call);
/* Adds a request message to a submitted call: before the next flush, or later if it stays open. */
void grpc_write(struct grpc_channel *channel, struct grpc_call *call, struct span message);
void grpc_flush(struct grpc_channel *channel);

#endif
