/* Event ids: UUIDs of 16 bytes. New ones are version 7 (RFC 9562: milliseconds, then a counter,
 * then random), those that are made of names version 5. */
#ifndef BASE_UUID_H
#define BASE_UUID_H

#include "base/bytes.h"
#include "base/span.h"

#define UUID_BYTES      16
#define UUID_TEXT_BYTES 37 /* with the closing zero */

/* Ids drawn by one thread are strictly increasing. Any thread. */
void uuid7_generate(uint8_t id[UUID_BYTES]);
/* Such ids begin with the time, so a new one is nearly always greater than all before it. */
static inline bool uuid_is_v7(const uint8_t id[UUID_BYTES])
{
	return id[6] >> 4 == 7;
}

/* Orders two IDs like memcmp, without the cost of a call. */
static inline int uuid_compare(const uint8_t a[UUID_BYTES], const uint8_t b[UUID_BYTES])
{
	uint64_t left = bytes_be64(a), right = bytes_be64(b);

	if (left == right) {
		left = bytes_be64(a + 8);
		right = bytes_be64(b + 8);
	}
	return (left > right) - (left < right);
}

/* The same name in the same name space, which is any id, has the same id for ever. Any thread. */
void uuid5_of_name(const uint8_t name_space[UUID_BYTES], struct span name, uint8_t id[UUID_BYTES]);
void uuid_format(const uint8_t id[UUID_BYTES], char text[UUID_TEXT_BYTES]);
/* 8-4-4-4-12 hexadecimal digits, either case, also without dashes, in braces or behind "urn:uuid:"; false (id
 * untouched) for anything else. */
bool uuid_parse(const char *text, uint8_t id[UUID_BYTES]);

#endif
