/* The simulated network has no TLS, so libannal may send credentials to its hosts, as it may to a loopback address. See rules.mk. */
#include "base/address.h"

typeof(address_is_loopback) __wrap_address_is_loopback; /* NOLINT: the linker requires this name */

bool __wrap_address_is_loopback(const struct address *)
{
	return true;
}
