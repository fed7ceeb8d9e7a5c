/* Errors as the maps that clients get. */
#include "node/net/error_answer.h"

#include "base/assert.h"
#include "base/msgpack.h"
#include "base/text.h"

void error_answer_begin(struct buffer *into, uint32_t extra, enum answer_code code,
			const char *message)
{
	ASSERT(code != ANSWER_OK && message != NULL);
	msgpack_write_map(into, 2 + extra);
	msgpack_write_string(into, "code");
	msgpack_write_string(into, answer_name(code));
	msgpack_write_string(into, "message");
	msgpack_write_string(into, message);
	/* Messages quote arguments, and end up in the logs of applications. */
	text_mask_tokens(into->data + into->size - strlen(message), strlen(message));
}

void error_answer_absent(struct buffer *into, const char *message, const char *what,
			 const char *owner, struct span name)
{
	error_answer_begin(into, 2, ANSWER_NOT_FOUND, message);
	msgpack_write_string(into, "what");
	msgpack_write_string(into, what);
	msgpack_write_string(into, owner);
	msgpack_write_str(into, name);
}

void error_answer_too_large(struct buffer *into, uint64_t limit, uint64_t size, const char *message)
{
	ASSERT(size > limit);
	error_answer_begin(into, 2, ANSWER_TOO_LARGE, message);
	msgpack_write_string(into, "limit");
	msgpack_write_u64(into, limit);
	msgpack_write_string(into, "size");
	msgpack_write_u64(into, size);
}

/* Nodes write the code first. */
enum answer_code error_answer_code(struct span error)
{
	struct msgpack_reader reader = msgpack_reader_of(error);
	struct span key, name;
	uint32_t pairs;

	if (!msgpack_read_map(&reader, &pairs) || !msgpack_read_bytes(&reader, &key) ||
	    !msgpack_read_bytes(&reader, &name))
		return ANSWER_INTERNAL;
	for (int code = ANSWER_OK + 1; code < ANSWER_COUNT; code++)
		if (span_equal_string(name, answer_name((enum answer_code)code)))
			return (enum answer_code)code;
	return ANSWER_INTERNAL;
}
