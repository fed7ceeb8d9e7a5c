#include "raft/engine/libraft.h"

#include "base/assert.h"
#include "base/limits.h"
#include "base/memory.h"
#include "raft/format/endpoint.h"

#include <errno.h>
#include <raft.h>
#include <uv.h>

#define ZEROED_BYTES_MAX 8192u

/*
 * A configuration has an id, an address and a role for each member, and around them a byte, their number and
 * padding.
 */
static_assert(LIMIT_MEMBERS * (8 + ENDPOINT_TEXT_BYTES + 1) + 1 + 8 + 7 <= ZEROED_BYTES_MAX,
	      "a configuration begins as zeros");

/* ---- memory ---- */

/*
 * libraft never sets the content of a barrier, nor the padding of a configuration, and both are written to
 * disk and sent to peers. So a block that is small enough for one of them begins as zeros, not as whatever was
 * in memory before.
 */
static void *heap_malloc(void *data, size_t size)
{
	(void)data;
	return size <= ZEROED_BYTES_MAX ? memory_zeroed(1, size) : memory_alloc(size);
}

static void heap_free(void *data, void *block)
{
	(void)data;
	memory_free(block);
}

static void *heap_calloc(void *data, size_t count, size_t size)
{
	(void)data;
	return memory_zeroed(count, size);
}

static void *heap_realloc(void *data, void *block, size_t size)
{
	(void)data;
	return memory_resize(block, size);
}

static void *heap_aligned_alloc(void *data, size_t alignment, size_t size)
{
	(void)data;
	return memory_aligned(alignment, size);
}

static void heap_aligned_free(void *data, size_t alignment, void *block)
{
	(void)data, (void)alignment;
	memory_free(block);
}

static void *zeroed(size_t count, size_t size)
{
	return memory_zeroed(count, size);
}

void libraft_prepare(void)
{
	static struct raft_heap heap = {
		.malloc = heap_malloc,
		.free = heap_free,
		.calloc = heap_calloc,
		.realloc = heap_realloc,
		.aligned_alloc = heap_aligned_alloc,
		.aligned_free = heap_aligned_free,
	};
	int status = uv_replace_allocator(memory_alloc, memory_resize, zeroed, memory_free);

	ASSERT(status == 0);
	raft_heap_set(&heap);
}

/* ---- errors ---- */

/* No node writes a configuration that the last three complain of. */
static bool is_damage(int status)
{
	return status == RAFT_CORRUPT || status == RAFT_MALFORMED || status == RAFT_BADROLE ||
	       status == RAFT_DUPLICATEID || status == RAFT_DUPLICATEADDRESS;
}

int libraft_error(struct error *error, int status, const char *message)
{
	ASSERT(status != 0);
	/* Some errors of libraft come without a sentence. */
	return error_set(error, is_damage(status) ? -EBADMSG : -EIO, "%s",
			 message[0] != '\0' ? message : raft_strerror(status));
}
