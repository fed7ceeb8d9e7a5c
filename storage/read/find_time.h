/* Finds the place of a time in the log. */
#ifndef STORAGE_FIND_TIME_H
#define STORAGE_FIND_TIME_H

#include "storage/read/contents.h"

/* Finds a position such that all records before it, and none from it on, were created before that time. */
int find_time(struct contents *contents, int64_t created, uint64_t *position, struct error *error);

#endif
