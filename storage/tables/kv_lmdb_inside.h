/* What the files of the kv over LMDB share: kv_lmdb.c, kv_lmdb_open.c. Nobody else includes it; kv.h is the contract. */
#ifndef STORAGE_KV_LMDB_INSIDE_H
#define STORAGE_KV_LMDB_INSIDE_H

#include "storage/tables/in_memory.h"
#include "storage/tables/kv.h"

#include <lmdb.h>
#include <pthread.h>

#define SPARE_MAX 32

struct lmdb_txn {
	struct kv_txn base;
	MDB_txn *mdb;
	MDB_cursor *cursors
		[KV_TABLE_COUNT]; /* of a write transaction, each opened when it is first needed */
};

struct lmdb_kv {
	struct kv base;
	MDB_env *env;
	MDB_dbi tables[KV_TABLE_COUNT];
	char *path;
	size_t page_bytes;    /* what LMDB chooses on this system */
	pthread_mutex_t lock; /* guards the fields below */
	pthread_cond_t changed;
	bool growing;
	uint32_t open; /* transactions */
	uint32_t spare_count;
	struct lmdb_txn *spare[SPARE_MAX]; /* ended read transactions, for reuse */
	struct in_memory in_memory;
};

/* Translate an error of LMDB. 0 and MDB_NOTFOUND are no errors. */
int lmdb_failed(struct lmdb_kv *kv, int rc, const char *what, struct error *error);

/* kv_lmdb_open.c */

/* Open the files and the tables in them. After a failure some may be open. */
int lmdb_open_files(struct lmdb_kv *kv, const struct kv_lmdb_options *options, struct error *error);
/* Count the free pages from page number `from` on. 0, or an error of LMDB. */
int lmdb_count_free(struct lmdb_kv *kv, size_t from, size_t *count);

#endif
