/*
 * What waits to be sent on one connection: a few buffers that go out in one system call. A large buffer is taken as
 * it is; small ones are copied into one. Loop thread.
 */
#ifndef NODE_OUTPUT_H
#define NODE_OUTPUT_H

#include "base/buffer.h"
#include "base/limits.h"

#define OUTPUT_PARTS       32u
#define OUTPUT_SPARE_BYTES (256 * KIB) /* the largest empty buffer that a connection keeps */

struct page_pool;

struct output {
	struct buffer parts[OUTPUT_PARTS];
	/* empty; its memory is given to a session in exchange for a full buffer */
	struct buffer spare;
	uint32_t count;
	size_t bytes; /* of all parts */
};

void output_init(struct output *output);
void output_close(struct output *output);
/* Adds the bytes of `from` behind the others, and leaves it empty, perhaps with other memory. */
void output_add(struct output *output, struct buffer *from);
/* Everything was sent. The memory of large buffers goes to `pages`. */
void output_clear(struct output *output, struct page_pool *pages);
/* Frees a buffer that is empty, unless it is small enough for every idle connection to keep one. */
void output_trim(struct buffer *buffer);
/* The bytes behind the first `skipped` ones as spans; returns how many spans, OUTPUT_PARTS at most. */
uint32_t output_spans(const struct output *output, size_t skipped, struct span spans[OUTPUT_PARTS]);

#endif
