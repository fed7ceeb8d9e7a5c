/* The state of a session, for session.c and session_fields.c. */
#ifndef NODE_SESSION_INSIDE_H
#define NODE_SESSION_INSIDE_H

#include "base/mp.h"
#include "node/net/input_budget.h"
#include "node/net/session.h"

#define PEER_NAME_BYTES   80
#define CLIENT_NAME_BYTES 65

struct session {
	struct node *node;
	struct session_transport transport;
	struct mp_scanner scanner; /* of the message at the front of `in` */
	struct buffer in;          /* what has come of messages that are not handled yet */
	struct buffer out;         /* gathered since the last flush */
	struct input_share input;  /* what `in`, `kept` and the requests hold */
	size_t kept;               /* by the translator */
	size_t given;              /* to the transport, which has not sent it yet */
	size_t unsent;             /* gathered and given, as counted in the node's sum */
	size_t retained;           /* sent, but still part of a buffer in the transport */
	size_t counted;            /* in activity->output_bytes */
	struct session_requests requests;
	uint64_t message_count, request_count;
	uint64_t refused_epoch;
	int64_t progress_ms; /* when progress was last reported or requested; 0: the client does not want it */
	struct session_shared alone; /* used if the transport has none */
	LIST_HEAD(, session_drain) drains;
	struct session_subscriptions subscriptions;
	struct principal *principal;
	struct activity *activity; /* one reference */
	LIST_ENTRY(session) in_activity;
	struct session_usage usage;
	struct session_expiry expiry;
	bool kept_in_message; /* `kept` is the beginning of one */
	bool whole_waits;     /* `in` holds messages that a stall has held back */
	bool paused;          /* the transport was told to stop reading */
	bool dirty;           /* the transport was told that session_flush has work */
	bool failed;          /* the last notification is out: nothing else is read or sent */
	bool working;         /* within session_receive or session_flush */
	char peer_name[PEER_NAME_BYTES];
	char client_name[CLIENT_NAME_BYTES]; /* empty: the client has not told its name */
	bool strict;
	bool is_http, is_grpc;
	bool held;    /* what follows waits until a login is decided */
	bool peer;    /* the other side has shown the certificate of the cluster */
	bool refused; /* for want of encryption */
};

#endif
