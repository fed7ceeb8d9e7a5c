#include "base/encoding.h"

#include "base/assert.h"
#include <errno.h>
#include <stdio.h>

#define FILE_BYTES_MAX (1u << 20)

struct encoding encoding_find(struct span head)
{
	static const struct {
		uint8_t bytes[4], size;
		struct encoding encoding;
	} marks[] = {
		{{0xef, 0xbb, 0xbf}, 3, {1, false, 3}},
		{{0xff, 0xfe, 0, 0}, 4, {4, false, 4}}, /* before the one that it begins with */
		{{0, 0, 0xfe, 0xff}, 4, {4, true, 4}},
		{{0xff, 0xfe}, 2, {2, false, 2}},
		{{0xfe, 0xff}, 2, {2, true, 2}},
	};

	for (size_t i = 0; i < sizeof marks / sizeof marks[0]; i++)
		if (head.size >= marks[i].size &&
		    memcmp(head.data, marks[i].bytes, marks[i].size) == 0)
			return marks[i].encoding;
	if (head.size >= 2 && head.data[0] != 0 && head.data[0] < 0x80 && head.data[1] == 0)
		return (struct encoding){2, false, 0};
	if (head.size >= 2 && head.data[0] == 0 && head.data[1] != 0 && head.data[1] < 0x80)
		return (struct encoding){2, true, 0};
	return (struct encoding){1, false, 0};
}

static uint32_t read_unit(struct encoding encoding, const uint8_t *at)
{
	uint32_t value = 0;

	for (uint32_t i = 0; i < encoding.unit_bytes; i++)
		value = value << 8 | at[encoding.big_endian ? i : encoding.unit_bytes - 1u - i];
	return value;
}

void encoding_append(struct buffer *into, uint32_t character)
{
	static const uint8_t leads[] = {0, 0, 0xc0, 0xe0, 0xf0};
	size_t size = character < 0x80 ? 1 : character < 0x800 ? 2 : character < 0x10000 ? 3 : 4;
	uint8_t bytes[4];

	for (size_t i = size; i-- > 1; character >>= 6)
		bytes[i] = (uint8_t)(0x80 | (character & 0x3f));
	bytes[0] = (uint8_t)(leads[size] | character);
	buffer_append(into, bytes, size);
}

int encoding_convert(struct encoding encoding, struct buffer *from, struct buffer *into,
		     struct error *error)
{
	size_t at = 0, unit = encoding.unit_bytes;

	ASSERT(unit == 2 || unit == 4);
	while (from->size - at >= unit) {
		uint32_t character = read_unit(encoding, from->data + at);
		size_t size = unit;

		if (unit == 2 && character >= 0xd800 && character < 0xdc00) {
			if (from->size - at < 4)
				break;
			uint32_t low = read_unit(encoding, from->data + at + 2);

			character = low >= 0xdc00 && low < 0xe000
					    ? 0x10000 + ((character - 0xd800) << 10) + low - 0xdc00
					    : 0xd800;
			size = 4;
		}
		if (character > 0x10ffff || (character >= 0xd800 && character < 0xe000))
			return error_set(error, -EINVAL, "invalid UTF-%zu", unit * 8);
		encoding_append(into, character);
		at += size;
	}
	buffer_consume(from, at);
	return 0;
}

/* Drops a byte order mark, and turns UTF-16, as Windows saves it, into UTF-8. */
static int decode(struct buffer *text, struct error *error)
{
	struct encoding encoding = encoding_find(buffer_span(text));
	struct buffer decoded;

	buffer_consume(text, encoding.mark_bytes);
	if (encoding.unit_bytes == 1)
		return 0;
	buffer_init(&decoded);
	int status = encoding_convert(encoding, text, &decoded, error);

	if (status == 0 && text->size > 0)
		status = error_set(
			error, -EINVAL,
			"invalid text encoding: the file ends in the middle of a character");
	if (status != 0) {
		int line = 1;

		for (size_t i = 0; i < decoded.size; i++)
			line += decoded.data[i] == '\n';
		error_prefix(error, "line %d", line);
	}
	buffer_close(text);
	*text = decoded;
	return status;
}

int encoding_read_file(const char *path, const char *kind, struct buffer *text, struct error *error)
{
	FILE *file = fopen(path, "re");

	if (file == NULL)
		return error_set_errno(error, errno, "cannot open %s %.300s", kind, path);
	text->size = fread(buffer_reserve(text, FILE_BYTES_MAX), 1, FILE_BYTES_MAX, file);
	int status = 0;

	if (ferror(file))
		status = error_set_errno(error, errno, "%s %.300s cannot be read", kind, path);
	else if (text->size == FILE_BYTES_MAX)
		status = error_set(
			error, -EFBIG,
			"%.300s: line 1: the file is larger than 1 MiB, the limit for a %s", path,
			kind);
	fclose(file);
	if (status == 0) {
		status = decode(text, error);
		if (status != 0)
			error_prefix(error, "%.300s", path);
	}
	return status;
}
