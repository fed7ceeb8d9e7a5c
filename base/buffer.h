/* A growable run of bytes that it owns. Not thread-safe. Growth doubles; memory never runs out
 * (memory.h). */
#ifndef BASE_BUFFER_H
#define BASE_BUFFER_H

#include "base/assert.h"
#include "base/bytes.h"
#include "base/span.h"

struct buffer {
	uint8_t *data;
	size_t size;     /* bytes in use */
	size_t capacity; /* bytes allocated */
};

void buffer_init(struct buffer *buffer);  /* allocates nothing */
void buffer_close(struct buffer *buffer); /* frees; ready for use again */
void buffer_clear(struct buffer *buffer); /* size 0, memory kept */

uint8_t *buffer_grow(struct buffer *buffer, size_t more); /* for buffer_reserve */
/* Make room for `more` bytes behind the size; the pointer to that room. */
static inline uint8_t *buffer_reserve(struct buffer *buffer, size_t more)
{
	ASSERT(buffer->size <= buffer->capacity);
	if (buffer->data == NULL || more > buffer->capacity - buffer->size)
		return buffer_grow(buffer, more);
	return buffer->data + buffer->size;
}
/* Inline, so that appending a small struct needs no call of memcpy. */
static inline void buffer_append(struct buffer *buffer, const void *data, size_t size)
{
	if (size == 0)
		return;
	ASSERT(data != NULL);
	memcpy(buffer_reserve(buffer, size), data, size);
	buffer->size += size;
}
void buffer_append_span(struct buffer *buffer, struct span span);
/* These two append text without its terminating zero. */
void buffer_append_string(struct buffer *buffer, const char *text);
void buffer_append_format(struct buffer *buffer, const char *format, ...)
	__attribute__((format(printf, 2, 3)));
static inline void buffer_append_le64(struct buffer *buffer, uint64_t value)
{
	bytes_set_le64(buffer_reserve(buffer, 8), value);
	buffer->size += 8;
}
/* Drop the first `size` bytes, moving the rest to the front. */
void buffer_consume(struct buffer *buffer, size_t size);
/* Hand the memory over to the caller (memory_free it), leaving the buffer empty. */
uint8_t *buffer_take(struct buffer *buffer, size_t *size);

static inline struct span buffer_span(const struct buffer *buffer)
{
	return span_of(buffer->data, buffer->size);
}

#endif
