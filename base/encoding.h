/* How the text of a file is written: UTF-8, or UTF-16 and UTF-32 as Windows saves them. */
#ifndef CLIENT_ENCODING_H
#define CLIENT_ENCODING_H

#include "base/buffer.h"
#include "base/error.h"

struct encoding {
	uint8_t unit_bytes; /* 1: UTF-8 */
	bool big_endian;
	uint8_t mark_bytes; /* of the mark in front, which is no text */
};

#define ENCODING_HEAD_BYTES 4u

/*
 * Tells the encoding by the mark at the beginning. Without a mark, a zero beside the first
 * character tells UTF-16, because files that annal reads begin with ASCII.
 */
struct encoding encoding_find(struct span head);
/*
 * Moves all whole characters from `from` to the end of `into`, as UTF-8. 0, or -EINVAL for half of
 * a surrogate pair.
 */
int encoding_convert(struct encoding encoding, struct buffer *from, struct buffer *into,
		     struct error *error);
void encoding_append(struct buffer *into, uint32_t character); /* as UTF-8 */
/* Reads a file of less than 1 MiB into an empty buffer, as UTF-8 without a byte order mark. Errors call the file a `kind`. */
int encoding_read_file(const char *path, const char *kind, struct buffer *text,
		       struct error *error);

#endif
