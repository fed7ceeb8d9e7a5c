#include "storage/format/pack.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/limits.h"
#include "base/memory.h"
#include "storage/format/alike.h"
#include "storage/format/command.h"

#include <errno.h>
#include <lz4.h>

/* A setting of LZ4: it finds a few repetitions less and is nearly twice as fast. */
#define ACCELERATION 4

static_assert(LIMIT_ENTRY_BYTES_MAX <= LZ4_MAX_INPUT_SIZE, "any batch can be packed");
static_assert(PACK_HEADER_BYTES == COMMAND_HEADER_BYTES + 4, "a header, and one number");

void pack_init(struct pack *pack)
{
	*pack = (struct pack){0};
}

void pack_close(struct pack *pack)
{
	memory_free(pack->memory);
	pack_init(pack);
}

static size_t search(struct pack *pack, struct span items, uint8_t *into, size_t room)
{
	if (pack->memory == NULL)
		pack->memory = memory_alloc((size_t)LZ4_sizeofState());
	int packed =
		LZ4_compress_fast_extState(pack->memory, (const char *)items.data, (char *)into,
					   (int)items.size, (int)room, ACCELERATION);

	return packed > 0 ? (size_t)packed : 0;
}

/* A search has to find a sixteenth more than what is known without it. */
static enum pack_way find_way(struct pack *pack, struct span items, uint8_t *into)
{
	if (items.size > PACK_LOOK_BYTES)
		items.size = PACK_LOOK_BYTES;
	size_t room = items.size - items.size / 8;
	size_t alike = alike_pack(items, into, room);
	size_t found = search(pack, items, into, alike > 0 ? alike - alike / 16 : room);

	return found > 0 ? PACK_SEARCH : alike > 0 ? PACK_ALIKE : PACK_NOT;
}

size_t pack_batch(struct pack *pack, struct span batch, uint8_t *into)
{
	ASSERT(batch.size >= PACK_BYTES_MIN && batch.size <= LIMIT_ENTRY_BYTES_MAX);
	ASSERT(batch.data[0] == COMMAND_BATCH);
	struct span items =
		span_of(batch.data + COMMAND_HEADER_BYTES, batch.size - COMMAND_HEADER_BYTES);
	size_t room = batch.size - batch.size / 8 - PACK_HEADER_BYTES, packed = 0;
	uint8_t *block = into + PACK_HEADER_BYTES;

	if (pack->batches++ % PACK_LOOK_EACH == 0)
		pack->way = find_way(pack, items, block);
	if (pack->way == PACK_ALIKE)
		packed = alike_pack(items, block, room);
	else if (pack->way == PACK_SEARCH)
		packed = search(pack, items, block, room);
	if (packed == 0)
		return 0;
	memcpy(into, batch.data, COMMAND_HEADER_BYTES);
	into[0] = COMMAND_PACKED;
	bytes_set_le32(into + COMMAND_HEADER_BYTES, (uint32_t)items.size);
	return PACK_HEADER_BYTES + packed;
}

int pack_open(struct span body, uint8_t **batch, size_t *size, struct error *error)
{
	ASSERT(command_is_packed(body));
	if (body.size < PACK_HEADER_BYTES || body.size > LIMIT_ENTRY_BYTES_MAX)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: %zu bytes is not a valid size "
				 "for a compressed command",
				 body.size);
	uint32_t items = bytes_le32(body.data + COMMAND_HEADER_BYTES);

	if (items > LIMIT_ENTRY_BYTES_MAX - COMMAND_HEADER_BYTES)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: the decompressed size of %u "
				 "bytes exceeds the limit of %llu bytes",
				 items, (unsigned long long)LIMIT_ENTRY_BYTES_MAX);
	uint8_t *opened = memory_alloc(COMMAND_HEADER_BYTES + items);
	int found = LZ4_decompress_safe((const char *)body.data + PACK_HEADER_BYTES,
					(char *)opened + COMMAND_HEADER_BYTES,
					(int)(body.size - PACK_HEADER_BYTES), (int)items);

	if (found < 0 || (uint32_t)found != items) {
		memory_free(opened);
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: the data does not decompress to "
				 "the expected size of %u bytes",
				 items);
	}
	memcpy(opened, body.data, COMMAND_HEADER_BYTES);
	opened[0] = COMMAND_BATCH;
	*batch = opened;
	*size = COMMAND_HEADER_BYTES + items;
	return 0;
}

void pack_salvage(struct span body, void (*visit)(void *arg, struct span items), void *arg)
{
	if (!command_is_packed(body) || body.size < PACK_HEADER_BYTES ||
	    body.size > LIMIT_ENTRY_BYTES_MAX)
		return;
	uint32_t size = bytes_le32(body.data + COMMAND_HEADER_BYTES);

	if (size == 0 || size > LIMIT_ENTRY_BYTES_MAX)
		return;
	uint8_t *items = memory_zeroed(size, 1);

	/* After an error, the output still has what was decoded before it. */
	(void)LZ4_decompress_safe((const char *)body.data + PACK_HEADER_BYTES, (char *)items,
				  (int)(body.size - PACK_HEADER_BYTES), (int)size);
	visit(arg, span_of(items, size));
	memory_free(items);
}
