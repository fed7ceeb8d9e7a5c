/* The map of an error as a client gets it: {code, message, …}. */
#ifndef NODE_ERROR_ANSWER_H
#define NODE_ERROR_ANSWER_H

#include "base/buffer.h"
#include "base/format/status_code.h"

/* Write a map header for `extra` more pairs, then code and message; the caller adds the pairs. */
void error_answer_begin(struct buffer *into, uint32_t extra, enum status_code code,
			const char *message);
/* The whole map of NOT_FOUND {what, …}: whose it would be stands under `owner`, "stream" for example. */
void error_answer_absent(struct buffer *into, const char *message, const char *what,
			 const char *owner, struct span name);
/* The code in such a map; STATUS_INTERNAL for one that this version does not know. */
enum status_code error_answer_code(struct span error);
/* The whole map of TOO_LARGE {limit, size}. */
void error_answer_too_large(struct buffer *into, uint64_t limit, uint64_t size,
			    const char *message);

#define ERROR_REASON_ACCOUNT_LIMIT "account_limit"
/* Writes OVERLOADED {retry_after_ms, reason, name}: a user or token has reached the limit of that name. */
void error_answer_account_limit(struct buffer *into, const char *name, uint64_t retry_after_ms,
				const char *message);
bool error_answer_is_account_limit(struct span error);

#endif
