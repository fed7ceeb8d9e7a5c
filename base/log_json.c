#include "base/log_json.h"

#include "base/assert.h"

struct writer {
	char *into;
	size_t size;
	struct span module;
	bool has_message; /* what follows has keys of its own */
};

static void put(struct writer *writer, const char *text, size_t size)
{
	memcpy(writer->into + writer->size, text, size);
	writer->size += size;
}

/* A line may have been cut within a character, so only ASCII is sure to be one. */
static void put_byte(struct writer *writer, char byte)
{
	if (byte == '"' || byte == '\\')
		put(writer, "\\", 1);
	put(writer, (unsigned char)byte < 0x80 ? &byte : "?", 1);
}

static void put_string(struct writer *writer, struct span text)
{
	put(writer, "\"", 1);
	for (size_t i = 0; i < text.size; i++)
		put_byte(writer, (char)text.data[i]);
	put(writer, "\"", 1);
}

/* What each line has. Another value of that name gets the module's before it: replica_level. */
static bool is_taken(struct span key)
{
	static const char *const names[] = {"time", "level", "module", "node", "msg"};

	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
		if (span_equal_string(key, names[i]))
			return true;
	return false;
}

static void put_key(struct writer *writer, struct span key)
{
	put(writer, ",", writer->size > 1);
	put(writer, "\"", 1);
	if (writer->has_message && is_taken(key)) {
		put(writer, (const char *)writer->module.data, writer->module.size);
		put(writer, "_", 1);
	}
	for (size_t i = 0; i < key.size; i++)
		put_byte(writer, (char)key.data[i]);
	put(writer, "\":", 2);
	writer->has_message |= span_equal_string(key, "msg");
}

/* More digits than a reader of JSON keeps exactly are text. */
static bool is_number(struct span value)
{
	for (size_t i = 0; i < value.size; i++)
		if (value.data[i] < '0' || value.data[i] > '9')
			return false;
	return value.size > 0 && value.size <= 15 && (value.data[0] != '0' || value.size == 1);
}

static struct span take_word(struct span *line)
{
	const uint8_t *blank = line->size > 0 ? memchr(line->data, ' ', line->size) : NULL;
	struct span word =
		span_of(line->data, blank != NULL ? (size_t)(blank - line->data) : line->size);
	size_t taken = word.size + (blank != NULL);

	*line = span_of(line->data + taken, line->size - taken);
	return word;
}

/* Copies a quoted value, in which quotes and backslashes are escaped (log_fields.h). */
static void put_quoted(struct writer *writer, struct span *line)
{
	size_t at = 1;

	put(writer, "\"", 1);
	for (; at < line->size; at++) {
		bool ends = at + 1 == line->size || line->data[at + 1] == ' ';
		bool escapes = line->data[at] == '\\' && at + 1 < line->size &&
			       (line->data[at + 1] == '"' || line->data[at + 1] == '\\');

		if (line->data[at] == '"' && ends)
			break;
		at += escapes;
		put_byte(writer, (char)line->data[at]);
	}
	put(writer, "\"", 1);
	at += at < line->size; /* the quote */
	at += at < line->size; /* the blank */
	*line = span_of(line->data + at, line->size - at);
}

static void put_pair(struct writer *writer, struct span *line)
{
	const uint8_t *blank = memchr(line->data, ' ', line->size);
	const uint8_t *equals = memchr(line->data, '=', line->size);

	if (equals == NULL || (blank != NULL && blank < equals)) {
		struct span word = take_word(line);

		if (word.size == 0)
			return;
		put_key(writer, span_of_string("text"));
		put_string(writer, word);
		return;
	}
	size_t key = (size_t)(equals - line->data);

	put_key(writer, span_of(line->data, key));
	*line = span_of(equals + 1, line->size - key - 1);
	if (line->size > 0 && line->data[0] == '"') {
		put_quoted(writer, line);
		return;
	}
	struct span value = take_word(line);

	if (is_number(value))
		put(writer, (const char *)value.data, value.size);
	else
		put_string(writer, value);
}

size_t log_json_write(struct span line, char *into, size_t room)
{
	static const char *const first[] = {"time", "level", "module"};
	struct writer writer = {.into = into};

	ASSERT(room >= LOG_JSON_ROOM(line.size));
	put(&writer, "{", 1);
	for (size_t i = 0; i < sizeof first / sizeof first[0]; i++) {
		put_key(&writer, span_of_string(first[i]));
		writer.module = take_word(&line);
		put_string(&writer, writer.module);
	}
	while (line.size > 0)
		put_pair(&writer, &line);
	put(&writer, "}", 1);
	return writer.size;
}
