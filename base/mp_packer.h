/*
 * msgpack-c's packer, writing to memory that the caller has reserved. Use it for layouts of a fixed size and on hot paths.
 * Other code appends to a buffer with mp_write_* (mp.h).
 */
#ifndef BASE_MP_PACKER_H
#define BASE_MP_PACKER_H

#include "base/mp.h"

#include <msgpack.h>

#define MP_HEADER_BYTES_MAX 9u /* the longest number, or header of a string, array or map */

/* Marks each function that uses MP_PACKER. The packer's callback is not inlined otherwise, which doubles the cost. */
#define MP_PACKS __attribute__((flatten))

/* Creates a packer that writes at the `uint8_t *` variable `at` and advances it. */
#define MP_PACKER(at) (&(msgpack_packer){&(at), mp_packer_put})

static inline int mp_packer_put(void *cursor, const char *bytes, size_t size)
{
	uint8_t **at = cursor;

	if (size > 0)
		memcpy(*at, bytes, size);
	*at += size;
	return 0;
}

/* Each packs a header that always takes 5 bytes, so that it can precede contents that were written first. */
void mp_pack_wide_array(uint8_t *at, uint32_t count);
void mp_pack_wide_map(uint8_t *at, uint32_t pairs);
void mp_pack_wide_bin(uint8_t *at, uint32_t size);
#define MP_WIDE_HEADER_BYTES 5u

#endif
