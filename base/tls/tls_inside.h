/* What makes connections: identity.c and trust.c. Only base/tls includes this. */
#ifndef BASE_TLS_TLS_INSIDE_H
#define BASE_TLS_TLS_INSIDE_H

#include "base/tls/openssl.h"
#include "base/tls/secret.h"
#include "base/tls/tls.h"

#define TLS_PINS 8u

/* Certificates that are known by their SHA-256. */
struct tls_pins {
	uint8_t hashes[TLS_PINS][SECRET_BYTES];
	uint32_t count;
};

/* How the certificate of the other side is judged. */
enum tls_judge {
	TLS_JUDGE_NONE, /* any or none is taken; tls_is_peer tells whether it is one of the pins */
	TLS_JUDGE_PINS, /* it must be one of the pins */
	TLS_JUDGE_ISSUER, /* one of the pins, or valid for the name and signed by who is trusted */
};

/* With what all connections have in common. NULL: OpenSSL has no memory, or a configuration that forbids TLS 1.3. */
SSL_CTX *tls_context_new(void);
/* `pins` are copied. */
struct tls *tls_new(SSL_CTX *context, bool accepts, enum tls_judge judge,
		    const struct tls_pins *pins);
/* Whether the certificate of the other side is one of these. */
bool tls_has_shown(const struct tls *tls, const struct tls_pins *pins);
/* ---- before the first byte ---- */

/* The host that is connected to: the server is asked for it, and TLS_JUDGE_ISSUER compares it. */
void tls_set_host(struct tls *tls, const char *host);
/* The name that the server is asked for instead. */
void tls_ask_for(struct tls *tls, const char *name);
/* Whoever asks for CLUSTER_KEY_NAME is shown the certificate of *context, which is looked at then. */
void tls_offer_cluster(struct tls *tls, SSL_CTX *const *context);
/* Also accepts TLS 1.2, with forward secrecy and authenticated encryption only. */
void tls_allow_1_2(struct tls *tls);
/* Puts the first message of the side that connects into the output. */
void tls_begin(struct tls *tls);

#endif
