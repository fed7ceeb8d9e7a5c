/* Certificates and private keys in PEM files. Only base/tls includes this. One thread. */
#ifndef BASE_TLS_PEM_H
#define BASE_TLS_PEM_H

#include "base/buffer.h"
#include "base/tls/openssl.h"

#define PEM_FILE_BYTES                                                                             \
	(16u * 1024u * 1024u) /* a bundle of all public authorities has about 250 KiB */
#define PEM_KEYS 2u

/* In the order of the file. Those that the owner moves out must leave a NULL. */
struct pem {
	X509 **certificates;
	EVP_PKEY *keys[PEM_KEYS];
	uint32_t certificate_count, key_count;
};

/* The content of a file of up to PEM_FILE_BYTES. -errno, -EFBIG with a sentence that names it. */
int pem_load(const char *path, struct buffer *content, struct error *error);
/*
 * Adds what the text holds; other blocks are passed over. -EINVAL for a block that cannot be used. `pem` is to be closed
 * in any case.
 */
int pem_parse(struct pem *pem, struct span text, struct error *error);
void pem_close(struct pem *pem);
/* The private key of this certificate; NULL: none of those here. */
EVP_PKEY *pem_key_of(const struct pem *pem, const X509 *certificate);

#endif
