/*
 * Authenticated encryption of short values: AES-256-GCM with a random nonce, done by OpenSSL. A sealed value is the nonce, the
 * ciphertext and the tag. Call secret_prepare() first. Any thread.
 */
#ifndef BASE_TLS_CIPHER_H
#define BASE_TLS_CIPHER_H

#include "base/tls/secret.h"

#define CIPHER_NONCE_BYTES    12u
#define CIPHER_TAG_BYTES      16u
#define CIPHER_OVERHEAD_BYTES (CIPHER_NONCE_BYTES + CIPHER_TAG_BYTES)

/*
 * Writes plain.size + CIPHER_OVERHEAD_BYTES bytes. `context` is authenticated but not stored, and is required again to open the
 * value. Returns false if OpenSSL fails.
 */
bool cipher_seal(const uint8_t key[SECRET_BYTES], struct span context, struct span plain,
		 uint8_t *sealed);
/* Writes sealed.size - CIPHER_OVERHEAD_BYTES bytes. Returns false if the value, the key or the context is wrong. */
bool cipher_open(const uint8_t key[SECRET_BYTES], struct span context, struct span sealed,
		 uint8_t *plain);

#endif
