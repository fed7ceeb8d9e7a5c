/*
 * The kv contract in memory. A commit makes new tables (memory_table.h) from the old ones and the
 * changes, so the tables that a reader has never change.
 */
#include "tests/kv/kv_memory.h"

#include "base/assert.h"
#include "base/buffer.h"
#include "base/map.h"
#include "base/memory.h"
#include "tests/kv/memory_table.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

struct kv_memory_disk {
	pthread_mutex_t lock;   /* guards the fields below, but `writer` */
	pthread_mutex_t writer; /* held during a write transaction */
	struct memory_table *tables[KV_TABLE_COUNT];
	uint64_t fail_in; /* which commit from now on fails; 0: none */
	bool full;
};

struct memory_kv {
	struct kv base;
	struct kv_memory_disk *disk;
};

struct memory_put {
	size_t key_offset, value_offset; /* in the `bytes` of the transaction */
	size_t key_size, value_size;
	bool deleted; /* the key is deleted; there is no value */
};

struct pending {
	struct map index; /* key → number of the put */
	struct buffer puts;
	size_t highest_offset, highest_size; /* the highest key that was put or deleted */
	bool *deleted; /* for each stored pair; NULL until the first deletion */
};

struct memory_txn {
	struct kv_txn base;
	struct memory_table *tables[KV_TABLE_COUNT];
	struct pending pending[KV_TABLE_COUNT];
	struct buffer bytes;
};

struct memory_cursor {
	struct kv_cursor base;
	const struct memory_table *table;
	size_t at;
};

/* ---- disk ---- */

struct kv_memory_disk *kv_memory_disk_new(void)
{
	struct kv_memory_disk *disk = memory_zeroed(1, sizeof *disk);

	pthread_mutex_init(&disk->lock, NULL);
	pthread_mutex_init(&disk->writer, NULL);
	for (int table = 0; table < KV_TABLE_COUNT; table++)
		disk->tables[table] = memory_table_new();
	return disk;
}

struct kv_memory_disk *kv_memory_disk_copy(const struct kv_memory_disk *disk)
{
	struct kv_memory_disk *copy = kv_memory_disk_new();

	for (int table = 0; table < KV_TABLE_COUNT; table++) {
		memory_table_release(copy->tables[table]);
		copy->tables[table] = memory_table_hold(disk->tables[table]);
	}
	return copy;
}

void kv_memory_disk_free(struct kv_memory_disk *disk)
{
	for (int table = 0; table < KV_TABLE_COUNT; table++)
		memory_table_release(disk->tables[table]);
	pthread_mutex_destroy(&disk->lock);
	pthread_mutex_destroy(&disk->writer);
	memory_free(disk);
}

void kv_memory_disk_fail(struct kv_memory_disk *disk, uint64_t commits)
{
	pthread_mutex_lock(&disk->lock);
	disk->fail_in = commits;
	pthread_mutex_unlock(&disk->lock);
}

void kv_memory_disk_fill(struct kv_memory_disk *disk, bool full)
{
	pthread_mutex_lock(&disk->lock);
	disk->full = full;
	pthread_mutex_unlock(&disk->lock);
}

void kv_memory_disk_calm(struct kv_memory_disk *disk)
{
	kv_memory_disk_fail(disk, 0);
	kv_memory_disk_fill(disk, false);
}

size_t kv_memory_disk_count(const struct kv_memory_disk *disk, enum kv_table table)
{
	return memory_table_count(disk->tables[table]);
}

struct kv_pair kv_memory_disk_pair(const struct kv_memory_disk *disk, enum kv_table table,
				   size_t place)
{
	return memory_table_pair(disk->tables[table], place);
}

void kv_memory_disk_flip(struct kv_memory_disk *disk, enum kv_table table, size_t place,
			 uint64_t bit)
{
	memory_table_flip(disk->tables[table], place, bit);
}

/* ---- transactions ---- */

static struct kv_memory_disk *disk_of(struct kv *kv)
{
	return ((struct memory_kv *)kv)->disk;
}

static int memory_begin(struct kv *kv, enum kv_begin how, struct kv_txn **result,
			struct error *error)
{
	struct kv_memory_disk *disk = disk_of(kv);
	struct memory_txn *txn = memory_zeroed(1, sizeof *txn);

	(void)error;
	txn->base = (struct kv_txn){.kv = kv, .write = how == KV_WRITE};
	if (how == KV_WRITE)
		pthread_mutex_lock(&disk->writer);
	pthread_mutex_lock(&disk->lock);
	for (int table = 0; table < KV_TABLE_COUNT; table++)
		txn->tables[table] = memory_table_hold(disk->tables[table]);
	pthread_mutex_unlock(&disk->lock);
	*result = &txn->base;
	return 0;
}

static void memory_abort(struct kv_txn *base)
{
	struct memory_txn *txn = (struct memory_txn *)base;

	for (int table = 0; table < KV_TABLE_COUNT; table++) {
		memory_table_release(txn->tables[table]);
		map_close(&txn->pending[table].index);
		buffer_close(&txn->pending[table].puts);
		memory_free(txn->pending[table].deleted);
	}
	buffer_close(&txn->bytes);
	if (base->write)
		pthread_mutex_unlock(&disk_of(base->kv)->writer);
	memory_free(txn);
}

static int compare_changes(const void *a, const void *b)
{
	const struct memory_change *left = a, *right = b;

	return span_compare(left->key, right->key);
}

static struct memory_table *merge(const struct memory_table *old, const struct pending *pending,
				  const uint8_t *bytes)
{
	const struct memory_put *puts = (const void *)pending->puts.data;
	size_t count = pending->puts.size / sizeof puts[0];
	struct memory_change *changes = memory_alloc(count * sizeof changes[0]);

	for (size_t i = 0; i < count; i++)
		changes[i] = (struct memory_change){
			.key = span_of(bytes + puts[i].key_offset, puts[i].key_size),
			.value = span_of(bytes + puts[i].value_offset, puts[i].value_size),
			.deleted = puts[i].deleted};
	qsort(changes, count, sizeof changes[0], compare_changes);
	struct memory_table *merged = memory_table_change(old, changes, count);

	memory_free(changes);
	return merged;
}

static bool disk_fails_now(struct kv_memory_disk *disk)
{
	pthread_mutex_lock(&disk->lock);
	bool fails = disk->fail_in == 1;
	if (disk->fail_in > 0)
		disk->fail_in--;
	pthread_mutex_unlock(&disk->lock);
	return fails;
}

static bool disk_is_full(struct kv_memory_disk *disk)
{
	pthread_mutex_lock(&disk->lock);
	bool full = disk->full;

	pthread_mutex_unlock(&disk->lock);
	return full;
}

static int memory_commit(struct kv_txn *base, struct error *error)
{
	struct memory_txn *txn = (struct memory_txn *)base;
	struct kv_memory_disk *disk = disk_of(base->kv);
	struct memory_table *merged[KV_TABLE_COUNT] = {0};

	ASSERT(base->write);
	if (disk_is_full(disk)) {
		memory_abort(base);
		return error_set_errno(error, ENOSPC, "commit to memory, as the test asked for");
	}
	if (disk_fails_now(disk)) {
		memory_abort(base);
		return error_set_errno(error, EIO, "commit to memory, as the test asked for");
	}
	for (int table = 0; table < KV_TABLE_COUNT; table++)
		if (txn->pending[table].puts.size > 0)
			merged[table] =
				merge(txn->tables[table], &txn->pending[table], txn->bytes.data);
	pthread_mutex_lock(&disk->lock);
	for (int table = 0; table < KV_TABLE_COUNT; table++) {
		if (merged[table] == NULL)
			continue;
		struct memory_table *old = disk->tables[table];

		disk->tables[table] = merged[table];
		memory_table_release(old);
	}
	pthread_mutex_unlock(&disk->lock);
	memory_abort(base);
	return 0;
}

/* ---- values ---- */

/* The pair at a place. Beyond the table it is a pair with an empty key, which no real pair has. */
static struct kv_pair pair_at(const struct memory_table *table, size_t at)
{
	return at < memory_table_count(table) ? memory_table_pair(table, at) : (struct kv_pair){0};
}

static struct memory_put *find_put(struct memory_txn *txn, enum kv_table table, struct span key)
{
	uint64_t *number = map_get(&txn->pending[table].index, key);
	struct memory_put *puts = (struct memory_put *)(void *)txn->pending[table].puts.data;

	return number != NULL ? &puts[*number] : NULL;
}

static int memory_get(struct kv_txn *base, enum kv_table table, struct span key, struct span *value,
		      struct error *error)
{
	struct memory_txn *txn = (struct memory_txn *)base;
	const struct memory_table *stored = txn->tables[table];

	(void)error;
	if (base->write) {
		const struct memory_put *put = find_put(txn, table, key);

		if (put != NULL && put->deleted)
			return -ENOENT;
		if (put != NULL) {
			*value = span_of(txn->bytes.data + put->value_offset, put->value_size);
			return 0;
		}
	}
	struct kv_pair pair = pair_at(stored, memory_table_find(stored, key));

	if (pair.key.size == 0 || !span_equal(pair.key, key))
		return -ENOENT;
	*value = pair.value;
	return 0;
}

/* Returns whether the transaction has deleted the stored pair at this place. */
static bool is_deleted(const struct memory_txn *txn, enum kv_table table, size_t at)
{
	const bool *deleted = txn->pending[table].deleted;

	return deleted != NULL && at < memory_table_count(txn->tables[table]) && deleted[at];
}

static void set_deleted(struct memory_txn *txn, enum kv_table table, struct span key, bool deleted)
{
	const struct memory_table *stored = txn->tables[table];
	struct pending *pending = &txn->pending[table];
	size_t at = memory_table_find(stored, key);

	if (!span_equal(pair_at(stored, at).key, key))
		return;
	if (pending->deleted == NULL)
		pending->deleted = memory_zeroed(memory_table_count(stored), sizeof(bool));
	pending->deleted[at] = deleted;
}

static int memory_around(struct kv_txn *base, enum kv_table table, struct span key,
			 struct kv_around *around, struct error *error)
{
	struct memory_txn *txn = (struct memory_txn *)base;
	const struct memory_table *stored = txn->tables[table];
	const struct memory_put *put = base->write ? find_put(txn, table, key) : NULL;
	size_t at = memory_table_find(stored, key), before = at - 1;

	(void)error;
	*around = (struct kv_around){0};
	if (put != NULL && !put->deleted) {
		around->after.key = key;
		around->after.value = span_of(txn->bytes.data + put->value_offset, put->value_size);
		return 0;
	}
	while (is_deleted(txn, table, at))
		at++;
	while (is_deleted(txn, table, before))
		before--;
	around->after = pair_at(stored, at);
	if (!span_equal(around->after.key, key))
		around->before = pair_at(stored, before);
	return 0;
}

static bool is_above_changes(const struct memory_txn *txn, enum kv_table table, struct span key)
{
	const struct pending *pending = &txn->pending[table];

	return pending->puts.size == 0 ||
	       span_compare(
		       span_of(txn->bytes.data + pending->highest_offset, pending->highest_size),
		       key) < 0;
}

static bool is_above_all(struct memory_txn *txn, enum kv_table table, struct span key)
{
	const struct memory_table *stored = txn->tables[table];
	const struct memory_put *puts = (struct memory_put *)(void *)txn->pending[table].puts.data;
	size_t count = txn->pending[table].puts.size / sizeof puts[0],
	       last = memory_table_count(stored);

	while (last > 0 && is_deleted(txn, table, last - 1))
		last--;
	if (last > 0 && span_compare(memory_table_pair(stored, last - 1).key, key) >= 0)
		return false;
	if (is_above_changes(txn, table, key))
		return true;
	for (size_t i = 0; i < count; i++)
		if (!puts[i].deleted &&
		    span_compare(span_of(txn->bytes.data + puts[i].key_offset, puts[i].key_size),
				 key) >= 0)
			return false;
	return true;
}

static void remember_put(struct memory_txn *txn, enum kv_table table, struct span key,
			 struct span value, bool deleted)
{
	struct memory_put put = {
		.key_size = key.size, .value_size = value.size, .deleted = deleted};

	put.key_offset = txn->bytes.size;
	if (is_above_changes(txn, table, key)) {
		txn->pending[table].highest_offset = put.key_offset;
		txn->pending[table].highest_size = key.size;
	}
	buffer_append_span(&txn->bytes, key);
	put.value_offset = txn->bytes.size;
	buffer_append_span(&txn->bytes, value);

	struct memory_put *before = find_put(txn, table, key);
	if (deleted || (before != NULL && before->deleted))
		set_deleted(txn, table, key, deleted);
	if (before != NULL) {
		*before = put;
		return;
	}
	map_put(&txn->pending[table].index, key, txn->pending[table].puts.size / sizeof put);
	buffer_append(&txn->pending[table].puts, &put, sizeof put);
}

static int memory_put(struct kv_txn *base, enum kv_table table, struct span key, struct span value,
		      bool append, struct error *error)
{
	struct memory_txn *txn = (struct memory_txn *)base;

	ASSERT(base->write && key.size >= 1 && key.size <= KV_KEY_BYTES_MAX);
	if (append && !is_above_all(txn, table, key))
		return error_set(error, -EINVAL, "append to table %s: the key is not the last",
				 kv_table_name(table));
	remember_put(txn, table, key, value, false);
	return 0;
}

static int memory_delete(struct kv_txn *base, enum kv_table table, struct span key,
			 struct error *error)
{
	struct span value;

	ASSERT(base->write);
	int rc = memory_get(base, table, key, &value, error);
	if (rc == 0)
		remember_put((struct memory_txn *)base, table, key, span_of(NULL, 0), true);
	return rc;
}

/* ---- cursors ---- */

static int memory_cursor_open(struct kv_txn *txn, enum kv_table table, struct kv_cursor **result,
			      struct error *error)
{
	struct memory_cursor *cursor = memory_zeroed(1, sizeof *cursor);

	(void)error;
	ASSERT(!txn->write);
	cursor->base.txn = txn;
	cursor->table = ((struct memory_txn *)txn)->tables[table];
	*result = &cursor->base;
	return 0;
}

/* The place that a cursor moves to. SIZE_MAX stands for "before the first pair". */
static size_t seek_place(const struct memory_cursor *cursor, enum kv_seek how, struct span key)
{
	const struct memory_table *stored = cursor->table;
	size_t at;

	ASSERT(how <= KV_AT_MOST);
	switch (how) {
	case KV_FIRST:
		return 0;
	case KV_LAST:
		return memory_table_count(stored) - 1;
	case KV_NEXT:
		return cursor->at + 1;
	case KV_PREVIOUS:
		return cursor->at - 1;
	case KV_AT_LEAST:
		return memory_table_find(stored, key);
	case KV_AT_MOST:
		at = memory_table_find(stored, key);
		if (at < memory_table_count(stored) &&
		    span_equal(memory_table_pair(stored, at).key, key))
			return at;
		return at - 1;
	}
	return SIZE_MAX;
}

static int memory_cursor_seek(struct kv_cursor *base, enum kv_seek how, struct span key,
			      struct kv_pair *pair, struct error *error)
{
	struct memory_cursor *cursor = (struct memory_cursor *)base;

	(void)error;
	cursor->at = seek_place(cursor, how, key);
	if (cursor->at >= memory_table_count(cursor->table))
		return -ENOENT;
	*pair = memory_table_pair(cursor->table, cursor->at);
	return 0;
}

static void memory_cursor_close(struct kv_cursor *cursor)
{
	memory_free(cursor);
}

/* ---- the kv ---- */

static void memory_close(struct kv *kv)
{
	memory_free(kv);
}

static int memory_grow(struct kv *kv, struct error *error)
{
	(void)kv;
	(void)error;
	return 0;
}

static const struct kv_operations memory_operations = {
	.close = memory_close,
	.grow = memory_grow,
	.begin = memory_begin,
	.commit = memory_commit,
	.abort = memory_abort,
	.get = memory_get,
	.around = memory_around,
	.put = memory_put,
	.delete = memory_delete,
	.cursor_open = memory_cursor_open,
	.cursor_seek = memory_cursor_seek,
	.cursor_close = memory_cursor_close,
};

struct kv *kv_memory_open(struct kv_memory_disk *disk)
{
	struct memory_kv *kv = memory_zeroed(1, sizeof *kv);

	kv->base = (struct kv){.operations = &memory_operations, .name = "memory"};
	kv->disk = disk;
	return &kv->base;
}
