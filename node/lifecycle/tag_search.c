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

static bool is_at(struct span text, size_t at, struct span wanted)
{
	for (size_t i = 0; i < wanted.size; i++)
		if (lower(text.data[at + i]) != lower(wanted.data[i]))
			return false;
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
		if (end <= search->prefix_bytes || !is_at(tag, at, value))
			continue;
		const bool is_word = (at == 0 || !is_in_word(tag.data[at - 1])) &&
				     (end == tag.size || !is_in_word(tag.data[end]));

		if (value.size >= DISTINCT_BYTES ||
		    (is_word && (!is_short_number(value) || is_named(search, at))))
			return true;
	}
	return false;
}

bool tag_search_finds(struct span tag, struct span json, struct span path, struct buffer *scratch)
{
	const uint8_t *colon = memchr(tag.data, ':', tag.size);
	const struct search search = {tag, json, path,
				      colon != NULL ? (size_t)(colon - tag.data) + 1 : 0};
	const uint8_t *end = json.data + json.size;
	struct scan_problem unused;

	if (tag.data[0] == '$') /* a content type or an ID */
		return false;
	for (const uint8_t *at = json.data; at < end;) {
		if (*at != '"' && !is_digit(*at)) {
			at++;
			continue;
		}
		struct span value = span_of(at, (size_t)(scan_value(at, end, &unused) - at));

		at = scan_space(at + value.size, end);
		if (at < end && *at == ':') /* a key */
			continue;
		buffer_clear(scratch);
		if (value.data[0] == '"' && scan_text(value, scratch))
			value = buffer_span(scratch);
		if (holds(&search, value))
			return true;
	}
	return false;
}
