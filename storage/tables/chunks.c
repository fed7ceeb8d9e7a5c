/* Closed chunks of a list, taken off its front. */
#include "storage/tables/chunks.h"

#include "base/assert.h"

#include <errno.h>

static int damaged(struct kv_txn *txn, enum tables_list kind, uint64_t number, struct error *error)
{
	return tables_damage(txn->kv, error, "position list %llu in table %s",
			     (unsigned long long)number, kv_table_name(tables_of_chunks(kind)));
}

int chunks_read(struct kv_txn *txn, enum tables_list kind, uint64_t number, uint64_t ordinal,
		uint64_t *positions, uint32_t *count, struct error *error)
{
	struct span value, chunk;
	struct tables_key key;

	tables_chunk_key(number, ordinal, &key);
	int rc = kv_get(txn, tables_of_chunks(kind), tables_key_span(&key), &value, error);

	if (rc != 0 && rc != -ENOENT)
		return rc;
	if (rc != 0 || tables_chunk_open(tables_key_span(&key), value, &chunk) != 0 ||
	    posting_unpack(chunk, positions, count) != 0 || *count == 0)
		return damaged(txn, kind, number, error);
	return 0;
}

int chunks_take(struct kv_txn *txn, struct chunks_taken *taken, uint64_t last, struct error *error)
{
	taken->behind = 0;
	while (taken->ordinal < taken->end && taken->behind == 0) {
		uint64_t *positions = (uint64_t *)(void *)buffer_reserve(
			taken->after, POSTING_COUNT_MAX * sizeof positions[0]);
		struct tables_key key;
		uint32_t count;
		int rc = chunks_read(txn, taken->kind, taken->number, taken->ordinal, positions,
				     &count, error);

		if (rc != 0)
			return rc;
		for (uint32_t i = count; i-- > 0 && positions[i] > last;)
			taken->behind = positions[i];
		if (positions[0] > last)
			return 0;
		taken->after->size += count * sizeof positions[0];
		tables_chunk_key(taken->number, taken->ordinal, &key);
		rc = kv_delete(txn, tables_of_chunks(taken->kind), tables_key_span(&key), error);
		if (rc != 0)
			return rc;
		taken->ordinal += count;
	}
	return taken->ordinal <= taken->end ? 0 : damaged(txn, taken->kind, taken->number, error);
}

int chunks_put(struct kv_txn *txn, enum tables_list kind, uint64_t number, uint64_t ordinal,
	       const uint64_t *positions, size_t count, struct error *error)
{
	struct tables_key key;
	struct buffer value;

	buffer_init(&value);
	size_t packed = posting_pack(positions, count, POSTING_CLOSED_BYTES, &value);
	ASSERT(packed == count && count > 0);
	tables_chunk_key(number, ordinal, &key);
	tables_chunk_seal(tables_key_span(&key), &value);
	int rc = kv_put(txn, tables_of_chunks(kind), tables_key_span(&key), buffer_span(&value),
			false, error);
	buffer_close(&value);
	return rc;
}
