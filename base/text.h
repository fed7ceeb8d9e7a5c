/* What names may look like (docs/reference/protocol.md). Nodes and clients use the same rules. */
#ifndef BASE_TEXT_H
#define BASE_TEXT_H

#include "base/span.h"

/*
 * Nobody writes this stream. Whoever has logged in may list it, to learn how far the store is, and operators may ask whether an
 * append could check it.
 */
#define TEXT_READY_STREAM "annal-ready"

bool text_is_utf8(struct span text); /* well-formed: no surrogates, no overlong forms */

/* NULL when the name is allowed, else what is wrong with it, as the end of a sentence. */
const char *text_stream_name_problem(struct span name); /* for writing: refuses a leading '$' */
const char *text_label_problem(struct span label); /* event types and tags: 1-255 bytes of UTF-8 */
/* The same for writing: also refuses a zero byte, which ends C strings. */
const char *text_new_label_problem(struct span label);
/* Not wrong, but hardly meant: a blank that nobody sees makes another name for ever. */
bool text_has_blank_end(struct span name);
/* Without blanks at its ends: also no-break spaces and marks of no width, which are copied from documents. */
struct span text_trim(struct span text);
/* The same without the quotes around it, of either kind, that files of variables hand on as a part of the value. */
struct span text_bare(struct span text);

/*
 * Copies as much as fits and ends it with a zero. A byte that is no printable ASCII becomes '?',
 * because the text may be no UTF-8.
 */
void text_copy_printable(struct span from, char *into, size_t size);
/* A name as a message shows it: whole characters, as many as fit with "…" behind them, and '?' for control characters. */
void text_copy_name(struct span name, char *into, size_t size);

/*
 * Overwrites with '*' what looks like the secret of a token, even if it is cut short: more hexadecimal digits in a row than a UUID
 * has. The ID in a stream name, a component of a path and a "sha256:" fingerprint stay.
 */
void text_mask_tokens(uint8_t *text, size_t size);
/* Overwrites every run of 16 or more hexadecimal digits. Use it where a token is likely to be pasted by mistake. */
void text_mask_hex(uint8_t *text, size_t size);

/* Whether bytes have a text of 1 to TEXT_SEARCHED_BYTES in them, letters of ASCII in capitals or not. */
#define TEXT_SEARCHED_BYTES 255u
bool text_is_in(struct span text, struct span bytes);

/* The part of a stream name before the first '-'; the whole name if there is none. */
struct span text_category(struct span stream);
/* What is wrong with the name of a stream where a category is wanted: nothing is of that category. */
#define TEXT_NO_CATEGORY                                                                           \
	"must not contain '-': a category is the part of a stream name before the first '-'"

#endif
