/*
 * The cluster key: one PEM file that lies on all nodes of a cluster. It has one or two pairs, each a private key
 * (P-256) and its self-signed certificate for the name "annal.cluster". Nodes show the first one to each other and to
 * clients, and know each other by any of them, so that a key can be replaced while the cluster runs. From the private
 * key follows the first token, which has every right until an administrator has been made.
 *
 * Whoever has the file has the cluster. Loaded once, constant after that: any thread may read it.
 */
#ifndef BASE_TLS_CLUSTER_KEY_H
#define BASE_TLS_CLUSTER_KEY_H

#include "base/error.h"
#include "base/span.h"
#include "base/tls/secret.h"

#define CLUSTER_KEY_NAME        "annal.cluster"
#define CLUSTER_KEY_PAIRS       2u
#define CLUSTER_KEY_DAYS        3652
#define CLUSTER_KEY_PRINT_BYTES (SECRET_TEXT_BYTES + 7) /* "sha256:…" with the closing zero */

struct cluster_key;

/* Makes a new file, for its owner alone. -EEXIST: there is a file of that name, which stays as it is. */
int cluster_key_make(const char *path, struct error *error);
/* -errno, -EINVAL, -ENOSYS with a sentence that names the file. */
int cluster_key_read(struct cluster_key **key, const char *path, struct error *error);
void cluster_key_free(struct cluster_key *key); /* NULL is allowed */

uint32_t cluster_key_count(const struct cluster_key *key); /* of pairs */
/* "sha256:" and the SHA-256 of the certificate of this pair, as clients name it in `ca=`. */
const char *cluster_key_fingerprint(const struct cluster_key *key, uint32_t pair);
/* The first token, in hexadecimal. */
const char *cluster_key_token(const struct cluster_key *key);
/* Returns the SECRET_BYTES that encrypt login cookies. */
const uint8_t *cluster_key_cookie_key(const struct cluster_key *key);
/* Whether this is the first token of any of the pairs. */
bool cluster_key_is_token(const struct cluster_key *key, struct span token);
/* The same for its secret_hash, which is kept of who has logged in by it. */
bool cluster_key_is_token_hash(const struct cluster_key *key, const uint8_t hash[SECRET_BYTES]);

#endif
