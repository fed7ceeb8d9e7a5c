/* The names of the tables, and whole write transactions. */
#include "storage/tables/kv.h"

#include "base/assert.h"
#include "base/memory.h"

#include <errno.h>

const char *kv_table_name(enum kv_table table)
{
	static const char *const names[] = {
#define X(name, text) [KV_##name] = text,
		KV_TABLE(X)
#undef X
	};
	ASSERT(table < KV_TABLE_COUNT);
	return names[table];
}

static int write_once(struct kv *kv,
		      int (*write)(struct kv_txn *txn, void *arg, struct error *error), void *arg,
		      struct error *error)
{
	struct kv_txn *txn;
	int rc = kv_begin(kv, KV_WRITE, &txn, error);

	if (rc != 0)
		return rc;
	rc = write(txn, arg, error);
	if (rc == 0)
		return kv_commit(txn, error);
	kv_abort(txn);
	return rc;
}

int kv_write(struct kv *kv, int (*write)(struct kv_txn *txn, void *arg, struct error *error),
	     void *arg, struct error *error)
{
	for (;;) {
		int rc = write_once(kv, write, arg, error);

		if (rc != -ENOBUFS)
			return rc;
		rc = kv_grow(kv, error);
		if (rc != 0)
			return rc;
	}
}

int kv_append_in_place(struct kv_txn *txn, enum kv_table table, struct span key, size_t size,
		       void (*fill)(const void *arg, uint8_t *value), const void *arg,
		       struct error *error)
{
	uint8_t *value;
	int rc;

	/* During a renewal, kv_put also writes the value to the new copy. */
	if (txn->kv->operations->reserve != NULL && txn->kv->renewal == NULL) {
		rc = txn->kv->operations->reserve(txn, table, key, size, &value, error);
		if (rc == 0)
			fill(arg, value);
		return rc;
	}
	value = memory_alloc(size);
	fill(arg, value);
	rc = kv_put(txn, table, key, span_of(value, size), true, error);
	memory_free(value);
	return rc;
}

int kv_scan_open(struct kv_scan *scan, struct kv_txn *txn, enum kv_table table, struct span from,
		 struct error *error)
{
	*scan = (struct kv_scan){.error = error};
	int rc = kv_cursor_open(txn, table, &scan->cursor, error);

	return rc != 0 ? rc
		       : kv_cursor_seek(scan->cursor, from.size > 0 ? KV_AT_LEAST : KV_FIRST, from,
					&scan->pair, error);
}

int kv_scan_close(struct kv_scan *scan, int rc)
{
	if (scan->cursor != NULL)
		kv_cursor_close(scan->cursor);
	return rc == -ENOENT ? 0 : rc;
}
