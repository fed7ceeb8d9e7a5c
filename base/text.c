#include "base/text.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/limits.h"

#include <ctype.h>
#include <string.h>

#define HIGH_BITS UINT64_C(0x8080808080808080)

/* The second byte's bounds tell overlong forms, surrogates and code points beyond U+10FFFF apart.
 */
static bool second_byte_fits(uint8_t lead, uint8_t second)
{
	switch (lead) {
	case 0xe0:
		return second >= 0xa0 && second <= 0xbf;
	case 0xed:
		return second >= 0x80 && second <= 0x9f;
	case 0xf0:
		return second >= 0x90 && second <= 0xbf;
	case 0xf4:
		return second >= 0x80 && second <= 0x8f;
	default:
		return second >= 0x80 && second <= 0xbf;
	}
}

/* The size of the well-formed character at `at`, 0 if there is none. */
static size_t character_size(const uint8_t *at, size_t left)
{
	uint8_t lead = at[0];
	size_t size = lead < 0x80 ? 1 : lead < 0xc2 ? 0 : lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;

	if (lead > 0xf4 || size == 0 || size > left)
		return 0;
	if (size > 1 && !second_byte_fits(lead, at[1]))
		return 0;
	for (size_t i = 2; i < size; i++)
		if ((at[i] & 0xc0) != 0x80)
			return 0;
	return size;
}

/* Returns whether the text is ASCII, and has at least eight bytes. It needs no branch on the bytes. */
static bool is_long_ascii(struct span text)
{
	if (text.size < 8)
		return false;
	uint64_t all = bytes_le64(text.data + text.size - 8);

	for (size_t at = 0; at + 8 < text.size; at += 8)
		all |= bytes_le64(text.data + at);
	return (all & HIGH_BITS) == 0;
}

bool text_is_utf8(struct span text)
{
	size_t at = 0;

	ASSERT(text.data != NULL || text.size == 0);
	if (is_long_ascii(text))
		return true;
	while (at < text.size) {
		uint64_t eight;

		if (text.size - at >= sizeof eight) {
			memcpy(&eight, text.data + at, sizeof eight);
			if ((eight & HIGH_BITS) == 0) {
				at += sizeof eight;
				continue;
			}
		}
		size_t size = character_size(text.data + at, text.size - at);

		if (size == 0)
			return false;
		at += size;
	}
	return true;
}

/* Whether these eight bytes are ASCII without control characters: 0x20 to 0x7e. */
static bool are_printable(const uint8_t *at)
{
	const uint64_t ones = UINT64_C(0x0101010101010101);
	uint64_t eight;

	memcpy(&eight, at, sizeof eight);
	return ((eight | (eight + ones) | (eight - 0x20 * ones)) & HIGH_BITS) == 0;
}

/* Whether all of it is: most names are, and need no closer look. */
static bool is_plain(struct span text)
{
	size_t at = 0;

	if (text.size < 8) {
		while (at < text.size && text.data[at] >= 0x20 && text.data[at] < 0x7f)
			at++;
		return at == text.size;
	}
	for (; at + 8 < text.size; at += 8)
		if (!are_printable(text.data + at))
			return false;
	return are_printable(text.data + text.size - 8);
}

/* Of well-formed text: U+0000-001F, U+007F, and U+0080-009F, which are 0xc2 0x80-0x9f. */
static bool has_control_character(struct span text)
{
	size_t i = 0;

	while (i + 8 <= text.size && are_printable(text.data + i))
		i += 8;
	for (; i < text.size; i++) {
		uint8_t byte = text.data[i];

		if (byte < 0x20 || byte == 0x7f)
			return true;
		if (byte == 0xc2 && text.data[i + 1] < 0xa0)
			return true;
	}
	return false;
}

const char *text_stream_name_problem(struct span name)
{
	static_assert(LIMIT_STREAM_NAME_BYTES == 1024, "the message below says so");

	if (name.size == 0)
		return "is empty";
	if (name.size > LIMIT_STREAM_NAME_BYTES)
		return "is longer than 1024 bytes";
	if (!is_plain(name) && !text_is_utf8(name))
		return "is not well-formed UTF-8";
	if (!is_plain(name) && has_control_character(name))
		return "contains a control character";
	if (name.data[0] == '$')
		return "begins with '$', which is reserved for the system";
	return NULL;
}

const char *text_label_problem(struct span label)
{
	static_assert(LIMIT_TYPE_BYTES == 255 && LIMIT_TAG_BYTES == 255, "one rule for both");

	if (label.size == 0)
		return "is empty";
	if (label.size > LIMIT_TYPE_BYTES)
		return "is longer than 255 bytes";
	if (!is_plain(label) && !text_is_utf8(label))
		return "is not well-formed UTF-8";
	return NULL;
}

const char *text_new_label_problem(struct span label)
{
	const char *problem = text_label_problem(label);

	if (problem == NULL && memchr(label.data, 0, label.size) != NULL)
		problem = "contains a zero byte";
	return problem;
}

/* The size of the blank at one end; 0: there is none. */
static size_t blank_size(struct span text, bool at_end)
{
	static const char *const blanks[] = {" ",
					     "\t",
					     "\n",
					     "\r",
					     "\v",
					     "\f",
					     "\xc2\xa0" /* no-break space */,
					     "\xe3\x80\x80" /* ideographic space */,
					     "\xe2\x80\x8b" /* zero width space */,
					     "\xef\xbb\xbf" /* byte order mark */};

	for (size_t i = 0; i < sizeof blanks / sizeof blanks[0]; i++) {
		size_t size = strlen(blanks[i]);

		if (text.size >= size &&
		    memcmp(text.data + (at_end ? text.size - size : 0), blanks[i], size) == 0)
			return size;
	}
	return 0;
}

bool text_has_blank_end(struct span name)
{
	return blank_size(name, false) > 0 || blank_size(name, true) > 0;
}

struct span text_trim(struct span text)
{
	size_t size;

	while ((size = blank_size(text, false)) > 0)
		text = span_of(text.data + size, text.size - size);
	while ((size = blank_size(text, true)) > 0)
		text.size -= size;
	return text;
}

struct span text_bare(struct span text)
{
	struct span bare = text_trim(text);
	bool is_quoted = bare.size >= 2 && (bare.data[0] == '"' || bare.data[0] == '\'') &&
			 bare.data[bare.size - 1] == bare.data[0];

	return is_quoted ? text_trim(span_of(bare.data + 1, bare.size - 2)) : bare;
}

void text_copy_printable(struct span from, char *into, size_t size)
{
	ASSERT(size > 0);
	size_t copied = from.size < size ? from.size : size - 1;

	for (size_t i = 0; i < copied; i++)
		into[i] = from.data[i] >= 0x20 && from.data[i] < 0x7f ? (char)from.data[i] : '?';
	into[copied] = '\0';
}

/* How much of the text fits, without a part of a character at its end. */
static size_t whole_characters(struct span text, size_t room)
{
	if (text.size <= room)
		return text.size;
	while (room > 0 && (text.data[room] & 0xc0) == 0x80)
		room--;
	return room;
}

void text_copy_name(struct span name, char *into, size_t size)
{
	static const char more[] = "…";

	ASSERT(size > sizeof more);
	if (!text_is_utf8(name)) {
		text_copy_printable(name, into, size);
		return;
	}
	bool is_whole = name.size < size;
	size_t copied = whole_characters(name, is_whole ? name.size : size - sizeof more);

	for (size_t i = 0; i < copied; i++) {
		into[i] = name.data[i] < 0x20 || name.data[i] == 0x7f ? '?' : (char)name.data[i];
		if (i > 0 && name.data[i - 1] == 0xc2 &&
		    name.data[i] < 0xa0) /* a C1 control character */
			into[i - 1] = into[i] = '?';
	}
	memcpy(into + copied, is_whole ? "" : more, is_whole ? 1 : sizeof more);
}

struct span text_category(struct span stream)
{
	const uint8_t *dash = stream.size > 0 ? memchr(stream.data, '-', stream.size) : NULL;

	ASSERT(stream.data != NULL || stream.size == 0);
	return dash == NULL ? stream : span_of(stream.data, (size_t)(dash - stream.data));
}

/* ---- finding a text ---- */

#define EACH_BYTE    UINT64_C(0x0101010101010101)
#define SEARCH_BYTES 4096u /* at a time */

static_assert(SEARCH_BYTES >= 8 * TEXT_SEARCHED_BYTES, "little is looked at twice");

/* Eight bytes at a time: adding to the low seven bits of each tells in its top bit whether it is above a bound. */
static uint64_t lower_eight(uint64_t eight)
{
	uint64_t low = eight & EACH_BYTE * 0x7f;
	uint64_t from_a = low + EACH_BYTE * (0x80 - 'A'), beyond_z = low + EACH_BYTE * (0x7f - 'Z');
	uint64_t capitals = from_a & ~beyond_z & ~eight & EACH_BYTE * 0x80;

	return eight | capitals >> 2;
}

static void copy_lower(uint8_t *into, struct span from)
{
	size_t i = 0;

	for (; i + 8 <= from.size; i += 8)
		bytes_set_le64(into + i, lower_eight(bytes_le64(from.data + i)));
	for (; i < from.size; i++)
		into[i] = (uint8_t)lower_eight(from.data[i]);
}

bool text_is_in(struct span text, struct span bytes)
{
	uint8_t wanted[TEXT_SEARCHED_BYTES], part[SEARCH_BYTES];

	ASSERT(text.size >= 1 && text.size <= TEXT_SEARCHED_BYTES);
	copy_lower(wanted, text);
	while (bytes.size >= text.size) {
		size_t size = bytes.size < SEARCH_BYTES ? bytes.size : SEARCH_BYTES;

		copy_lower(part, span_of(bytes.data, size));
		if (memmem(part, size, wanted, text.size) != NULL)
			return true;
		if (size == bytes.size)
			break;
		size -= text.size - 1; /* it may lie across two parts */
		bytes = span_of(bytes.data + size, bytes.size - size);
	}
	return false;
}

/* A run after '/' is part of a path, unless it is the credentials of a URL. */
static bool is_public_hash(struct span text, size_t start, size_t end)
{
	static const char fingerprint[] = "sha256:";
	const size_t size = sizeof fingerprint - 1;
	uint8_t before = start > 0 ? text.data[start - 1] : 0;

	return before == '-' || (before == '/' && (end == text.size || text.data[end] != '@')) ||
	       (start >= size && memcmp(text.data + start - size, fingerprint, size) == 0);
}

static void mask_runs(uint8_t *text, size_t size, size_t shortest, bool spare_hashes)
{
	for (size_t start = 0, end; start < size; start = end + 1) {
		for (end = start; end < size && isxdigit(text[end]);)
			end++;
		if (end - start >= shortest &&
		    !(spare_hashes && is_public_hash(span_of(text, size), start, end)))
			memset(text + start, '*', end - start);
	}
}

/* Masks the claims and signature of a JWT. The claims are a JSON object in base64url, so they begin with "eyJ". */
static void mask_jwts(uint8_t *text, size_t size)
{
	uint8_t *at = text;

	while (size > 0 && (at = memmem(at, size - (size_t)(at - text), ".eyJ", 4)) != NULL)
		for (at++; at < text + size &&
			   (isalnum(*at) != 0 || *at == '-' || *at == '_' || *at == '.');
		     at++)
			*at = '*';
}

void text_mask_tokens(uint8_t *text, size_t size)
{
	mask_jwts(text, size);
	mask_runs(text, size, 33, true);
}

void text_mask_hex(uint8_t *text, size_t size)
{
	mask_runs(text, size, 16, false);
}
