/*
 * The ordered key-value store under the tables: LMDB (kv_lmdb.c), or memory in tests
 * (tests/kv). One writer at a time, any number of readers, snapshot isolation: a read
 * transaction sees what was committed before it began, and nothing later. A commit is atomic, and
 * durable when it returns.
 *
 * Keys are 1 to KV_KEY_BYTES_MAX bytes and compare as bytes (memcmp, shorter first); numbers are
 * stored big-endian in keys so that they sort. Values may be empty.
 *
 * Threads: any. A transaction and its cursors belong to one thread at a time.
 * Errors: negative errno with a message; -ENOENT (nothing there) comes without one. -EIO, -ENOSPC:
 * the disk; -EBADMSG: the files are damaged; -ENOBUFS (put, delete, commit): the map is full: abort, kv_grow,
 * and do the whole transaction again; -EUSERS: too many readers.
 */
#ifndef STORAGE_KV_H
#define STORAGE_KV_H

#include "base/buffer.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/span.h"

#include <stdint.h>

#define KV_KEY_BYTES_MAX 500
/*
 * So many bytes of changed pages, without large values, stay in memory during a write transaction.
 * LMDB writes the others to the disk early.
 */
#define KV_DIRTY_BYTES (512 * MIB)

/* storage/tables/tables.h says what each table holds. Tables are found by name, so their order may change. */
#define KV_TABLE(X)                                                                                \
	X(META, "meta")                                                                            \
	X(BLOCK, "block")                                                                          \
	X(TIME, "time")                                                                            \
	X(EVENT_ID, "event_id")                                                                    \
	X(STREAM, "stream")                                                                        \
	X(STREAM_RECORD, "stream_record")                                                          \
	X(CATEGORY, "category")                                                                    \
	X(CATEGORY_RECORD, "category_record")                                                      \
	X(TYPE, "type")                                                                            \
	X(TYPE_RECORD, "type_record")                                                              \
	X(TAG, "tag")                                                                              \
	X(TAG_RECORD, "tag_record")

enum kv_table {
#define X(name, text) KV_##name,
	KV_TABLE(X)
#undef X
		KV_TABLE_COUNT
};

const char *kv_table_name(enum kv_table table);

enum kv_begin {
	KV_READ,
	KV_READ_TRY, /* -EAGAIN instead of waiting while the map grows: for callers that hold a lock */
	KV_WRITE,    /* waits for the writer before it */
};

enum kv_seek {
	KV_FIRST,
	KV_LAST,
	KV_NEXT,     /* from where the cursor stands */
	KV_PREVIOUS, /* the same */
	KV_AT_LEAST, /* the first key ≥ the one given */
	KV_AT_MOST,  /* the last key ≤ the one given */
};

struct kv;
struct kv_txn;
struct kv_cursor;

struct kv_pair {
	struct span key, value;
};

/* The pairs around a key. A pair with an empty key stands for none. */
struct kv_around {
	struct kv_pair before; /* the pair before the key; not set when the key exists */
	struct kv_pair after;  /* the pair of the key itself, or the next one */
};

struct kv_operations {
	void (*close)(struct kv *kv);
	int (*grow)(struct kv *kv, struct error *error);
	int (*begin)(struct kv *kv, enum kv_begin how, struct kv_txn **txn, struct error *error);
	int (*commit)(struct kv_txn *txn, struct error *error);
	void (*abort)(struct kv_txn *txn);
	int (*get)(struct kv_txn *txn, enum kv_table table, struct span key, struct span *value,
		   struct error *error);
	int (*around)(struct kv_txn *txn, enum kv_table table, struct span key,
		      struct kv_around *around, struct error *error);
	int (*put)(struct kv_txn *txn, enum kv_table table, struct span key, struct span value,
		   bool append, struct error *error);
	/* Appends a pair whose value the caller writes to `*value` before the next operation. NULL: not supported. */
	int (*reserve)(struct kv_txn *txn, enum kv_table table, struct span key, size_t size,
		       uint8_t **value, struct error *error);
	int (*delete)(struct kv_txn *txn, enum kv_table table, struct span key,
		      struct error *error);
	int (*cursor_open)(struct kv_txn *txn, enum kv_table table, struct kv_cursor **cursor,
			   struct error *error);
	int (*cursor_seek)(struct kv_cursor *cursor, enum kv_seek how, struct span key,
			   struct kv_pair *pair, struct error *error);
	void (*cursor_close)(struct kv_cursor *cursor);
	void (*will_read)(struct kv_cursor *cursor, struct span value); /* NULL: no read-ahead */
	bool (*is_in_memory)(struct kv *kv);                            /* NULL: never */
	void (*look)(struct kv *kv);                                    /* beside it */
	uint64_t (*free_bytes)(struct kv *kv);                          /* NULL: none */
	uint64_t (*table_bytes)(struct kv *kv, enum kv_table table);    /* beside it */
	/* Returns how often the calling thread has waited for a page from the disk. NULL: it never does. */
	uint64_t (*disk_waits)(struct kv *kv);
	const struct kv_renewing *renewing; /* NULL: what is deleted leaves nothing behind */
};

/* The struct of every implementation begins with this one. */
struct kv {
	const struct kv_operations *operations;
	const char *name;           /* for messages: the directory */
	bool read_only;             /* no write transactions */
	struct kv_renewal *renewal; /* kv_renew.c; NULL: none is under way */
	_Atomic bool is_corrupt;    /* some thread has found corruption in it */
};

struct kv_txn {
	struct kv *kv;
	bool write;
};

struct kv_cursor {
	struct kv_txn *txn;
};

/* ---- on disk ---- */

struct kv_lmdb_options {
	const char *path;   /* a directory */
	bool create;        /* make what is missing, durably; else -ENOENT */
	bool read_only;     /* no write transactions; works beside a running node */
	uint64_t map_bytes; /* first try for the size of the map; 0: LIMIT_MAP_BYTES */
	bool late;          /* commits are not durable */
};
int kv_lmdb_open(struct kv **kv, const struct kv_lmdb_options *options, struct error *error);

/*
 * ---- making the files anew while they are used: kv_renew.c ----
 *
 * What was deleted stays in the files for long: in free pages, and in the rests of pages that are in use. So all that is there is
 * copied into new files, step by step, while reading and writing go on. What is written to keys that are copied already goes
 * into the copy, too. In the end the new files take the place of the old ones, which are filled with zeros and removed.
 *
 * All of these are called by the one thread that writes, without a transaction.
 */

/* The steps of a renewal. */
enum kv_renewal_state {
	KV_RENEWAL_COPIES,
	KV_RENEWAL_CLEANS, /* the new files are in use. The old ones are being filled with zeros */
	KV_RENEWAL_DONE,
};

/* What a kv needs for it. */
struct kv_renewing {
	/* A store in new files, in which nothing is durable before `sync`. -ENOSPC: the disk would have less than `room` left. */
	int (*open_copy)(struct kv *kv, uint64_t room, struct kv **copy, struct error *error);
	int (*sync)(struct kv *copy, struct error *error);
	/*
	 * Use the files of the copy from now on. Waits until no transaction is open, as kv_grow does. `copy` is closed in any case.
	 * *replaced true with an error: the store must stop.
	 */
	int (*replace)(struct kv *kv, struct kv *copy, bool *replaced, struct error *error);
	/* Fill so many bytes of the old files with zeros, or of what a crash has left. *more false: all are gone. */
	int (*clean)(struct kv *kv, uint64_t bytes, bool *more, struct error *error);
};

static inline bool kv_can_renew(const struct kv *kv)
{
	return kv->operations->renewing != NULL && !kv->read_only;
}

/*
 * Begin, or go on, with so many bytes. -ESTALE: it was given up, since the disk has less than `room` bytes beside what the
 * copy needs, or did not take the copy. All is as before then, and it can begin anew. Other errors: the store must stop.
 */
int kv_renew(struct kv *kv, uint64_t bytes, uint64_t room, enum kv_renewal_state *state,
	     struct error *error);
void kv_renewal_give_up(struct kv *kv);
/* A write transaction puts a pair, deletes a key (value NULL), or ends. */
void kv_renewal_note(struct kv *kv, enum kv_table table, struct span key, const struct span *value,
		     bool append);
void kv_renewal_end(struct kv *kv, bool committed);

/* ---- doors ---- */

/* No transaction may be open. Frees the kv. */
static inline void kv_close(struct kv *kv)
{
	if (kv->renewal != NULL)
		kv_renewal_give_up(kv);
	kv->operations->close(kv);
}

/* Make the map larger. Waits until no transaction is open, so the caller must have none. */
static inline int kv_grow(struct kv *kv, struct error *error)
{
	return kv->operations->grow(kv, error);
}

/* What the files have that holds nothing: it is used again before they grow. Reads some of it. */
static inline uint64_t kv_free_bytes(struct kv *kv)
{
	return kv->operations->free_bytes != NULL ? kv->operations->free_bytes(kv) : 0;
}

/* The pages of one table. Cheap: LMDB counts them. */
static inline uint64_t kv_table_bytes(struct kv *kv, enum kv_table table)
{
	return kv->operations->free_bytes != NULL ? kv->operations->table_bytes(kv, table) : 0;
}

/*
 * Returns whether the whole database was in memory at the last look, so that a short search does not wait for the disk; see
 * in_memory.h. Commits take a new look, and so do readers that are allowed to block (kv_look).
 */
static inline bool kv_is_in_memory(struct kv *kv)
{
	return kv->operations->is_in_memory != NULL && kv->operations->is_in_memory(kv);
}

/* Cheap, but for the first call after a while. */
static inline void kv_look(struct kv *kv)
{
	if (kv->operations->look != NULL)
		kv->operations->look(kv);
}

static inline int kv_begin(struct kv *kv, enum kv_begin how, struct kv_txn **txn,
			   struct error *error)
{
	return kv->operations->begin(kv, how, txn, error);
}

/* Ends the write transaction, also when it fails. Then the tables are as before. */
static inline int kv_commit(struct kv_txn *txn, struct error *error)
{
	struct kv *kv = txn->kv;
	int rc = kv->operations->commit(txn, error);

	if (kv->renewal != NULL)
		kv_renewal_end(kv, rc == 0);
	return rc;
}

/* Ends a transaction of either kind. Its cursors are closed before. */
static inline void kv_abort(struct kv_txn *txn)
{
	struct kv *kv = txn->kv;
	bool write = txn->write;

	kv->operations->abort(txn);
	if (write && kv->renewal != NULL)
		kv_renewal_end(kv, false);
}

/*
 * Call write() in a write transaction, and commit. When the map is full it grows, and write() is
 * called again in a new transaction.
 */
int kv_write(struct kv *kv, int (*write)(struct kv_txn *txn, void *arg, struct error *error),
	     void *arg, struct error *error);

/*
 * Copy all tables into an empty store (kv_copy.c). The copy has no free space, and nothing that was deleted. `progress` may
 * be NULL; it is called from time to time with the bytes copied so far. The copy is durable when this returns.
 */
int kv_copy(struct kv *from, struct kv *to, void (*progress)(void *arg, uint64_t bytes), void *arg,
	    struct error *error);

/* How far a copy is: tables before this one are copied, and its keys before `next`, which is empty at its begin. */
struct kv_place {
	enum kv_table table; /* KV_TABLE_COUNT: all is */
	struct buffer next;
};
/* Copy the next pairs, of one table, until they have so many bytes: at least one. *bytes: how many they had. */
int kv_copy_some(struct kv_txn *from, struct kv *to, struct kv_place *place, uint64_t *bytes,
		 struct error *error);

/* The value is valid until the transaction ends or, in a write transaction, until the next put or
 * delete. */
static inline int kv_get(struct kv_txn *txn, enum kv_table table, struct span key,
			 struct span *value, struct error *error)
{
	return txn->kv->operations->get(txn, table, key, value, error);
}

/*
 * Find a key and its neighbours with a single search. Neighbours that this transaction itself has
 * put may be missing. The pairs are valid as long as a value of kv_get.
 */
static inline int kv_find_around(struct kv_txn *txn, enum kv_table table, struct span key,
				 struct kv_around *around, struct error *error)
{
	return txn->kv->operations->around(txn, table, key, around, error);
}

/* Insert or replace. append: the key is above every key of the table (quicker; else -EINVAL). */
static inline int kv_put(struct kv_txn *txn, enum kv_table table, struct span key,
			 struct span value, bool append, struct error *error)
{
	if (txn->kv->renewal != NULL)
		kv_renewal_note(txn->kv, table, key, &value, append);
	return txn->kv->operations->put(txn, table, key, value, append, error);
}

/* Appends like kv_put, but lets `fill` write all `size` bytes of the value, if possible directly into the database's page. */
int kv_append_in_place(struct kv_txn *txn, enum kv_table table, struct span key, size_t size,
		       void (*fill)(const void *arg, uint8_t *value), const void *arg,
		       struct error *error);

/* -ENOENT when there is no such key. */
static inline int kv_delete(struct kv_txn *txn, enum kv_table table, struct span key,
			    struct error *error)
{
	if (txn->kv->renewal != NULL)
		kv_renewal_note(txn->kv, table, key, NULL, false);
	return txn->kv->operations->delete(txn, table, key, error);
}

/* Read transactions only. */
static inline int kv_cursor_open(struct kv_txn *txn, enum kv_table table, struct kv_cursor **cursor,
				 struct error *error)
{
	return txn->kv->operations->cursor_open(txn, table, cursor, error);
}

/* `key` matters to KV_AT_LEAST and KV_AT_MOST only. After -ENOENT the cursor stands at no defined place. */
static inline int kv_cursor_seek(struct kv_cursor *cursor, enum kv_seek how, struct span key,
				 struct kv_pair *pair, struct error *error)
{
	return cursor->txn->kv->operations->cursor_seek(cursor, how, key, pair, error);
}

/*
 * Announces that the caller will read all of a value that this cursor has found, so that its pages are not fetched from
 * the disk one at a time. KV_NEXT implies this.
 */
static inline void kv_cursor_will_read(struct kv_cursor *cursor, struct span value)
{
	if (cursor->txn->kv->operations->will_read != NULL)
		cursor->txn->kv->operations->will_read(cursor, value);
}

static inline void kv_cursor_close(struct kv_cursor *cursor)
{
	cursor->txn->kv->operations->cursor_close(cursor);
}

/* Visits the pairs of a table in key order, in a read transaction. */
struct kv_scan {
	struct kv_pair pair;
	struct kv_cursor *cursor;
	struct error *error;
};

/*
 * Both return 0 with scan->pair set, -ENOENT at the end of the table, or another error. The scan starts at the first key ≥ `from`,
 * which may be empty. kv_scan_close must follow in any case.
 */
int kv_scan_open(struct kv_scan *scan, struct kv_txn *txn, enum kv_table table, struct span from,
		 struct error *error);
static inline int kv_scan_next(struct kv_scan *scan)
{
	return kv_cursor_seek(scan->cursor, KV_NEXT, span_of(NULL, 0), &scan->pair, scan->error);
}
/* Returns `rc`, the last result of the scan, or 0 if that is -ENOENT. */
int kv_scan_close(struct kv_scan *scan, int rc);

#endif
