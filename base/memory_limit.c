#include "base/memory_limit.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* LMDB writes out its changed pages at 512 MiB, which is a sixth of this. */
#define UNWEIGHTED_BYTES (3 * GIB)
#define NAME_BYTES       512u

uint64_t memory_found_bytes = MEMORY_FULL_BYTES;

#define X(name, full, ...) .name = (full),
struct memory_budgets memory_budgets = {MEMORY_BUDGETS(X)};
#undef X

/* A missing file, or the word "max", lowers nothing. */
static void lower(uint64_t *bytes, const char *mount, const char *group, const char *name)
{
	char path[3 * PATH_MAX], text[32], *end;

	snprintf(path, sizeof path, "%s%s/%s", mount, group, name);
	FILE *file = fopen(path, "re");

	if (file == NULL)
		return;
	if (fgets(text, sizeof text, file) != NULL) {
		uint64_t found = strtoull(text, &end, 10);

		if (end != text && found < *bytes)
			*bytes = found;
	}
	fclose(file);
}

/* Visits the group and its ancestors. In a container, only the last of them may exist: the root, which is the container's own. */
static void lower_by_groups(uint64_t *bytes, const char *root, char *group, bool is_version_1)
{
	char mount[PATH_MAX];

	snprintf(mount, sizeof mount, "%s/sys/fs/cgroup%s", root, is_version_1 ? "/memory" : "");
	for (char *end = group + strcspn(group, "\n"); end != NULL; end = strrchr(group, '/')) {
		*end = '\0';
		lower(bytes, mount, group, is_version_1 ? "memory.limit_in_bytes" : "memory.max");
		lower(bytes, mount, group, "memory.high");
	}
}

uint64_t memory_limit_find(const char *root)
{
	long pages = sysconf(_SC_PHYS_PAGES);
	uint64_t bytes =
		pages > 0 ? (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE) : MEMORY_FULL_BYTES;
	char line[PATH_MAX];

	snprintf(line, sizeof line, "%s/proc/self/cgroup", root);
	FILE *file = fopen(line, "re");

	/* Each line is NUMBER:CONTROLLERS:PATH. Version 2 names no controllers. */
	while (file != NULL && fgets(line, sizeof line, file) != NULL) {
		char *controllers = strchr(line, ':');
		char *group = controllers != NULL ? strchr(++controllers, ':') : NULL;

		if (group == NULL)
			continue;
		*group++ = '\0';
		if (*controllers == '\0' || strstr(controllers, "memory") != NULL)
			lower_by_groups(&bytes, root, group, *controllers != '\0');
	}
	if (file != NULL)
		fclose(file);
	return bytes;
}

static uint64_t share(uint64_t memory_bytes, uint64_t full, uint64_t from_bytes, uint64_t least)
{
	uint64_t part =
		memory_bytes < from_bytes ? full * (memory_bytes / MIB) / (from_bytes / MIB) : full;

	if (part > MIB)
		part -= part % MIB;
	return part > least ? part : least;
}

struct memory_budgets memory_budgets_for(uint64_t memory_bytes)
{
	struct memory_budgets budgets = {.name_bytes =
						 memory_bytes < UNWEIGHTED_BYTES ? NAME_BYTES : 0,
					 .is_small = memory_bytes < MEMORY_FULL_BYTES};

#define X(name, ...) budgets.name = share(memory_bytes, __VA_ARGS__);
	MEMORY_BUDGETS(X)
#undef X
	return budgets;
}
