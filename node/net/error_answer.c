/* Errors as the maps that clients get. */
#include "node/net/error_answer.h"

#include "base/assert.h"
#include "base/mp_tree.h"
#include "base/text.h"

void error_answer_begin(struct buffer *into, uint32_t extra, enum status_code code,
			const char *message)
{
	ASSERT(code != STATUS_OK && message != NULL);
	mp_write_map(into, 2 + extra);
	mp_put_string(into, "code", status_name(code));
	mp_put_string(into, "message", message);
	/* Messages quote arguments, and end up in the logs of applications. */
	text_mask_tokens(into->data + into->size - strlen(message), strlen(message));
}

void error_answer_absent(struct buffer *into, const char *message, const char *what,
			 const char *owner, struct span name)
{
	error_answer_begin(into, 2, STATUS_NOT_FOUND, message);
	mp_put_string(into, "what", what);
	mp_write_string(into, owner);
	mp_write_str(into, name);
}

void error_answer_too_large(struct buffer *into, uint64_t limit, uint64_t size, const char *message)
{
	error_answer_begin(into, 2, STATUS_TOO_LARGE, message);
	mp_put_u64(into, "limit", limit);
	mp_put_u64(into, "size", size);
}

enum status_code error_answer_code(struct span error)
{
	MP_UNPACK(map, error);
	const msgpack_object *name = mp_get(map, "code");

	for (int code = STATUS_OK + 1; code < STATUS_COUNT; code++)
		if (mp_equals(name, status_name((enum status_code)code)))
			return (enum status_code)code;
	return STATUS_INTERNAL;
}

void error_answer_account_limit(struct buffer *into, const char *name, uint64_t retry_after_ms,
				const char *message)
{
	error_answer_begin(into, 3, STATUS_OVERLOADED, message);
	mp_put_u64(into, "retry_after_ms", retry_after_ms);
	mp_put_string(into, "reason", ERROR_REASON_ACCOUNT_LIMIT);
	mp_put_string(into, "name", name);
}

bool error_answer_is_account_limit(struct span error)
{
	MP_UNPACK(map, error);

	return mp_equals(mp_get(map, "reason"), ERROR_REASON_ACCOUNT_LIMIT);
}
