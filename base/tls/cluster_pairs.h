/* The pairs of a cluster key, for the other files of base/tls. */
#ifndef BASE_TLS_CLUSTER_PAIRS_H
#define BASE_TLS_CLUSTER_PAIRS_H

#include "base/tls/cluster_key.h"
#include "base/tls/openssl.h"

struct cluster_pair {
	X509 *certificate;
	EVP_PKEY *key;
	uint8_t hash[SECRET_BYTES]; /* SHA-256 of the certificate */
	char fingerprint[CLUSTER_KEY_PRINT_BYTES];
	uint8_t cookie_key[SECRET_BYTES];
	char token[SECRET_TEXT_BYTES];
};

struct cluster_key {
	struct cluster_pair pairs[CLUSTER_KEY_PAIRS];
	uint32_t count;
};

#endif
