#include "node/kurrent/pattern.h"

#include "base/text.h"

#include <ctype.h>
#include <stdlib.h>

/* .NET's \w and \W, as the insides of a class. */
#define WORD "\\p{L}\\p{Mn}\\p{Nd}\\p{Pc}"
#define NOT_WORD                                                                                   \
	"\\p{Mc}\\p{Me}\\p{Nl}\\p{No}\\p{Pd}\\p{Ps}\\p{Pe}\\p{Pi}\\p{Pf}\\p{Po}\\p{S}\\p{Z}\\p{C}"
/* The zero-width joiners do not end a word. */
#define IN_WORD      "[" WORD "\\x{200c}\\x{200d}]"
#define OCTAL_DIGITS "01234567"
#define DIGITS       "0123456789"

struct translation {
	const char *at; /* ends with NUL */
	struct buffer *out;
	unsigned long groups; /* that capture */
	unsigned long
		lowest_octal; /* of the escapes such as \101, read as a decimal number; 0 if there is none */
	int depth;            /* of the open groups */
	unsigned wildcards; /* that have a callout */
	bool ignores_case, has_case_category, has_named_group, has_numbered_reference;
};

/* ---- characters ---- */

/* Splits a four-byte UTF-8 sequence into UTF-16 code units. */
static void find_surrogates(const uint8_t *bytes, uint32_t units[2])
{
	uint32_t offset = ((bytes[0] & 7U) << 18 | (bytes[1] & 63U) << 12 | (bytes[2] & 63U) << 6 |
			   (bytes[3] & 63U)) -
			  0x10000;

	units[0] = 0xd800 + (offset >> 10);
	units[1] = 0xdc00 + (offset & 0x3ff);
}

void pattern_subject(struct span name, struct buffer *into)
{
	bool is_utf8 = text_is_utf8(name);
	uint32_t units[2];

	for (size_t i = 0; i < name.size; i++) {
		if (name.data[i] >= 0x80 && !is_utf8) {
			buffer_append_string(into, "\xef\xbf\xbd");
		} else if (name.data[i] < 0xf0) {
			buffer_append(into, &name.data[i], 1);
		} else {
			find_surrogates(name.data + i, units);
			for (int j = 0; j < 2; j++)
				buffer_append(into,
					      (uint8_t[]){0xed,
							  (uint8_t)(0x80 | (units[j] >> 6 & 63)),
							  (uint8_t)(0x80 | (units[j] & 63))},
					      3);
			i += 3;
		}
	}
}

static void copy(struct translation *translation, size_t size)
{
	buffer_append(translation->out, translation->at, size);
	translation->at += size;
}

static void replace(struct translation *translation, size_t size, const char *text)
{
	buffer_append_string(translation->out, text);
	translation->at += size;
}

/* Writes the next character so that it has no special meaning. */
static void put_literal(struct translation *translation)
{
	uint8_t first = (uint8_t)*translation->at;
	uint32_t units[2];

	if (first >= 0xf0) {
		find_surrogates((const uint8_t *)translation->at, units);
		buffer_append_format(translation->out, "\\x{%x}\\x{%x}", units[0], units[1]);
		translation->at += 4;
		return;
	}
	if (ispunct(first))
		buffer_append_string(translation->out, "\\");
	copy(translation, first < 0x80 ? 1 : first < 0xe0 ? 2 : 3);
}

static bool is_one_of(char character, const char *set)
{
	return character != '\0' && strchr(set, character) != NULL;
}

static size_t name_size(const char *at)
{
	size_t size = 0;

	while (isalnum((unsigned char)at[size]) || at[size] == '_')
		size++;
	return size;
}

/* ---- escapes ---- */

static const char *put_code(struct translation *translation, int digits)
{
	if (strspn(translation->at + 2, DIGITS "abcdefABCDEF") < (size_t)digits)
		return "a hexadecimal escape with too few digits";
	buffer_append_format(translation->out, "\\x{%.*s}", digits, translation->at + 2);
	translation->at += 2 + digits;
	return NULL;
}

/* .NET reads up to three digits, and keeps the low eight bits. */
static void put_octal(struct translation *translation)
{
	unsigned code = 0;

	translation->at++;
	for (int i = 0; i < 3 && is_one_of(*translation->at, OCTAL_DIGITS); i++)
		code = code * 8 + (unsigned)(*translation->at++ - '0');
	buffer_append_format(translation->out, "\\x{%x}", code & 0xff);
}

static const char *put_category(struct translation *translation)
{
	const char *at = translation->at;
	size_t size = at[2] == '{' ? name_size(at + 3) : 0;

	if (size == 0 || size > 2 || at[3 + size] != '}' || !is_one_of(at[3], "LMNPSZC"))
		return "a Unicode block or an unknown category";
	translation->has_case_category |= at[3] == 'L' && is_one_of(at[4], "ult");
	copy(translation, size + 4);
	return NULL;
}

/* Handles the escapes that mean the same inside and outside a class. */
static const char *put_escape(struct translation *translation, bool in_class)
{
	const char *at = translation->at;

	if (at[1] == 'w' || at[1] == 'W') {
		buffer_append_format(translation->out, in_class ? "%s" : "[%s]",
				     at[1] == 'w' ? WORD : NOT_WORD);
		translation->at += 2;
	} else if (at[1] == 'u' || at[1] == 'x') {
		return put_code(translation, at[1] == 'u' ? 4 : 2);
	} else if (at[1] == 'p' || at[1] == 'P') {
		return put_category(translation);
	} else if (at[1] == 'v') {
		replace(translation, 2, "\\x{b}");
	} else if (at[1] == 'c' && isalpha((unsigned char)at[2])) {
		copy(translation, 3);
	} else if (is_one_of(at[1], OCTAL_DIGITS)) {
		put_octal(translation);
	} else if (is_one_of(at[1], in_class ? "dDsSaefnrtb" : "dDsSaefnrtAZzG")) {
		copy(translation, 2);
	} else if (at[1] == '\0' || name_size(at + 1) > 0) {
		return "an unknown escape";
	} else {
		translation->at++;
		put_literal(translation);
	}
	return NULL;
}

static const char *put_outer_escape(struct translation *translation)
{
	const char *at = translation->at;

	if (at[1] == 'b') {
		replace(translation, 2, "(?(?<=" IN_WORD ")(?!" IN_WORD ")|(?=" IN_WORD "))");
	} else if (at[1] == 'B') {
		replace(translation, 2, "(?(?<=" IN_WORD ")(?=" IN_WORD ")|(?!" IN_WORD "))");
	} else if (is_one_of(at[1], "123456789") && !is_one_of(at[2], DIGITS)) {
		translation->has_numbered_reference = true;
		copy(translation, 2);
	} else if (is_one_of(at[1], "1234567")) {
		unsigned long number = strtoul(at + 1, NULL, 10);

		if (translation->lowest_octal == 0 || number < translation->lowest_octal)
			translation->lowest_octal = number;
		put_octal(translation);
	} else if (at[1] == 'k' && is_one_of(at[2], "<'") &&
		   is_one_of(at[3 + name_size(at + 3)], ">'")) {
		copy(translation, 4 + name_size(at + 3));
	} else if (is_one_of(at[1], "<'") && name_size(at + 2) > 0 &&
		   at[2 + name_size(at + 2)] == (at[1] == '<' ? '>' : '\'')) {
		return "a backreference without \\k";
	} else {
		return put_escape(translation, false);
	}
	return NULL;
}

/* ---- classes ---- */

static bool is_set(const char *at)
{
	return at[0] == '\\' && is_one_of(at[1], "wWdDsSpP");
}

static const char *put_member(struct translation *translation)
{
	if (translation->at[0] == '\\')
		return put_escape(translation, true);
	if (translation->at[0] == '[' && translation->at[1] == ':')
		return "a POSIX class";
	put_literal(translation);
	return NULL;
}

/* A hyphen makes a range only between two single characters. */
static const char *put_class(struct translation *translation)
{
	const char *problem = NULL;

	copy(translation, translation->at[1] == '^' ? 2 : 1);
	for (const char *first = translation->at;
	     problem == NULL && (translation->at == first || *translation->at != ']');) {
		const char *member = translation->at;

		if (*member == '\0')
			return "a class without its closing bracket";
		if (member != first && member[0] == '-' && member[1] == '[')
			return "class subtraction";
		problem = put_member(translation);
		const char *at = translation->at;

		/* An escaped hyphen does not begin a range either. */
		if (problem != NULL || is_set(member) || (member[0] == '\\' && member[1] == '-') ||
		    at[0] != '-' || at[1] == '\0' || is_one_of(at[1], "[]"))
			continue;
		if (is_set(at + 1) || (at[1] == '\\' && at[2] == '-'))
			return "a range that ends with a class or an escaped hyphen";
		copy(translation, 1);
		problem = put_member(translation);
	}
	if (problem == NULL)
		copy(translation, 1);
	return problem;
}

/* ---- groups and quantifiers ---- */

static const char *put_group(struct translation *translation)
{
	const char *at = translation->at;

	if (at[1] != '?') {
		translation->groups++;
		copy(translation, 1);
		return at[1] == '*' ? "a quantifier that follows nothing" : NULL;
	}
	size_t options = strspn(at + 2, "imns-");

	if (at[2] == '#' && strchr(at, ')') != NULL) {
		copy(translation, (size_t)(strchr(at, ')') + 1 - at));
	} else if (is_one_of(at[2], "=!>")) {
		copy(translation, 3);
	} else if (at[2] == '<' && is_one_of(at[3], "=!")) {
		copy(translation, 4);
	} else if (is_one_of(at[2], "<'") && name_size(at + 3) > 0 &&
		   is_one_of(at[3 + name_size(at + 3)], ">'")) {
		translation->groups++;
		translation->has_named_group = true;
		copy(translation, 4 + name_size(at + 3));
	} else if (is_one_of(at[2 + options], ":)")) {
		translation->ignores_case |= memchr(at + 2, 'i', options) != NULL;
		copy(translation, 3 + options);
	} else {
		return "a conditional, a balancing group, the option x or an unknown group";
	}
	return NULL;
}

/* Returns the size of the quantifier here, or 0. */
static size_t quantifier_size(const char *at)
{
	if (at[0] != '{')
		return is_one_of(at[0], "*+?");
	size_t size = 1 + strspn(at + 1, DIGITS);

	if (size > 1 && at[size] == ',')
		size += 1 + strspn(at + size + 1, DIGITS);
	return size > 1 && at[size] == '}' ? size + 1 : 0;
}

static const char *put_item(struct translation *translation)
{
	const char *at = translation->at;
	size_t quantifier = quantifier_size(at);

	if (at[0] == '\\')
		return put_outer_escape(translation);
	if (at[0] == '[')
		return put_class(translation);
	if (at[0] == '(') {
		const char *problem = put_group(translation);

		translation->depth += problem == NULL && translation->at[-1] != ')';
		return problem;
	}
	translation->depth -= at[0] == ')';
	if (at[0] == '.' && is_one_of(at[1], "*+") && translation->depth == 0 &&
	    translation->wildcards < PATTERN_WILDCARDS)
		buffer_append_format(translation->out, "(?C%u)", ++translation->wildcards);
	if (quantifier > 0 && at[quantifier] == '+')
		return "a nested quantifier";
	if (quantifier > 0 || is_one_of(at[0], "^$.|)"))
		copy(translation, quantifier > 0 ? quantifier : 1);
	else
		put_literal(translation);
	return NULL;
}

const char *pattern_translate(struct span pattern, struct buffer *into)
{
	struct buffer text = {0};
	const char *problem = NULL;

	if (pattern.size == 0)
		return NULL;
	if (!text_is_utf8(pattern) || memchr(pattern.data, 0, pattern.size) != NULL)
		return "invalid UTF-8 or a NUL character";
	buffer_append_span(&text, pattern);
	buffer_append(&text, "", 1);
	struct translation translation = {.at = (const char *)text.data, .out = into};

	/* The option J allows repeated group names. A backreference to such a name would mean another group than in .NET. */
	if (strstr(translation.at, "\\k") == NULL)
		buffer_append_string(into, "(?J)");
	for (const char *at = translation.at; *at != '\0'; at++)
		if (at[0] == '\\' && is_one_of(at[1], "k123456789"))
			translation.wildcards = PATTERN_WILDCARDS;
	while (problem == NULL && *translation.at != '\0')
		problem = put_item(&translation);
	buffer_close(&text);
	/* In .NET, \12 is an octal escape only if there is no group 12. */
	if (problem == NULL && translation.lowest_octal > 0 &&
	    translation.lowest_octal <= translation.groups)
		return "a backreference to a group after the ninth";
	/* .NET numbers named groups last, and lets a category of one case match the other. */
	if (problem == NULL && translation.has_named_group && translation.has_numbered_reference)
		return "numbered backreferences together with named groups";
	if (problem == NULL && translation.ignores_case && translation.has_case_category)
		return "the option i together with \\p{Lu}, \\p{Ll} or \\p{Lt}";
	return problem;
}
