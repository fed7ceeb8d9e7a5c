/* The writer of mp.h: msgpack-c's packer, appending to a buffer. */
#include "base/mp.h"

#include "base/mp_packer.h"

/* Reserves room for a header and `size` more bytes, and calls a function of the packer. */
#define PACK(buffer, size_, function, ...)                                                         \
	do {                                                                                       \
		uint8_t *at = buffer_reserve(buffer, MP_HEADER_BYTES_MAX + (size_));               \
		function(MP_PACKER(at), ##__VA_ARGS__);                                            \
		(buffer)->size = (size_t)(at - (buffer)->data);                                    \
	} while (0)

MP_PACKS void mp_write_nil(struct buffer *buffer)
{
	PACK(buffer, 0, msgpack_pack_nil);
}

MP_PACKS void mp_write_bool(struct buffer *buffer, bool value)
{
	if (value)
		PACK(buffer, 0, msgpack_pack_true);
	else
		PACK(buffer, 0, msgpack_pack_false);
}

MP_PACKS void mp_write_u64(struct buffer *buffer, uint64_t value)
{
	PACK(buffer, 0, msgpack_pack_uint64, value);
}

MP_PACKS void mp_write_i64(struct buffer *buffer, int64_t value)
{
	PACK(buffer, 0, msgpack_pack_int64, value);
}

MP_PACKS void mp_write_wide_u32(struct buffer *buffer, uint32_t value)
{
	PACK(buffer, 0, msgpack_pack_fix_uint32, value);
}

MP_PACKS void mp_write_wide_u64(struct buffer *buffer, uint64_t value)
{
	PACK(buffer, 0, msgpack_pack_fix_uint64, value);
}

MP_PACKS void mp_write_wide_i64(struct buffer *buffer, int64_t value)
{
	PACK(buffer, 0, msgpack_pack_fix_int64, value);
}

MP_PACKS void mp_write_double(struct buffer *buffer, double value)
{
	PACK(buffer, 0, msgpack_pack_double, value);
}

MP_PACKS void mp_write_str(struct buffer *buffer, struct span value)
{
	ASSERT(value.size <= UINT32_MAX);
	PACK(buffer, value.size, msgpack_pack_str_with_body, value.data, value.size);
}

MP_PACKS void mp_write_bin(struct buffer *buffer, struct span value)
{
	ASSERT(value.size <= UINT32_MAX);
	PACK(buffer, value.size, msgpack_pack_bin_with_body, value.data, value.size);
}

MP_PACKS void mp_write_array(struct buffer *buffer, uint32_t count)
{
	PACK(buffer, 0, msgpack_pack_array, count);
}

MP_PACKS void mp_write_map(struct buffer *buffer, uint32_t pairs)
{
	PACK(buffer, 0, msgpack_pack_map, pairs);
}

/* The packer always chooses the shortest header, so these pack the largest count and then replace it. */
MP_PACKS void mp_pack_wide_array(uint8_t *at, uint32_t count)
{
	msgpack_pack_array(MP_PACKER(at), UINT32_MAX);
	bytes_set_be32(at - sizeof count, count);
}

MP_PACKS void mp_pack_wide_map(uint8_t *at, uint32_t pairs)
{
	msgpack_pack_map(MP_PACKER(at), UINT32_MAX);
	bytes_set_be32(at - sizeof pairs, pairs);
}

MP_PACKS void mp_pack_wide_bin(uint8_t *at, uint32_t size)
{
	msgpack_pack_bin(MP_PACKER(at), UINT32_MAX);
	bytes_set_be32(at - sizeof size, size);
}
