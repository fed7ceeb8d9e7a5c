/*
 * The bootstrap token and the cookie key are derived from the private scalar with HKDF-Expand (RFC 5869). They reveal nothing
 * about the key or about each other, and do not depend on the file's encoding.
 */
#include "base/tls/cluster_key.h"

#include "base/assert.h"
#include "base/buffer.h"
#include "base/file.h"
#include "base/memory.h"
#include "base/tls/cluster_pairs.h"
#include "base/tls/pem.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

/* The last byte is HKDF's block counter. */
#define TOKEN_INFO  "annal first token\x01"
#define COOKIE_INFO "annal cookie key\x01"
#define EARLIER_S   (24 * 3600) /* valid since then, for machines whose clock is behind */

/* ---- making ---- */

/*
 * It signs no other certificate, and is the only one that its users trust. Some libraries refuse a server's certificate
 * that says it is an authority.
 */
static bool add_extensions(X509 *certificate)
{
	static const struct {
		int nid;
		const char *value;
	} extensions[] = {
		{NID_basic_constraints, "critical,CA:FALSE"},
		{NID_key_usage, "critical,digitalSignature"},
		{NID_ext_key_usage, "serverAuth,clientAuth"},
		{NID_subject_alt_name, "DNS:" CLUSTER_KEY_NAME},
		{NID_subject_key_identifier, "hash"},
		{NID_authority_key_identifier, "keyid:always"},
	};
	X509V3_CTX context;
	bool done = true;

	openssl.X509V3_set_ctx(&context, certificate, certificate, NULL, NULL, 0);
	for (size_t i = 0; i < sizeof extensions / sizeof extensions[0] && done; i++) {
		X509_EXTENSION *extension = openssl.X509V3_EXT_nconf_nid(
			NULL, &context, extensions[i].nid, extensions[i].value);

		done = extension != NULL && openssl.X509_add_ext(certificate, extension, -1) == 1;
		openssl.X509_EXTENSION_free(extension);
	}
	return done;
}

static bool fill_certificate(X509 *certificate, EVP_PKEY *key)
{
	uint64_t serial;
	X509_NAME *name = openssl.X509_get_subject_name(certificate);

	return secret_random((uint8_t *)&serial, sizeof serial) &&
	       openssl.X509_set_version(certificate, X509_VERSION_3) == 1 &&
	       openssl.ASN1_INTEGER_set_uint64(openssl.X509_get_serialNumber(certificate),
					       serial >> 1 | 1) == 1 &&
	       openssl.X509_gmtime_adj(openssl.X509_getm_notBefore(certificate), -EARLIER_S) !=
		       NULL &&
	       openssl.X509_time_adj_ex(openssl.X509_getm_notAfter(certificate), CLUSTER_KEY_DAYS,
					0, NULL) != NULL &&
	       openssl.X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC,
						  (const unsigned char *)CLUSTER_KEY_NAME, -1, -1,
						  0) == 1 &&
	       openssl.X509_set_issuer_name(certificate, name) == 1 &&
	       openssl.X509_set_pubkey(certificate, key) == 1 && add_extensions(certificate) &&
	       openssl.X509_sign(certificate, key, openssl.EVP_sha256()) > 0;
}

static bool write_pair(const X509 *certificate, const EVP_PKEY *key, struct buffer *into)
{
	BIO *bio = openssl.BIO_new(openssl.BIO_s_mem());
	char *text = NULL;
	bool done =
		openssl.PEM_write_bio_PKCS8PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL) == 1 &&
		openssl.PEM_write_bio_X509(bio, certificate) == 1;
	long size = openssl.BIO_ctrl(bio, BIO_CTRL_INFO, 0, &text);

	if (done && size > 0) {
		buffer_append(into, text, (size_t)size);
		openssl.OPENSSL_cleanse(text, (size_t)size);
	}
	openssl.BIO_free(bio);
	return done && size > 0;
}

static int make_text(struct buffer *into, struct error *error)
{
	EVP_PKEY *key = openssl.EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
	X509 *certificate = openssl.X509_new();
	int status = 0;

	if (key == NULL || certificate == NULL || !fill_certificate(certificate, key) ||
	    !write_pair(certificate, key, into))
		status = error_set(error, -EIO, "OpenSSL cannot generate a cluster key: %s",
				   openssl_reason());
	openssl.X509_free(certificate);
	openssl.EVP_PKEY_free(key);
	return status;
}

static int write_new_file(const char *path, struct span text, struct error *error)
{
	int file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	if (file < 0 && errno == EEXIST)
		return error_set(error, -EEXIST,
				 "cannot create the cluster key: %s already exists and was not "
				 "overwritten; choose another file name",
				 path);
	if (file < 0)
		return error_set_errno(error, errno, "cannot create %s", path);
	int status = file_write_and_close(file, path, text, error);

	if (status != 0)
		(void)unlink(path);
	return status == 0 ? file_sync_parent(path, error) : status;
}

int cluster_key_make(const char *path, struct error *error)
{
	struct buffer text;
	int status = openssl_load(error);

	if (status != 0)
		return status;
	buffer_init(&text);
	status = make_text(&text, error);
	if (status == 0)
		status = write_new_file(path, buffer_span(&text), error);
	if (text.size > 0)
		openssl.OPENSSL_cleanse(text.data, text.size);
	buffer_close(&text);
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
