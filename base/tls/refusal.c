#include "base/tls/refusal.h"

#include "base/tls/secret.h"
#include <errno.h>
#include <stdio.h>
#include <time.h>

#define TIME_BYTES 32

static void write_time(const struct tm *at, char text[TIME_BYTES])
{
	strftime(text, TIME_BYTES, "%Y-%m-%d %H:%M UTC", at);
}

static void write_moment(const ASN1_TIME *moment, char text[TIME_BYTES])
{
	struct tm at;

	snprintf(text, TIME_BYTES, "an unknown time");
	if (moment != NULL && openssl.ASN1_TIME_to_tm(moment, &at) == 1)
		write_time(&at, text);
}

static void refuse_for_time(const X509 *certificate, bool expired, struct error *error)
{
	char moment[TIME_BYTES], now[TIME_BYTES];
	time_t seconds = time(NULL);
	struct tm at;

	write_moment(expired ? openssl.X509_get0_notAfter(certificate)
			     : openssl.X509_get0_notBefore(certificate),
		     moment);
	write_time(gmtime_r(&seconds, &at), now);
	if (expired)
		error_set(error, -EACCES,
			  "the node's certificate has expired: it was valid until %s, and the "
			  "local time is %s; renew the certificate, or correct the clock",
			  moment, now);
	else
		error_set(error, -EACCES,
			  "the node's certificate is not valid until %s, but the local time is %s; "
			  "check the system clock",
			  moment, now);
}

static void refuse_fingerprint(const X509 *certificate, struct error *error)
{
	uint8_t hash[SECRET_BYTES];
	char text[SECRET_TEXT_BYTES] = "none";

	if (certificate != NULL &&
	    openssl.X509_digest(certificate, openssl.EVP_sha256(), hash, NULL) == 1)
		secret_text(hash, text);
	error_set(error, -EACCES,
		  "certificate mismatch: the node's certificate (sha256:%s) is not that of this "
		  "cluster; run `annald --print-connection` on that node and compare the "
		  "fingerprints",
		  text);
}

void refusal_of_certificate(const X509 *certificate, int problem, const char *host,
			    struct error *error)
{
	switch (problem) {
	case X509_V_OK:
		refuse_fingerprint(certificate, error);
		return;
	case X509_V_ERR_CERT_HAS_EXPIRED:
	case X509_V_ERR_CERT_NOT_YET_VALID:
		refuse_for_time(certificate, problem == X509_V_ERR_CERT_HAS_EXPIRED, error);
		return;
	case X509_V_ERR_HOSTNAME_MISMATCH:
	case X509_V_ERR_IP_ADDRESS_MISMATCH:
		error_set(error, -EACCES,
			  "the node's certificate is not valid for \"%.200s\"; connect with a host "
			  "name listed in the certificate",
			  host);
		return;
	case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
	case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
	case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
	case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
	case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
		error_set(error, -EACCES,
			  "the node's certificate is not signed by a trusted authority; set the ca "
			  "option in the cluster URL, or use the URL that `annald "
			  "--print-connection` prints");
		return;
	default:
		error_set(error, -EACCES, "the node's certificate was rejected: %s",
			  openssl.X509_verify_cert_error_string(problem));
	}
}

int refusal_of_failure(unsigned long code, bool open, struct error *error)
{
	const char *reason = openssl_reason();

	switch (ERR_GET_REASON(code)) {
	case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
	case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
	case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN:
	case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
		return error_set(error, -EACCES,
				 "TLS certificate mismatch: the remote side does not trust the "
				 "local certificate, or has sent none; a browser must accept the "
				 "certificate, a client must name it in the URL's ca option, and "
				 "all nodes must use the same cluster-key-file (%s)",
				 reason);
	case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
		return error_set(error, -EACCES,
				 "cannot connect as a client: this is the peer port, which accepts "
				 "only cluster nodes; connect to the client-listen port instead");
	case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
		return error_set(error, -EACCES,
				 "the remote side rejected the local certificate as expired; renew "
				 "the certificate, or correct the remote clock");
	case SSL_R_WRONG_VERSION_NUMBER:
	case SSL_R_HTTP_REQUEST:
	case SSL_R_PACKET_LENGTH_TOO_LONG:
		return error_set(
			error, -EPROTO,
			"the remote side does not use TLS; set cluster-key-file on the remote "
			"node, or connect without TLS by using an annal:// URL (%s)",
			reason);
	case SSL_R_UNSUPPORTED_PROTOCOL:
	case SSL_R_TLSV1_ALERT_PROTOCOL_VERSION:
		return error_set(error, -EPROTO, "the remote side does not support TLS 1.3");
	default:
		return error_set(error, -EPROTO, "%s: %s",
				 open ? "the data received over TLS is corrupt"
				      : "the TLS handshake failed",
				 reason);
	}
}
