/*
 * The peer network: TCP between the nodes of a cluster, in place of libraft's own (which trusts every
 * byte). A node sends to a peer over the connection that it has made, and receives over the one that the peer
 * has made. Handshakes (raft/peer/handshake.h) come first on both; every frame is checked (raft/peer/wire.h)
 * before libraft sees it.
 *
 *   an outgoing link:
 *
 *   WAITING ──► RESOLVING ──► CONNECTING ──► GREETING ──► UP
 *      ▲            │              │             │         │
 *      └────────────┴──────────────┴─────────────┴─────────┘  any failure; the wait doubles from 50 ms
 *                                                             to 1 s and starts over once UP
 *
 * With an identity, GREETING begins with a TLS handshake. While connections without encryption are allowed, too, a link
 * tries one where the peer has not answered that.
 *
 * When the connection that a peer has made breaks, this node tries its own link to that peer at once. If that fails,
 * too, the process of the peer has most likely ended (`gone`).
 *
 * What one turn of the loop sends to a peer is gathered, and written when the turn ends.
 *
 * Heartbeats queue behind a large AppendEntries message. While its bytes keep arriving, the receiver therefore delivers the
 * message without its entries once per heartbeat interval. The follower keeps its leader, and its responses show the leader that
 * it still has a majority. A sender keeps little unsent data in its socket, so this ends soon after the sender stalls.
 * raft/slow_leader.h deals with a leader whose bytes only trickle.
 *
 * A link that was not used for 10 s is closed. A message for a link that is not UP is refused; libraft expects that
 * and sends it again. Entries are written from where they lie in libraft's log, which keeps them until the
 * callback of the send. When a connection ends, messages that it had not sent end with RAFT_CANCELED.
 *
 * Loop thread only. Callbacks run from the loop, never inside a function called here, but for `idle` of
 * transport_disconnect and what transport_flush has sent.
 */
#ifndef RAFT_TRANSPORT_H
#define RAFT_TRANSPORT_H

#include "raft/peer/handshake.h"

#define TRANSPORT_CONNECT_MS     2000
#define TRANSPORT_BACKOFF_MS     50
#define TRANSPORT_BACKOFF_MAX_MS 1000
#define TRANSPORT_IDLE_MS        10000
#define TRANSPORT_UNGREETED      32u /* connections that have not introduced themselves */
#define TRANSPORT_INCOMING       64u /* connections in all */

struct tls_identity;
struct uv_loop_s;
struct transport;

struct transport_options {
	struct uv_loop_s *loop;
	struct address listen;
	uint64_t node_id;
	/*
	 * Both sides of each connection encrypt, and show the certificate of the cluster. NULL: none does. It must outlive
	 * the transport.
	 */
	struct tls_identity *identity;
	bool same_user_only;   /* see base/socket_owner.h */
	uint64_t heartbeat_ms; /* 0: only complete messages are delivered */
	void *arg;
	/* Fill in the HELLO for this peer. */
	void (*hello)(void *arg, uint64_t peer, struct handshake *hello);
	/* Judge a peer's HELLO and fill in the WELCOME: its verdict decides, the reason is for people. */
	void (*judge)(void *arg, const struct handshake *hello, struct handshake *welcome);
	/*
	 * The peer at this endpoint has answered the HELLO of this node. False: do not use the connection;
	 * `problem` says why, for the log.
	 */
	bool (*welcomed)(void *arg, uint64_t peer, const char *endpoint,
			 const struct handshake *welcome, char problem[HANDSHAKE_REASON_BYTES]);
	/* The connection that this peer had made has broken, and a new one to the peer cannot be made. */
	void (*gone)(void *arg, uint64_t peer);
	/* A checked message, which the callee owns from now on; server_address is valid during the call. */
	void (*receive)(void *arg, struct raft_message *message);
	/*
	 * There is something for transport_flush to write, for the first time since the last call. This may be
	 * called from inside a function that sends. NULL: nobody is told.
	 */
	void (*gathered)(void *arg);
};

/* The transport listens when this returns. -EADDRINUSE, -EADDRNOTAVAIL, -EINVAL. */
int transport_open(struct transport **transport, const struct transport_options *options,
		   struct error *error);
uint16_t transport_port(const struct transport *transport); /* the one it listens on */

/* Send to the peer at this endpoint: 0, or RAFT_NOCONNECTION. `done` may be NULL. */
int transport_send(struct transport *transport, const char *endpoint, struct raft_io_send *request,
		   const struct raft_message *message, raft_io_send_cb done);
/*
 * Write now what was sent since the last call, in one system call for each peer. The loop also does it before
 * it sleeps.
 */
void transport_flush(struct transport *transport);
/* Send an answer. If that is not possible, the answer is lost, and `done` gets RAFT_NOCONNECTION later. */
void transport_send_or_lose(struct transport *transport, const char *endpoint,
			    struct raft_io_send *request, const struct raft_message *message,
			    raft_io_send_cb done);
/* Connect to this peer before there is anything to send, and stay connected. */
void transport_keep(struct transport *transport, uint64_t peer, const char *endpoint);
/* Tell this peer how far this node's records go, if there is a connection. */
void transport_send_news(struct transport *transport, uint64_t peer, uint64_t head);
/* Repeats that news until it fills `bytes`, to measure the link. */
void transport_send_padding(struct transport *transport, uint64_t peer, uint64_t head,
			    size_t bytes);
/* The position that this peer has told last; false: none. */
bool transport_news_of(const struct transport *transport, uint64_t peer, uint64_t *head);
/*
 * Connect once, exchange handshakes for forming, and close. `welcomed` gets the answer. Does nothing while
 * such a question is under way.
 */
void transport_ask(struct transport *transport, uint64_t peer, const char *endpoint);
/*
 * Close all connections; the transport still listens. Calls `idle` once every send has had its callback,
 * perhaps before it returns.
 */
void transport_disconnect(struct transport *transport, void (*idle)(void *arg), void *arg);

/*
 * The members have changed: close the connections of peers that may not stay. They hear why when they connect
 * again.
 */
void transport_review(struct transport *transport,
		      bool (*stays)(void *arg, const struct handshake *hello), void *arg);

/* The time since the last raft message of this peer; -1: there was none. */
int64_t transport_last_contact_ms(const struct transport *transport, uint64_t peer);
bool transport_is_up(const struct transport *transport, uint64_t peer);
/* Returns whether entries from this peer have arrived in part. */
bool transport_is_receiving(const struct transport *transport, uint64_t peer);
/* Returns how much this peer has sent on its current connection. */
uint64_t transport_received_bytes(const struct transport *transport, uint64_t peer);

void transport_close(struct transport *transport, void (*closed)(void *arg), void *arg);
void transport_free(struct transport *transport); /* once closed */

#endif
