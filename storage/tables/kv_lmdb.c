/*
 * The kv contract over LMDB. Only this file and kv_lmdb_open.c include lmdb.h.
 *
 * The map is one large reservation of addresses over a sparse file. Where so many addresses cannot
 * be reserved, the map begins smaller, and kv_grow doubles it.
 *
 * Growing waits until no transaction is open, and new ones wait until it is done. So this would
 * stand still: one thread holds a lock and waits for a transaction, and another thread has a
 * transaction open and waits for that lock. A thread that holds such a lock begins with
 * KV_READ_TRY.
 *
 * Read transactions that have ended are kept and renewed. That saves an allocation and a reader's
 * slot each time.
 */
#include "storage/tables/kv_lmdb_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/memory.h"
#include "storage/tables/lmdb_pages.h"
#include "storage/tables/old_files.h"
#include "storage/tables/read_ahead.h"

#include <errno.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define DISK_FULL_BYTES (1 * MIB)
#define PATH_BYTES      4096
#define CATALOG_DBI     1
#define LEAVES_AHEAD    32u /* more would delay the Raft log's writes on a slow disk */

struct lmdb_cursor {
	struct kv_cursor base;
	MDB_cursor *mdb;
	struct read_ahead ahead;
	enum kv_table table;
	uintptr_t leaf;              /* the page of the last key */
	unsigned scanned, requested; /* the leaves of the current scan before and after that page */
};

static struct lmdb_kv *lmdb_of(struct kv *kv)
{
	return (struct lmdb_kv *)kv;
}

/* LMDB's pointer lacks const even where it only reads. With memcpy instead of the cast, gcc goes through the stack and stalls. */
static MDB_val to_val(struct span span)
{
	return (MDB_val){.mv_size = span.size, .mv_data = (void *)(uintptr_t)span.data};
}

static struct span to_span(const MDB_val *val)
{
	return span_of(val->mv_data, val->mv_size);
}

/* Translate an error of LMDB. 0 and MDB_NOTFOUND are no errors. */
int lmdb_failed(struct lmdb_kv *kv, int rc, const char *what, struct error *error)
{
	int code = -EIO;

	if (rc > 0)
		code = -rc;
	else if (rc == MDB_MAP_FULL)
		code = -ENOBUFS;
	else if (rc == MDB_READERS_FULL)
		code = -EUSERS;
	else if (rc == MDB_CORRUPTED || rc == MDB_PAGE_NOTFOUND || rc == MDB_INVALID ||
		 rc == MDB_VERSION_MISMATCH || rc == MDB_INCOMPATIBLE)
		code = -EBADMSG;
	if (code == -EBADMSG)
		kv->base.is_corrupt = true;
	return error_set(error, code, "%s/data.mdb: %s: %s", kv->path, what, mdb_strerror(rc));
}

/* ---- begin and end ---- */

static int enter(struct lmdb_kv *kv, bool wait, struct error *error)
{
	pthread_mutex_lock(&kv->lock);
	while (kv->growing && wait)
		pthread_cond_wait(&kv->changed, &kv->lock);
	bool entered = !kv->growing;
	if (entered)
		kv->open++;
	pthread_mutex_unlock(&kv->lock);
	if (!entered)
		return error_set(error, -EAGAIN,
				 "%s: the database is temporarily unavailable because its memory "
				 "map is being resized",
				 kv->path);
	return 0;
}

static void leave(struct lmdb_kv *kv)
{
	pthread_mutex_lock(&kv->lock);
	ASSERT(kv->open > 0);
	kv->open--;
	if (kv->growing)
		pthread_cond_broadcast(&kv->changed);
	pthread_mutex_unlock(&kv->lock);
}

static struct lmdb_txn *take_spare(struct lmdb_kv *kv)
{
	pthread_mutex_lock(&kv->lock);
	struct lmdb_txn *txn = kv->spare_count > 0 ? kv->spare[--kv->spare_count] : NULL;
	pthread_mutex_unlock(&kv->lock);
	return txn;
}

static bool give_spare(struct lmdb_kv *kv, struct lmdb_txn *txn)
{
	pthread_mutex_lock(&kv->lock);
	bool kept = kv->spare_count < SPARE_MAX;
	if (kept)
		kv->spare[kv->spare_count++] = txn;
	pthread_mutex_unlock(&kv->lock);
	return kept;
}

static int begin_read(struct lmdb_kv *kv, struct lmdb_txn **result)
{
	struct lmdb_txn *txn = take_spare(kv);
	int rc;

	if (txn != NULL) {
		rc = mdb_txn_renew(txn->mdb);
	} else {
		txn = memory_zeroed(1, sizeof *txn);
		txn->base.kv = &kv->base;
		rc = mdb_txn_begin(kv->env, NULL, MDB_RDONLY, &txn->mdb);
	}
	if (rc != 0) {
		mdb_txn_abort(txn->mdb);
		memory_free(txn);
		return rc;
	}
	*result = txn;
	return 0;
}

static int begin_write(struct lmdb_kv *kv, struct lmdb_txn **result)
{
	struct lmdb_txn *txn = memory_zeroed(1, sizeof *txn);
	int dead;

	txn->base = (struct kv_txn){.kv = &kv->base, .write = true};
	/* Pages that are freed stay in use for a reader whose process was killed, until its slot is cleared here. */
	mdb_reader_check(kv->env, &dead);
	int rc = mdb_txn_begin(kv->env, NULL, 0, &txn->mdb);
	if (rc != 0) {
		memory_free(txn);
		return rc;
	}
	*result = txn;
	return 0;
}

static int lmdb_begin(struct kv *base, enum kv_begin how, struct kv_txn **result,
		      struct error *error)
{
	struct lmdb_kv *kv = lmdb_of(base);
	struct lmdb_txn *txn;
	int rc = enter(kv, how != KV_READ_TRY, error);

	if (rc != 0)
		return rc;
	rc = how == KV_WRITE ? begin_write(kv, &txn) : begin_read(kv, &txn);
	if (rc != 0) {
		leave(kv);
		return lmdb_failed(kv, rc, "begin a transaction", error);
	}
	*result = &txn->base;
	return 0;
}

static void close_cursors(struct lmdb_txn *txn)
{
	for (int table = 0; table < KV_TABLE_COUNT; table++)
		if (txn->cursors[table] != NULL)
			mdb_cursor_close(txn->cursors[table]);
}

static void lmdb_abort(struct kv_txn *base)
{
	struct lmdb_txn *txn = (struct lmdb_txn *)base;
	struct lmdb_kv *kv = lmdb_of(base->kv);

	if (base->write) {
		close_cursors(txn);
		mdb_txn_abort(txn->mdb);
		memory_free(txn);
	} else {
		mdb_txn_reset(txn->mdb);
		if (!give_spare(kv, txn)) {
			mdb_txn_abort(txn->mdb);
			memory_free(txn);
		}
	}
	leave(kv);
}

/* ---- what is in memory ---- */

static void look_for_pages(struct lmdb_kv *kv)
{
	MDB_envinfo info;
	MDB_stat stat_main;

	if (!in_memory_look_is_due(&kv->in_memory))
		return;
	mdb_env_info(kv->env, &info);
	mdb_env_stat(kv->env, &stat_main);
	in_memory_look(&kv->in_memory, (info.me_last_pgno + 1) * stat_main.ms_psize);
}

static bool lmdb_is_in_memory(struct kv *base)
{
	return in_memory_is(&lmdb_of(base)->in_memory);
}

static uint64_t lmdb_disk_waits(struct kv *base)
{
	struct rusage usage;

	(void)base;
	return getrusage(RUSAGE_THREAD, &usage) == 0 ? (uint64_t)usage.ru_majflt : 0;
}

static void lmdb_look(struct kv *base)
{
	struct lmdb_kv *kv = lmdb_of(base);
	struct error error;

	/* The files may be replaced meanwhile. */
	if (!in_memory_look_is_due(&kv->in_memory) || enter(kv, false, &error) != 0)
		return;
	look_for_pages(kv);
	leave(kv);
}

/* LMDB says EIO when the disk was too full to take a whole write. */
static bool is_disk_full(const struct lmdb_kv *kv)
{
	struct statvfs status;

	return statvfs(kv->path, &status) == 0 &&
	       (uint64_t)status.f_bavail * status.f_frsize < DISK_FULL_BYTES;
}

static int lmdb_commit(struct kv_txn *base, struct error *error)
{
	struct lmdb_txn *txn = (struct lmdb_txn *)base;
	struct lmdb_kv *kv = lmdb_of(base->kv);

	ASSERT(base->write);
	close_cursors(txn);
	int rc = mdb_txn_commit(txn->mdb);
	memory_free(txn);
	if (rc == 0)
		look_for_pages(kv);
	leave(kv);
	if (rc == EIO && is_disk_full(kv))
		rc = ENOSPC;
	return rc == 0 ? 0 : lmdb_failed(kv, rc, "commit", error);
}

/* ---- values ---- */

/* A write transaction has one cursor for each table. Keys come sorted, so the next one is mostly in the same page. */
static int write_cursor(struct lmdb_txn *txn, enum kv_table table, MDB_cursor **cursor)
{
	int rc = 0;

	if (txn->cursors[table] == NULL)
		rc = mdb_cursor_open(txn->mdb, lmdb_of(txn->base.kv)->tables[table],
				     &txn->cursors[table]);
	*cursor = txn->cursors[table];
	return rc;
}

static int lmdb_get(struct kv_txn *base, enum kv_table table, struct span key, struct span *value,
		    struct error *error)
{
	struct lmdb_txn *txn = (struct lmdb_txn *)base;
	MDB_val mdb_key = to_val(key), mdb_value;
	int rc;

	ASSERT(key.size >= 1 && key.size <= KV_KEY_BYTES_MAX);
	if (base->write) {
		MDB_cursor *cursor;

		rc = write_cursor(txn, table, &cursor);
		if (rc == 0)
			rc = mdb_cursor_get(cursor, &mdb_key, &mdb_value, MDB_SET_KEY);
	} else {
		rc = mdb_get(txn->mdb, lmdb_of(base->kv)->tables[table], &mdb_key, &mdb_value);
	}
	if (rc == MDB_NOTFOUND)
		return -ENOENT;
	if (rc != 0)
		return lmdb_failed(lmdb_of(base->kv), rc, "get", error);
	*value = to_span(&mdb_value);
	return 0;
}

static int put_with(struct kv_txn *base, enum kv_table table, struct span key, MDB_val *value,
		    unsigned flags, struct error *error)
{
	struct lmdb_txn *txn = (struct lmdb_txn *)base;
	MDB_val mdb_key = to_val(key);
	MDB_cursor *cursor;

	ASSERT(base->write && key.size >= 1 && key.size <= KV_KEY_BYTES_MAX);
	int rc = write_cursor(txn, table, &cursor);
	if (rc == 0)
		rc = mdb_cursor_put(cursor, &mdb_key, value, flags);
	if (rc == MDB_KEYEXIST)
		return error_set(
			error, -EINVAL,
			"internal error: cannot append to table %s: the key is out of order",
			kv_table_name(table));
	return rc == 0 ? 0 : lmdb_failed(lmdb_of(base->kv), rc, "put", error);
}

static int lmdb_put(struct kv_txn *base, enum kv_table table, struct span key, struct span value,
		    bool append, struct error *error)
{
	MDB_val mdb_value = to_val(value);

	return put_with(base, table, key, &mdb_value, append ? MDB_APPEND : 0, error);
}

static int lmdb_reserve(struct kv_txn *base, enum kv_table table, struct span key, size_t size,
			uint8_t **value, struct error *error)
{
	MDB_val mdb_value = {.mv_size = size};
	int rc = put_with(base, table, key, &mdb_value, MDB_APPEND | MDB_RESERVE, error);

	*value = mdb_value.mv_data;
	return rc;
}

static int lmdb_delete(struct kv_txn *base, enum kv_table table, struct span key,
		       struct error *error)
{
	struct lmdb_txn *txn = (struct lmdb_txn *)base;
	MDB_val mdb_key = to_val(key), mdb_value;
	MDB_cursor *cursor;

	ASSERT(base->write && key.size >= 1 && key.size <= KV_KEY_BYTES_MAX);
	int rc = write_cursor(txn, table, &cursor);
	if (rc == 0)
		rc = mdb_cursor_get(cursor, &mdb_key, &mdb_value, MDB_SET_KEY);
	if (rc == 0)
		rc = mdb_cursor_del(cursor, 0);
	if (rc == MDB_NOTFOUND)
		return -ENOENT;
	return rc == 0 ? 0 : lmdb_failed(lmdb_of(base->kv), rc, "delete", error);
}

static int find_around(MDB_cursor *cursor, struct span wanted, struct kv_around *around)
{
	MDB_val key = to_val(wanted), value;
	int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);

	if (rc == 0) {
		around->after = (struct kv_pair){.key = to_span(&key), .value = to_span(&value)};
		if (span_equal(around->after.key, wanted))
			return 0;
	} else if (rc != MDB_NOTFOUND) {
		return rc;
	}
	rc = mdb_cursor_get(cursor, &key, &value, rc == 0 ? MDB_PREV : MDB_LAST);
	if (rc == 0)
		around->before = (struct kv_pair){.key = to_span(&key), .value = to_span(&value)};
	return rc == MDB_NOTFOUND ? 0 : rc;
}

static int lmdb_around(struct kv_txn *base, enum kv_table table, struct span key,
		       struct kv_around *around, struct error *error)
{
	struct lmdb_txn *txn = (struct lmdb_txn *)base;
	MDB_cursor *cursor = NULL;
	int rc;

	ASSERT(key.size >= 1 && key.size <= KV_KEY_BYTES_MAX);
	*around = (struct kv_around){0};
	if (base->write)
		rc = write_cursor(txn, table, &cursor);
	else
		rc = mdb_cursor_open(txn->mdb, lmdb_of(base->kv)->tables[table], &cursor);
	if (rc == 0)
		rc = find_around(cursor, key, around);
	if (!base->write && cursor != NULL)
		mdb_cursor_close(cursor);
	return rc == 0 ? 0
		       : lmdb_failed(lmdb_of(base->kv), rc, "read the neighbors of a key", error);
}

/* ---- cursors ---- */

static int lmdb_cursor_open(struct kv_txn *base, enum kv_table table, struct kv_cursor **result,
			    struct error *error)
{
	struct lmdb_txn *txn = (struct lmdb_txn *)base;
	struct lmdb_cursor *cursor = memory_zeroed(1, sizeof *cursor);

	ASSERT(!base->write);
	cursor->base.txn = base;
	cursor->table = table;
	int rc = mdb_cursor_open(txn->mdb, lmdb_of(base->kv)->tables[table], &cursor->mdb);
	if (rc != 0) {
		memory_free(cursor);
		return lmdb_failed(lmdb_of(base->kv), rc, "open a cursor", error);
	}
	*result = &cursor->base;
	return 0;
}

static int seek_at_most(struct lmdb_cursor *cursor, struct span wanted, MDB_val *key,
			MDB_val *value)
{
	*key = to_val(wanted);
	int rc = mdb_cursor_get(cursor->mdb, key, value, MDB_SET_RANGE);

	if (rc == MDB_NOTFOUND)
		return mdb_cursor_get(cursor->mdb, key, value, MDB_LAST);
	if (rc != 0 || span_equal(to_span(key), wanted))
		return rc;
	return mdb_cursor_get(cursor->mdb, key, value, MDB_PREV);
}

static int seek(struct lmdb_cursor *cursor, enum kv_seek how, struct span wanted, MDB_val *key,
		MDB_val *value)
{
	ASSERT(how <= KV_AT_MOST);
	switch (how) {
	case KV_FIRST:
		return mdb_cursor_get(cursor->mdb, key, value, MDB_FIRST);
	case KV_LAST:
		return mdb_cursor_get(cursor->mdb, key, value, MDB_LAST);
	case KV_NEXT:
		return mdb_cursor_get(cursor->mdb, key, value, MDB_NEXT);
	case KV_PREVIOUS:
		return mdb_cursor_get(cursor->mdb, key, value, MDB_PREV);
	case KV_AT_LEAST:
		*key = to_val(wanted);
		return mdb_cursor_get(cursor->mdb, key, value, MDB_SET_RANGE);
	case KV_AT_MOST:
		return seek_at_most(cursor, wanted, key, value);
	}
	return MDB_NOTFOUND;
}

static void lmdb_will_read(struct kv_cursor *base, struct span value)
{
	struct read_ahead *ahead = &((struct lmdb_cursor *)base)->ahead;
	struct span wanted = read_ahead_plan(ahead, value);

	if (wanted.size == 0 || lmdb_is_in_memory(base->txn->kv))
		return;
	if (read_ahead_is_useful(clock_monotonic_ms()))
		read_ahead_request(wanted);
	else
		ahead->requested = 0; /* decide again at the next page */
}

/* LMDB reveals neither a table's root nor the map's address. The catalog has the root, and its page states its own number. */
static bool find_tree(const struct lmdb_cursor *cursor, struct lmdb_map *map,
		      struct lmdb_tree *tree)
{
	const struct lmdb_kv *kv = lmdb_of(cursor->base.txn->kv);
	MDB_val name = to_val(span_of_string(kv_table_name(cursor->table))), value;
	mdb_filehandle_t fd;
	struct stat file;

	if (MDB_VERSION_MAJOR != 0 ||
	    mdb_get(mdb_cursor_txn(cursor->mdb), CATALOG_DBI, &name, &value) != 0 ||
	    mdb_env_get_fd(kv->env, &fd) != 0 || fstat(fd, &file) != 0)
		return false;
	const uint8_t *page =
		(const uint8_t *)value.mv_data - (uintptr_t)value.mv_data % kv->page_bytes;

	*map = (struct lmdb_map){.base = page - bytes_le64(page) * kv->page_bytes,
				 .pages = (uint64_t)file.st_size / kv->page_bytes,
				 .page_bytes = kv->page_bytes};
	/* The current leaf must agree, in case a page number is corrupt or the file has another page size. */
	const uint8_t *leaf = (const uint8_t *)cursor->leaf;

	return lmdb_page_at(map, bytes_le64(leaf)) == leaf &&
	       lmdb_tree_parse(to_span(&value), tree);
}

/* An index's leaves are scattered over the file, so a scan asks for the next ones by number. The window grows with the scan. */
static void request_leaves(struct lmdb_cursor *cursor, struct span key)
{
	struct kv *kv = cursor->base.txn->kv;
	const uintptr_t leaf = (uintptr_t)key.data & ~(uintptr_t)(lmdb_of(kv)->page_bytes - 1);
	uint64_t leaves[1 + LEAVES_AHEAD];
	struct lmdb_tree tree;
	struct lmdb_map map;

	if (leaf == cursor->leaf)
		return;
	cursor->leaf = leaf;
	cursor->scanned = MIN(cursor->scanned + 1, LEAVES_AHEAD);
	cursor->requested -= cursor->requested > 0;
	if (cursor->scanned < READ_AHEAD_PAGES_MIN || cursor->requested > cursor->scanned / 2 ||
	    lmdb_is_in_memory(kv) || !read_ahead_is_useful(clock_monotonic_ms()) ||
	    !find_tree(cursor, &map, &tree))
		return;
	const unsigned count = lmdb_tree_list_leaves(&map, &tree, key, leaves, 1 + cursor->scanned);

	for (unsigned i = 1 + cursor->requested, run; i < count; i += run) {
		for (run = 1; i + run < count && leaves[i + run] == leaves[i] + run;)
			run++;
		read_ahead_request(span_of(lmdb_page_at(&map, leaves[i]), run * map.page_bytes));
	}
	cursor->requested = cursor->scanned;
}

static int lmdb_cursor_seek(struct kv_cursor *base, enum kv_seek how, struct span key,
			    struct kv_pair *pair, struct error *error)
{
	struct lmdb_cursor *cursor = (struct lmdb_cursor *)base;
	MDB_val mdb_key, mdb_value;
	int rc = seek(cursor, how, key, &mdb_key, &mdb_value);

	if (rc == MDB_NOTFOUND)
		return -ENOENT;
	if (rc != 0)
		return lmdb_failed(lmdb_of(base->txn->kv), rc, "seek", error);
	*pair = (struct kv_pair){.key = to_span(&mdb_key), .value = to_span(&mdb_value)};
	if (how == KV_NEXT) {
		lmdb_will_read(base, pair->value);
		request_leaves(cursor, pair->key);
	} else {
		cursor->scanned = cursor->requested = 0;
	}
	return 0;
}

static void lmdb_cursor_close(struct kv_cursor *base)
{
	struct lmdb_cursor *cursor = (struct lmdb_cursor *)base;

	mdb_cursor_close(cursor->mdb);
	memory_free(cursor);
}

/* ---- growing ---- */

/* Until be_used no transaction is open, and none begins. The lock is free meanwhile: who only tries to begin must not wait. */
static void be_alone(struct lmdb_kv *kv)
{
	pthread_mutex_lock(&kv->lock);
	ASSERT(!kv->growing);
	kv->growing = true;
	while (kv->open > 0)
		pthread_cond_wait(&kv->changed, &kv->lock);
	pthread_mutex_unlock(&kv->lock);
}

static void be_used(struct lmdb_kv *kv)
{
	pthread_mutex_lock(&kv->lock);
	kv->growing = false;
	pthread_cond_broadcast(&kv->changed);
	pthread_mutex_unlock(&kv->lock);
}

static int lmdb_grow(struct kv *base, struct error *error)
{
	struct lmdb_kv *kv = lmdb_of(base);
	MDB_envinfo info;

	be_alone(kv);
	mdb_env_info(kv->env, &info);
	int rc = mdb_env_set_mapsize(kv->env, info.me_mapsize * 2);
	be_used(kv);
	return rc == 0 ? 0 : lmdb_failed(kv, rc, "enlarge the map", error);
}

/* ---- open and close ---- */

static void drop_spares(struct lmdb_kv *kv)
{
	while (kv->spare_count > 0) {
		struct lmdb_txn *txn = kv->spare[--kv->spare_count];

		mdb_txn_abort(txn->mdb);
		memory_free(txn);
	}
}

static void lmdb_close(struct kv *base)
{
	struct lmdb_kv *kv = lmdb_of(base);

	ASSERT(kv->open == 0);
	drop_spares(kv);
	in_memory_close(&kv->in_memory);
	if (kv->env != NULL)
		mdb_env_close(kv->env);
	pthread_mutex_destroy(&kv->lock);
	pthread_cond_destroy(&kv->changed);
	memory_free(kv->path);
	memory_free(kv);
}

static uint64_t lmdb_free_bytes(struct kv *base)
{
	struct lmdb_kv *kv = lmdb_of(base);
	MDB_stat stat_main;
	struct error error;
	size_t pages = 0;

	if (enter(kv, false, &error) != 0)
		return 0;
	mdb_env_stat(kv->env, &stat_main);
	if (lmdb_count_free(kv, 0, &pages) != 0)
		pages = 0;
	leave(kv);
	return (uint64_t)pages * stat_main.ms_psize;
}

static uint64_t lmdb_table_bytes(struct kv *base, enum kv_table table)
{
	struct lmdb_kv *kv = lmdb_of(base);
	MDB_stat found = {0};
	struct error error;
	MDB_txn *txn;

	if (enter(kv, false, &error) != 0)
		return 0;
	if (mdb_txn_begin(kv->env, NULL, MDB_RDONLY, &txn) == 0) {
		if (mdb_stat(txn, kv->tables[table], &found) != 0)
			found = (MDB_stat){0};
		mdb_txn_abort(txn);
	}
	leave(kv);
	return (uint64_t)found.ms_psize *
	       (found.ms_branch_pages + found.ms_leaf_pages + found.ms_overflow_pages);
}

/* ---- new files for old ones: kv_renew.c ---- */

static uint64_t used_bytes(struct lmdb_kv *kv)
{
	MDB_envinfo info;
	MDB_stat stat_main;

	mdb_env_info(kv->env, &info);
	mdb_env_stat(kv->env, &stat_main);
	uint64_t all = ((uint64_t)info.me_last_pgno + 1) * stat_main.ms_psize;
	uint64_t unused = lmdb_free_bytes(&kv->base);

	return all > unused ? all - unused : 0;
}

static int lmdb_open_copy(struct kv *base, uint64_t room, struct kv **copy, struct error *error)
{
	struct lmdb_kv *kv = lmdb_of(base);
	char path[PATH_BYTES];
	const struct kv_lmdb_options options = {.path = path, .create = true, .late = true};
	struct statvfs status;
	int size = snprintf(path, sizeof path, "%s/" OLD_FILES_DIRECTORY, kv->path);

	if (size < 0 || (size_t)size >= sizeof path)
		return error_set(error, -ENAMETOOLONG, "the path %s is too long", kv->path);
	if (statvfs(kv->path, &status) != 0)
		return error_set_errno(error, errno, "cannot check the free space of %s", kv->path);
	uint64_t free_bytes = (uint64_t)status.f_bavail * status.f_frsize, needed = used_bytes(kv);

	if (free_bytes < room + needed)
		return error_set(error, -ENOSPC,
				 "%s: not enough disk space to make a copy of the database: it "
				 "needs up to %llu MiB plus a reserve of %llu MiB, but %llu MiB "
				 "are free; free up space or enlarge the disk",
				 kv->path, (unsigned long long)((needed + MIB - 1) / MIB),
				 (unsigned long long)(room / MIB),
				 (unsigned long long)(free_bytes / MIB));
	return kv_lmdb_open(copy, &options, error);
}

static int lmdb_sync(struct kv *base, struct error *error)
{
	struct lmdb_kv *kv = lmdb_of(base);
	int rc = mdb_env_sync(kv->env, 1);

	return rc == 0 ? 0 : lmdb_failed(kv, rc, "sync", error);
}

static void exchange(struct lmdb_kv *kv, struct lmdb_kv *copy)
{
	MDB_env *env = kv->env;
	MDB_dbi tables[KV_TABLE_COUNT];
	void *map = kv->in_memory.map;

	memcpy(tables, kv->tables, sizeof tables);
	kv->env = copy->env;
	memcpy(kv->tables, copy->tables, sizeof tables);
	kv->in_memory.map = copy->in_memory.map;
	copy->env = env;
	memcpy(copy->tables, tables, sizeof tables);
	copy->in_memory.map = map;
	/* Another file is to be looked at now. */
	atomic_store(&kv->in_memory.all, false);
	atomic_store(&kv->in_memory.looked_ms, 0);
}

static int lmdb_replace(struct kv *base, struct kv *base_copy, bool *replaced, struct error *error)
{
	struct lmdb_kv *kv = lmdb_of(base), *copy = lmdb_of(base_copy);

	be_alone(kv);
	drop_spares(kv);
	drop_spares(copy);
	int rc = old_files_replace(kv->path, replaced, error);

	if (*replaced) {
		exchange(kv, copy);
		int durable = mdb_env_set_flags(kv->env, MDB_NOSYNC, 0);

		ASSERT(durable == 0);
	}
	be_used(kv);
	kv_close(base_copy);
	return rc;
}

static int lmdb_clean(struct kv *base, uint64_t bytes, bool *more, struct error *error)
{
	return old_files_clean(lmdb_of(base)->path, bytes, more, error);
}

static const struct kv_renewing renewing = {
	.open_copy = lmdb_open_copy,
	.sync = lmdb_sync,
	.replace = lmdb_replace,
	.clean = lmdb_clean,
};

static const struct kv_operations lmdb_operations = {
	.close = lmdb_close,
	.grow = lmdb_grow,
	.begin = lmdb_begin,
	.commit = lmdb_commit,
	.abort = lmdb_abort,
	.get = lmdb_get,
	.around = lmdb_around,
	.put = lmdb_put,
	.reserve = lmdb_reserve,
	.delete = lmdb_delete,
	.cursor_open = lmdb_cursor_open,
	.cursor_seek = lmdb_cursor_seek,
	.cursor_close = lmdb_cursor_close,
	.will_read = lmdb_will_read,
	.is_in_memory = lmdb_is_in_memory,
	.look = lmdb_look,
	.free_bytes = lmdb_free_bytes,
	.table_bytes = lmdb_table_bytes,
	.disk_waits = lmdb_disk_waits,
	.renewing = &renewing,
};

int kv_lmdb_open(struct kv **result, const struct kv_lmdb_options *options, struct error *error)
{
	ASSERT(!options->create || !options->read_only);
	struct lmdb_kv *kv = memory_zeroed(1, sizeof *kv);

	kv->path = memory_copy_string(options->path);
	kv->base = (struct kv){
		.operations = &lmdb_operations, .name = kv->path, .read_only = options->read_only};
	pthread_mutex_init(&kv->lock, NULL);
	pthread_cond_init(&kv->changed, NULL);
	int rc = lmdb_open_files(kv, options, error);
	if (rc != 0) {
		lmdb_close(&kv->base);
		return rc;
	}
	kv->page_bytes = MIN((size_t)sysconf(_SC_PAGESIZE), 32 * KIB);
	*result = &kv->base;
	return 0;
}
