#include "client/tool/repeated.h"

#include "base/assert.h"
#include "base/memory.h"
#include "client/tool/shared/tool.h"

#include <string.h>

static const struct argp_option *find_option(const struct argp_option *options, int key)
{
	for (const struct argp_option *at = options;
	     at != NULL && (at->name != NULL || at->doc != NULL); at++)
		if (at->name != NULL && at->key == key)
			return at;
	return NULL;
}

bool repeated_is_duplicate(struct repeated *repeated, const struct argp_option *options, int key,
			   const char *value, struct argp_state *state)
{
	const struct argp_option *option = find_option(options, key);

	if (option == NULL || value == NULL || (option->flags & TOOL_OPTION_ADDS_UP) != 0)
		return false;
	for (size_t i = 0; i < repeated->count; i++) {
		if (repeated->seen[i].option != option)
			continue;
		/* The values are not shown: a URL may contain a password. */
		if (strcmp(repeated->seen[i].value, value) != 0)
			argp_error(
				state,
				"--%s is given twice with different values; specify it only once",
				option->name);
		return true;
	}
	ASSERT(repeated->count < REPEATED_OPTIONS_MAX);
	repeated->seen[repeated->count++] =
		(struct repeated_option){option, memory_copy_string(value)};
	return false;
}

void repeated_close(struct repeated *repeated)
{
	while (repeated->count > 0)
		memory_free(repeated->seen[--repeated->count].value);
}
