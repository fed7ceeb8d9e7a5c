#include "storage/tables/block_prefetch.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/clock.h"
#include "storage/format/packed_block.h"
#include "storage/tables/read_ahead.h"
#include "storage/tables/tables.h"

/* The header and the rows of a block of up to 670 records. With LMDB's own header, these are two pages. */
#define HEAD_BYTES (2 * READ_AHEAD_PAGE_BYTES - 16)
/* Up to this many records, saving a request for each is worth the additional bytes in the page cache. */
#define FEW_RECORDS 16u

bool block_prefetch_is_useful(struct kv *kv)
{
	return kv->operations->will_read != NULL && !kv_is_in_memory(kv) &&
	       read_ahead_is_useful(clock_monotonic_ms());
}

/* Joins `bytes` to the pending request if no page lies between them. Otherwise, sends that request and starts another. */
static void request(struct span *pending, struct span bytes)
{
	uintptr_t first = (uintptr_t)bytes.data, end = first + bytes.size;
	uintptr_t pending_first = (uintptr_t)pending->data,
		  pending_end = pending_first + pending->size;

	if (first < pending_end + READ_AHEAD_PAGE_BYTES &&
	    pending_first < end + READ_AHEAD_PAGE_BYTES) {
		first = first < pending_first ? first : pending_first;
		end = end > pending_end ? end : pending_end;
	} else if (pending->size > 0) {
		read_ahead_request(*pending);
	}
	*pending = span_of((const void *)first, end - first);
}

/* Estimates where a record ends in its block, from the first positions of that block and the next one. */
static size_t estimate_end(struct kv_cursor *cursor, struct kv_pair block, uint64_t position)
{
	struct tables_key key;
	struct kv_pair next;
	struct error ignored;

	tables_number_key(position + 1, &key);
	if (kv_cursor_seek(cursor, KV_AT_LEAST, tables_key_span(&key), &next, &ignored) != 0 ||
	    block.key.size != key.size || next.key.size != key.size)
		return block.value.size;
	uint64_t first = bytes_be64(block.key.data), count = bytes_be64(next.key.data) - first;

	return count == 0
		       ? 0
		       : block.value.size * (position + 1 - first) / count + READ_AHEAD_PAGE_BYTES;
}

void block_prefetch(struct kv_txn *txn, const uint64_t *positions, uint32_t count)
{
	struct span values[BLOCK_PREFETCH_MAX], pending = {0};
	struct kv_cursor *cursor;
	struct error ignored;
	uint32_t found = 0;

	ASSERT(count <= BLOCK_PREFETCH_MAX);
	if (count < 2 || kv_cursor_open(txn, KV_BLOCK, &cursor, &ignored) != 0)
		return;
	for (; found < count; found++) {
		struct tables_key key;
		struct kv_pair pair;

		tables_number_key(positions[found], &key);
		if (kv_cursor_seek(cursor, KV_AT_MOST, tables_key_span(&key), &pair, &ignored) != 0)
			break;
		values[found] = pair.value;
		/* A network disk charges by the request, so one request covers the header and the records if that pays. */
		size_t size = found > 0 && values[found - 1].data == pair.value.data
				      ? LIMIT_BLOCK_BYTES
			      : count <= FEW_RECORDS ? estimate_end(cursor, pair, positions[found])
						     : 0;

		size = size > HEAD_BYTES ? size : HEAD_BYTES;
		request(&pending,
			span_of(pair.value.data, size < pair.value.size ? size : pair.value.size));
	}
	request(&pending, span_of(NULL, 0));
	for (uint32_t i = 0; i < found; i++)
		request(&pending, block_locate(values[i], positions[i]));
	request(&pending, span_of(NULL, 0));
	kv_cursor_close(cursor);
}
