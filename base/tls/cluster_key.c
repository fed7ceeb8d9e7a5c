/*
 * The bootstrap token and the cookie key are derived from the private scalar with HKDF-Expand (RFC 5869). They reveal nothing
 * about the key or about each other, and do not depend on the file's encoding.
 */
#include "base/tls/cluster_key.h"

#include "base/assert.h"
#include "base/buffer.h"
#include "base/file.h"
#include "base/memory.h"
#include "base/tls/certificate.h"
#include "base/tls/cluster_pairs.h"
#include "base/tls/pem.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

/* The last byte is HKDF's block counter. */
#define TOKEN_INFO  "annal first token\x01"
#define COOKIE_INFO "annal cookie key\x01"

/* ---- making ---- */

/*
 * The certificate signs no other, and is the only one that its users trust. Some libraries reject a server certificate that is
 * an authority.
 */
int cluster_key_make(const char *path, struct error *error)
{
	static const struct certificate_profile profile = {
		.name = CLUSTER_KEY_NAME,
		.days = CLUSTER_KEY_DAYS,
		.constraints = "critical,CA:FALSE",
		.key_usage = "critical,digitalSignature",
		.extended_usage = "serverAuth,clientAuth",
		.alternative_names = "DNS:" CLUSTER_KEY_NAME,
	};
	struct certificate made;
	int status = openssl_load(error);

	if (status != 0)
		return status;
	status = certificate_make(&made, &profile, NULL, error);
	if (status == 0)
		status = certificate_save(&made, true, path, "the cluster key", error);
	certificate_close(&made);
	return status;
}

/* ---- reading ---- */

static bool expand(const uint8_t scalar[SECRET_BYTES], const char *info, uint8_t into[SECRET_BYTES])
{
	return openssl.HMAC(openssl.EVP_sha256(), scalar, SECRET_BYTES, (const unsigned char *)info,
			    strlen(info), into, NULL) != NULL;
}

static int derive_secrets(struct cluster_pair *pair, struct error *error)
{
	uint8_t number[SECRET_BYTES], token[SECRET_BYTES];
	char group[32];
	size_t size;
	BIGNUM *secret = NULL;

	if (openssl.EVP_PKEY_get_group_name(pair->key, group, sizeof group, &size) != 1 ||
	    strcmp(group, "prime256v1") != 0 ||
	    openssl.EVP_PKEY_get_bn_param(pair->key, OSSL_PKEY_PARAM_PRIV_KEY, &secret) != 1) {
		openssl.ERR_clear_error();
		return error_set(error, -EINVAL,
				 "the private key is not a P-256 key; generate a cluster key with "
				 "annald --make-cluster-key");
	}
	int bytes = openssl.BN_bn2binpad(secret, number, sizeof number);

	openssl.BN_clear_free(secret);
	bool derived = bytes == (int)sizeof number && expand(number, TOKEN_INFO, token) &&
		       expand(number, COOKIE_INFO, pair->cookie_key);

	openssl.OPENSSL_cleanse(number, sizeof number);
	if (!derived)
		return error_set(
			error, -EINVAL,
			"OpenSSL cannot derive the bootstrap token from the private key: %s",
			openssl_reason());
	secret_text(token, pair->token);
	return 0;
}

static int add_pair(struct cluster_key *key, struct pem *pem, uint32_t at, struct error *error)
{
	struct cluster_pair *pair = &key->pairs[key->count];
	EVP_PKEY *own = pem_key_of(pem, pem->certificates[at]);
	char text[SECRET_TEXT_BYTES];

	if (own == NULL)
		return error_set(
			error, -EINVAL,
			"invalid cluster key file: certificate %u has no matching private key",
			at + 1);
	if (openssl.X509_digest(pem->certificates[at], openssl.EVP_sha256(), pair->hash, NULL) != 1)
		return error_set(error, -EINVAL,
				 "OpenSSL cannot hash certificate %u in the file: %s", at + 1,
				 openssl_reason());
	pair->key = own;
	pair->certificate = pem->certificates[at];
	secret_text(pair->hash, text);
	snprintf(pair->fingerprint, sizeof pair->fingerprint, "sha256:%s", text);
	int status = derive_secrets(pair, error);

	if (status != 0)
		return status;
	for (uint32_t i = 0; i < pem->key_count; i++)
		if (pem->keys[i] == own)
			pem->keys[i] = NULL;
	pem->certificates[at] = NULL;
	key->count++;
	return 0;
}

static int take_pairs(struct cluster_key *key, struct pem *pem, struct error *error)
{
	int status = 0;

	if (pem->certificate_count == 0 || pem->key_count == 0)
		return error_set(error, -EINVAL,
				 "the file is not a cluster key: it must contain a private key and "
				 "its certificate; generate a key with annald --make-cluster-key");
	if (pem->certificate_count > CLUSTER_KEY_PAIRS)
		return error_set(error, -EINVAL,
				 "invalid cluster key file: it contains more than %u key pairs",
				 CLUSTER_KEY_PAIRS);
	for (uint32_t i = 0; i < pem->certificate_count && status == 0; i++)
		status = add_pair(key, pem, i, error);
	return status;
}

int cluster_key_read(struct cluster_key **key, const char *path, struct error *error)
{
	struct buffer text;
	struct pem pem = {0};
	int status = openssl_load(error);

	if (status != 0)
		return status;
	buffer_init(&text);
	status = pem_load(path, &text, error);
	if (status != 0) {
		buffer_close(&text);
		return status;
	}
	struct cluster_key *read = memory_zeroed(1, sizeof *read);

	status = pem_parse(&pem, buffer_span(&text), error);
	if (status == 0)
		status = take_pairs(read, &pem, error);
	if (status != 0)
		error_prefix(error, "%s", path);
	pem_close(&pem);
	if (text.size > 0)
		openssl.OPENSSL_cleanse(text.data, text.size);
	buffer_close(&text);
	if (status == 0)
		*key = read;
	else
		cluster_key_free(read);
	return status;
}

void cluster_key_free(struct cluster_key *key)
{
	if (key == NULL)
		return;
	for (uint32_t i = 0; i < key->count; i++) {
		openssl.X509_free(key->pairs[i].certificate);
		openssl.EVP_PKEY_free(key->pairs[i].key);
	}
	openssl.OPENSSL_cleanse(key, sizeof *key);
	memory_free(key);
}

uint32_t cluster_key_count(const struct cluster_key *key)
{
	return key->count;
}

const char *cluster_key_fingerprint(const struct cluster_key *key, uint32_t pair)
{
	ASSERT(pair < key->count);
	return key->pairs[pair].fingerprint;
}

const char *cluster_key_token(const struct cluster_key *key)
{
	ASSERT(key->count > 0);
	return key->pairs[0].token;
}

/* All pairs are compared, so that the time does not tell which one it was. */
const uint8_t *cluster_key_cookie_key(const struct cluster_key *key)
{
	return key->pairs[0].cookie_key;
}

bool cluster_key_is_token(const struct cluster_key *key, struct span token)
{
	bool found = false;

	for (uint32_t i = 0; i < key->count; i++)
		found |= secret_equal(span_of_string(key->pairs[i].token), token);
	return found;
}

bool cluster_key_is_token_hash(const struct cluster_key *key, const uint8_t hash[SECRET_BYTES])
{
	uint8_t own[SECRET_BYTES];
	bool found = false;

	for (uint32_t i = 0; i < key->count; i++)
		found |= secret_hash(span_of_string(key->pairs[i].token), own) &&
			 secret_equal(span_of(own, sizeof own), span_of(hash, SECRET_BYTES));
	return found;
}
