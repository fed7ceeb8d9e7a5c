/*
 * A file of any bytes as a cluster key, as a node's certificate and as what a client trusts: refused with a sentence that
 * names it, or usable.
 */
#include "base/assert.h"
#include "base/tls/identity.h"
#include "base/tls/trust.h"
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_refusal(int status, const struct error *error, const char *path)
{
	ASSERT(status < 0 && strstr(error->message, path) != NULL);
}

static void try_cluster_key(const char *path)
{
	struct tls_files files = {.cluster_key = path, .certificate = path, .key = path};
	struct tls_identity *identity = NULL;
	struct cluster_key *key;
	struct error error;
	int status = cluster_key_read(&key, path, &error);

	if (status != 0) {
		check_refusal(status, &error, path);
		return;
	}
	ASSERT(cluster_key_count(key) >= 1 && cluster_key_count(key) <= CLUSTER_KEY_PAIRS);
	ASSERT(cluster_key_is_token(key, span_of_string(cluster_key_token(key))));
	cluster_key_free(key);
	status = tls_identity_new(&identity, &files, &error);
	ASSERT(status == 0 ? identity != NULL : error.message[0] != '\0');
	/* If only the node's own certificate is rejected, the identity still has the cluster key. */
	if (identity == NULL)
		return;
	tls_free(tls_accept_client(identity));
	tls_free(tls_connect_to_node(identity));
	tls_identity_free(identity);
}

static void try_trust(const char *path)
{
	struct tls_trust *trust;
	struct error error;
	int status = tls_trust_new(&trust, path, &error);

	if (status != 0) {
		check_refusal(status, &error, path);
		return;
	}
	tls_free(tls_connect(trust, "node.example"));
	tls_trust_free(trust);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	int file = memfd_create("certificates", MFD_CLOEXEC);
	char path[32];

	ASSERT(file >= 0 && write(file, data, size) == (ssize_t)size);
	snprintf(path, sizeof path, "/proc/self/fd/%d", file);
	try_cluster_key(path);
	try_trust(path);
	close(file);
	return 0;
}
