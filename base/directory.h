/*
 * The one directory reader. A listing that fails is an error, and never an empty or shorter directory. glibc's nftw() and fts_read()
 * take a failed read for the end of the directory, and readdir() invites the same mistake, so `make lint` confines them to here.
 *
 * Blocking; any thread. Errors: negative errno with a message that names the file, and -ENOENT if the given path does not exist.
 */
#ifndef BASE_DIRECTORY_H
#define BASE_DIRECTORY_H

#include "base/error.h"

#include <stddef.h>
#include <sys/stat.h>

struct directory {
	char **names; /* in no order, without "." and ".." */
	size_t count;
};

/* After an error the listing is empty, and closing it is optional. */
int directory_list(struct directory *directory, const char *path, struct error *error);
void directory_close(struct directory *directory);

enum directory_reach {
	DIRECTORY_ALL,          /* symbolic links are visited themselves */
	DIRECTORY_ONE_DEVICE,   /* the same, but mount points are left out */
	DIRECTORY_FOLLOW_LINKS, /* dangling links and cycles are left out */
};

/* A result other than 0 ends the walk, which returns it. */
typedef int directory_visitor(void *arg, const char *path, const struct stat *found,
			      struct error *error);

/*
 * Visits `path` and everything below it, each directory after its contents. Leaves out files that vanish meanwhile, and a
 * lost+found that this user may not read.
 */
int directory_walk(const char *path, enum directory_reach reach, directory_visitor *visit,
		   void *arg, struct error *error);
/* Removes a file, or a directory with its contents. A path that does not exist is no error. */
int directory_remove(const char *path, struct error *error);

#endif
