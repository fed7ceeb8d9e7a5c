/* Base64 with padding (RFC 4648). Both functions append to `into`. */
#ifndef BASE_BASE64_H
#define BASE_BASE64_H

#include "base/buffer.h"

void base64_encode(struct buffer *into, struct span bytes);
/* Returns false if `text` is not valid base64. Part of it may have been decoded by then. */
bool base64_decode(const char *text, size_t size, struct buffer *into);

#endif
