/* Finds the end of the plain part of a JSON string, eight bytes at a time. */
#ifndef BASE_JSON_PLAIN_H
#define BASE_JSON_PLAIN_H

#include "base/bytes.h"

/* Sets the highest bit of the first byte that is a quote, a backslash or not printable ASCII, and possibly of later ones. */
static inline uint64_t json_mark_special(const uint8_t at[8])
{
	const uint64_t ones = UINT64_C(0x0101010101010101), eight = bytes_le64(at);

	/* A carry or a borrow starts only at such a byte, and affects only later ones. */
	return (eight | (eight + ones) | (eight - ' ' * ones) | ((eight ^ '"' * ones) - ones) |
		((eight ^ '\\' * ones) - ones)) &
	       0x80 * ones;
}

/* Returns the first such byte, or else `end`. */
static inline const uint8_t *json_skip_plain(const uint8_t *at, const uint8_t *end)
{
	if (end - at < 8) {
		while (at < end && *at >= ' ' && *at < 0x7f && *at != '"' && *at != '\\')
			at++;
		return at;
	}
	/* The last step overlaps the one before it. */
	for (const uint8_t *last = end - 8;; at = at + 8 < last ? at + 8 : last) {
		const uint64_t marks = json_mark_special(at);

		if (marks != 0)
			return at + __builtin_ctzll(marks) / 8;
		if (at == last)
			return end;
	}
}

#endif
