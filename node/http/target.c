#include "node/http/target.h"

#include "base/hex.h"

static struct span before(struct span text, uint8_t byte)
{
	const uint8_t *end = text.size > 0 ? memchr(text.data, byte, text.size) : NULL;

	return span_of(text.data, end != NULL ? (size_t)(end - text.data) : text.size);
}

/* What is left behind the first `size` bytes and the one that ended them. */
static struct span behind(struct span text, size_t size)
{
	return size < text.size ? span_of(text.data + size + 1, text.size - size - 1)
				: (struct span){0};
}

/* Proxies send the whole address: http://host/path. */
static struct span without_host(struct span text)
{
	static const char scheme[] = "http://";

	if (text.size < sizeof scheme || memcmp(text.data, scheme, sizeof scheme - 1) != 0)
		return text;
	struct span rest = span_of(text.data + sizeof scheme - 1, text.size - sizeof scheme + 1);
	size_t host = before(rest, '/').size;

	return host < rest.size ? span_of(rest.data + host, rest.size - host) : span_of_string("/");
}

struct http_target http_target_of(struct span text)
{
	text = without_host(before(text, '#'));
	struct span path = before(text, '?');

	return (struct http_target){.path = path, .query = behind(text, path.size)};
}

static bool decode(struct span text, struct buffer *into)
{
	buffer_clear(into);
	for (size_t i = 0; i < text.size; i++) {
		uint8_t byte = text.data[i] == '+' ? ' ' : text.data[i];

		if (byte == '%') {
			if (i + 2 >= text.size || !hex_parse(text.data + i + 1, &byte, 1))
				return false;
			i += 2;
		}
		buffer_append(into, &byte, 1);
	}
	return true;
}

int http_target_next(struct http_target *target, struct buffer *name, struct buffer *value)
{
	struct span part = {0};

	while (target->query.size > 0 && part.size == 0) { /* a=1&&b=2 */
		part = before(target->query, '&');
		target->query = behind(target->query, part.size);
	}
	if (part.size == 0)
		return 0;
	struct span key = before(part, '=');

	return decode(key, name) && decode(behind(part, key.size), value) ? 1 : -1;
}
