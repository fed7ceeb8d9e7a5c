/* Hashes of passwords and tokens are those of the standards: other programs come to the same. */
#include "tests/unit/unit.h"

#include "base/tls/cipher.h"
#include "base/tls/secret.h"

static void assert_text(const uint8_t hash[SECRET_BYTES], const char *wanted)
{
	char text[SECRET_TEXT_BYTES];

	secret_text(hash, text);
	assert_string_equal(text, wanted);
}

/* As Python's hashlib.scrypt gives it for n=16384, r=8, p=5. */
static void a_password_is_hashed_by_scrypt(void **state)
{
	uint8_t hash[SECRET_BYTES];

	(void)state;
	secret_of_password(span_of_string("pleaseletmein"), (const uint8_t *)"SodiumChlorideXY",
			   hash);
	assert_text(hash, "18c2550433cc8b8a72b93c9ac5be88be8ffaa51a68fa4ae09c08ab2a3b4abcfc");
}

/* The example of FIPS 180-4. */
static void a_token_is_hashed_by_sha256(void **state)
{
	uint8_t hash[SECRET_BYTES];

	(void)state;
	secret_hash(span_of_string("abc"), hash);
	assert_text(hash, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
}

static void secrets_are_equal_by_size_and_content(void **state)
{
	(void)state;
	assert_true(secret_equal(span_of_string("abc"), span_of_string("abc")));
	assert_false(secret_equal(span_of_string("abc"), span_of_string("abd")));
	assert_false(secret_equal(span_of_string("abc"), span_of_string("ab")));
}

static void a_sealed_value_opens_only_unchanged_and_with_its_key_and_context(void **state)
{
	const uint8_t key[SECRET_BYTES] = {1}, other_key[SECRET_BYTES] = {2};
	const struct span context = span_of_string("origin");
	uint8_t sealed[5 + CIPHER_OVERHEAD_BYTES], plain[5];
	const struct span value = span_of(sealed, sizeof sealed);

	(void)state;
	assert_true(cipher_seal(key, context, span_of_string("token"), sealed));
	assert_null(memmem(sealed, sizeof sealed, "token", 5));
	assert_true(cipher_open(key, context, value, plain));
	assert_memory_equal(plain, "token", 5);
	assert_false(cipher_open(other_key, context, value, plain));
	assert_false(cipher_open(key, span_of(NULL, 0), value, plain));
	for (size_t i = 0; i < sizeof sealed; i++) {
		assert_false(cipher_open(key, context, span_of(sealed, i), plain));
		sealed[i] ^= 1;
		assert_false(cipher_open(key, context, value, plain));
		sealed[i] ^= 1;
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_password_is_hashed_by_scrypt),
		cmocka_unit_test(a_token_is_hashed_by_sha256),
		cmocka_unit_test(secrets_are_equal_by_size_and_content),
		cmocka_unit_test(a_sealed_value_opens_only_unchanged_and_with_its_key_and_context),
	};
	struct error error;

	return secret_prepare(&error) == 0 ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
