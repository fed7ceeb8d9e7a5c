#include "client/c/require.h"

#include "client/c/client.h"

#include <string.h>

void require_fail(const void *client, const char *function, const char *names, size_t missing)
{
	if (client == NULL)
		return;
	for (size_t i = 0; i < missing; i++)
		names += strcspn(names, ",") + strlen(", ");
	struct span name = span_of(names, strcspn(names, ","));

	if (span_equal_string(name, "into")) /* the public header has other names for it */
		name = span_of_string("the pointer for the result");
	client_fail((struct annal_client *)(uintptr_t)client, ANNAL_INVALID_ARGUMENT,
		    "%s: %.*s must not be NULL", function, (int)name.size, (const char *)name.data);
}
