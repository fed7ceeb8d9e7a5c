/*
 * One encrypted connection: bytes in, bytes out; it knows no socket. TLS 1.3 by OpenSSL; a node may allow clients 1.2. What a node or a client
 * shows and trusts is in identity.h and trust.h, which make connections.
 *
 *   HANDSHAKE ──other side is accepted──► OPEN ──tls_end──► ENDED
 *       └──────────any failure──────────────┴────► FAILED
 *
 * After a failure tls_output still has an alert for the other side. One thread.
 */
#ifndef BASE_TLS_TLS_H
#define BASE_TLS_TLS_H

#include "base/buffer.h"
#include "base/error.h"

#define TLS_FIRST_BYTE 0x16 /* of every client's first message */

struct tls;

void tls_free(struct tls *tls); /* NULL is allowed */
/*
 * Takes what has come from the other side, in any pieces; what it says is added to `plain`. -EPROTO, -EACCES (a
 * certificate was refused, by this side or the other one) with a sentence for people: nothing can be received then.
 */
int tls_receive(struct tls *tls, struct span bytes, struct buffer *plain, struct error *error);
/* What is sent before the handshake is over waits for its end. */
void tls_send(struct tls *tls, struct span plain);
/* What the socket has to take, in order: the caller empties it, or takes its memory. */
struct buffer *tls_output(struct tls *tls);
/* Says that nothing more will be sent. False: that was said before, or cannot be said. */
bool tls_end(struct tls *tls);

/* To be called now and then: gives back 34 KiB when the connection was not used since the last time. */
void tls_rest(struct tls *tls);

bool tls_is_open(const struct tls *tls);
bool tls_has_ended(const struct tls *tls); /* the other side has said that it sends no more */
bool tls_is_peer(const struct tls *tls); /* the other side has shown a certificate of the cluster */
bool tls_in_message(const struct tls *tls); /* a handshake or a record has begun and is not whole */

#endif
