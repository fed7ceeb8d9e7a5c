/*
 * JSON as RFC 8259 writes it, found and not built: values stay the bytes that they are, so a number may have any
 * size, and 16 MB of small ones cost no memory. The one judge of what JSON is, for import, read and export. That
 * the bytes are UTF-8 is for the caller to see to (text_is_utf8).
 */
#ifndef BASE_JSON_SCAN_H
#define BASE_JSON_SCAN_H

#include "base/buffer.h"

#define SCAN_DEPTH_MAX  65536u /* of what is called JSON; deeper, it is text */
#define SCAN_DEPTH_MORE 64u    /* for what stands around it in a file */

struct scan_problem {
	const uint8_t *at; /* the end of the text: it ends too early */
	const char *what;  /* as the end of a sentence: "a value is wanted" */
};

const uint8_t *scan_space(const uint8_t *at, const uint8_t *end);
/* Behind the value at `at`, or NULL with the problem. */
const uint8_t *scan_value(const uint8_t *at, const uint8_t *end, struct scan_problem *problem);
/* Behind the string at `at`, whose bytes are those between its quotes, escapes and all. */
const uint8_t *scan_string(const uint8_t *at, const uint8_t *end, struct span *inner,
			   struct scan_problem *problem);
/* One value, with white space around it at most. */
bool scan_is_json(struct span text);
/* Also requires at most `depth_max` levels of arrays and objects. */
bool scan_is_shallow_json(struct span text, uint32_t depth_max);
uint32_t scan_depth(struct span json); /* how deeply what is JSON is nested */

/* An object, member by member; begins with `at` at its brace. */
struct scan_object {
	const uint8_t *at, *end;
	bool begun;
};

/* 1 and the next member, 0 behind the last one (then `at` is behind the object), -1 with the problem. */
int scan_member(struct scan_object *object, struct span *key, struct span *value,
		struct scan_problem *problem);

/* Takes the next element. `rest` starts as an array that is valid JSON. Returns false after the last element. */
bool scan_element(struct span *rest, struct span *value);

/* Returns the text without the byte order mark that some of .NET's writers put before it. */
struct span scan_without_mark(struct span text);
/* Returns whether a key from scan_member is the wanted one. May overwrite `scratch`. */
bool scan_is_key(struct span escaped, struct span wanted, struct buffer *scratch);
/* Returns valid JSON without the white space around it. */
struct span scan_trim(struct span json);
/* Appends the text of a scanned value. Returns false if it is not a string, or if scan_unescape rejects it. */
bool scan_text(struct span value, struct buffer *into);
/* What the inside of a string says. False: half of a surrogate pair, which is no character. */
bool scan_unescape(struct span inner, struct buffer *into);
/* The same JSON without white space between its parts. */
void scan_compact(struct span json, struct buffer *into);

#endif
