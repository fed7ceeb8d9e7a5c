/* What an HTTP answer looks like. Pure; any thread. */
#ifndef NODE_HTTP_REPLY_H
#define NODE_HTTP_REPLY_H

#include "base/buffer.h"
#include "base/format/status_code.h"

#define HTTP_JSON "application/json"
#define HTTP_TEXT "text/plain; charset=utf-8"

struct http_head {
	unsigned status;
	const char *type; /* of the body; NULL: there is none */
	bool endless;     /* the body ends with the connection */
	size_t body_bytes;
	bool keep_alive;
	bool is_http_1_0; /* of the request: the client must be told that the connection stays open */
	const char *more;    /* further headers, each with its end of line; "" for none */
	struct span allowed; /* the origin whose pages may read this; empty: no other's */
};

void http_head_write(struct buffer *into, const struct http_head *head);
/* The status that stands for an error of the protocol. */
unsigned http_status_of(enum status_code code);
/* By its name, as in an error map. 500 for one that is not known. */
unsigned http_status_of_name(struct span name);
/* {"code": …, "message": …} */
void http_error_write(struct buffer *into, enum status_code code, const char *message);

#endif
