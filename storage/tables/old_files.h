/*
 * The files of a store that was made anew (kv_renew.c), by their names in its directory:
 *
 *   data.mdb, lock.mdb            in use
 *   compact/data.mdb, lock.mdb    the copy, until it takes their place
 *   compact/old.mdb               what was data.mdb before
 *
 * After a crash `data.mdb` is the old one or the new one, whole. What else is left has no use.
 */
#ifndef STORAGE_OLD_FILES_H
#define STORAGE_OLD_FILES_H

#include "base/error.h"

#include <stdint.h>

#define OLD_FILES_DIRECTORY "compact"

/* The copy, which is durable, takes the place of the tables. *replaced true with an error: that may not last. */
int old_files_replace(const char *directory, bool *replaced, struct error *error);
/*
 * Fill the last `bytes` of some file that is not in use with zeros and cut them off; remove it when it is empty. *more false:
 * there is none any more.
 */
int old_files_clean(const char *directory, uint64_t bytes, bool *more, struct error *error);
/* Both return a total of file sizes, in which a missing file counts as 0. */
uint64_t old_files_database_bytes(const char *directory);
uint64_t old_files_unused_bytes(const char *directory); /* the copy and the old file */

#endif
