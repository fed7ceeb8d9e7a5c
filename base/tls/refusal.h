/* Why an encrypted connection fails, as sentences that say what to do. Only base/tls includes this. */
#ifndef BASE_TLS_REFUSAL_H
#define BASE_TLS_REFUSAL_H

#include "base/tls/openssl.h"

/*
 * Why this side refuses a certificate: `problem` is an X509_V_ERR_…, or X509_V_OK when it was expected by its
 * fingerprint. `certificate` may be NULL.
 */
void refusal_of_certificate(const X509 *certificate, int problem, const char *host,
			    struct error *error);
/* From OpenSSL's last error: -EACCES when the other side refuses the certificate of this one, else -EPROTO. */
int refusal_of_failure(unsigned long code, bool open, struct error *error);

#endif
