#include "storage/tables/hidden_pages.h"

#include "base/bytes.h"
#include "base/checksum.h"
#include "base/format/feature_level.h"

#include <errno.h>

#define CHECKSUM_BYTES 8

static int put_one(struct kv_txn *txn, const struct hidden_change *change, uint32_t level,
		   struct error *error)
{
	size_t size = change->is_full && level >= LEVEL_FULL_PAGES ? 0 : HIDDEN_PAGE_BYTES;
	uint8_t value[HIDDEN_PAGE_BYTES + CHECKSUM_BYTES];
	struct tables_key key;

	memcpy(value, change->bits, size);
	bytes_set_le64(value + size, checksum64_seeded(change->bits, size, change->number));
	tables_hidden_key(change->number, &key);
	/* LMDB joins pages that have become nearly empty only when a row is deleted. */
	int rc = size == 0 ? kv_delete(txn, KV_META, tables_key_span(&key), error) : 0;

	if (rc != 0 && rc != -ENOENT)
		return rc;
	return kv_put(txn, KV_META, tables_key_span(&key), span_of(value, size + CHECKSUM_BYTES),
		      false, error);
}

int hidden_put(struct kv_txn *txn, struct span changes, uint32_t level, struct error *error)
{
	const struct hidden_change *all = (const struct hidden_change *)(const void *)changes.data;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < changes.size / sizeof all[0]; i++)
		rc = put_one(txn, &all[i], level, error);
	return rc;
}

static int take_one(struct kv_txn *txn, const struct kv_pair *pair, struct hidden *hidden,
		    struct error *error)
{
	uint64_t number = bytes_be64(pair->key.data + pair->key.size - 8);
	size_t size = pair->value.size == CHECKSUM_BYTES ? 0 : HIDDEN_PAGE_BYTES;

	if (pair->value.size != size + CHECKSUM_BYTES ||
	    bytes_le64(pair->value.data + size) !=
		    checksum64_seeded(pair->value.data, size, number))
		return tables_damage(txn->kv, error,
				     "the index of logically deleted positions in table meta");
	hidden_load(hidden, number, size == 0 ? NULL : pair->value.data);
	return 0;
}

int hidden_read(struct kv_txn *txn, struct hidden *hidden, struct error *error)
{
	struct kv_scan scan;
	struct tables_key first;

	tables_hidden_key(0, &first);
	int rc = kv_scan_open(&scan, txn, KV_META, tables_key_span(&first), error);

	while (rc == 0 && tables_is_hidden_key(scan.pair.key)) {
		rc = take_one(txn, &scan.pair, hidden, error);
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	return kv_scan_close(&scan, rc);
}
