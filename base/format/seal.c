#include "base/format/seal.h"

#include "base/bytes.h"
#include "base/checksum.h"
#include "base/mp_packer.h"

int64_t seal_date(struct span sealed)
{
	return seal_is_dated(seal_size(sealed)) ? (int64_t)bytes_be64(sealed.data + 2) : 0;
}

bool seal_hash(struct span record, uint32_t seal, uint64_t before, uint64_t *after)
{
	uint64_t date = seal_is_dated(seal) ? bytes_be64(record.data - seal + 2) : 0;

	if (seal_is_emptied(seal)) {
		*after = bytes_be64(record.data - 17);
		return checksum64_seeded(record.data, record.size, *after ^ date) ==
		       bytes_be64(record.data - 8);
	}
	*after = checksum64_seeded(record.data, record.size, before);
	if (seal > 0)
		*after ^= bytes_be64(record.data - 8) ^ date;
	return true;
}

void seal_write_date(struct buffer *into, int64_t date)
{
	if (date == 0)
		return;
	mp_write_array(into, 2);
	mp_write_wide_i64(into, date);
}

MP_PACKS void seal_write_salt(struct buffer *into, uint64_t salt)
{
	uint8_t *at = buffer_reserve(into, SEAL_SALT_BYTES);

	msgpack_pack_array(MP_PACKER(at), 2);
	msgpack_pack_fix_uint64(MP_PACKER(at), salt);
	into->size += SEAL_SALT_BYTES;
}

void seal_write_emptied(struct buffer *into, struct span record, uint64_t after, int64_t date)
{
	seal_write_date(into, date);
	mp_write_array(into, 3);
	mp_write_wide_u64(into, after);
	mp_write_wide_u64(into,
			  checksum64_seeded(record.data, record.size, after ^ (uint64_t)date));
	buffer_append_span(into, record);
}
