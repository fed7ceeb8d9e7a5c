/*
 * `annald verify --find`: searches every file of a data directory for a text, to show that erased data is gone.
 *
 * The search ignores the files' structure, so it also covers free pages, spare segments and leftover copies. It looks at
 * the raw bytes, and at whatever can be decoded from anything that resembles a compressed frame or Raft entry.
 */
#ifndef NODE_OFFLINE_FIND_H
#define NODE_OFFLINE_FIND_H

#include "base/error.h"
#include "base/span.h"

/* Prints each file that contains the text, and counts them in *files. Fails if any file cannot be searched. */
int find_text(const char *directory, struct span text, uint64_t *files, struct error *error);

#endif
