#include "node/core/proxies.h"

#include "base/text.h"
#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <stdio.h>

#define IPV4_OFFSET 12u /* in a mapped address */

/* Moves the text before the first separator, or all of it, from `rest` to `head`. Returns whether there was a separator. */
static bool split(struct span *rest, char separator, struct span *head)
{
	const uint8_t *at = rest->size > 0 ? memchr(rest->data, separator, rest->size) : NULL;

	*head = at != NULL ? span_of(rest->data, (size_t)(at - rest->data)) : *rest;
	*rest = at != NULL ? span_of(at + 1, rest->size - head->size - 1) : span_of_string("");
	return at != NULL;
}

static bool parse_number(struct span text, unsigned max, unsigned *number)
{
	*number = 0;
	for (size_t i = 0; i < text.size && *number <= max; i++) {
		if (!isdigit(text.data[i]))
			return false;
		*number = 10 * *number + (unsigned)(text.data[i] - '0');
	}
	return text.size > 0 && *number <= max;
}

/* Returns the width of the address as written, 32 or 128 bits, or 0 if the text is not an IP address. */
static unsigned parse_address(struct span text, struct in6_addr *address)
{
	char copy[INET6_ADDRSTRLEN] = "";

	if (text.size == 0 || text.size >= sizeof copy || memchr(text.data, 0, text.size) != NULL)
		return 0;
	memcpy(copy, text.data, text.size);
	*address = (struct in6_addr){.s6_addr = {[10] = 0xff, 0xff}};
	if (inet_pton(AF_INET, copy, address->s6_addr + IPV4_OFFSET) == 1)
		return 32;
	return inet_pton(AF_INET6, copy, address) == 1 ? 128 : 0;
}

static bool is_in_range(const struct proxy_range *range, struct in6_addr address)
{
	for (unsigned i = range->bits / 8; i < sizeof address; i++)
		address.s6_addr[i] &=
			(uint8_t)(i == range->bits / 8 ? 0xff00u >> range->bits % 8 : 0);
	return memcmp(&address, &range->first, sizeof address) == 0;
}

static bool is_trusted(const struct proxies *proxies, struct in6_addr address)
{
	for (size_t i = 0; i < proxies->count; i++)
		if (is_in_range(&proxies->ranges[i], address))
			return true;
	return false;
}

/* Rejects a range such as 10.0.0.5/8, which may have been meant as a single host. */
static bool parse_range(struct span text, struct proxy_range *range)
{
	struct span host;
	bool has_prefix = split(&text, '/', &host);
	unsigned width = parse_address(host, &range->first), bits = width;

	if (width == 0 || (has_prefix && !parse_number(text, width, &bits)))
		return false;
	range->bits = 128 - width + bits;
	return is_in_range(range, range->first);
}

int proxies_parse(struct proxies *proxies, const char text[SETTING_TEXT_BYTES], struct error *error)
{
	struct span rest = span_of_string(text), entry;
	struct proxy_range range;

	proxies->count = 0;
	while (rest.size > 0) {
		(void)split(&rest, ',', &entry);
		entry = text_trim(entry);
		if (!parse_range(entry, &range))
			return error_set(error, -EINVAL,
					 "trusted-proxies: invalid entry '%.*s': expected an IP "
					 "address, or a CIDR range without host bits such as "
					 "10.0.1.0/24; separate entries with commas",
					 (int)entry.size, (const char *)entry.data);
		proxies->ranges[proxies->count++] = range;
	}
	return 0;
}

/* Accepts ADDRESS, IPV4:PORT, [ADDRESS] and [ADDRESS]:PORT. */
static bool parse_hop(struct span text, struct in6_addr *address)
{
	struct span host = text;
	unsigned port;

	if (parse_address(text, address) != 0)
		return true;
	const uint8_t *colon = text.size > 0 ? memrchr(text.data, ':', text.size) : NULL;

	if (colon != NULL &&
	    parse_number(span_of(colon + 1, text.size - (size_t)(colon + 1 - text.data)),
			 UINT16_MAX, &port))
		host.size = (size_t)(colon - text.data);
	if (host.size > 2 && host.data[0] == '[' && host.data[host.size - 1] == ']')
		return parse_address(span_of(host.data + 1, host.size - 2), address) != 0;
	return parse_address(host, address) == 32;
}

bool proxies_include(const struct proxies *proxies, const char *peer_name)
{
	struct in6_addr address;

	return proxies->count > 0 && parse_hop(span_of_string(peer_name), &address) &&
	       is_trusted(proxies, address);
}

/* Each address has one spelling, because logins are counted by this text. */
static void format_client(const struct in6_addr *address, char client[PROXIES_CLIENT_BYTES])
{
	char host[INET6_ADDRSTRLEN] = "";

	if (IN6_IS_ADDR_V4MAPPED(address))
		(void)inet_ntop(AF_INET, address->s6_addr + IPV4_OFFSET, host, sizeof host);
	else
		(void)inet_ntop(AF_INET6, address, host, sizeof host);
	snprintf(client, PROXIES_CLIENT_BYTES, IN6_IS_ADDR_V4MAPPED(address) ? "%s:0" : "[%s]:0",
		 host);
}

/* Reading from the left gives the same result as searching from the right, and requires no copy of earlier lines. */
void proxies_find_client(const struct proxies *proxies, struct span line,
			 char client[PROXIES_CLIENT_BYTES])
{
	struct in6_addr address;
	struct span entry;

	for (bool more = true; more;) {
		more = split(&line, ',', &entry);
		if (!parse_hop(text_trim(entry), &address))
			client[0] = '\0';
		else if (client[0] == '\0' || !is_trusted(proxies, address))
			format_client(&address, client);
	}
}
