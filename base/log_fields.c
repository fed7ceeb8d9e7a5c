#include "base/log_fields.h"

#include "base/assert.h"
#include "base/text.h"
#include <ctype.h>
#include <stdio.h>

#define FORMAT_BYTES 512u
#define TEXT_BYTES   8192u

struct output {
	char *at, *end;
};

/* A format string and the text that it expands to. */
struct expansion {
	const char *format;
	va_list args;
	char text[TEXT_BYTES];
};

/* ---- escaping ---- */

/* Returns the size of the first character of `text`, or 0 if it is not valid UTF-8. */
static size_t character_size(struct span text)
{
	for (size_t size = 1; size <= 4 && size <= text.size; size++)
		if (text_is_utf8(span_of(text.data, size)))
			return size;
	return 0;
}

/* Returns false for the C0 and C1 controls and for U+2028 and U+2029, which some readers take for line breaks. */
static bool is_printable(struct span character)
{
	if (character.size == 1)
		return character.data[0] >= ' ' && character.data[0] != 0x7f;
	if (character.size == 2)
		return character.data[0] != 0xc2 || character.data[1] >= 0xa0;
	return character.size > 0 && !span_equal_string(character, "\xe2\x80\xa8") &&
	       !span_equal_string(character, "\xe2\x80\xa9");
}

/* Anything but ASCII is quoted too, because Unicode has more kinds of space. */
static bool needs_quotes(struct span value)
{
	for (size_t i = 0; i < value.size; i++)
		if (value.data[i] >= 0x80 || strchr(" =\"\\", value.data[i]) != NULL)
			return true;
	return false;
}

/* Writes as many complete characters as fit before `end`. */
static void put_escaped(struct output *out, const char *end, struct span value)
{
	while (value.size > 0) {
		size_t size = character_size(value), taken = size > 0 ? size : 1;
		struct span shown = span_of(value.data, size);
		size_t backslashes = value.data[0] == '"' || value.data[0] == '\\';

		if (!is_printable(shown))
			shown = span_of_string("?");
		if ((size_t)(end - out->at) < backslashes + shown.size)
			return;
		memset(out->at, '\\', backslashes);
		memcpy(out->at + backslashes, shown.data, shown.size);
		out->at += backslashes + shown.size;
		value = span_of(value.data + taken, value.size - taken);
	}
}

static void put_field(struct output *out, struct span key, struct span value, bool quoted)
{
	if ((size_t)(out->end - out->at) < key.size + strlen(" =\"\""))
		return;
	*out->at++ = ' ';
	for (size_t i = 0; i < key.size; i++)
		*out->at++ = isalnum(key.data[i]) || key.data[i] == '-' ? (char)key.data[i] : '_';
	*out->at++ = '=';
	quoted = quoted || needs_quotes(value);
	if (quoted)
		*out->at++ = '"';
	size_t room = (size_t)(out->end - out->at) - quoted;

	put_escaped(out, out->at + (room < LOG_VALUE_BYTES ? room : LOG_VALUE_BYTES), value);
	if (quoted)
		*out->at++ = '"';
}

/* ---- finding the fields ---- */

/* Returns the offset in the text that corresponds to `place` in the format, by measuring the format up to there. */
static size_t offset_of(struct expansion *expansion, const char *place)
{
	char prefix[FORMAT_BYTES];
	size_t size = (size_t)(place - expansion->format);
	va_list args;

	ASSERT(size < sizeof prefix);
	memcpy(prefix, expansion->format, size);
	prefix[size] = '\0';
	va_copy(args, expansion->args);
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored                                                                     \
	"-Wformat-nonliteral" /* the compiler has checked the complete format */
	int offset = vsnprintf(NULL, 0, prefix, args);
#pragma GCC diagnostic pop
	va_end(args);
	ASSERT(offset >= 0);
	return (size_t)offset < TEXT_BYTES ? (size_t)offset : TEXT_BYTES - 1;
}

/* Returns the text that the part of the format from `begin` to `end` expands to. */
static struct span expand(struct expansion *expansion, const char *begin, const char *end)
{
	size_t offset = offset_of(expansion, begin);

	return span_of(expansion->text + offset, offset_of(expansion, end) - offset);
}

/* Writes the field whose format starts at `at`, and returns where it ends. A word without a key gets the key `text`. */
static const char *put_next_field(struct output *out, struct expansion *expansion, const char *at)
{
	const char *key_end = at + strcspn(at, " =");
	bool has_key = *key_end == '=';
	const char *value = has_key ? key_end + 1 : at;
	bool quoted = *value == '"';

	value += quoted;
	const char *end = value + strcspn(value, quoted ? "\"" : " ");
	struct span key = has_key ? expand(expansion, at, key_end) : span_of_string("text");

	if (key.size > 0)
		put_field(out, key, expand(expansion, value, end), quoted);
	return *end == '"' ? end + 1 : end;
}

size_t log_fields_write(char *into, size_t room, const char *format, va_list args)
{
	struct output out = {.at = into, .end = into + room};
	struct expansion expansion = {.format = format};
	const char *at = format + strspn(format, " ");

	va_copy(expansion.args, args);
	(void)vsnprintf(expansion.text, sizeof expansion.text, format, args);
	while (*at != '\0') {
		at = put_next_field(&out, &expansion, at);
		at += strspn(at, " ");
	}
	va_end(expansion.args);
	return (size_t)(out.at - into);
}
