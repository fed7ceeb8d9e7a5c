/*
 * The trusted-proxies setting, and the client address that such a proxy reports in X-Forwarded-For.
 *
 * Each proxy appends the address of its own peer, so the client is the rightmost entry that is not a trusted proxy. Entries to its
 * left may be forged. The search also stops at an entry that is not an IP address, and at the start of the list; the last proxy
 * that it reached then counts as the client. Pure; any thread.
 */
#ifndef NODE_CORE_PROXIES_H
#define NODE_CORE_PROXIES_H

#include "base/settings/settings.h"
#include "base/span.h"
#include <netinet/in.h>

#define PROXIES_CLIENT_BYTES (INET6_ADDRSTRLEN + 4)

struct proxy_range {
	struct in6_addr first; /* IPv4 addresses are mapped to IPv6 */
	unsigned bits;
};

struct proxies {
	size_t count;
	struct proxy_range ranges[SETTING_TEXT_BYTES / 3]; /* the shortest entry is "::," */
};

/* Parses the setting's text. Returns 0, or -EINVAL with a message that names the invalid entry. */
int proxies_parse(struct proxies *proxies, const char text[SETTING_TEXT_BYTES],
		  struct error *error);
/* Returns whether a connection comes from a trusted proxy. `peer_name` is "IPV4:PORT" or "[IPV6]:PORT". */
bool proxies_include(const struct proxies *proxies, const char *peer_name);
/*
 * Updates `client` with one X-Forwarded-For line from a trusted proxy. Start with an empty string, and pass the lines in order.
 * The result is a peer name with port 0, or empty if the connection's own address applies.
 */
void proxies_find_client(const struct proxies *proxies, struct span line,
			 char client[PROXIES_CLIENT_BYTES]);

#endif
