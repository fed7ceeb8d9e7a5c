#include "base/json/scan.h"

#include "base/assert.h"
#include "base/encoding.h"
#include "base/hex.h"
#include "base/json/plain.h"
#include "base/text.h"
#include <assert.h>

#define LEVELS (SCAN_DEPTH_MAX + SCAN_DEPTH_MORE)

static_assert(LEVELS % 64 == 0, "a bit for each level");

static const uint8_t *wrong(struct scan_problem *problem, const uint8_t *at, const char *what)
{
	*problem = (struct scan_problem){at, what};
	return NULL;
}

const uint8_t *scan_space(const uint8_t *at, const uint8_t *end)
{
	while (at < end && (*at == ' ' || *at == '\t' || *at == '\n' || *at == '\r'))
		at++;
	return at;
}

/* ---- what people write instead ---- */

/* Names what people write instead of JSON at this place. `wanted` if it is nothing known. */
static const char *explain(const uint8_t *at, const uint8_t *end, const char *wanted)
{
	static const char comment[] = "JSON does not allow comments: remove this comment";
	static const char number[] = "JSON does not allow this number: use null or a quoted string";
	static const char word[] = "expected true, false or null, in lowercase";
	static const char quote[] = "expected straight double quotes";
	static const struct {
		const char *begin, *meaning;
	} others[] = {
		{"//", comment},
		{"/*", comment},
		{"#", comment},
		{"NaN", number},
		{"nan", number},
		{"Infinity", number},
		{"-Infinity", number},
		{"True", word},
		{"False", word},
		{"None", word},
		{"undefined", word},
		{"TRUE", word},
		{"FALSE", word},
		{"NULL", word},
		{"'", quote},
		{"\xe2\x80\x9c", quote},
		{"\xe2\x80\x9d", quote},
		{"\xe2\x80\x9e", quote},
		{"}", "JSON does not allow a trailing comma"},
		{"]", "JSON does not allow a trailing comma"},
		{"```", "the JSON is wrapped in Markdown: remove the lines that begin with ```"},
		{"\xc2\xa0", "found a no-break space: use an ordinary space"},
	};

	for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
		size_t size = strlen(others[i].begin);

		if ((size_t)(end - at) >= size && memcmp(at, others[i].begin, size) == 0)
			return others[i].meaning;
	}
	return wanted;
}

/* ---- scalars ---- */

static bool is_digit(const uint8_t *at, const uint8_t *end)
{
	return at < end && *at >= '0' && *at <= '9';
}

/* Returns the end of the escape whose backslash is at `at`. */
static const uint8_t *scan_escape(const uint8_t *at, const uint8_t *end,
				  struct scan_problem *problem)
{
	if (++at == end)
		return wrong(problem, end, "unterminated string");
	if (*at != 'u')
		return *at != 0 && strchr("\"\\/bfnrt", *at) != NULL
			       ? at + 1
			       : wrong(problem, at, "invalid escape sequence");
	for (int i = 0; i < 4; i++)
		if (++at == end || hex_digit(*at) < 0)
			return wrong(problem, at, "\\u requires four hexadecimal digits");
	return at + 1;
}

const uint8_t *scan_string(const uint8_t *at, const uint8_t *end, struct span *inner,
			   struct scan_problem *problem)
{
	if (at == end || *at != '"')
		return wrong(problem, at, explain(at, end, "expected a key in double quotes"));
	const uint8_t *begin = ++at;

	while ((at = json_skip_plain(at, end)) < end && *at != '"') {
		if (*at == '\\') {
			at = scan_escape(at, end, problem);
			if (at == NULL)
				return NULL;
			continue;
		}
		if (*at < 0x20)
			return wrong(problem, at, "unescaped control character in a string");
		at++;
	}
	if (at == end)
		return wrong(problem, end, "unterminated string");
	*inner = span_of(begin, (size_t)(at - begin));
	return at + 1;
}

static const uint8_t *scan_digits(const uint8_t *at, const uint8_t *end,
				  struct scan_problem *problem)
{
	if (!is_digit(at, end))
		return wrong(problem, at, "expected a digit");
	while (is_digit(at, end))
		at++;
	return at;
}

static const uint8_t *scan_number(const uint8_t *at, const uint8_t *end,
				  struct scan_problem *problem)
{
	at += *at == '-';
	if (at < end && *at == '0')
		at++;
	else
		at = scan_digits(at, end, problem);
	if (at != NULL && is_digit(at, end))
		return wrong(problem, at, "a number has a leading zero");
	if (at != NULL && at < end && *at == '.')
		at = scan_digits(at + 1, end, problem);
	if (at != NULL && at < end && (*at == 'e' || *at == 'E')) {
		at++;
		if (at < end && (*at == '+' || *at == '-'))
			at++;
		at = scan_digits(at, end, problem);
	}
	return at;
}

static const uint8_t *scan_scalar(const uint8_t *at, const uint8_t *end,
				  struct scan_problem *problem)
{
	static const char *const words[] = {"true", "false", "null"};
	struct span inner;

	if (at == end)
		return wrong(problem, end, "expected a value, found the end of the input");
	if (*at == '"')
		return scan_string(at, end, &inner, problem);
	if ((*at == '-' && at + 1 < end && at[1] != 'I') || is_digit(at, end))
		return scan_number(at, end, problem);
	for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
		size_t size = strlen(words[i]), left = (size_t)(end - at);

		if (left >= size && memcmp(at, words[i], size) == 0)
			return at + size;
		if (left < size && memcmp(at, words[i], left) == 0)
			return wrong(problem, end, "expected a value, found the end of the input");
	}
	return wrong(problem, at, explain(at, end, "expected a value"));
}

/* ---- arrays and objects ---- */

struct levels {
	uint32_t depth, depth_max;
	uint64_t objects[LEVELS / 64]; /* a bit for each open level: it is an object */
};

static bool in_object(const struct levels *levels)
{
	uint32_t level = levels->depth - 1;

	return levels->objects[level / 64] >> level % 64 & 1;
}

static void open_level(struct levels *levels, bool is_object)
{
	uint64_t *bits = &levels->objects[levels->depth / 64];
	uint64_t bit = UINT64_C(1) << levels->depth++ % 64;

	*bits = is_object ? *bits | bit : *bits & ~bit;
}

/* Returns the end of a name with its colon. */
static const uint8_t *scan_key(const uint8_t *at, const uint8_t *end, struct span *key,
			       struct scan_problem *problem)
{
	at = scan_string(scan_space(at, end), end, key, problem);
	if (at == NULL)
		return NULL;
	at = scan_space(at, end);
	return at < end && *at == ':' ? at + 1
				      : wrong(problem, at, "expected a colon after the key");
}

/*
 * After a value: closes the levels that end there, and returns where the next value begins. NULL: a
 * problem. *done: no value follows.
 */
static const uint8_t *go_on(struct levels *levels, const uint8_t *at, const uint8_t *end,
			    bool *done, struct scan_problem *problem)
{
	struct span key;

	while (levels->depth > 0) {
		bool object = in_object(levels);

		at = scan_space(at, end);
		if (at < end && *at == ',')
			return object ? scan_key(at + 1, end, &key, problem) : at + 1;
		if (at == end || *at != (object ? '}' : ']'))
			return wrong(problem, at,
				     object ? "expected a comma or }" : "expected a comma or ]");
		levels->depth--;
		at++;
	}
	*done = true;
	return at;
}

/*
 * Opens the level whose bracket is at `at`. *empty: it is closed at once, and the end is returned.
 */
static const uint8_t *scan_opening(struct levels *levels, const uint8_t *at, const uint8_t *end,
				   bool *empty, struct scan_problem *problem)
{
	bool object = *at == '{';
	struct span key;

	if (levels->depth == levels->depth_max)
		return wrong(problem, at, "the JSON is nested too deeply");
	const uint8_t *next = scan_space(at + 1, end);

	*empty = next < end && *next == (object ? '}' : ']');
	if (*empty)
		return next + 1;
	open_level(levels, object);
	return object ? scan_key(next, end, &key, problem) : next;
}

static const uint8_t *scan_within(const uint8_t *at, const uint8_t *end, uint32_t depth_max,
				  struct scan_problem *problem)
{
	struct levels levels; /* not zeroed: each bit is set before it is read */
	bool done = false;

	ASSERT(depth_max <= LEVELS);
	levels.depth = 0;
	levels.depth_max = depth_max;
	while (at != NULL && !done) {
		bool whole = true;

		at = scan_space(at, end);
		if (at < end && (*at == '{' || *at == '['))
			at = scan_opening(&levels, at, end, &whole, problem);
		else
			at = scan_scalar(at, end, problem);
		if (at != NULL && whole)
			at = go_on(&levels, at, end, &done, problem);
	}
	return at;
}

const uint8_t *scan_value(const uint8_t *at, const uint8_t *end, struct scan_problem *problem)
{
	return scan_within(at, end, LEVELS, problem);
}

uint32_t scan_depth(struct span json)
{
	uint32_t depth = 0, deepest = 0;
	struct scan_problem problem;
	struct span inner;

	for (const uint8_t *at = json.data, *end = at + json.size; at < end;) {
		if (*at == '"') {
			at = scan_string(at, end, &inner, &problem);
			ASSERT(at != NULL);
			continue;
		}
		depth += *at == '{' || *at == '[';
		depth -= *at == '}' || *at == ']';
		deepest = depth > deepest ? depth : deepest;
		at++;
	}
	return deepest;
}

bool scan_is_json(struct span text)
{
	return scan_is_shallow_json(text, SCAN_DEPTH_MAX);
}

bool scan_is_shallow_json(struct span text, uint32_t depth_max)
{
	struct scan_problem problem;

	if (text.size == 0 || !text_is_utf8(text))
		return false;
	const uint8_t *end = text.data + text.size;
	const uint8_t *at = scan_within(text.data, end, depth_max, &problem);

	return at != NULL && scan_space(at, end) == end;
}

int scan_member(struct scan_object *object, struct span *key, struct span *value,
		struct scan_problem *problem)
{
	const uint8_t *at = scan_space(object->at, object->end);

	if (!object->begun) {
		ASSERT(at < object->end && *at == '{');
		at = scan_space(at + 1, object->end);
	}
	if (at < object->end && *at == '}') {
		object->at = at + 1;
		return 0;
	}
	if (object->begun && (at == object->end || *at != ',')) {
		wrong(problem, at, "expected a comma or }");
		return -1;
	}
	at += object->begun;
	object->begun = true;
	at = scan_key(at, object->end, key, problem);
	if (at == NULL)
		return -1;
	at = scan_space(at, object->end);
	object->at = scan_value(at, object->end, problem);
	if (object->at == NULL)
		return -1;
	*value = span_of(at, (size_t)(object->at - at));
	return 1;
}

bool scan_element(struct span *rest, struct span *value)
{
	const uint8_t *end = rest->data + rest->size, *at = scan_space(rest->data, end);
	struct scan_problem problem;

	if (*at != ']') /* the opening bracket, or a comma */
		at = scan_space(at + 1, end);
	if (*at == ']')
		return false;
	const uint8_t *after = scan_value(at, end, &problem);

	ASSERT(after != NULL);
	*value = span_of(at, (size_t)(after - at));
	*rest = span_of(after, (size_t)(end - after));
	return true;
}

/* ---- other forms ---- */

struct span scan_without_mark(struct span text)
{
	return span_extends(text, "\xef\xbb\xbf") ? span_of(text.data + 3, text.size - 3) : text;
}

bool scan_is_key(struct span escaped, struct span wanted, struct buffer *scratch)
{
	if (memchr(escaped.data, '\\', escaped.size) == NULL)
		return span_equal(escaped, wanted);
	buffer_clear(scratch);
	return scan_unescape(escaped, scratch) && span_equal(buffer_span(scratch), wanted);
}

struct span scan_trim(struct span json)
{
	const uint8_t *end = json.data + json.size, *at = scan_space(json.data, end);

	while (end > at && scan_space(end - 1, end) == end)
		end--;
	return span_of(at, (size_t)(end - at));
}

bool scan_text(struct span value, struct buffer *into)
{
	return value.size > 0 && value.data[0] == '"' &&
	       scan_unescape(span_of(value.data + 1, value.size - 2), into);
}

static uint32_t four_digits(const uint8_t *at)
{
	uint32_t value = 0;

	for (int i = 0; i < 4; i++)
		value = value << 4 | (uint32_t)hex_digit(at[i]);
	return value;
}

/*
 * Reads the character of \uXXXX, or of two of them that form a surrogate pair, and moves *at behind
 * it.
 */
static bool take_unicode(const uint8_t **at, const uint8_t *end, uint32_t *character)
{
	*character = four_digits(*at);
	*at += 4;
	if (*character < 0xd800 || *character > 0xdfff)
		return true;
	if (*character > 0xdbff || end - *at < 6 || (*at)[0] != '\\' || (*at)[1] != 'u')
		return false;
	uint32_t low = four_digits(*at + 2);

	*at += 6;
	*character = 0x10000 + ((*character - 0xd800) << 10) + (low - 0xdc00);
	return low >= 0xdc00 && low <= 0xdfff;
}

bool scan_unescape(struct span inner, struct buffer *into)
{
	static const char names[] = "\"\\/bfnrt", meant[] = "\"\\/\b\f\n\r\t";
	const uint8_t *at = inner.data, *end = at + inner.size;
	uint32_t character;

	while (at < end) {
		const uint8_t *escape = memchr(at, '\\', (size_t)(end - at));
		const uint8_t *plain_end = escape != NULL ? escape : end;

		buffer_append(into, at, (size_t)(plain_end - at));
		if (escape == NULL)
			break;
		at = escape + 2;
		if (escape[1] != 'u')
			buffer_append(into, &meant[strchr(names, escape[1]) - names], 1);
		else if (take_unicode(&at, end, &character))
			encoding_append(into, character);
		else
			return false;
	}
	return true;
}

void scan_compact(struct span json, struct buffer *into)
{
	const uint8_t *at = json.data, *end = at + json.size;
	struct scan_problem problem;
	struct span inner;

	while ((at = scan_space(at, end)) < end) {
		const uint8_t *next = at + 1;

		if (*at == '"')
			next = scan_string(at, end, &inner, &problem);
		ASSERT(next != NULL);
		buffer_append(into, at, (size_t)(next - at));
		at = next;
	}
}
