#include "base/directory.h"

#include "base/buffer.h"
#include "base/memory.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int directory_list(struct directory *directory, const char *path, struct error *error)
{
	DIR *stream = opendir(path);
	const struct dirent *entry;
	struct buffer names = {0};

	*directory = (struct directory){0};
	if (stream == NULL)
		return error_set_errno(error, errno, "cannot open %s", path);
	for (errno = 0; (entry = readdir(stream)) != NULL; errno = 0) {
		if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
			continue;
		char *name = memory_copy_string(entry->d_name);

		buffer_append(&names, (const void *)&name, sizeof name);
	}
	int status = errno == 0 ? 0 : error_set_errno(error, errno, "cannot list %s", path);

	closedir(stream);
	directory->names = (char **)(void *)names.data;
	directory->count = names.size / sizeof *directory->names;
	if (status != 0)
		directory_close(directory);
	return status;
}

void directory_close(struct directory *directory)
{
	for (size_t i = 0; i < directory->count; i++)
		memory_free(directory->names[i]);
	memory_free((void *)directory->names);
	*directory = (struct directory){0};
}

/* A path that a walk has reached. The walk's stack holds it and its ancestors. */
struct level {
	struct level *parent;
	char *path;
	struct stat found;
	struct directory entries; /* of a directory */
	size_t next;
};

/* Returns the parent. */
static struct level *leave(struct level *level)
{
	struct level *parent = level->parent;

	directory_close(&level->entries);
	memory_free(level->path);
	memory_free(level);
	return parent;
}

static bool is_out_of_reach(const struct level *level, enum directory_reach reach)
{
	for (const struct level *above = level->parent; above != NULL; above = above->parent)
		if (above->found.st_dev == level->found.st_dev
			    ? above->found.st_ino == level->found.st_ino
			    : reach == DIRECTORY_ONE_DEVICE)
			return true;
	return false;
}

/* Pushes the entry `name` of *top, or the root if the stack is empty, unless the walk leaves it out. */
static int enter(struct level **top, const char *name, enum directory_reach reach,
		 struct error *error)
{
	struct level *level = memory_zeroed(1, sizeof *level);
	const char *above = *top != NULL ? (*top)->path : "";
	const size_t length = strlen(above), size = length + strlen(name) + 2;
	int status = 0;

	level->parent = *top;
	level->path = memory_alloc(size);
	snprintf(level->path, size, "%s%s%s", above,
		 length > 0 && above[length - 1] != '/' ? "/" : "", name);
	if ((reach == DIRECTORY_FOLLOW_LINKS ? stat : lstat)(level->path, &level->found) != 0)
		status = error_set_errno(error, errno, "cannot access %s", level->path);
	bool is_left_out = status == 0 && is_out_of_reach(level, reach);

	if (status == 0 && !is_left_out && S_ISDIR(level->found.st_mode))
		status = directory_list(&level->entries, level->path, error);
	bool leads_nowhere = status == -ENOENT || (reach == DIRECTORY_FOLLOW_LINKS &&
						   (status == -ELOOP || status == -ENOTDIR));

	if (*top != NULL &&
	    (leads_nowhere || (status == -EACCES && strcmp(name, "lost+found") == 0)))
		is_left_out = true;
	*top = status == 0 && !is_left_out ? level : leave(level);
	return is_left_out ? 0 : status;
}

int directory_walk(const char *path, enum directory_reach reach, directory_visitor *visit,
		   void *arg, struct error *error)
{
	struct level *top = NULL;
	int status = enter(&top, path, reach, error);

	while (top != NULL) {
		if (status == 0 && top->next < top->entries.count) {
			status = enter(&top, top->entries.names[top->next++], reach, error);
			continue;
		}
		if (status == 0)
			status = visit(arg, top->path, &top->found, error);
		top = leave(top);
	}
	return status;
}

static int remove_one(void *arg, const char *path, const struct stat *found, struct error *error)
{
	(void)arg;
	return (S_ISDIR(found->st_mode) ? rmdir : unlink)(path) == 0 || errno == ENOENT
		       ? 0
		       : error_set_errno(error, errno, "cannot remove %s", path);
}

int directory_remove(const char *path, struct error *error)
{
	int status = directory_walk(path, DIRECTORY_ALL, remove_one, NULL, error);

	return status == -ENOENT ? 0 : status;
}
