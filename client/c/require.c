#include "client/c/require.h"

#include "client/c/client.h"

#include <string.h>

bool require_all(const char *function, const char *names, const void *const *pointers, size_t count)
{
	struct annal_client *client = (struct annal_client *)(uintptr_t)pointers[0];
	size_t missing = 0;

	while (missing < count && pointers[missing] != NULL)
		missing++;
	if (missing == count || client == NULL)
		return missing == count;
	for (size_t i = 0; i < missing; i++)
		names += strcspn(names, ",") + strlen(", ");
	struct span name = span_of(names, strcspn(names, ","));

	if (span_equal_string(name, "into")) /* the public header has other names for it */
		name = span_of_string("the pointer for the result");
	client_fail(client, ANNAL_INVALID_ARGUMENT, "%s: %.*s must not be NULL", function,
		    (int)name.size, (const char *)name.data);
	return false;
}
