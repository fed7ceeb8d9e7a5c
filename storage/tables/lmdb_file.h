/*
 * A database file that may be torn or corrupt, and on which LMDB itself could therefore crash. The file is only read, needs no
 * lock file, and must not change while it is open. Blocking; one thread.
 */
#ifndef STORAGE_LMDB_FILE_H
#define STORAGE_LMDB_FILE_H

#include "storage/tables/kv.h"
#include "storage/tables/lmdb_pages.h"

/* LMDB's own trees follow the tables: the catalog of the tables, and the lists of free pages. */
enum { LMDB_CATALOG = KV_TABLE_COUNT, LMDB_FREE, LMDB_TREES };

struct lmdb_file {
	struct kv kv;
	struct kv_txn
		txn; /* for a few lookups and scans, which are slow; it is never begun or ended */
	int fd;
	struct lmdb_map map;
	uint64_t
		allocated_pages; /* can exceed the file, whose last pages may be free and unwritten */
	uint64_t transaction;
	struct lmdb_tree trees[LMDB_TREES];
};

/* Returns -EBADMSG for corruption, and -ELIBBAD for LMDB 1.0's format. Close the file after a failure too. */
int lmdb_file_open(struct lmdb_file *file, const char *path, struct error *error);
void lmdb_file_close(struct lmdb_file *file);

struct lmdb_visitor {
	/* Returns false if the pair is corrupt. The pair is valid during the call. */
	bool (*visit)(void *arg, enum kv_table table, const struct kv_pair *pair);
	void (*progress)(void *arg, uint64_t bytes, uint64_t total_bytes);
	void *arg;
};

/*
 * Checks the structure of all trees and the free pages, and visits every pair, roughly in the order of the file (lmdb_sweep.c).
 * Takes 32 bytes of memory per leaf or large value, and the page cache should hold the branches. Returns -EBADMSG for corruption.
 */
int lmdb_file_sweep(const struct lmdb_file *file, const struct lmdb_visitor *visitor,
		    struct error *error);

#endif
