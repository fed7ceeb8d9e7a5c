#include "base/memory_limit.h"

#include "base/log.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define NAME_BYTES 512u

uint64_t memory_found_bytes = MEMORY_FULL_BYTES;

#define X(name, full, ...) .name = (full),
struct memory_budgets memory_budgets = {MEMORY_BUDGETS(X)};
#undef X

/* Warns unless the kernel has no such file, or hides it from this process. */
static void warn_unread(const char *path)
{
	if (errno != ENOENT && errno != ENOTDIR && errno != EACCES && errno != EPERM)
		log_warn("settings", "cannot read a memory limit; set memory-bytes if there is one",
			 "path=%s reason=\"%s\"", path, strerror(errno));
}

static FILE *open_kernel_file(const char *path)
{
	FILE *file = fopen(path, "re");

	if (file == NULL)
		warn_unread(path);
	return file;
}

static void close_kernel_file(FILE *file, const char *path)
{
	if (ferror(file))
		warn_unread(path);
	fclose(file);
}

/* Lowers *bytes to the number after `label` at the start of a line. A missing file, or the word "max", lowers nothing. */
static void lower(uint64_t *bytes, const char *directory, const char *name, const char *label)
{
	char path[3 * PATH_MAX], line[128], *end;

	snprintf(path, sizeof path, "%s/%s", directory, name);
	FILE *file = open_kernel_file(path);

	if (file == NULL)
		return;
	while (fgets(line, sizeof line, file) != NULL) {
		if (strncmp(line, label, strlen(label)) != 0)
			continue;
		uint64_t found = strtoull(line + strlen(label), &end, 10);

		if (strncmp(end, " kB", 3) == 0)
			found *= KIB;
		if (found > 0 && found < *bytes)
			*bytes = found;
		break;
	}
	close_kernel_file(file, path);
}

/* Visits the group and its ancestors. In a container, only the last of them may exist: the root, which is the container's own. */
static void lower_by_groups(uint64_t *bytes, const char *root, char *group, bool is_version_1)
{
	char directory[2 * PATH_MAX];

	for (char *end = group + strcspn(group, "\n"); end != NULL; end = strrchr(group, '/')) {
		*end = '\0';
		snprintf(directory, sizeof directory, "%s/sys/fs/cgroup%s%s", root,
			 is_version_1 ? "/memory" : "", group);
		lower(bytes, directory, is_version_1 ? "memory.limit_in_bytes" : "memory.max", "");
		lower(bytes, directory, "memory.high", "");
		/* This includes the ancestors that a container cannot see, such as its pod or ECS task. */
		if (is_version_1)
			lower(bytes, directory, "memory.stat", "hierarchical_memory_limit ");
	}
}

uint64_t memory_limit_find(const char *root)
{
	long pages = sysconf(_SC_PHYS_PAGES);
	uint64_t bytes =
		pages > 0 ? (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE) : MEMORY_FULL_BYTES;
	char path[PATH_MAX], line[PATH_MAX];

	/* LXC shows a container's limit only here. */
	lower(&bytes, root, "proc/meminfo", "MemTotal:");
	snprintf(path, sizeof path, "%s/proc/self/cgroup", root);
	FILE *file = open_kernel_file(path);

	if (file == NULL)
		return bytes;
	/* Each line is NUMBER:CONTROLLERS:PATH. Version 2 names no controllers. */
	while (fgets(line, sizeof line, file) != NULL) {
		char *controllers = strchr(line, ':');
		char *group = controllers != NULL ? strchr(++controllers, ':') : NULL;

		if (group == NULL)
			continue;
		*group++ = '\0';
		if (*controllers == '\0' || strstr(controllers, "memory") != NULL)
			lower_by_groups(&bytes, root, group, *controllers != '\0');
	}
	close_kernel_file(file, path);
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
	struct memory_budgets budgets = {.is_small = memory_bytes < MEMORY_FULL_BYTES};

#define X(name, ...) budgets.name = share(memory_bytes, __VA_ARGS__);
	MEMORY_BUDGETS(X)
#undef X
	if (memory_bytes < MEMORY_FULL_TAIL_BYTES) {
		budgets.name_bytes = NAME_BYTES;
		return budgets;
	}
	/* The tail and the log absorb bursts, so they keep their size wherever the largest flush fits. */
	budgets.tail_bytes = LIMIT_TAIL_BYTES;
	budgets.log_retained_bytes = LIMIT_LOG_RETAINED_BYTES;
	budgets.log_trailing_bytes = LIMIT_LOG_TRAILING_BYTES;
	return budgets;
}
