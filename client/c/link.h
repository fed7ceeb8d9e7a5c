/*
 * One TCP connection to a node: bytes out, whole messages in. It never blocks. One thread.
 *
 *   CLOSED --open--> CONNECTING --connected--> OPEN --any failure, close--> CLOSED
 *
 * What is written before it is open, and before a handshake of encryption is over, is sent once it is. Messages handed out stay in place until the
 * next link_receive().
 */
#ifndef CLIENT_LINK_H
#define CLIENT_LINK_H

#include "base/mp.h"
#include "base/tls/trust.h"
#include "client/c/lookup.h"

enum link_state { LINK_CLOSED, LINK_CONNECTING, LINK_OPEN };

struct link {
	enum link_state state;
	int fd;                /* -1 when closed */
	struct lookup *lookup; /* all addresses of the host, while connecting */
	const struct addrinfo *trying;
	uint32_t turn;           /* as given to lookup_rotate() for this connection */
	bool first_round;        /* as returned by it */
	struct tls *tls;         /* NULL: not encrypted */
	struct buffer encrypted; /* what has come, of an encrypted one */
	struct buffer out;       /* of one that is not */
	size_t sent;             /* bytes of `out`, or of what `tls` gives out */
	struct buffer in;
	size_t taken; /* bytes of `in` that were handed out */
	struct mp_scanner scanner;
	int64_t heard_ms;   /* when bytes came last, or it opened */
	int64_t partial_ms; /* when bytes last left a message incomplete */
};

void link_init(struct link *link);
void link_close(struct link *link); /* at once; what was not sent is lost; may be opened again */

/* From the next connection on it is encrypted, and made to a node that `trust` takes. Until link_close. */
void link_encrypt(struct link *link, struct tls_trust *trust, const char *host);
/*
 * Begins to connect to the addresses that a finished lookup has found. Negative with a message if
 * that fails at once.
 */
int link_connect(struct link *link, struct lookup *lookup, int64_t now_ms, struct error *error);
/*
 * Looks the address up and begins to connect. It waits for the name server if the host is a name.
 */
int link_open(struct link *link, const struct address *address, int64_t now_ms,
	      struct error *error);

/* Take over a connected non-blocking socket. */
void link_adopt(struct link *link, int fd, int64_t now_ms);

/*
 * The link must be OPEN. From now on its end, and that of this process, resets the connection, so
 * that the node notices at once and gives up what it does for the client.
 */
void link_end_by_reset(struct link *link);

/* The events to poll for. POLLIN only if `want_input`; 0 if the link is closed. */
short link_poll_events(const struct link *link, bool want_input);

/* After poll(2): finish connecting, or write. 0, or negative with a message: close it then. */
int link_progress(struct link *link, int64_t now_ms, struct error *error);

void link_write(struct link *link, struct span bytes); /* queued; nothing is sent yet */
int link_flush(struct link *link, struct error *error);

/*
 * Reads what has arrived, up to some hundred KiB. Negative if the connection has ended; -EACCES if a certificate was
 * refused.
 */
int link_receive(struct link *link, int64_t now_ms, struct error *error);

/* 1 and the next whole message; 0 when more must be received; -EPROTO for something else. */
int link_next(struct link *link, struct span *message, struct error *error);

/*
 * Keeps the last message that was handed out, or a value in it, in `into`, where *value points
 * afterwards. A large message is not copied: its memory is exchanged for that of `into`.
 */
void link_keep(struct link *link, struct span *value, struct buffer *into);

#endif
