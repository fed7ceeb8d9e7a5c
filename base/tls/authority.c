#include "base/tls/authority.h"

#include "base/address.h"
#include "base/tls/certificate.h"
#include <arpa/inet.h>
#include <errno.h>
#include <unistd.h>

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

static bool is_name(const char *host)
{
	const char *name = strncmp(host, "*.", 2) == 0 ? host + 2 : host;
	size_t size = strlen(name);

	return size > 0 && size < ADDRESS_HOST_BYTES && name[0] != '-' &&
	       strspn(name, NAME_CHARACTERS) == size;
}

/* Appends the value of subjectAltName and a terminating zero. */
static int list_hosts(struct buffer *into, char *const *hosts, size_t count, struct error *error)
{
	for (size_t i = 0; i < count; i++) {
		struct in6_addr address;
		bool is_address = inet_pton(AF_INET, hosts[i], &address) == 1 ||
				  inet_pton(AF_INET6, hosts[i], &address) == 1;

		if (!is_address && !is_name(hosts[i]))
			return error_set(error, -EINVAL,
					 "invalid host \"%.100s\": expected a DNS name or an IP "
					 "address, without a port",
					 hosts[i]);
		buffer_append_format(into, "%s%s:%s", i > 0 ? "," : "", is_address ? "IP" : "DNS",
				     hosts[i]);
	}
	buffer_append(into, "", 1);
	return 0;
}

static int make_files(const char *authority_path, const char *node_path, const char *names,
		      struct error *error)
{
	const struct certificate_profile of_authority = {.name = "annal authority",
							 .days = AUTHORITY_DAYS,
							 .constraints =
								 "critical,CA:TRUE,pathlen:0",
							 .key_usage = "critical,keyCertSign"};
	const struct certificate_profile of_node = {.name = "annal node",
						    .days = AUTHORITY_DAYS,
						    .constraints = "critical,CA:FALSE",
						    .key_usage = "critical,digitalSignature",
						    .extended_usage = "serverAuth",
						    .alternative_names = names};
	struct certificate authority = {0}, node = {0};
	int status = certificate_make(&authority, &of_authority, NULL, error);

	if (status == 0)
		status = certificate_make(&node, &of_node, &authority, error);
	if (status == 0)
		status =
			certificate_save(&authority, false, authority_path, "the authority", error);
	if (status == 0) {
		status = certificate_save(&node, true, node_path, "the certificate", error);
		if (status != 0)
			(void)unlink(authority_path);
	}
	certificate_close(&authority);
	certificate_close(&node);
	return status;
}

int authority_make(const char *authority_path, const char *node_path, char *const *hosts,
		   size_t host_count, struct error *error)
{
	struct buffer names = {0};
	int status = list_hosts(&names, hosts, host_count, error);

	if (status == 0)
		status = openssl_load(error);
	if (status == 0)
		status = make_files(authority_path, node_path, (const char *)names.data, error);
	buffer_close(&names);
	return status;
}
