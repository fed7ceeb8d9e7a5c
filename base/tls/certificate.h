/* Makes P-256 keys and their certificates. Only base/tls includes this, after openssl_load. */
#ifndef BASE_TLS_CERTIFICATE_H
#define BASE_TLS_CERTIFICATE_H

#include "base/buffer.h"
#include "base/tls/openssl.h"

struct certificate {
	X509 *x509;
	EVP_PKEY *key;
};

/* The extensions are in the syntax of x509v3_config(5). */
struct certificate_profile {
	const char *name;
	int days;
	const char *constraints, *key_usage;
	const char *extended_usage, *alternative_names; /* may be NULL */
};

/* The certificate is self-signed if `issuer` is NULL. Returns 0 or -EIO. Close `made` in either case. */
int certificate_make(struct certificate *made, const struct certificate_profile *profile,
		     const struct certificate *issuer, struct error *error);
void certificate_close(struct certificate *certificate);
/*
 * Writes a new PEM file, which only its owner can read if it includes the key. Returns 0 or -errno, and -EEXIST if the file
 * exists. `what` names the file in that message.
 */
int certificate_save(const struct certificate *certificate, bool with_key, const char *path,
		     const char *what, struct error *error);

#endif
