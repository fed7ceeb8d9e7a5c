#include "base/tls/certificate.h"

#include "base/file.h"
#include "base/tls/secret.h"
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#define EARLIER_S (24 * 3600) /* valid since then, for machines whose clock is behind */

static bool add_extensions(X509 *x509, X509 *issuer, const struct certificate_profile *profile)
{
	const struct {
		int nid;
		const char *value;
	} extensions[] = {
		{NID_basic_constraints, profile->constraints},
		{NID_key_usage, profile->key_usage},
		{NID_ext_key_usage, profile->extended_usage},
		{NID_subject_alt_name, profile->alternative_names},
		{NID_subject_key_identifier, "hash"},
		{NID_authority_key_identifier, "keyid:always"},
	};
	X509V3_CTX context;
	bool done = true;

	openssl.X509V3_set_ctx(&context, issuer, x509, NULL, NULL, 0);
	for (size_t i = 0; i < sizeof extensions / sizeof extensions[0] && done; i++) {
		if (extensions[i].value == NULL)
			continue;
		X509_EXTENSION *extension = openssl.X509V3_EXT_nconf_nid(
			NULL, &context, extensions[i].nid, extensions[i].value);

		done = extension != NULL && openssl.X509_add_ext(x509, extension, -1) == 1;
		openssl.X509_EXTENSION_free(extension);
	}
	return done;
}

static bool fill(const struct certificate *made, const struct certificate_profile *profile,
		 const struct certificate *issuer)
{
	X509 *x509 = made->x509;
	uint64_t serial;

	return secret_random((uint8_t *)&serial, sizeof serial) &&
	       openssl.X509_set_version(x509, X509_VERSION_3) == 1 &&
	       openssl.ASN1_INTEGER_set_uint64(openssl.X509_get_serialNumber(x509),
					       serial >> 1 | 1) == 1 &&
	       openssl.X509_gmtime_adj(openssl.X509_getm_notBefore(x509), -EARLIER_S) != NULL &&
	       openssl.X509_time_adj_ex(openssl.X509_getm_notAfter(x509), profile->days, 0, NULL) !=
		       NULL &&
	       openssl.X509_NAME_add_entry_by_txt(
		       openssl.X509_get_subject_name(x509), "CN", MBSTRING_ASC,
		       (const unsigned char *)profile->name, -1, -1, 0) == 1 &&
	       openssl.X509_set_issuer_name(x509, openssl.X509_get_subject_name(issuer->x509)) ==
		       1 &&
	       openssl.X509_set_pubkey(x509, made->key) == 1 &&
	       add_extensions(x509, issuer->x509, profile) &&
	       openssl.X509_sign(x509, issuer->key, openssl.EVP_sha256()) > 0;
}

int certificate_make(struct certificate *made, const struct certificate_profile *profile,
		     const struct certificate *issuer, struct error *error)
{
	made->key = openssl.EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
	made->x509 = openssl.X509_new();
	if (made->key == NULL || made->x509 == NULL ||
	    !fill(made, profile, issuer != NULL ? issuer : made))
		return error_set(error, -EIO, "OpenSSL cannot generate a certificate: %s",
				 openssl_reason());
	return 0;
}

void certificate_close(struct certificate *certificate)
{
	openssl.X509_free(certificate->x509);
	openssl.EVP_PKEY_free(certificate->key);
}

static int write_new_file(const char *path, mode_t mode, struct span text, const char *what,
			  struct error *error)
{
	int file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);

	if (file < 0 && errno == EEXIST)
		return error_set(
			error, -EEXIST,
			"cannot create %s: %s already exists and was not overwritten; "
			"choose another path, or delete it if an interrupted run has left it",
			what, path);
	if (file < 0)
		return error_set_errno(error, errno, "cannot create %s", path);
	int status = file_write_and_close(file, path, text, error);

	if (status != 0)
		(void)unlink(path);
	return status == 0 ? file_sync_parent(path, error) : status;
}

int certificate_save(const struct certificate *certificate, bool with_key, const char *path,
		     const char *what, struct error *error)
{
	BIO *bio = openssl.BIO_new(openssl.BIO_s_mem());
	char *text = NULL;
	bool done = (!with_key || openssl.PEM_write_bio_PKCS8PrivateKey(
					  bio, certificate->key, NULL, NULL, 0, NULL, NULL) == 1) &&
		    openssl.PEM_write_bio_X509(bio, certificate->x509) == 1;
	long size = openssl.BIO_ctrl(bio, BIO_CTRL_INFO, 0, &text);
	int status = done && size > 0 ? write_new_file(path, with_key ? 0600 : 0644,
						       span_of(text, (size_t)size), what, error)
				      : error_set(error, -EIO, "OpenSSL cannot encode %s: %s", what,
						  openssl_reason());

	if (size > 0)
		openssl.OPENSSL_cleanse(text, (size_t)size);
	openssl.BIO_free(bio);
	return status;
}
