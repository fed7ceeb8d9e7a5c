/* Finds the end of the plain part of a JSON string, eight bytes at a time. */
#ifndef BASE_JSON_PLAIN_H
#define BASE_JSON_PLAIN_H

#include "base/bytes.h"

/* Returns the first byte that is a quote, a backslash or not printable ASCII, or else `end`. */
static inline const uint8_t *json_skip_plain(const uint8_t *at, const uint8_t *end)
{
	const uint64_t ones = UINT64_C(0x0101010101010101);

	for (; end - at >= 8; at += 8) {
		const uint64_t eight = bytes_le64(at);
		/* A carry or a borrow starts only at such a byte, and affects only later ones. */
		const uint64_t marks =
			(eight | (eight + ones) | (eight - ' ' * ones) |
			 ((eight ^ '"' * ones) - ones) | ((eight ^ '\\' * ones) - ones)) &
			0x80 * ones;

		if (marks != 0)
			return at + __builtin_ctzll(marks) / 8;
	}
	while (at < end && *at >= ' ' && *at < 0x7f && *at != '"' && *at != '\\')
		at++;
	return at;
}

#endif
