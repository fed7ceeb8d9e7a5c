#include "base/format/seal.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"

#define U64 0xcf
#define I64 0xd3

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
	uint8_t *at = buffer_reserve(into, SEAL_DATE_BYTES);

	at[0] = 0x92;
	at[1] = I64;
	bytes_set_be64(at + 2, (uint64_t)date);
	into->size += SEAL_DATE_BYTES;
}

void seal_write_salt(struct buffer *into, uint64_t salt)
{
	uint8_t *at = buffer_reserve(into, SEAL_SALT_BYTES);

	at[0] = 0x92;
	at[1] = U64;
	bytes_set_be64(at + 2, salt);
	into->size += SEAL_SALT_BYTES;
}

void seal_write_emptied(struct buffer *into, struct span record, uint64_t after, int64_t date)
{
	seal_write_date(into, date);
	uint8_t *at = buffer_reserve(into, SEAL_EMPTIED_BYTES + record.size);

	at[0] = 0x93;
	at[1] = U64;
	bytes_set_be64(at + 2, after);
	at[10] = U64;
	bytes_set_be64(at + 11,
		       checksum64_seeded(record.data, record.size, after ^ (uint64_t)date));
	memcpy(at + SEAL_EMPTIED_BYTES, record.data, record.size);
	into->size += SEAL_EMPTIED_BYTES + record.size;
}
