#include "base/json/write.h"

#include "base/json/plain.h"

#include <stdio.h>

/* Appends a byte that must be escaped in a JSON string. */
static void escape(struct buffer *into, uint8_t byte)
{
	char text[8];

	if (byte == '"' || byte == '\\')
		snprintf(text, sizeof text, "\\%c", byte);
	else
		snprintf(text, sizeof text, "\\u%04x", byte);
	buffer_append(into, text, strlen(text));
}

void json_write_string(struct buffer *into, struct span text)
{
	size_t from = 0, plain = 0;

	if (text.size > 0)
		plain = (size_t)(json_skip_plain(text.data, text.data + text.size) - text.data);
	buffer_append(into, "\"", 1);
	for (size_t i = plain; i < text.size; i++) {
		uint8_t byte = text.data[i];

		bool second = byte == 0xc2 && i + 1 < text.size && text.data[i + 1] < 0xa0;

		if (byte >= 0x20 && byte != '"' && byte != '\\' && byte != 0x7f && !second)
			continue;
		buffer_append(into, text.data + from, i - from);
		i += second; /* U+0080 to U+009F, which some terminals obey */
		escape(into, text.data[i]);
		from = i + 1;
	}
	if (from < text.size)
		buffer_append(into, text.data + from, text.size - from);
	buffer_append(into, "\"", 1);
}

/* Returns the eight digits of a number below 10^8, the first one in the lowest byte. Each step halves all fields at once. */
static uint64_t digits_of(uint64_t value)
{
	const uint64_t fours = value / 10000 | value % 10000 << 32;
	const uint64_t hundreds = (fours * 10486 >> 20) & UINT64_C(0x7f0000007f);
	const uint64_t twos = hundreds | (fours - 100 * hundreds) << 16;
	const uint64_t tens = (twos * 103 >> 10) & UINT64_C(0x000f000f000f000f);

	return tens | (twos - 10 * tens) << 8;
}

/* An event has three numbers, for which snprintf would take much of the time of a page. */
void json_write_u64(struct buffer *into, uint64_t value)
{
	const uint64_t digits = digits_of(value % 100000000);
	unsigned zeros = 0;

	if (value >= 100000000)
		json_write_u64(into, value / 100000000);
	else
		zeros = (unsigned)__builtin_ctzll(digits | UINT64_C(1) << 56) / 8;
	buffer_append_le64(into, (digits + UINT64_C(0x3030303030303030)) >> 8 * zeros);
	into->size -= zeros;
}
