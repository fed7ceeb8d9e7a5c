#include "base/tls/trust.h"

#include "base/hex.h"
#include "base/memory.h"
#include "base/tls/cluster_key.h"
#include "base/tls/pem.h"
#include "base/tls/tls_inside.h"
#include <errno.h>

#define FINGERPRINT "sha256:"

struct tls_trust {
	SSL_CTX *context;
	struct tls_pins pins;
	bool issuers; /* there are certificates that sign others */
};

/* Colons between the digits are allowed, as other programs print them. */
static bool parse_hash(const char **text, uint8_t hash[SECRET_BYTES])
{
	const char *at = *text;

	for (uint32_t i = 0; i < SECRET_BYTES; i++) {
		at += i > 0 && *at == ':';
		if (!hex_parse(at, &hash[i], 1))
			return false;
		at += 2;
	}
	*text = at;
	return *at == '\0' || *at == ',';
}

static int take_fingerprints(struct tls_trust *trust, const char *ca, struct error *error)
{
	const char *at = ca;

	while (*at != '\0') {
		if (trust->pins.count == TLS_PINS)
			return error_set(
				error, -EINVAL,
				"invalid URL option ca=%.80s…: it lists more than %u fingerprints",
				ca, TLS_PINS);
		if (strncmp(at, FINGERPRINT, strlen(FINGERPRINT)) != 0 ||
		    (at += strlen(FINGERPRINT),
		     !parse_hash(&at, trust->pins.hashes[trust->pins.count++])))
			return error_set(error, -EINVAL,
					 "invalid fingerprint in URL option ca=%.200s: expected "
					 "'sha256:' followed by 64 hexadecimal digits, as printed "
					 "by annald --print-connection",
					 ca);
		at += *at == ',';
	}
	return 0;
}

/* The certificate of a cluster signs no others: whoever shows it is a node. */
static bool is_of_cluster(X509 *certificate)
{
	return openssl.X509_check_host(certificate, CLUSTER_KEY_NAME, 0, 0, NULL) == 1 &&
	       openssl.X509_check_ca(certificate) == 0;
}

static int take_certificates(struct tls_trust *trust, const struct pem *pem, struct error *error)
{
	X509_STORE *store = openssl.SSL_CTX_get_cert_store(trust->context);

	if (pem->certificate_count == 0)
		return error_set(
			error, -EINVAL,
			"invalid certificate file: it contains no certificate in PEM format");
	for (uint32_t i = 0; i < pem->certificate_count; i++) {
		X509 *certificate = pem->certificates[i];

		if (is_of_cluster(certificate) && trust->pins.count < TLS_PINS) {
			openssl.X509_digest(certificate, openssl.EVP_sha256(),
					    trust->pins.hashes[trust->pins.count++], NULL);
		} else {
			openssl.X509_STORE_add_cert(store, certificate);
			trust->issuers = true;
		}
	}
	return 0;
}

static int take_file(struct tls_trust *trust, const char *path, struct error *error)
{
	struct pem pem = {0};
	struct buffer text;

	buffer_init(&text);
	int status = pem_load(path, &text, error);

	if (status != 0) {
		buffer_close(&text);
		error_prefix(error, "ca must be a file or begin with " FINGERPRINT);
		return status;
	}
	status = pem_parse(&pem, buffer_span(&text), error);
	if (status == 0)
		status = take_certificates(trust, &pem, error);
	if (status != 0)
		error_prefix(error, "ca=%s", path);
	pem_close(&pem);
	buffer_close(&text);
	return status;
}

int tls_trust_new(struct tls_trust **trust, const char *ca, struct error *error)
{
	int status = openssl_load(error);

	if (status != 0)
		return status;
	struct tls_trust *made = memory_zeroed(1, sizeof *made);

	made->context = tls_context_new();
	if (made->context == NULL)
		status = error_set(error, -EIO,
				   "the installed version of OpenSSL does not support TLS 1.3: %s",
				   openssl_reason());
	else if (ca[0] == '\0')
		made->issuers = openssl.SSL_CTX_set_default_verify_paths(made->context) == 1;
	else if (strncmp(ca, FINGERPRINT, strlen(FINGERPRINT)) == 0)
		status = take_fingerprints(made, ca, error);
	else
		status = take_file(made, ca, error);
	openssl.ERR_clear_error();
	if (status == 0)
		*trust = made;
	else
		tls_trust_free(made);
	return status;
}

void tls_trust_free(struct tls_trust *trust)
{
	if (trust == NULL)
		return;
	if (trust->context != NULL)
		openssl.SSL_CTX_free(trust->context);
	memory_free(trust);
}

struct tls *tls_connect(struct tls_trust *trust, const char *host)
{
	struct tls *tls = tls_new(trust->context, false,
				  trust->issuers ? TLS_JUDGE_ISSUER : TLS_JUDGE_PINS, &trust->pins);

	tls_set_host(tls, host);
	if (trust->pins.count > 0)
		tls_ask_for(tls, CLUSTER_KEY_NAME);
	tls_begin(tls);
	return tls;
}
