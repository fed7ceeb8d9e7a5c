/* Makes a certificate for clients that check host names, together with the certificate authority that they must trust. */
#ifndef BASE_TLS_AUTHORITY_H
#define BASE_TLS_AUTHORITY_H

#include "base/error.h"

#include <stddef.h>

#define AUTHORITY_DAYS                                                                             \
	820 /* Apple's systems reject a server certificate that lasts longer than 825 days */

/*
 * Writes the authority's certificate, and the key and certificate for the hosts, to two new files. The authority's key is
 * discarded, so it can sign nothing else. Returns 0, -EINVAL for a malformed host, -EEXIST, or another -errno.
 */
int authority_make(const char *authority_path, const char *node_path, char *const *hosts,
		   size_t host_count, struct error *error);

#endif
