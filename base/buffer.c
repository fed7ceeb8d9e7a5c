#include "base/buffer.h"

#include "base/assert.h"
#include "base/memory.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define CAPACITY_MIN 64u

static void buffer_check(const struct buffer *buffer)
{
	ASSERT(buffer->size <= buffer->capacity);
	ASSERT((buffer->data == NULL) == (buffer->capacity == 0));
}

void buffer_init(struct buffer *buffer)
{
	*buffer = (struct buffer){0};
}

void buffer_close(struct buffer *buffer)
{
	memory_free(buffer->data);
	buffer_init(buffer);
}

void buffer_clear(struct buffer *buffer)
{
	buffer->size = 0;
}

uint8_t *buffer_grow(struct buffer *buffer, size_t more)
{
	size_t wanted = buffer->size + more, capacity = buffer->capacity * 2;

	buffer_check(buffer);
	ASSERT(more <= SIZE_MAX / 4 && buffer->size <= SIZE_MAX / 4);
	if (capacity < CAPACITY_MIN)
		capacity = CAPACITY_MIN;
	if (capacity < wanted)
		capacity = wanted;
	buffer->data = memory_resize(buffer->data, capacity);
	buffer->capacity = capacity;
	return buffer->data + buffer->size;
}

void buffer_append_span(struct buffer *buffer, struct span span)
{
	buffer_append(buffer, span.data, span.size);
}

void buffer_append_string(struct buffer *buffer, const char *text)
{
	buffer_append(buffer, text, strlen(text));
}

void buffer_append_format(struct buffer *buffer, const char *format, ...)
{
	va_list args;
	char *text;

	va_start(args, format);
	int size = vasprintf(&text, format, args);

	va_end(args);
	buffer_append(buffer, memory_or_stop(size >= 0 ? text : NULL), (size_t)size);
	free(text);
}

void buffer_consume(struct buffer *buffer, size_t size)
{
	buffer_check(buffer);
	ASSERT(size <= buffer->size);
	if (size == 0)
		return;
	buffer->size -= size;
	memmove(buffer->data, buffer->data + size, buffer->size);
}

uint8_t *buffer_take(struct buffer *buffer, size_t *size)
{
	uint8_t *data = buffer->data;

	buffer_check(buffer);
	ASSERT(size != NULL);
	*size = buffer->size;
	buffer_init(buffer);
	return data;
}
