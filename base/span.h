/* A borrowed run of bytes: never owned, valid as long as what it points into. */
#ifndef BASE_SPAN_H
#define BASE_SPAN_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct span {
	const uint8_t *data;
	size_t size; /* bytes */
};

static inline struct span span_of(const void *data, size_t size)
{
	return (struct span){.data = data, .size = size};
}

static inline struct span span_of_string(const char *text)
{
	return span_of(text, strlen(text));
}

static inline bool span_equal(struct span a, struct span b)
{
	return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

/* As bytes, the shorter one first: below 0, 0, above 0. */
static inline int span_compare(struct span a, struct span b)
{
	size_t common = a.size < b.size ? a.size : b.size;
	int order = common > 0 ? memcmp(a.data, b.data, common) : 0;

	return order != 0 ? order : (a.size > b.size) - (a.size < b.size);
}

static inline bool span_begins_with(struct span name, struct span prefix)
{
	return name.size >= prefix.size &&
	       (prefix.size == 0 || memcmp(name.data, prefix.data, prefix.size) == 0);
}

/* It begins so, and has more behind that. */
static inline bool span_extends(struct span name, const char *prefix)
{
	return name.size > strlen(prefix) && span_begins_with(name, span_of_string(prefix));
}

/* Most names that are compared differ in their first byte. */
static inline bool span_equal_string(struct span a, const char *text)
{
	if (a.size > 0 && a.data[0] != (uint8_t)text[0])
		return false;
	return span_equal(a, span_of_string(text));
}

#endif
