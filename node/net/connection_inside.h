/* What connection.c keeps of each connection, and of all of them. */
#ifndef NODE_CONNECTION_INSIDE_H
#define NODE_CONNECTION_INSIDE_H

#include "base/list.h"
#include "node/net/connection.h"
#include "node/net/output.h"
#include "node/net/pace.h"
#include "node/net/read_budget.h"
#include "node/net/session.h"
#include "node/net/socket.h"
#include "node/net/translator.h"

#define CONNECTION_RECEIVE_BYTES (256 * KIB)

enum connection_state {
	CONNECTION_REFUSED,
	CONNECTION_OPEN,
	CONNECTION_CLOSING,
	CONNECTION_LINGERING,
	CONNECTION_GONE
};

struct connection {
	uv_tcp_t tcp;
	uv_write_t write;
	uv_shutdown_t shutdown;
	struct connections *connections;
	struct tls *tls;         /* NULL: the other side does not encrypt */
	struct session *session; /* NULL: the connection was refused, and asks for nothing free */
	struct session_shared shared;
	const struct translation *speaks; /* NULL: MessagePack, or nothing has come yet */
	struct translator *translator;    /* of that kind */
	enum connection_state state;
	bool http_only, refused;
	bool met; /* the first byte has come */
	bool begun; /* the first byte of what is said has come: behind a handshake, where there is one */
	uint8_t preface_seen; /* bytes of "PRI" that have arrived before the protocol is known */
	bool paused;          /* the session wants nothing more for now */
	bool reading, writing;
	bool yields;           /* the next read waits for the next loop iteration */
	bool ended;            /* the other side sends no more */
	bool broken;           /* nothing can be sent any more */
	struct output sending; /* given to uv_write while `writing` */
	struct output pending; /* waits behind `sending` */
	struct buffer held;    /* of a handshake that waits for another turn of the loop */
	uint64_t written;      /* bytes given to the socket in all */
	struct read_share reads;
	struct pace in_pace, out_pace;
	struct pace last_read; /* when the client last took any of the output that waits for it */
	uint64_t last_message; /* number of the message that in_pace is about */
	int64_t linger_until_ms;
	int64_t stranger_since_ms; /* a login is wanted since then; 0: it is not, or there was one */
	char name[SOCKET_NAME_BYTES]; /* of the other side */
	LIST_ENTRY(connection) entry;
	TAILQ_ENTRY(connection) in_dirty;
};

struct connections {
	struct node *node;
	uv_idle_t turn; /* active while a connection is dirty: the loop does not sleep then */
	uv_timer_t check;
	unsigned handles;
	LIST_HEAD(, connection) all;
	TAILQ_HEAD(, connection) dirty;
	uint32_t count, refused;
	bool done_reading; /* the node stops */
	struct read_budget reads;
	/* CONNECTION_RECEIVE_BYTES, shared by all: what a read brings is handled before the next one */
	uint8_t *receive;
	struct buffer decrypted; /* the same, of a connection that is encrypted */
	uint32_t handshakes;     /* steps of them in this turn */
};

static inline const struct multiplexing *
connection_multiplexing(const struct connection *connection)
{
	return connection->speaks != NULL ? connection->speaks->multiplexing : NULL;
}

/* ---- connection_protocol.c ---- */

/* Enough of HTTP/2's preface to tell it from POST, PUT and PATCH. */
#define CONNECTION_HTTP2_PREFACE "PRI"

/* Starts TLS if the first byte asks for it, or rejects plain text if the node requires TLS. */
void connection_detect_tls(struct connection *connection, uint8_t first);
bool connection_speaks_http(const struct connection *connection, uint8_t first);
/* Returns the translation for HTTP/1 or HTTP/2, or NULL after counting `bytes` in preface_seen if they could begin either. */
const struct translation *connection_choose_http(struct connection *connection, struct span bytes);

/* ---- connection_read.c ---- */

/* Returns the size of the next read, or 0 if it must wait for a later loop iteration. */
size_t connection_read_size(struct connection *connection);
/* Records that a read of `size` bytes returned `count`, which may be an error. */
void connection_note_read(struct connection *connection, ssize_t count, size_t size);

/* ---- connection_watch.c ---- */

void connection_check(const struct connection *connection);
uint32_t connection_requests_in_flight(const struct connection *connection);
/* Returns whether writes wait for their turn within their grace period; see node/leader/intake.h. */
bool connection_has_recent_writes(const struct connection *connection);
/* Returns whether an HTTP/1 request awaits its response. */
bool connection_owes_response(const struct connection *connection);
/*
 * To shake hands takes a processor for milliseconds. When many connect at once, requests and heartbeats must not wait for all
 * of them: those that are left over have their turn later.
 */
bool connection_must_wait(const struct connection *connection);
/* In the middle of a message; or too much waits for the client, who does not read. */
bool connection_is_in_stuck(struct connection *connection, int64_t now_ms);
bool connection_is_out_stuck(struct connection *connection, size_t unsent, int64_t now_ms);
struct output_progress connection_output_progress(const struct connection *connection,
						  size_t unsent);
/* Frees the large buffers that the connection is not using. */
void connection_trim(struct connection *connection);
/* Ends a node's connection if its certificate has been removed from the cluster key. */
void connection_end_if_left(struct connection *connection);
/* One of too many that has encrypted to ask for what is free, and does not ask. */
bool connection_is_refused_and_silent(const struct connection *connection, int64_t now_ms);
/* A login is wanted, and nobody has logged in; and that for too long. */
bool connection_is_stranger(const struct connection *connection);
bool connection_is_login_overdue(struct connection *connection, int64_t now_ms);
/* Gives a rejected connection a reserved place if its first bytes are a node's greeting. Returns whether it did. */
bool connection_admit_as_node(struct connection *connection, const uint8_t *bytes, size_t size);
/*
 * Returns the oldest connection that is closing or has not authenticated, or NULL. A connection whose `hello` is being checked is
 * chosen only if there is no other.
 */
struct connection *connections_find_dispensable(const struct connections *connections);

#endif
