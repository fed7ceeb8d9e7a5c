#include "base/tls/cipher.h"

#include "base/tls/openssl.h"

#include <string.h>

enum direction { DECRYPT = 0, ENCRYPT = 1 }; /* as EVP_CipherInit_ex takes them */

/* Writes the tag when encrypting, and verifies it when decrypting. */
static bool run_gcm(enum direction direction, const uint8_t *key, const uint8_t *nonce,
		    struct span context, struct span input, uint8_t *output, uint8_t *tag)
{
	EVP_CIPHER_CTX *state = openssl.EVP_CIPHER_CTX_new();
	int size = 0;
	bool done =
		state != NULL && openssl.EVP_CipherInit_ex(state, openssl.EVP_aes_256_gcm(), NULL,
							   key, nonce, (int)direction) == 1;

	if (done && context.size > 0)
		done = openssl.EVP_CipherUpdate(state, NULL, &size, context.data,
						(int)context.size) == 1;
	if (done && input.size > 0)
		done = openssl.EVP_CipherUpdate(state, output, &size, input.data,
						(int)input.size) == 1;
	if (done && direction == DECRYPT)
		done = openssl.EVP_CIPHER_CTX_ctrl(state, EVP_CTRL_AEAD_SET_TAG, CIPHER_TAG_BYTES,
						   tag) == 1;
	done = done && openssl.EVP_CipherFinal_ex(state, output + input.size, &size) == 1;
	if (done && direction == ENCRYPT)
		done = openssl.EVP_CIPHER_CTX_ctrl(state, EVP_CTRL_AEAD_GET_TAG, CIPHER_TAG_BYTES,
						   tag) == 1;
	openssl.EVP_CIPHER_CTX_free(state);
	if (!done)
		openssl.ERR_clear_error();
	return done;
}

bool cipher_seal(const uint8_t key[SECRET_BYTES], struct span context, struct span plain,
		 uint8_t *sealed)
{
	uint8_t *ciphertext = sealed + CIPHER_NONCE_BYTES;

	return secret_random(sealed, CIPHER_NONCE_BYTES) &&
	       run_gcm(ENCRYPT, key, sealed, context, plain, ciphertext, ciphertext + plain.size);
}

bool cipher_open(const uint8_t key[SECRET_BYTES], struct span context, struct span sealed,
		 uint8_t *plain)
{
	uint8_t tag[CIPHER_TAG_BYTES];

	if (sealed.size < CIPHER_OVERHEAD_BYTES)
		return false;
	struct span ciphertext =
		span_of(sealed.data + CIPHER_NONCE_BYTES, sealed.size - CIPHER_OVERHEAD_BYTES);

	memcpy(tag, ciphertext.data + ciphertext.size, sizeof tag);
	return run_gcm(DECRYPT, key, sealed.data, context, ciphertext, plain, tag);
}
