/*
 * Instead of base/tls/secret.c: random numbers are those of the seed, and hashes take no time, so that a run is the same each
 * time. They hide nothing.
 */
#include "base/tls/secret.h"

#include "base/bytes.h"
#include "base/checksum.h"
#include "tests/sim/whole/os.h"

#include <stdio.h>

int secret_prepare(struct error *error)
{
	(void)error;
	return 0;
}

bool secret_random(uint8_t *into, size_t size)
{
	for (size_t i = 0; i < size; i++)
		into[i] = (uint8_t)os_random();
	return true;
}

void secret_text(const uint8_t secret[SECRET_BYTES], char text[SECRET_TEXT_BYTES])
{
	for (size_t i = 0; i < SECRET_BYTES; i++)
		snprintf(text + 2 * i, 3, "%02x", secret[i]);
}

static void hash(struct span data, uint64_t seed, uint8_t into[SECRET_BYTES])
{
	for (size_t i = 0; i < SECRET_BYTES; i += 8)
		bytes_set_le64(into + i, checksum64_seeded(data.data, data.size, seed + i));
}

bool secret_hash(struct span data, uint8_t into[SECRET_BYTES])
{
	hash(data, 1, into);
	return true;
}

bool secret_of_password(struct span password, const uint8_t salt[SECRET_SALT_BYTES],
			uint8_t into[SECRET_BYTES])
{
	hash(password, bytes_le64(salt), into);
	return true;
}

bool secret_equal(struct span a, struct span b)
{
	return span_equal(a, b);
}
