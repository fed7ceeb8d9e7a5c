#include "raft/log/wal_format.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/memory.h"

#define MAGIC       "ANWAL001"
#define CHECKSUM_AT 40

static size_t in_blocks(size_t bytes)
{
	return (bytes + WAL_BLOCK_BYTES - 1) / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES;
}

/* ---- writing ---- */

void wal_batch_close(struct wal_batch *batch)
{
	memory_free(batch->bytes);
	*batch = (struct wal_batch){0};
}

static void reserve(struct wal_batch *batch, size_t size)
{
	size_t capacity = batch->capacity == 0 ? 64 * WAL_BLOCK_BYTES : batch->capacity;

	if (size <= batch->capacity)
		return;
	while (capacity < size)
		capacity *= 2;
	uint8_t *bytes = memory_aligned(WAL_BLOCK_BYTES, capacity);

	if (batch->size > 0)
		memcpy(bytes, batch->bytes, batch->size);
	memory_free(batch->bytes);
	batch->bytes = bytes;
	batch->capacity = capacity;
}

void wal_batch_clear(struct wal_batch *batch, uint64_t first_index)
{
	batch->size = 0;
	reserve(batch, WAL_BLOCK_BYTES);
	batch->size = WAL_HEAD_BYTES;
	batch->count = 0;
	batch->first_index = first_index;
}

void wal_batch_add(struct wal_batch *batch, const struct raft_entry *entry)
{
	size_t size = entry->buf.len;

	ASSERT(batch->size >= WAL_HEAD_BYTES && size <= UINT32_MAX);
	reserve(batch, in_blocks(batch->size + WAL_ENTRY_BYTES + size));
	uint8_t *at = batch->bytes + batch->size;

	bytes_set_le64(at, entry->term);
	bytes_set_le32(at + 8, (uint32_t)size);
	bytes_set_le32(at + 12, (uint32_t)entry->type);
	if (size > 0)
		memcpy(at + WAL_ENTRY_BYTES, entry->buf.base, size);
	batch->size += WAL_ENTRY_BYTES + size;
	batch->count++;
}

static uint64_t checksum_of(const uint8_t *head, struct span entries, uint64_t key)
{
	uint64_t seed = checksum64_seeded(head, CHECKSUM_AT, key);

	return checksum64_seeded(entries.data, entries.size, seed);
}

struct span wal_batch_seal(struct wal_batch *batch, uint64_t segment, uint64_t previous,
			   uint64_t key, uint64_t *checksum)
{
	uint8_t *head = batch->bytes;
	size_t padded = in_blocks(batch->size);

	ASSERT(batch->count > 0 && padded <= batch->capacity);
	memcpy(head, MAGIC, 8);
	bytes_set_le64(head + 8, segment);
	bytes_set_le64(head + 16, batch->first_index);
	bytes_set_le64(head + 24, previous);
	bytes_set_le32(head + 32, batch->count);
	bytes_set_le32(head + 36, (uint32_t)batch->size);
	*checksum = checksum_of(head, span_of(head + WAL_HEAD_BYTES, batch->size - WAL_HEAD_BYTES),
				key);
	bytes_set_le64(head + CHECKSUM_AT, *checksum);
	memset(head + batch->size, 0, padded - batch->size);
	return span_of(head, padded);
}

/* ---- reading ---- */

size_t wal_claimed_bytes(const uint8_t *head, uint64_t segment)
{
	uint32_t bytes = bytes_le32(head + 36);

	if (memcmp(head, MAGIC, 8) != 0 || bytes_le64(head + 8) != segment)
		return 0;
	return bytes > WAL_HEAD_BYTES ? bytes : 0;
}

/* The entries fill the write exactly, and there are as many as its head says. */
static bool entries_fit(struct span entries, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		if (entries.size < WAL_ENTRY_BYTES)
			return false;
		uint32_t type = bytes_le32(entries.data + 12);
		size_t size = WAL_ENTRY_BYTES + (size_t)bytes_le32(entries.data + 8);

		if (size > entries.size || type < RAFT_COMMAND || type > RAFT_CHANGE)
			return false;
		entries = span_of(entries.data + size, entries.size - size);
	}
	return entries.size == 0;
}

bool wal_parse(struct span bytes, uint64_t segment, uint64_t key, struct wal_write *write)
{
	size_t claimed = bytes.size < WAL_HEAD_BYTES ? 0 : wal_claimed_bytes(bytes.data, segment);

	if (claimed == 0 || claimed > bytes.size)
		return false;
	const uint8_t *head = bytes.data;
	struct span entries = span_of(head + WAL_HEAD_BYTES, claimed - WAL_HEAD_BYTES);
	uint64_t checksum = bytes_le64(head + CHECKSUM_AT);
	uint32_t count = bytes_le32(head + 32);
	uint64_t first_index = bytes_le64(head + 16);

	if (checksum != checksum_of(head, entries, key) || count == 0 || first_index == 0 ||
	    first_index > UINT64_MAX - count || !entries_fit(entries, count))
		return false;
	*write = (struct wal_write){
		.segment = segment,
		.first_index = first_index,
		.previous = bytes_le64(head + 24),
		.checksum = checksum,
		.count = count,
		.bytes = in_blocks(claimed),
		.entries = entries,
	};
	return true;
}

bool wal_is_remnant(const uint8_t *head, uint64_t segment, uint64_t index, uint64_t previous)
{
	int matches = (memcmp(head, MAGIC, 8) == 0) + (bytes_le64(head + 8) == segment) +
		      (bytes_le64(head + 16) == index) +
		      (previous != 0 && bytes_le64(head + 24) == previous);

	return matches >= 2;
}

uint64_t wal_remnant_entries(struct span bytes)
{
	uint64_t claimed = bytes_le32(bytes.data + 32), found = 0;
	uint64_t room = bytes_le32(bytes.data + 36) / WAL_ENTRY_BYTES;

	for (size_t at = WAL_HEAD_BYTES; at + WAL_ENTRY_BYTES <= bytes.size; found++) {
		uint32_t type = bytes_le32(bytes.data + at + 12);

		if (type < RAFT_COMMAND || type > RAFT_CHANGE)
			break;
		at += WAL_ENTRY_BYTES + (size_t)bytes_le32(bytes.data + at + 8);
	}
	if (claimed > room)
		claimed = room;
	if (claimed > found)
		found = claimed;
	return found > 0 ? found : 1;
}

void wal_next_entry(struct span *entries, struct raft_entry *entry)
{
	const uint8_t *at = entries->data;
	size_t size = bytes_le32(at + 8);

	ASSERT(entries->size >= WAL_ENTRY_BYTES + size);
	*entry = (struct raft_entry){
		.term = bytes_le64(at),
		.type = (unsigned short)bytes_le32(at + 12),
		.buf = {.base = (void *)(uintptr_t)(at + WAL_ENTRY_BYTES), .len = size},
	};
	*entries = span_of(at + WAL_ENTRY_BYTES + size, entries->size - WAL_ENTRY_BYTES - size);
}
