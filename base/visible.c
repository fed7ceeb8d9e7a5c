#include "base/visible.h"

#include "base/text.h"

#include <stdio.h>

/* Reads the character at `at` and returns its size. A byte that is not UTF-8 counts as one invalid character. */
static size_t read_character(const uint8_t *at, size_t left, uint32_t *character, bool *is_valid)
{
	static const uint8_t masks[] = {0, 0x7f, 0x1f, 0x0f, 0x07};
	size_t size = *at < 0x80 ? 1 : *at < 0xe0 ? 2 : *at < 0xf0 ? 3 : 4;

	*is_valid = size <= left && text_is_utf8(span_of(at, size));
	*character = *at;
	if (!*is_valid)
		return 1;
	*character &= masks[size];
	for (size_t i = 1; i < size; i++)
		*character = *character << 6 | (at[i] & 0x3f);
	return size;
}

/*
 * Characters that a terminal obeys, that change the direction or the lines of the text around them, or that have no
 * width and so make another name that looks the same: C0, DEL, C1, and some of Unicode.
 */
static bool is_control(uint32_t character)
{
	return character < 0x20 || (character >= 0x7f && character < 0xa0) || character == 0x200e ||
	       character == 0x200f || (character >= 0x2028 && character <= 0x202e) ||
	       (character >= 0x2066 && character <= 0x2069) || character == 0xfeff ||
	       character == 0xad || character == 0x200b || character == 0x2060;
}

size_t visible_append(struct buffer *into, struct span text)
{
	size_t count = 0;

	for (size_t i = 0; i < text.size;) {
		uint32_t character;
		bool is_valid;
		char escape[16];
		size_t size = read_character(text.data + i, text.size - i, &character, &is_valid);

		if (is_valid && !is_control(character)) {
			buffer_append(into, text.data + i, size);
			count++;
		} else {
			int written = snprintf(escape, sizeof escape,
					       is_valid ? "\\u%04x" : "\\x%02x", character);

			buffer_append(into, escape, (size_t)written);
			count += (size_t)written;
		}
		i += size;
	}
	return count;
}

void visible_append_json(struct buffer *into, struct span json)
{
	size_t from = 0;

	for (size_t i = 0, size; i < json.size; i += size) {
		uint32_t character;
		bool is_valid;

		size = 1;
		if (json.data[i] < 0x7f) /* JSON has escaped these already, except as white space */
			continue;
		size = read_character(json.data + i, json.size - i, &character, &is_valid);
		if (!is_valid || !is_control(character))
			continue;
		buffer_append(into, json.data + from, i - from);
		buffer_append_format(into, "\\u%04x", character);
		from = i + size;
	}
	buffer_append(into, json.data + from, json.size - from);
}
