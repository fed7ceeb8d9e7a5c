#include "base/tls/identity.h"

#include "base/assert.h"
#include "base/memory.h"
#include "base/tls/cluster_pairs.h"
#include "base/tls/pem.h"
#include "base/tls/tls_inside.h"
#include <assert.h>
#include <errno.h>
#include <time.h>

struct tls_identity {
	struct cluster_key *key;
	SSL_CTX *cluster; /* shows the cluster's certificate */
	SSL_CTX *own;     /* shows the node's; NULL: it has none */
	struct tls_pins pins;
	int64_t cluster_ends_s, own_ends_s;
	bool allow_plain, allow_tls12;
	bool keeps_own; /* its own certificate cannot be used: the one before stays */
};

static int64_t end_of(const X509 *certificate)
{
	struct tm at;

	return openssl.ASN1_TIME_to_tm(openssl.X509_get0_notAfter(certificate), &at) == 1
		       ? timegm(&at)
		       : 0;
}

static int add_certificate(SSL_CTX **context, X509 *certificate, EVP_PKEY *key, struct error *error)
{
	*context = tls_context_new();
	if (*context == NULL || openssl.SSL_CTX_use_certificate(*context, certificate) != 1 ||
	    openssl.SSL_CTX_use_PrivateKey(*context, key) != 1)
		return error_set(error, -EINVAL, "OpenSSL rejected the certificate: %s",
				 openssl_reason());
	return 0;
}

static int take_cluster_key(struct tls_identity *identity, const char *path, struct error *error)
{
	int status = cluster_key_read(&identity->key, path, error);

	if (status != 0)
		return error_prefix(error, "cluster-key-file"), status;
	const struct cluster_pair *first = &identity->key->pairs[0];

	static_assert(CLUSTER_KEY_PAIRS <= TLS_PINS, "each pair is a pin");
	for (uint32_t i = 0; i < identity->key->count; i++)
		memcpy(identity->pins.hashes[i], identity->key->pairs[i].hash, SECRET_BYTES);
	identity->pins.count = identity->key->count;
	identity->cluster_ends_s = end_of(first->certificate);
	return add_certificate(&identity->cluster, first->certificate, first->key, error);
}

/* The first certificate is the node's; those behind it lead to who has signed it. */
static int take_chain(struct tls_identity *identity, struct pem *pem, bool first,
		      struct error *error)
{
	EVP_PKEY *key = pem->certificate_count > 0 ? pem_key_of(pem, pem->certificates[0]) : NULL;

	if (pem->certificate_count == 0)
		return error_set(
			error, -EINVAL,
			"invalid certificate file: it contains no certificate in PEM format");
	if (key == NULL)
		return error_set(
			error, -EINVAL,
			"the first certificate in the file does not match the private key");
	identity->own_ends_s = end_of(pem->certificates[0]);
	if (!first && identity->own_ends_s <= time(NULL))
		return error_set(error, -EINVAL, "the certificate has expired; renew it");
	int status = add_certificate(&identity->own, pem->certificates[0], key, error);

	for (uint32_t i = 1; i < pem->certificate_count && status == 0; i++)
		if (openssl.SSL_CTX_ctrl(identity->own, SSL_CTRL_CHAIN_CERT, 1,
					 pem->certificates[i]) != 1)
			status = error_set(error, -EINVAL,
					   "OpenSSL rejected certificate %u in the file: %s", i + 1,
					   openssl_reason());
	return status;
}

static int read_pem(struct pem *pem, const char *path, struct error *error)
{
	struct buffer text;

	buffer_init(&text);
	int status = pem_load(path, &text, error);

	if (status == 0) {
		status = pem_parse(pem, buffer_span(&text), error);
		if (status != 0)
			error_prefix(error, "%s", path);
		if (text.size > 0)
			openssl.OPENSSL_cleanse(text.data, text.size);
	}
	buffer_close(&text);
	return status;
}

static int take_own_certificate(struct tls_identity *identity, const struct tls_files *files,
				struct error *error)
{
	struct pem pem = {0};
	int status = read_pem(&pem, files->certificate, error);

	if (status == 0 && strcmp(files->certificate, files->key) != 0)
		status = read_pem(&pem, files->key, error);
	if (status == 0) {
		status = take_chain(identity, &pem, files->first, error);
		if (status != 0)
			error_prefix(error, "%s", files->certificate);
	}
	pem_close(&pem);
	return status;
}

/* Programs that have certificates of their own for other servers need not ask their user which one to show. */
static void ask_for_cluster_certificates(const struct tls_identity *identity, SSL_CTX *context)
{
	for (uint32_t i = 0; i < identity->key->count && context != NULL; i++)
		openssl.SSL_CTX_add_client_CA(context, identity->key->pairs[i].certificate);
}

int tls_identity_new(struct tls_identity **identity, const struct tls_files *files,
		     struct error *error)
{
	struct tls_identity *made = memory_zeroed(1, sizeof *made);
	int status = take_cluster_key(made, files->cluster_key, error);
	bool usable = status == 0;

	made->allow_plain = files->allow_plain;
	made->allow_tls12 = files->allow_tls12;
	if (usable && files->certificate[0] != '\0') {
		status = take_own_certificate(made, files, error);
		made->keeps_own = status != 0;
		usable = status == 0 || !files->first;
	}
	if (!usable) {
		tls_identity_free(made);
		return status;
	}
	ask_for_cluster_certificates(made, made->cluster);
	ask_for_cluster_certificates(made, made->own);
	*identity = made;
	return status;
}

static void close_contents(struct tls_identity *identity)
{
	if (identity->cluster != NULL)
		openssl.SSL_CTX_free(identity->cluster);
	if (identity->own != NULL)
		openssl.SSL_CTX_free(identity->own);
	cluster_key_free(identity->key);
}

void tls_identity_free(struct tls_identity *identity)
{
	if (identity == NULL)
		return;
	close_contents(identity);
	memory_free(identity);
}

void tls_identity_replace(struct tls_identity *identity, struct tls_identity *fresh)
{
	if (fresh->keeps_own) {
		SSL_CTX *unusable = fresh->own;

		fresh->own = identity->own;
		fresh->own_ends_s = identity->own_ends_s;
		fresh->keeps_own = false;
		identity->own = unusable;
		ask_for_cluster_certificates(fresh, fresh->own);
	}
	close_contents(identity);
	*identity = *fresh;
	memory_free(fresh);
}

bool tls_identity_has_left(const struct tls_identity *identity, const struct tls *tls)
{
	return tls_is_peer(tls) && !tls_has_shown(tls, &identity->pins);
}

bool tls_files_hash(const struct tls_files *files, uint8_t hash[SECRET_BYTES])
{
	const char *const paths[] = {files->cluster_key, files->certificate, files->key};
	uint8_t hashes[sizeof paths / sizeof paths[0]][SECRET_BYTES] = {0};
	struct buffer text;
	struct error error;
	bool has_all = true;

	buffer_init(&text);
	for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
		if (paths[i][0] == '\0')
			continue;
		bool is_read = pem_load(paths[i], &text, &error) == 0;

		(void)secret_hash(is_read ? buffer_span(&text) : span_of_string(error.message),
				  hashes[i]);
		has_all = has_all && is_read;
		if (text.size > 0)
			openssl.OPENSSL_cleanse(text.data, text.size);
	}
	buffer_close(&text);
	/* The hash only detects changed files. Without SHA-256 no new key could be loaded anyway. */
	if (!secret_hash(span_of(hashes, sizeof hashes), hash))
		memset(hash, 0, SECRET_BYTES);
	return has_all;
}

const struct cluster_key *tls_identity_key(const struct tls_identity *identity)
{
	return identity->key;
}

bool tls_identity_allows_plain(const struct tls_identity *identity)
{
	return identity->allow_plain;
}

int64_t tls_identity_ends_s(const struct tls_identity *identity)
{
	bool own_first = identity->own != NULL && identity->own_ends_s < identity->cluster_ends_s;

	return own_first ? identity->own_ends_s : identity->cluster_ends_s;
}

struct tls *tls_accept_client(struct tls_identity *identity)
{
	struct tls *tls = tls_new(identity->own != NULL ? identity->own : identity->cluster, true,
				  TLS_JUDGE_NONE, &identity->pins);

	tls_offer_cluster(tls, &identity->cluster);
	if (identity->allow_tls12)
		tls_allow_1_2(tls);
	return tls;
}

struct tls *tls_accept_node(struct tls_identity *identity)
{
	return tls_new(identity->cluster, true, TLS_JUDGE_PINS, &identity->pins);
}

struct tls *tls_connect_to_node(struct tls_identity *identity)
{
	struct tls *tls = tls_new(identity->cluster, false, TLS_JUDGE_PINS, &identity->pins);

	tls_ask_for(tls, CLUSTER_KEY_NAME);
	tls_begin(tls);
	return tls;
}
