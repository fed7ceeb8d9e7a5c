#include "base/tls/secret.h"

#include "base/hex.h"
#include "base/tls/openssl.h"

#define SCRYPT_N         16384u
#define SCRYPT_R         8u
#define SCRYPT_P         5u
#define SCRYPT_BYTES_MAX (32u * 1024 * 1024)

int secret_prepare(struct error *error)
{
	return openssl_load(error);
}

/* Clears OpenSSL's error queue after a failure, which would otherwise confuse the thread's next TLS call. */
static bool succeeded(int result)
{
	if (result != 1)
		openssl.ERR_clear_error();
	return result == 1;
}

bool secret_random(uint8_t *into, size_t size)
{
	return succeeded(openssl.RAND_priv_bytes(into, (int)size));
}

void secret_text(const uint8_t secret[SECRET_BYTES], char text[SECRET_TEXT_BYTES])
{
	hex_format(span_of(secret, SECRET_BYTES), text);
}

bool secret_hash(struct span data, uint8_t hash[SECRET_BYTES])
{
	size_t size = 0;
	int done = openssl.EVP_Q_digest(NULL, "SHA256", NULL, data.data, data.size, hash, &size);

	return succeeded(done) && size == SECRET_BYTES;
}

bool secret_of_password(struct span password, const uint8_t salt[SECRET_SALT_BYTES],
			uint8_t hash[SECRET_BYTES])
{
	int done = openssl.EVP_PBE_scrypt((const char *)password.data, password.size, salt,
					  SECRET_SALT_BYTES, SCRYPT_N, SCRYPT_R, SCRYPT_P,
					  SCRYPT_BYTES_MAX, hash, SECRET_BYTES);

	return succeeded(done);
}

bool secret_equal(struct span a, struct span b)
{
	return a.size == b.size && openssl.CRYPTO_memcmp(a.data, b.data, a.size) == 0;
}
