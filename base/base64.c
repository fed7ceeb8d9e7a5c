#include "base/base64.h"

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/* -1 for what is not in the alphabet. */
static int value_of(char digit)
{
	if (digit >= 'A' && digit <= 'Z')
		return digit - 'A';
	if (digit >= 'a' && digit <= 'z')
		return digit - 'a' + 26;
	if (digit >= '0' && digit <= '9')
		return digit - '0' + 52;
	return digit == '+' ? 62 : digit == '/' ? 63 : -1;
}

void base64_encode(struct buffer *into, struct span bytes)
{
	char *text = (char *)buffer_reserve(into, (bytes.size + 2) / 3 * 4);
	size_t whole = bytes.size / 3 * 3, left = bytes.size - whole;

	for (size_t i = 0; i < bytes.size; i += 3) {
		uint32_t group = (uint32_t)bytes.data[i] << 16;

		group |= i < whole || left > 1 ? (uint32_t)bytes.data[i + 1] << 8 : 0;
		group |= i < whole ? bytes.data[i + 2] : 0;
		*text++ = alphabet[group >> 18];
		*text++ = alphabet[group >> 12 & 63];
		*text++ = i < whole || left > 1 ? alphabet[group >> 6 & 63] : '=';
		*text++ = i < whole ? alphabet[group & 63] : '=';
	}
	into->size += (bytes.size + 2) / 3 * 4;
}

bool base64_decode(const char *text, size_t size, struct buffer *into)
{
	if (size % 4 != 0)
		return false;
	(void)buffer_reserve(into, size / 4 * 3);
	for (size_t i = 0; i < size; i += 4) {
		size_t padding = 0;
		uint32_t group = 0;
		uint8_t bytes[3];

		if (i + 4 == size && text[i + 3] == '=')
			padding = text[i + 2] == '=' ? 2 : 1;
		for (size_t k = 0; k < 4; k++) {
			int value = k >= 4 - padding ? 0 : value_of(text[i + k]);

			if (value < 0)
				return false;
			group = group << 6 | (uint32_t)value;
		}
		if ((group & ((UINT32_C(1) << 8 * padding) - 1)) != 0)
			return false; /* bits are set that the padding says are not there */
		bytes[0] = (uint8_t)(group >> 16);
		bytes[1] = (uint8_t)(group >> 8);
		bytes[2] = (uint8_t)group;
		buffer_append(into, bytes, 3 - padding);
	}
	return true;
}
