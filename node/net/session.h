/*
 * A session: one client's connection as bytes in, bytes out. It knows no socket and no libuv, so a simulator can
 * drive it. It finds whole messages, checks them and gives each to a handler; it gathers answers and notifications
 * and gives them to the transport once in a turn of the loop. Loop thread only.
 *
 * Limits: a message that is longer than max_message, deeper than LIMIT_DEPTH or not MessagePack-RPC ends the
 * session after a last notification ["error", [{code, message}]]. The transport is asked to stop reading while
 * LIMIT_REQUESTS_IN_FLIGHT requests wait, while more answers are unsent than out_queue_bytes allows, and while all
 * clients together have sent too much (node/net/input_budget.h); no answer is ever dropped. A client that is silent
 * in the middle of a message, or does not read, is cut off by its connection (node/net/connection.h).
 */
#ifndef NODE_SESSION_H
#define NODE_SESSION_H

#include "base/buffer.h"
#include "base/format/status_code.h"
#include "base/list.h"

struct activity;
struct node;
struct principal;
struct session;
struct request;

/* The notification [2, "$node", []], with which a node starts each connection to another node's client port. */
#define SESSION_NODE_GREETING "\x93\x02\xa5$node\x90"
/* A node may always send messages of this size, even if max_message is lower. */
#define SESSION_NODE_BYTES_MIN (257u * 1024u)

/* The size of a message or HTTP body from a client that must authenticate first. Any valid `hello` fits. */
#define SESSION_ANONYMOUS_BYTES (128u * 1024u)
#define SESSION_ANONYMOUS_MESSAGE                                                                  \
	"this cluster requires authentication, and accepts at most 128 KiB in a request before "   \
	"it: "                                                                                     \
	"authenticate with a token or a password"

/*
 * What the sessions of one connection have in common. HTTP/1 replaces its session when the credentials change, and HTTP/2 has
 * several at once. It starts zeroed, and must outlive them.
 */
struct session_shared {
	uint64_t number; /* of the connection */
	uint64_t own_position;
	size_t anonymous_bytes;  /* of incomplete HTTP bodies whose credentials are unchecked */
	uint32_t authenticated;  /* sessions that have a principal */
	LIST_HEAD(, seat) seats; /* belongs to node/access/quota.c */
	uint32_t sessions;
	struct activity *
		anonymous; /* of its sessions without a principal; one reference while there are sessions */
};

struct session_transport {
	void *arg;
	struct session_shared *shared; /* NULL: the session is the only one of its connection */
	/*
	 * Takes what is in `out`, by swap or copy, and leaves it empty. The bytes are sent behind those taken
	 * before, at the latest when session_flush has returned or close() is called.
	 */
	void (*write)(void *arg, struct buffer *out);
	/* Stops reading (true), or goes on (false). */
	void (*pause)(void *arg, bool paused);
	/* Sends what was written, then closes. The transport calls session_free after that. */
	void (*close)(void *arg);
	/* session_flush has something to do. Called once until session_flush is called. May be NULL. */
	void (*dirty)(void *arg);
};

/* What becomes of messages. A node has one such struct for all of its sessions (node/dispatch.c). */
struct session_handlers {
	/* `params` is a msgpack array that a scanner has passed. Spans are valid during the call only. */
	void (*request)(struct node *node, struct session *session, uint32_t msgid,
			struct span method, struct span params);
	void (*notification)(struct node *node, struct session *session, struct span method,
			     struct span params);
	/* The node stops and waits no longer: every request is to be answered now. */
	void (*cut_short)(struct session *session);
	/* The node wants a login, and this session has none that counts. */
	bool (*is_stranger)(const struct node *node, const struct session *session);
	/* The client has closed its sending half. */
	void (*input_ended)(struct session *session);
	/* The session ends: its subscriptions end, too, and its requests have nobody to answer. */
	void (*ended)(struct session *session);
};

struct session *session_new(struct node *node, const struct session_transport *transport,
			    const char *peer_name);
/* The name that the client gives itself, for the log: up to 64 bytes, as printable ASCII. */
void session_set_client(struct session *session, struct span name);
/* From now on, sends a `progress` notification four times per second while bytes of an incomplete message arrive. */
void session_report_progress(struct session *session);
/* Whether requests with arguments that no method knows are refused. */
void session_set_strict(struct session *session, bool strict);
bool session_is_strict(const struct session *session);
/* Marks a session that serves HTTP requests, whose caller may have sent its earlier ones to other nodes. */
void session_set_http(struct session *session);
bool session_is_http(const struct session *session);
void session_set_grpc(struct session *session);
bool session_is_grpc(const struct session *session);
/* The transport is gone. Subscriptions end, and answers to requests in flight go nowhere. */
void session_free(struct session *session);
void session_receive(struct session *session, const uint8_t *bytes, size_t size);
/*
 * Gives the gathered output to the transport, and takes up messages that were held back. To be called at the end of
 * a turn of the loop.
 */
void session_flush(struct session *session);
/* The transport says how many of the bytes that it has taken are still unsent, whenever there are fewer. */
void session_set_unsent(struct session *session, size_t bytes);
/* Reports sent bytes whose memory is freed only with the rest of their buffer. session_set_unsent must follow. */
void session_set_retained(struct session *session, size_t bytes);
/* Frees the output buffer if it is empty and large. */
void session_trim(struct session *session);
/* Ends the session after a last notification ["error", [{code, message}]]. Not from within session_receive. */
void session_fail(struct session *session, enum status_code code, const char *message);
/* Writes that notification, without a session. */
void session_write_last_error(struct buffer *into, enum status_code code, const char *message);
/*
 * Bytes of this client that its translator keeps (node/net/translator.h), because they are no message yet. They are bounded
 * and watched like the beginning of a message that the session keeps itself.
 */
void session_set_kept(struct session *session, size_t bytes, bool in_message);
bool session_in_message(const struct session *session);      /* a message has begun and not ended */
size_t session_message_bytes(const struct session *session); /* bytes of it that have arrived */
uint64_t session_message_count(const struct session *session); /* whole messages so far */
/* it may finish its message while others wait (input_budget.h) */
bool session_is_admitted(const struct session *session);

/* ---- for requests and subscriptions ---- */

/*
 * The requests of a session, from when one is made until it is released: a method may use the session after it has
 * answered, too. node/request/request.c keeps them.
 */
struct session_requests {
	LIST_HEAD(, request) waiting;
	LIST_HEAD(, request) answered; /* a method still works for them */
	uint32_t count;                /* of those that wait */
	size_t bytes;                  /* of their params */
	uint64_t number;               /* identifies the connection */
	uint32_t read_ahead;           /* those that are exempt from LIMIT_REQUESTS_IN_FLIGHT */
	bool wants_read_ahead;         /* see `hello` */
	uint32_t queued;               /* writes that wait for their turn on the leader */
	int64_t grace_ends_ms;         /* until then, those keep a broken connection's session */
	/* These belong to node/accounts/admission.c. */
	uint32_t parked;
	uint64_t blocked_in_pass;
	struct write_line *line; /* belongs to node/write/write_line.c */
	uint32_t held;           /* the writes that wait in that line */
};
struct session_requests *session_requests(struct session *session);
uint32_t session_requests_in_flight(const struct session *session);
/* The node stops: every request that waits is answered so now. */
void session_cut_requests_short(struct session *session);
/*
 * The other side has shown the certificate of the cluster, so it is a node of it: what it sends on was checked where it
 * came in.
 */
void session_set_peer(struct session *session);
bool session_is_peer(const struct session *session);
/* The other side does not encrypt, and this node wants that: its requests are answered by a sentence that says so. */
void session_refuse_plain(struct session *session);
bool session_is_refused(const struct session *session);
/* The other side is a node, and is read however much clients send (node/net/input_budget.h). */
void session_is_of_node(struct session *session);
/* Returns true if session_is_of_node took effect. */
bool session_serves_node(const struct session *session);

/* Nobody has logged in here, and may do nothing without. */
bool session_is_stranger(const struct session *session);
/* Who has logged in (node/access/access.h, which keeps one reference here); NULL: nobody. */
struct principal *session_principal(const struct session *session);
void session_set_principal(struct session *session, struct principal *principal);
/* Returns the record of the session's account, or of its connection if it has not authenticated. */
struct activity *session_activity(const struct session *session);
/* Moves the session to an account's record or, with NULL, back to that of its connection. */
void session_set_activity(struct session *session, struct activity *account);
/* Returns the next session in activity->sessions, or NULL. */
struct session *session_next_in_activity(const struct session *session);
/* Returns the name from session_set_client, which may be empty. */
const char *session_client_name(const struct session *session);
/* Returns how many requests the session has received. */
uint64_t session_request_count(const struct session *session);
/* What a session counts toward the limits of its user or token. It belongs to node/access/quota.c. */
struct session_usage {
	struct session *session;
	struct seat *seat; /* NULL: the session counts toward no account's connections */
	LIST_ENTRY(session_usage) in_seat;
	uint32_t subscriptions;
	bool is_internal; /* the node uses the session itself, and it does not count */
};
/* The lifetime of a session that has authenticated with a JWT. It belongs to node/access/session_expiry.c. */
struct session_expiry {
	struct session *session; /* NULL: the session has other credentials, or none */
	int64_t at_ns;
	struct buffer subject; /* the JWT's `sub`, for the audit log */
	bool stays_open; /* each HTTP request brings its own token, so the connection outlives this one */
	LIST_ENTRY(session_expiry) in_access;
};
struct session_expiry *session_expiry(struct session *session);
/* Returns when the session's JWT expires, or 0 if it has none. */
int64_t session_expires_ns(const struct session *session);
/* Like session_fail, with a `reason` in the error. */
void session_fail_for(struct session *session, enum status_code code, const char *reason,
		      const char *message);
struct session_shared *session_shared(const struct session *session);
struct session_usage *session_usage(struct session *session);
bool session_is_internal(const struct session *session);
/* Returns whether the session has sent its last error. */
bool session_has_failed(const struct session *session);
/* While a session is held, its further messages wait, for example until a login is decided. */
void session_hold(struct session *session, bool held);
/* The address that the client comes from, and its port, for logs. */
const char *session_peer_name(const struct session *session);
/* Replaces that name with the client address that a trusted proxy reports. */
void session_set_peer_name(struct session *session, const char *peer_name);

/* The last position written by a forwarded request of this connection; see node/leader/read_point.h. */
uint64_t session_own_position(const struct session *session);
void session_note_own_position(struct session *session, uint64_t position);

/*
 * Requests that another node forwards belong to epochs (node/leader/route.h). After one of an epoch was refused for
 * want of leadership, later ones of that epoch are refused, too, so that their order is kept.
 */
uint64_t session_refused_epoch(const struct session *session); /* 0: none */
void session_set_refused_epoch(struct session *session, uint64_t epoch);

/* Each request gets exactly one answer, in any order. `result` is one msgpack value, and is copied. */
void session_answer_result(struct session *session, uint32_t msgid, struct span result);
void session_answer_error(struct session *session, uint32_t msgid, struct span error);
/*
 * A result that may be large. `page` begins with SESSION_PAGE_HEADROOM bytes for the session; the value follows.
 * The page is taken without a copy where that is better, and is left empty.
 */
#define SESSION_PAGE_HEADROOM 8u
void session_answer_page(struct session *session, uint32_t msgid, struct buffer *page);
/* ["method", params] with params one msgpack value (an array). */
void session_notify(struct session *session, const char *method, struct span params);
/*
 * Bytes that the client has not got yet, gathered ones included. A subscription waits while they are over its
 * share.
 */
size_t session_unsent(const struct session *session);
/* How many unsent bytes the session may have before it waits: fewer while all sessions together have too many. */
size_t session_unsent_max(const struct session *session);
bool session_is_pressed(const struct session *session); /* all sessions together have too many */
/* Returns whether the node's ceiling on output (node/core/activity.h) allows more than LIMIT_SMALL_OUTPUT_BYTES. */
bool session_has_room(const struct session *session);
/* Wakes the sessions that wait for room and have it now, and updates activities.is_room_awaited. Call it periodically. */
void sessions_offer_room(struct node *node);
/* drained() is called once, when session_unsent has fallen below `below` or, with SESSION_DRAIN_ROOM, the session has room. */
#define SESSION_DRAIN_ROOM 0u
struct session_drain {
	size_t below;
	void (*drained)(struct session_drain *drain);
	LIST_ENTRY(session_drain) entry; /* private */
};
void session_await_drain(struct session *session, struct session_drain *drain);
void session_cancel_drain(struct session_drain *drain);
/* This session's subscriptions, which node/subscribe/ owns. */
LIST_HEAD(session_subscriptions, subscription);
struct session_subscriptions *session_subscriptions(struct session *session);

#endif
