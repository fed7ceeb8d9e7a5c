#include "node/lifecycle/tag_search.h"

#include "base/json/scan.h"

#define DISTINCT_BYTES  6U
#define DISTINCT_DIGITS 4U

struct search {
	struct span tag, json, path;
	size_t prefix_bytes; /* including the colon; 0 if the tag has none */
};

static bool is_digit(uint8_t byte)
{
	return byte >= '0' && byte <= '9';
}

static uint8_t lower(uint8_t byte)
{
	return byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte - 'A' + 'a') : byte;
}

static bool is_in_word(uint8_t byte)
{
	return is_digit(byte) || (lower(byte) >= 'a' && lower(byte) <= 'z') || byte >= 0x80;
}

/* Returns the lowercase form of a character that takes two bytes in UTF-8. */
static unsigned lower_wide(const uint8_t *bytes)
{
	static const struct {
		uint16_t first, last, stride;
		uint16_t distance;
	} capitals[] = {
		{0xc0, 0xd6, 1, 32},   {0xd8, 0xde, 1, 32},   {0x100, 0x12e, 2, 1},
		{0x132, 0x136, 2, 1},  {0x139, 0x147, 2, 1},  {0x14a, 0x176, 2, 1},
		{0x179, 0x17d, 2, 1},  {0x218, 0x21a, 2, 1},  {0x386, 0x386, 1, 38},
		{0x388, 0x38a, 1, 37}, {0x38c, 0x38c, 1, 64}, {0x38e, 0x38f, 1, 63},
		{0x391, 0x3ab, 1, 32}, {0x3c2, 0x3c2, 1, 1},  {0x400, 0x40f, 1, 80},
		{0x410, 0x42f, 1, 32},
	};
	const unsigned code = (bytes[0] & 0x1fU) << 6 | (bytes[1] & 0x3fU);

	for (size_t i = 0; i < sizeof capitals / sizeof capitals[0]; i++)
		if (code >= capitals[i].first && code <= capitals[i].last &&
		    (code - capitals[i].first) % capitals[i].stride == 0)
			return code + capitals[i].distance;
	return code;
}

static bool begins_wide(uint8_t byte)
{
	return (byte & 0xe0U) == 0xc0;
}

static bool is_at(struct span text, size_t at, struct span wanted)
{
	for (size_t i = 0; i < wanted.size;) {
		const uint8_t *left = text.data + at + i;
		const uint8_t *right = wanted.data + i;
		const bool is_wide =
			i + 1 < wanted.size && begins_wide(*left) && begins_wide(*right);

		if (is_wide ? lower_wide(left) != lower_wide(right) : lower(*left) != lower(*right))
			return false;
		i += is_wide ? 2 : 1;
	}
	return true;
}

static bool mentions(struct span text, struct span wanted)
{
	for (size_t at = 0; at + wanted.size <= text.size; at++)
		if (is_at(text, at, wanted))
			return true;
	return false;
}

static bool is_short_number(struct span value)
{
	size_t digits = 0;

	while (digits < value.size && is_digit(value.data[digits]))
		digits++;
	return digits == value.size && digits < DISTINCT_DIGITS;
}

/* Returns whether the first word of the tag, which ends before `end`, names the value. */
static bool is_named(const struct search *search, size_t end)
{
	struct span word = span_of(search->tag.data, 0);

	while (word.size < end && is_in_word(word.data[word.size]))
		word.size++;
	return mentions(search->path, word) || mentions(search->json, word);
}

static bool holds(const struct search *search, struct span value)
{
	const struct span tag = search->tag;

	for (size_t at = 0, end = value.size; value.size > 0 && end <= tag.size; at++, end++) {
		if (!is_at(tag, at, value) ||
		    (end <= search->prefix_bytes &&
		     (value.size < DISTINCT_BYTES || mentions(search->path, value))))
			continue;
		const bool is_word = (at == 0 || !is_in_word(tag.data[at - 1])) &&
				     (end == tag.size || !is_in_word(tag.data[end]));

		if (value.size >= DISTINCT_BYTES ||
		    (is_word && (!is_short_number(value) || is_named(search, at))))
			return true;
	}
	return false;
}

bool tag_search_next_value(struct span *rest, struct span *value, bool *is_string,
			   struct buffer *scratch)
{
	const uint8_t *end = rest->data + rest->size;
	struct scan_problem unused;

	for (const uint8_t *at = rest->data; at < end;) {
		if (*at != '"' && !is_digit(*at)) {
			at++;
			continue;
		}
		*value = span_of(at, (size_t)(scan_value(at, end, &unused) - at));
		at = scan_space(at + value->size, end);
		if (at < end && *at == ':') /* a key */
			continue;
		*rest = span_of(at, (size_t)(end - at));
		buffer_clear(scratch);
		*is_string = value->data[0] == '"' && scan_text(*value, scratch);
		if (*is_string)
			*value = buffer_span(scratch);
		return true;
	}
	return false;
}

bool tag_search_finds(struct span tag, struct span json, struct span path, struct buffer *scratch)
{
	const uint8_t *colon = memchr(tag.data, ':', tag.size);
	const struct search search = {tag, json, path,
				      colon != NULL ? (size_t)(colon - tag.data) + 1 : 0};
	bool is_string = false;

	if (tag.data[0] == '$') /* a content type or an ID */
		return false;
	for (struct span value; tag_search_next_value(&json, &value, &is_string, scratch);)
		if (holds(&search, value) ||
		    (value.size > DISTINCT_BYTES && value.data[0] == '+' &&
		     holds(&search, span_of(value.data + 1, value.size - 1)))) /* a phone number */
			return true;
	return false;
}
