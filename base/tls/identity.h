/*
 * What a node shows and whom it takes: the cluster key, and a certificate of its own for clients where it has one.
 *
 *   who connects to whom                       is shown                       must show
 *   client to the client port                  own certificate, or the        nothing
 *                                              cluster's; always the latter
 *                                              when it asks for annal.cluster
 *   node to either port                        the cluster's                  the cluster's
 *
 * Made by any thread; all else on the thread that it belongs to.
 */
#ifndef BASE_TLS_IDENTITY_H
#define BASE_TLS_IDENTITY_H

#include "base/tls/cluster_key.h"
#include "base/tls/tls.h"

struct tls_identity;

struct tls_files {
	const char *cluster_key;
	const char *certificate, *key; /* of the node for clients; empty: the cluster's */
	bool allow_plain;
	bool allow_tls12; /* from clients */
	bool first; /* no identity is in use yet: its own certificate is taken even if it has ended */
};

/*
 * -errno, -EINVAL, -ENOSYS with a sentence that names the file. The texts of `files` must outlive it. Unless it is the first
 * one, there is an identity all the same when just the node's own certificate cannot be used: with tls_identity_replace it
 * keeps the one before.
 */
int tls_identity_new(struct tls_identity **identity, const struct tls_files *files,
		     struct error *error);
void tls_identity_free(struct tls_identity *identity); /* NULL is allowed */
/* Hashes the files' contents. Returns false if a file was unreadable, whose error then counts instead. After openssl_load. */
bool tls_files_hash(const struct tls_files *files, uint8_t hash[SECRET_BYTES]);
/*
 * From now on `identity` is what `fresh` was, which is freed. Connections go on with what they began with; whoever has them
 * ends those of tls_identity_has_left.
 */
void tls_identity_replace(struct tls_identity *identity, struct tls_identity *fresh);
/* The other side has shown a certificate of the cluster that was taken out of its key since. */
bool tls_identity_has_left(const struct tls_identity *identity, const struct tls *tls);

const struct cluster_key *tls_identity_key(const struct tls_identity *identity);
bool tls_identity_allows_plain(const struct tls_identity *identity);
/* The first end of a certificate that is in use, in seconds since 1970. */
int64_t tls_identity_ends_s(const struct tls_identity *identity);

struct tls *tls_accept_client(struct tls_identity *identity); /* or a node: tls_is_peer */
struct tls *tls_accept_node(struct tls_identity *identity);
struct tls *tls_connect_to_node(struct tls_identity *identity);

#endif
