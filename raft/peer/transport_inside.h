/*
 * The peer network's own parts see each other here; nobody else includes this.
 *
 *   transport_secure.c      what lies between the socket and the frames where connections are encrypted
 *   transport_connection.c  one socket: its life, writing, what is remembered of a peer
 *   transport_read.c        frames that arrive: handshakes, then messages
 *   transport_silence.c     what the log says of peers that are not reached or heard
 *   transport.c             links to peers, listening, and the whole
 */
#ifndef RAFT_TRANSPORT_INSIDE_H
#define RAFT_TRANSPORT_INSIDE_H

#include "base/address_book.h"
#include "base/tls/identity.h"
#include "raft/peer/transport.h"

#include <uv.h>

#define TRANSPORT_SCRATCH_BYTES (128 * 1024)
#define TRANSPORT_LISTENERS     8u
#define TRANSPORT_CONTACTS      64u

enum link_state { LINK_WAITING, LINK_RESOLVING, LINK_CONNECTING, LINK_GREETING, LINK_UP };

/* What has arrived of a frame: its header, then its meta, then its payload. */
struct reader {
	uint8_t header_bytes[WIRE_HEADER_BYTES];
	struct wire_header header;
	struct buffer meta;
	uint8_t *payload; /* raft_malloc */
	enum { READ_HEADER, READ_META, READ_PAYLOAD } part;
	uint8_t *target; /* where the next bytes of the part belong … */
	size_t missing;  /* … and how many of it are still to come: never 0 between two reads */
};

/* Messages in the order in which they go out. */
struct sendings {
	struct sending *first;
	struct sending **last;
};

struct connection {
	uv_tcp_t tcp; /* first: a uv_tcp_t is cast to it */
	uv_connect_t connecting;
	uv_write_t write;         /* of what the socket did not take at once */
	struct sendings writing;  /* not empty until `write` has ended */
	struct sendings gathered; /* to be written next */
	struct buffer parts;      /* uv_buf_t: the bytes of `gathered` */
	size_t gathered_bytes;
	struct transport *transport;
	/* Of an outgoing connection; NULL once the link has given it up, and for incoming ones. */
	struct link *link;
	struct connection *next;
	struct tls *tls;         /* NULL: not encrypted */
	struct buffer in;        /* what was decrypted just now */
	struct buffer encrypted; /* what is written */
	bool met;                /* of an incoming one: the first byte has come */
	bool incoming, greeted, closing;
	int64_t deadline_ms; /* for the handshake of an incoming one */
	uint64_t peer;
	struct handshake hello; /* of an incoming peer */
	struct reader reader;
	uint64_t received_bytes;
};

struct link {
	uv_timer_t timer; /* the wait, or the deadline of connecting and greeting */
	uv_getaddrinfo_t resolve;
	struct transport *transport;
	struct link *next;
	uint64_t peer;
	enum handshake_purpose purpose;
	enum link_state state;
	struct connection *connection;
	char endpoint[ENDPOINT_TEXT_BYTES];
	struct address address;
	uint32_t backoff_ms;
	struct address_walk walk; /* of the current attempt; empty for an IP address */
	int64_t wanted_ms;        /* when somebody last wanted to send */
	int64_t turned_ms;        /* when it became UP, or ceased to be */
	int64_t warned_ms; /* when the log said that the peer is not reached or heard; 0: it is reached and heard */
	char problem[HANDSHAKE_REASON_BYTES]; /* why the last attempt has failed */
	bool plain;                           /* the peer does not encrypt, and need not */
	bool understood; /* the peer has answered this attempt in the way that was tried */
	bool doubted; /* the connection that the peer had made broke, and this link is not UP again yet */
	bool continues_walk; /* the next attempt takes the next address, without a lookup */
	bool resolving, closing, timer_closed;
};

/*
 * What this node remembers of a peer: when it was heard, and the last complaint, so that it is not logged at
 * every attempt.
 */
struct contact {
	uint64_t peer;
	int64_t received_ms; /* the last raft message; 0: there was none */
	int64_t heard_ms;    /* the last raft message or news */
	uint64_t head;       /* the position in its news; `told`: there were any */
	bool told;           /* see `head` */
	int64_t warn_ms; /* when to warn that transport_ask() keeps failing; 0: it has not failed */
	uint32_t takeovers; /* consecutive connections that replaced one from another host */
	int64_t complained_ms;
	char complaint[HANDSHAKE_REASON_BYTES];
};

struct transport {
	struct transport_options options;
	uv_tcp_t listeners[TRANSPORT_LISTENERS]; /* one for each address of the name */
	uint32_t listener_count;
	uv_timer_t sweep;
	uv_timer_t late; /* ends the sends of answers that were lost */
	uv_idle_t awake; /* active while anything is gathered: the loop does not sleep then */
	struct sending *lost;
	struct connection *connections;
	struct link *links;
	struct contact contacts[TRANSPORT_CONTACTS];
	uint32_t contact_count;
	int64_t looked_ms, listens_since_ms; /* transport_silence.c */
	struct contact strangers;            /* complaints about peers that are in no contact */
	uint32_t handles;                    /* uv handles and lookups that are not closed yet */
	uint32_t sends; /* gathered or written; their callbacks are still to come */
	void (*idle)(void *arg);
	void *idle_arg;
	void (*closed)(void *arg);
	void *closed_arg;
	uint8_t scratch[TRANSPORT_SCRATCH_BYTES];
};

struct sending {
	struct raft_io_send *request;
	raft_io_send_cb done;
	struct buffer head;
	struct sending *next; /* in the same connection, or among the lost ones */
};

/* ---- transport_connection.c ---- */

/* The contact of a peer that this node connects to or has accepted. It is made when there is none. */
struct contact *transport_contact_of(struct transport *transport, uint64_t peer);
/* Log the complaint, unless the same one about this peer, or any other, was logged a moment ago. */
void transport_complain(struct transport *transport, uint64_t peer, const char *address,
			const char *complaint);
void transport_address_of(struct connection *connection, char text[ADDRESS_TEXT_BYTES]);
/* A uv handle, or a lookup, of the transport has ended. */
void transport_handle_closed(struct transport *transport);
void transport_maybe_idle(struct transport *transport);
struct connection *transport_connection_new(struct transport *transport);
void transport_connection_close(struct connection *connection);
/* Close a connection that is of no use any more. An outgoing one is made again after a while. */
void transport_connection_fail(struct connection *connection);
void transport_connection_refuse(struct connection *connection, const char *why);
void transport_socket_setup(struct connection *connection);
/* Gather head and payload; they go out when the turn ends (transport_flush). */
void transport_sending_put(struct sending *sending, struct connection *connection,
			   const struct raft_message *message);
/*
 * Write what is gathered in one system call. If an earlier write is under way, this happens when that has
 * ended.
 */
void transport_connection_flush(struct connection *connection);
void transport_handshake_send(struct connection *connection, const struct handshake *handshake,
			      enum wire_type type);

/* ---- transport_secure.c ---- */

/* The link is connected: begin a handshake. False: this connection is not encrypted, greet at once. */
bool transport_secure_begin(struct connection *connection);
/* Encrypts all parts that are gathered, so that one is left. */
void transport_secure_parts(struct connection *connection);
/* Bytes that have come, encrypted or not, for transport_read_bytes. */
void transport_secure_read(struct connection *connection, const uint8_t *bytes, size_t size);
/*
 * Whether a peer that does not encrypt is refused. The welcome says why, and nothing of this node that the peer has not
 * said itself.
 */
bool transport_secure_refuses(const struct connection *connection, const struct handshake *hello,
			      struct handshake *welcome);

/* ---- transport_read.c ---- */

void transport_read_bytes(struct connection *connection, const uint8_t *bytes, size_t size);

void transport_read_header(struct connection *connection); /* the next byte begins a frame */
void transport_on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer);
void transport_on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buffer);

/* ---- transport_silence.c ---- */

void transport_link_problem(struct link *link, const char *problem); /* kept for the log */
void transport_look_for_silence(struct transport *transport);        /* twice a second */
/* Notes that a transport_ask() got no response, and warns if that persists. */
void transport_note_failed_ask(const struct link *link);

/* ---- transport.c ---- */

void transport_stay_awake(struct transport *transport); /* until transport_flush */

void transport_link_fail(struct link *link); /* its connection is gone */
void transport_link_greet(struct link *link);
void transport_link_close(struct link *link);
/* The connection that the peer made has broken, or is there again. */
void transport_link_doubt(struct transport *transport, uint64_t peer, bool broken);

#endif
