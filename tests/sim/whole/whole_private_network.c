/* The simulated network has no TLS, so its clients are allowed to send credentials to its hosts, as they are to a loopback address. */
#include "client/c/uri.h"

typeof(address_is_loopback) __real_address_is_loopback, __wrap_address_is_loopback;
typeof(uri_parse) __real_uri_parse, __wrap_uri_parse;
typeof(uri_exposes_secret_to) __wrap_uri_exposes_secret_to;

static thread_local bool is_parsing_url;

bool __wrap_address_is_loopback(const struct address *address)
{
	return is_parsing_url || __real_address_is_loopback(address);
}

int __wrap_uri_parse(const char *text, struct uri *uri, struct error *error)
{
	is_parsing_url = true;
	int rc = __real_uri_parse(text, uri, error);

	is_parsing_url = false;
	return rc;
}

bool __wrap_uri_exposes_secret_to(const struct uri *, const struct address *)
{
	return false;
}
