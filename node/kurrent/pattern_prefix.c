/* Finds the literal prefixes that a regular expression requires. It is conservative: in doubt, a prefix is shorter, or there is none. */
#include "node/kurrent/pattern.h"

#include "node/grpc/proto.h"

#include <ctype.h>

#define DEPTH_MAX 8u /* of the groups at the start of a pattern */

static bool is_one_of(char character, const char *set)
{
	return character != '\0' && strchr(set, character) != NULL;
}

/* Returns the end of the escape, class or character at `at`. */
static const char *skip_item(const char *at)
{
	if (at[0] == '\\')
		return at + (at[1] != '\0' ? 2 : 1);
	if (at[0] != '[')
		return at + 1;
	at += at[1] == '^' ? 2 : 1;
	for (const char *first = at; *at != '\0' && (at == first || *at != ']');)
		at += at[0] == '\\' && at[1] != '\0' ? 2 : 1;
	return *at != '\0' ? at + 1 : at;
}

/* Returns the first of the `ends` that is outside all groups which open from `at` on, or the end of the pattern. */
static const char *find_outer(const char *at, const char *ends)
{
	for (int depth = 0; *at != '\0' && (depth > 0 || !is_one_of(*at, ends)); at = skip_item(at))
		depth += (*at == '(') - (*at == ')');
	return at;
}

/* Returns whether the item before `at` may have a quantifier that allows zero repetitions. */
static bool may_be_optional(const char *at)
{
	return is_one_of(at[*at == '+'], "*?{");
}

static bool add_literal(const char *at, struct buffer *into)
{
	struct buffer prefix = {0};

	for (;; at++) {
		bool is_escaped = at[0] == '\\' && is_one_of(at[1], "\\^$.|?*+()[]{}-/:#@ ");

		at += is_escaped;
		if (!(is_escaped || isalnum((unsigned char)*at) || is_one_of(*at, "-_/:#@ ")) ||
		    may_be_optional(at + 1))
			break;
		buffer_append(&prefix, at, 1);
	}
	bool is_found = prefix.size > 0;

	if (is_found)
		proto_list_add_bytes(into, buffer_span(&prefix));
	buffer_close(&prefix);
	return is_found;
}

/* Adds a prefix for each alternative of the pattern or group that starts at `at`. */
// NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX bounds it
static bool add_alternatives(const char *at, bool is_anchored, unsigned depth, struct buffer *into)
{
	for (;; at++) {
		const char *start = at + (*at == '^');
		bool has_anchor = is_anchored || *at == '^';

		if (*start == '(') {
			const char *inside = start + (strncmp(start, "(?:", 3) == 0 ? 3 : 1);
			const char *end = find_outer(inside, ")");

			if (depth == DEPTH_MAX || *end != ')' || may_be_optional(end + 1) ||
			    !add_alternatives(inside, has_anchor, depth + 1, into))
				return false;
		} else if (!has_anchor || !add_literal(start, into)) {
			return false;
		}
		at = find_outer(at, "|)");
		if (*at != '|')
			return true;
	}
}

/* An option changes what later alternatives match, and a comment can separate an item from its quantifier. */
static bool has_option_or_comment(const char *at)
{
	for (; *at != '\0'; at = skip_item(at))
		if (at[0] == '(' && at[1] == '?' && !is_one_of(at[2], ":=!<>'"))
			return true;
	return false;
}

void pattern_prefixes(struct span pattern, struct buffer *into)
{
	struct buffer text = {0};

	buffer_append_span(&text, pattern);
	buffer_append(&text, "", 1);
	if (has_option_or_comment((const char *)text.data) ||
	    !add_alternatives((const char *)text.data, false, 0, into))
		buffer_close(into);
	buffer_close(&text);
}
