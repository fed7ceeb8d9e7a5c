/* Hexadecimal digits. They are read in either case and written in lower case. */
#ifndef BASE_HEX_H
#define BASE_HEX_H

#include "base/span.h"

/* Returns the value of one digit, or -1. */
static inline int hex_digit(uint8_t digit)
{
	if (digit >= '0' && digit <= '9')
		return digit - '0';
	digit |= 0x20;
	return digit >= 'a' && digit <= 'f' ? digit - 'a' + 10 : -1;
}

/* Reads two digits for each of `size` bytes. Returns false at the first other character, and reads nothing after it. */
static inline bool hex_parse(const void *text, uint8_t *bytes, size_t size)
{
	const uint8_t *digits = text;

	for (size_t i = 0; i < size; i++) {
		int high = hex_digit(digits[2 * i]);
		int low = high < 0 ? -1 : hex_digit(digits[2 * i + 1]);

		if (low < 0)
			return false;
		bytes[i] = (uint8_t)(high << 4 | low);
	}
	return true;
}

/* Writes two digits for each byte, and a terminating zero. */
static inline void hex_format(struct span bytes, char *text)
{
	static const char digits[] = "0123456789abcdef";

	for (size_t i = 0; i < bytes.size; i++) {
		*text++ = digits[bytes.data[i] >> 4];
		*text++ = digits[bytes.data[i] & 15];
	}
	*text = '\0';
}

#endif
