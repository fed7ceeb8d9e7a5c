#include "base/socket_owner.h"

#include <inttypes.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define ENDPOINT_BYTES 48

/* The columns of /proc/net/tcp and /proc/net/tcp6. */
enum { COLUMN_LOCAL = 1, COLUMN_REMOTE = 2, COLUMN_UID = 7, COLUMN_INODE = 9, COLUMNS = 10 };

union socket_name {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
};

/* Formats an address as the IPv6 table does. An IPv4 address is mapped, so its form in the IPv4 table is a suffix of the text. */
static void format_endpoint(const union socket_name *name, char text[ENDPOINT_BYTES])
{
	uint32_t words[4] = {0, 0, htonl(0xffff), name->v4.sin_addr.s_addr};

	if (name->any.sa_family == AF_INET6)
		memcpy(words, &name->v6.sin6_addr, sizeof words);
	snprintf(text, ENDPOINT_BYTES, "%08" PRIX32 "%08" PRIX32 "%08" PRIX32 "%08" PRIX32 ":%04X",
		 words[0], words[1], words[2], words[3], (unsigned)ntohs(name->v4.sin_port));
}

/* `prefix` turns the table's addresses into those of format_endpoint(). */
static bool is_endpoint(const char *listed, const char *prefix, const char *endpoint)
{
	const size_t size = strlen(prefix);

	return strncmp(endpoint, prefix, size) == 0 && strcmp(endpoint + size, listed) == 0;
}

static bool lists_own_socket(const char *path, const char *prefix, const char *local,
			     const char *remote)
{
	FILE *table = fopen(path, "re");
	bool is_own = false;
	char line[512];

	if (table == NULL)
		return false;
	while (!is_own && fgets(line, sizeof line, table) != NULL) {
		char *columns[COLUMNS], *rest = line;
		size_t count = 0;

		while (count < COLUMNS && (columns[count] = strtok_r(rest, " ", &rest)) != NULL)
			count++;
		if (count < COLUMNS || !is_endpoint(columns[COLUMN_LOCAL], prefix, local) ||
		    !is_endpoint(columns[COLUMN_REMOTE], prefix, remote))
			continue;
		const unsigned long user = strtoul(columns[COLUMN_UID], NULL, 10);

		/* A socket that its process has closed has no inode, and can be listed as root's. */
		is_own =
			(user == geteuid() || user == 0) && strcmp(columns[COLUMN_INODE], "0") != 0;
	}
	fclose(table);
	return is_own;
}

bool socket_table_is_readable(void)
{
	return access("/proc/net/tcp", R_OK) == 0;
}

bool socket_peer_is_own_user(int fd)
{
	union socket_name here = {0}, there = {0};
	socklen_t here_size = sizeof here, there_size = sizeof there;
	char own[ENDPOINT_BYTES], peer[ENDPOINT_BYTES], mapped[ENDPOINT_BYTES];

	if (getsockname(fd, &here.any, &here_size) != 0 ||
	    getpeername(fd, &there.any, &there_size) != 0)
		return false;
	format_endpoint(&here, own);
	format_endpoint(&there, peer);
	snprintf(mapped, sizeof mapped, "%024" PRIX32, htonl(0xffff));
	/* A client can reach an IPv4 address through an IPv6 socket, as gRPC and Java do. */
	return lists_own_socket("/proc/net/tcp", mapped, peer, own) ||
	       lists_own_socket("/proc/net/tcp6", "", peer, own);
}
