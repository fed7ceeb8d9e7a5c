#include "base/address.h"

#include "base/assert.h"
#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

#define WANTED "expected HOST:PORT, such as db1.example:7001, 10.0.0.1:7001 or [::1]:7001"

static int refuse(struct error *error, const char *text, const char *problem)
{
	return error_set(error, -EINVAL, "'%.300s' is not a valid address: %s; " WANTED, text,
			 problem);
}

static bool parse_port(const char *text, uint16_t *port)
{
	uint32_t value = 0;
	size_t digits = strlen(text);

	if (digits == 0 || digits > 5)
		return false;
	for (size_t i = 0; i < digits; i++) {
		if (text[i] < '0' || text[i] > '9')
			return false;
		value = value * 10 + (uint32_t)(text[i] - '0');
	}
	if (value > UINT16_MAX)
		return false;
	*port = (uint16_t)value;
	return true;
}

/* Whether the host has only letters, digits and -._, as names and IPv4 addresses do. */
static bool is_name(const char *host)
{
	for (const char *at = host; *at != '\0'; at++)
		if (!isascii(*at) || (!isalnum((unsigned char)*at) && strchr("-._", *at) == NULL))
			return false;
	return true;
}

/* A scope (fe80::1%eth0) is left to the resolver. */
static bool is_ipv6(const char *host)
{
	char bare[INET6_ADDRSTRLEN];
	struct in6_addr parsed;
	size_t size = strcspn(host, "%");

	if (size >= sizeof bare || (host[size] == '%' && !is_name(host + size + 1)))
		return false;
	memcpy(bare, host, size);
	bare[size] = '\0';
	return inet_pton(AF_INET6, bare, &parsed) == 1;
}

int address_parse(const char *text, struct address *address, struct error *error)
{
	struct address parsed = {0};
	const char *colon = strrchr(text, ':');
	bool bracketed = text[0] == '[';

	ASSERT(address != NULL);
	if (colon == NULL)
		return refuse(error, text, "the port is missing");
	const char *host = bracketed ? text + 1 : text;
	const char *host_end = bracketed ? colon - 1 : colon;

	if (bracketed && (host_end < host || *host_end != ']'))
		return refuse(error, text, "the bracket is not closed before the port");
	if (host_end == host)
		return refuse(error, text, "the host is empty");
	if ((size_t)(host_end - host) >= sizeof parsed.host)
		return refuse(error, text, "the host is longer than 255 bytes");
	memcpy(parsed.host, host, (size_t)(host_end - host));
	if (bracketed && !is_ipv6(parsed.host))
		return refuse(error, text, "the brackets do not contain an IPv6 address");
	if (!bracketed && strchr(parsed.host, ':') != NULL)
		return refuse(error, text, "an IPv6 address needs brackets");
	if (!bracketed && !is_name(parsed.host))
		return refuse(error, text, "the host name contains invalid characters");
	if (!parse_port(colon + 1, &parsed.port))
		return refuse(error, text, "the port is not a number from 0 to 65535");
	*address = parsed;
	return 0;
}

void address_format(const struct address *address, char text[ADDRESS_TEXT_BYTES])
{
	bool brackets = strchr(address->host, ':') != NULL;
	int size = snprintf(text, ADDRESS_TEXT_BYTES, brackets ? "[%s]:%u" : "%s:%u", address->host,
			    (unsigned)address->port);

	ASSERT(size > 0 && size < ADDRESS_TEXT_BYTES);
}

const char *address_resolve_error(int status)
{
	ASSERT(status != 0);
	return status == EAI_SYSTEM ? strerror(errno) : gai_strerror(status);
}

static bool is_loopback(const struct sockaddr *address)
{
	if (address->sa_family == AF_INET)
		return ntohl(((const struct sockaddr_in *)(const void *)address)
				     ->sin_addr.s_addr) >>
			       24 ==
		       127;
	return address->sa_family == AF_INET6 &&
	       IN6_IS_ADDR_LOOPBACK(
		       &((const struct sockaddr_in6 *)(const void *)address)->sin6_addr);
}

bool address_is_repeated(const struct addrinfo *found, const struct addrinfo *entry)
{
	for (; found != entry; found = found->ai_next)
		if (found->ai_addrlen == entry->ai_addrlen &&
		    memcmp(found->ai_addr, entry->ai_addr, entry->ai_addrlen) == 0)
			return true;
	return false;
}

bool address_machine_is_ipv6_only(void)
{
	const uint32_t link_local = 169u << 8 | 254u;
	bool has_ipv4 = false, has_ipv6 = false;
	struct ifaddrs *all;

	if (getifaddrs(&all) != 0)
		return false;
	for (const struct ifaddrs *at = all; at != NULL; at = at->ifa_next) {
		const struct sockaddr_in *v4 = (const void *)at->ifa_addr;
		const struct sockaddr_in6 *v6 = (const void *)at->ifa_addr;

		if (at->ifa_addr == NULL || is_loopback(at->ifa_addr))
			continue;
		if (at->ifa_addr->sa_family == AF_INET)
			has_ipv4 |= ntohl(v4->sin_addr.s_addr) >> 16 != link_local;
		else if (at->ifa_addr->sa_family == AF_INET6)
			has_ipv6 |= !IN6_IS_ADDR_LINKLOCAL(&v6->sin6_addr);
	}
	freeifaddrs(all);
	return has_ipv6 && !has_ipv4;
}

bool address_is_only_here(const struct address *address, const struct addrinfo *found)
{
	uint8_t literal[sizeof(struct in6_addr)];

	if (strcasecmp(address->host, "localhost") == 0 ||
	    inet_pton(AF_INET, address->host, literal) == 1 ||
	    inet_pton(AF_INET6, address->host, literal) == 1)
		return false;
	while (found != NULL && is_loopback(found->ai_addr))
		found = found->ai_next;
	return found == NULL;
}

int address_resolve_to_listen(const struct address *address, const char *setting,
			      struct addrinfo **found, struct error *error)
{
	const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
	char port[8], text[ADDRESS_TEXT_BYTES];

	snprintf(port, sizeof port, "%u", (unsigned)address->port);
	int status = getaddrinfo(address->host, port, &hints, found);

	address_format(address, text);
	if (status != 0)
		return error_set(error, -EADDRNOTAVAIL,
				 "cannot listen on %s: %s; check the setting %s", text,
				 address_resolve_error(status), setting);
	return 0;
}

bool address_is_loopback(const struct address *address)
{
	struct in_addr ip;

	if (inet_pton(AF_INET, address->host, &ip) == 1)
		return ntohl(ip.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
	return strcmp(address->host, "::1") == 0 || strcmp(address->host, "localhost") == 0;
}
