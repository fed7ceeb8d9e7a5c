/*
 * Packed commands: a batch (command.h) whose items were made smaller by LZ4 before it was proposed. What a
 * byte of the log costs is paid on every node; packing once, and unpacking on each apply thread, costs a
 * fraction of it. Little-endian.
 *
 *   offset bytes
 *        0    16  the header of the batch, but kind 3: COMMAND_PACKED
 *       16     4  bytes of the items
 *       20     …  the items as one LZ4 block, nothing behind it
 *
 * There are two ways to make the block. A search by LZ4 finds all that repeats, and takes longer than anything else that the
 * leader's loop does for an event. What the items have in common anyway is known without one (alike.h). The beginning of each
 * PACK_LOOK_EACH-th batch is packed in both ways, and all up to the next such batch as was better there: so events that repeat
 * each other are searched, and of those that do not the search costs next to nothing.
 *
 * With concurrent appends of single, incompressible events, the search alone would cost the leader 3 to 5% more instructions.
 */
#ifndef STORAGE_PACK_H
#define STORAGE_PACK_H

#include "base/error.h"
#include "base/span.h"

#define PACK_HEADER_BYTES 20
#define PACK_BYTES_MIN    2048u /* of a command; smaller commands repeat too little */
#define PACK_LOOK_EACH    16u
#define PACK_LOOK_BYTES   16384u

enum pack_way {
	PACK_NOT, /* batches did not get smaller */
	PACK_ALIKE,
	PACK_SEARCH,
};

struct pack {
	void *memory; /* memory that LZ4 works in; NULL until it is needed */
	enum pack_way way;
	uint32_t batches; /* so far */
};

void pack_init(struct pack *pack);
void pack_close(struct pack *pack);
/*
 * Pack a batch of PACK_BYTES_MIN or more into memory of the same size. Returns the bytes of the packed command, which are at
 * most seven eighths of the batch. 0: it did not get that small, or probably would not.
 */
size_t pack_batch(struct pack *pack, struct span batch, uint8_t *into);

/*
 * Unpack a batch into new memory of memory_alloc. -EBADMSG: the body is no packed command, or
 * claims to be larger than any entry may be.
 */
int pack_open(struct span body, uint8_t **batch, size_t *size, struct error *error);
/* If `body` resembles a packed command, passes as much of its items to visit() as can be decoded. */
void pack_salvage(struct span body, void (*visit)(void *arg, struct span items), void *arg);

#endif
