/* Lists the tokens that will expire, for the metrics and the log. Loop thread. */
#ifndef NODE_ACCESS_TOKEN_EXPIRY_H
#define NODE_ACCESS_TOKEN_EXPIRY_H

#include "base/buffer.h"

#define TOKEN_EXPIRY_LISTED 1000u

struct access;

struct token_expiry {
	struct span name;
	int64_t at_ns;
};

/*
 * Fills an empty buffer with the valid tokens that expire first, in that order, and returns their number. The names stay valid until
 * the accounts are updated. `access` may be NULL.
 */
size_t token_expiry_list(struct access *access, struct buffer *tokens);
/* Logs a warning if a token expires within two weeks, and returns whether one does. */
bool token_expiry_warn(struct access *access);

#endif
