/*
 * Hidden positions in the tables: for each page of hidden.h that ever had a bit a row of table meta.
 *
 *   key     "hidden", u64 big-endian: number of the page, from 0: position / 8,192
 *   value   1,024 bytes: position p is bit p % 8 of byte p % 8,192 / 8
 *           8 bytes: XXH3-64 of those, with the number as seed
 *
 * From LEVEL_FULL_PAGES on the 1,024 bytes are left out where all bits are set: the checksum is that of no bytes.
 */
#ifndef STORAGE_HIDDEN_PAGES_H
#define STORAGE_HIDDEN_PAGES_H

#include "storage/tables/hidden.h"
#include "storage/tables/tables.h"

/* Write changes (struct hidden_change). */
int hidden_put(struct kv_txn *txn, struct span changes, uint32_t level, struct error *error);
/* Read all pages into an empty set. -EBADMSG: one is damaged. */
int hidden_read(struct kv_txn *txn, struct hidden *hidden, struct error *error);

#endif
