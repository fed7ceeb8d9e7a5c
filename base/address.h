/* `host:port` as text: a name or IPv4 address, or an IPv6 address in brackets. */
#ifndef BASE_ADDRESS_H
#define BASE_ADDRESS_H

#include "base/error.h"
#include <stdint.h>

#define ADDRESS_HOST_BYTES 256
#define ADDRESS_TEXT_BYTES 272

struct addrinfo;

struct address {
	char host[ADDRESS_HOST_BYTES]; /* without brackets */
	uint16_t port;
};

/*
 * 0, or -EINVAL with a message that shows what was given and what is wanted. Port 0 is let through:
 * it asks for any free port to listen on.
 */
int address_parse(const char *text, struct address *address, struct error *error);
/*
 * Looks up all addresses of a name, to listen on them. The caller frees them (freeaddrinfo).
 * -EADDRNOTAVAIL with a message that names the setting.
 */
int address_resolve_to_listen(const struct address *address, const char *setting,
			      struct addrinfo **found, struct error *error);
/* Returns whether an earlier entry of `found` has the same address, as when /etc/hosts lists a name twice. */
bool address_is_repeated(const struct addrinfo *found, const struct addrinfo *entry);
/* Returns whether this machine has IPv6 addresses but no IPv4 address, apart from loopback and link-local ones. */
bool address_machine_is_ipv6_only(void);
/*
 * Whether a name leads to the loopback device, though it does not look like it, so that no other
 * machine can connect. Debian, for one, gives a machine's own name the address 127.0.1.1 in
 * /etc/hosts.
 */
bool address_is_only_here(const struct address *address, const struct addrinfo *found);
/* Whether the host is one that only this machine reaches, as far as its text tells. */
bool address_is_loopback(const struct address *address);
/* Why getaddrinfo failed, right after it did. */
const char *address_resolve_error(int status);
void address_format(const struct address *address, char text[ADDRESS_TEXT_BYTES]);

#endif
