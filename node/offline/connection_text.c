#include "node/offline/connection_text.h"

#include "base/file.h"
#include "base/tls/authority.h"
#include "base/tls/cluster_key.h"
#include "node/cluster/member_file.h"
#include "node/core/core.h"
#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#define AUTHORITY_FILE "ca.pem"
#define NODE_FILE      "node.pem"
/* KurrentDB's Python client has no keepalive by default, and would wait for a dead machine forever. */
#define KEEPALIVE "&keepAliveInterval=10000&keepAliveTimeout=10000"

static int complain(const char *message)
{
	fprintf(stderr, "annald: %s\n", message);
	return NODE_EXIT_USAGE;
}

int make_cluster_key_command(int argc, char **argv)
{
	struct cluster_key *key;
	struct error error;

	if (argc != 1 || argv[0][0] == '-')
		return complain("--make-cluster-key requires the name of one new file");
	if (cluster_key_make(argv[0], &error) != 0 || cluster_key_read(&key, argv[0], &error) != 0)
		return complain(error.message);
	printf("Created %s, with the certificate %s.\n"
	       "Copy it to every node, make it readable only by the user that runs annald, and "
	       "set\n"
	       "cluster-key-file to its path. Anyone who has this file has full access to the "
	       "cluster.\n",
	       argv[0], cluster_key_fingerprint(key, 0));
	cluster_key_free(key);
	file_flush_stdout();
	return ferror(stdout) ? NODE_EXIT_USAGE : NODE_EXIT_OK;
}

int make_certificate_command(int argc, char **argv)
{
	char authority[PATH_MAX], node[PATH_MAX];
	struct error error;

	if (argc < 2 || argv[0][0] == '-' || strlen(argv[0]) > PATH_MAX / 2)
		return complain("--make-certificate requires a directory, followed by each host "
				"name or IP address that clients connect to");
	snprintf(authority, sizeof authority, "%s/" AUTHORITY_FILE, argv[0]);
	snprintf(node, sizeof node, "%s/" NODE_FILE, argv[0]);
	if (file_make_directory(argv[0], 0755, &error) != 0 ||
	    authority_make(authority, node, argv + 1, (size_t)argc - 1, &error) != 0)
		return complain(error.message);
	printf("Created %s, valid for %d days. Copy it to every node, make it readable only by\n"
	       "the user that runs annald, and set tls-cert-file to its path.\n"
	       "Created %s. Give it to clients as the certificate authority to trust.\n",
	       node, AUTHORITY_DAYS, authority);
	file_flush_stdout();
	return ferror(stdout) ? NODE_EXIT_USAGE : NODE_EXIT_OK;
}

/* `known` is the text of addresses so far, each with a ',' behind it. */
static void add_address(struct buffer *known, struct span address)
{
	struct buffer both;

	buffer_init(&both);
	buffer_append(&both, ",", 1);
	buffer_append_span(&both, address);
	buffer_append(&both, ",", 1);
	if (memmem(known->data, known->size, both.data, both.size) == NULL)
		buffer_append(known, both.data + 1, both.size - 1);
	buffer_close(&both);
}

/* ID=PEERHOST:PORT/CLIENTHOST:PORT,… */
static void add_members(struct buffer *known, const char *members)
{
	while (*members != '\0') {
		size_t size = strcspn(members, ",");
		const char *slash = memchr(members, '/', size);

		if (slash != NULL)
			add_address(known,
				    span_of(slash + 1, size - (size_t)(slash + 1 - members)));
		members += size + (members[size] == ',');
	}
}

/* Lists the members that the node knows, or those of its settings if it has not joined a cluster yet. */
static int write_addresses(const struct node_settings *settings, struct buffer *into,
			   struct error *error)
{
	struct buffer known;
	int status = settings->initial_members[0] != '\0'
			     ? member_file_read(settings->data_dir, into, error)
			     : 0;

	if (status != 0)
		return status < 0 ? status : 0;
	buffer_init(&known);
	buffer_append(&known, ",", 1);
	add_members(&known, settings->initial_members);
	if (known.size == 1 || !address_is_loopback(&settings->client_address))
		add_address(&known, span_of_string(settings->client_advertise));
	buffer_append(into, known.data + 1, known.size - 2);
	buffer_close(&known);
	return 0;
}

static int write_text(const struct node_settings *settings, const struct cluster_key *key,
		      struct buffer *into, struct error *error)
{
	buffer_append_string(into, "annals://");
	buffer_append_string(into, cluster_key_token(key));
	buffer_append(into, "@", 1);
	int status = write_addresses(settings, into, error);

	buffer_append_string(into, "?ca=");
	for (uint32_t i = 0; i < cluster_key_count(key); i++) {
		if (i > 0)
			buffer_append(into, ",", 1);
		buffer_append_string(into, cluster_key_fingerprint(key, i));
	}
	buffer_append(into, "\n", 1);
	return status;
}

int connection_text(const struct node_settings *settings, struct buffer *into, struct error *error)
{
	struct cluster_key *key;

	if (settings->cluster_key_file[0] == '\0')
		return error_set(error, -EINVAL,
				 "cannot print the connection details: cluster-key-file is not "
				 "set; clients can connect without encryption at annal://%.300s",
				 settings->client_advertise);
	int status = cluster_key_read(&key, settings->cluster_key_file, error);

	if (status != 0)
		return error_prefix(error, "cluster-key-file"), status;
	status = write_text(settings, key, into, error);
	cluster_key_free(key);
	return status;
}

/* Names the authority that --make-certificate has put beside the certificate, if it is there. */
static void write_authority(const char *certificate, struct buffer *into)
{
	const char *slash = strrchr(certificate, '/');
	char path[PATH_MAX], absolute[PATH_MAX];

	snprintf(path, sizeof path, "%.*s" AUTHORITY_FILE,
		 slash != NULL ? (int)(slash + 1 - certificate) : 0, certificate);
	if (realpath(path, absolute) == NULL)
		return;
	buffer_append_string(into, "&tlsCaFile=");
	for (const unsigned char *at = (const unsigned char *)absolute; *at != '\0'; at++)
		buffer_append_format(
			into, isalnum(*at) || strchr("/._-", *at) != NULL ? "%c" : "%%%02X", *at);
}

int connection_text_for_kurrent(const struct node_settings *settings, struct buffer *into,
				struct error *error)
{
	struct cluster_key *key;

	buffer_append_string(into, "kurrentdb://");
	if (settings->cluster_key_file[0] == '\0') {
		int status = write_addresses(settings, into, error);

		buffer_append_string(into, "?tls=false" KEEPALIVE "\n");
		return status;
	}
	if (settings->tls_cert_file[0] == '\0')
		return error_set(error, -EINVAL,
				 "KurrentDB's clients require a certificate with the nodes' host "
				 "names: create one with `annald --make-certificate DIR HOST...` "
				 "and set tls-cert-file");
	int status = cluster_key_read(&key, settings->cluster_key_file, error);

	if (status != 0)
		return error_prefix(error, "cluster-key-file"), status;
	buffer_append_format(into, "bootstrap:%s@", cluster_key_token(key));
	cluster_key_free(key);
	status = write_addresses(settings, into, error);
	buffer_append_string(into, "?tls=true" KEEPALIVE);
	write_authority(settings->tls_cert_file, into);
	buffer_append(into, "\n", 1);
	return status;
}
