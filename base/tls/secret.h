/*
 * Cryptography for passwords and tokens, done by OpenSSL. Call secret_prepare once before the others. Any thread;
 * secret_of_password takes a fifth of a second and 16 MiB.
 */
#ifndef BASE_TLS_SECRET_H
#define BASE_TLS_SECRET_H

#include "base/error.h"
#include "base/span.h"

#define SECRET_BYTES      32u
#define SECRET_SALT_BYTES 16u
#define SECRET_TEXT_BYTES (2 * SECRET_BYTES + 1) /* in hexadecimal, with the closing zero */

/* Messages for the three functions that return false when OpenSSL fails. */
#define SECRET_NO_RANDOM "OpenSSL cannot generate random numbers: check its configuration"
#define SECRET_NO_HASH   "OpenSSL cannot compute SHA-256: check its configuration"
#define SECRET_NO_SCRYPT                                                                           \
	"OpenSSL cannot compute scrypt, so this node cannot use passwords (FIPS mode has no "      \
	"scrypt): use a token instead"

/* -ENOSYS: OpenSSL is not on this machine. */
int secret_prepare(struct error *error);
bool secret_random(uint8_t *into, size_t size);
void secret_text(const uint8_t secret[SECRET_BYTES], char text[SECRET_TEXT_BYTES]);
/* SHA-256 */
bool secret_hash(struct span data, uint8_t hash[SECRET_BYTES]);
/* scrypt with N = 16384, r = 8, p = 5 */
bool secret_of_password(struct span password, const uint8_t salt[SECRET_SALT_BYTES],
			uint8_t hash[SECRET_BYTES]);
/* Takes as long whatever differs; only the sizes may be told by the time. */
bool secret_equal(struct span a, struct span b);

#endif
