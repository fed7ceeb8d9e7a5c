/*
 * Splits a byte stream into HTTP requests. llhttp does the parsing, or http-parser on systems without llhttp. This module
 * decides what is kept of a request and enforces the size limits. Pure; loop thread.
 */
#ifndef NODE_HTTP_READER_H
#define NODE_HTTP_READER_H

#include "node/net/translator.h"

#if __has_include(<llhttp.h>)
#include <llhttp.h>
#define http_method llhttp_method
typedef llhttp_t http_parser;
typedef llhttp_settings_t http_parser_settings;
#else
#include <http_parser.h>
#endif

#define HTTP_TARGET_BYTES 8192u  /* path and query */
#define HTTP_HEAD_BYTES   16384u /* request line and headers, target included */
#define HTTP_FIELD_BYTES                                                                           \
	2048u /* of a header that is looked at; cookies are of all sites of a host */

/* X(field, name in small letters): headers that are looked at. */
#define HTTP_FIELDS(X)                                                                             \
	X(host, "host")                                                                            \
	X(origin, "origin")                                                                        \
	X(authorization, "authorization")                                                          \
	X(accept, "accept")                                                                        \
	X(cookie_key, "annal-cookie-key")                                                          \
	X(cookie, "cookie")                                                                        \
	X(user_agent, "user-agent")                                                                \
	X(transfer_encoding, "transfer-encoding")                                                  \
	X(forwarded_for, "x-forwarded-for")                                                        \
	X(expect, "expect")                                                                        \
	X(last_event_id, "last-event-id")

/* One request. Header values are trimmed, and an absent header is an empty buffer. Trailers are ignored. */
struct http_request {
	enum http_method method;
	struct buffer target;
#define X(field, name) struct buffer field;
	HTTP_FIELDS(X)
#undef X
	struct buffer body;
	bool keep_alive;  /* the client wants to send another request */
	bool is_http_1_0; /* keep-alive is not the default, and there are no interim responses */
};

enum http_reading {
	HTTP_READ_MORE,  /* bytes are missing */
	HTTP_READ_ASKS,  /* the same, and the client waits for a word before it sends the body */
	HTTP_READ_WHOLE, /* a request is there until http_reader_next */
	HTTP_READ_BAD,   /* `status` and `problem` tell why; nothing can be read any more */
};

struct http_reader {
	http_parser parser;
	struct http_request request;
	struct buffer *value; /* of the header that is being read; NULL: nobody looks at it */
	char name[24];        /* of that header, in small letters, as far as it fits */
	size_t name_bytes;
	bool in_value;
	bool in_body; /* the headers are complete, so any further field is a trailer */
	bool begun;   /* a request is not whole */
	bool whole, asks;
	size_t head_bytes; /* of the request so far */
	uint64_t body_bytes_max;
	unsigned status; /* of HTTP_READ_BAD */
	const char *problem;
	/* These are only for a request that HTTP/2 has framed. */
	bool is_framed;
	bool has_new_head;
	uint64_t body_bytes; /* UINT64_MAX until the body has ended */
	/* These are only for llhttp. */
	size_t framing_bytes; /* since the request began or its body last grew */
	bool after_cr;
};

void http_reader_init(struct http_reader *reader, uint64_t body_bytes_max);
void http_reader_close(struct http_reader *reader);
/* *taken: bytes that belong to the request; those behind it are for the next call. */
enum http_reading http_reader_take(struct http_reader *reader, const uint8_t *bytes, size_t size,
				   size_t *taken);
/* Begins a request that needs no parser. http_reader_take then takes only its body, and also reports on the head. */
void http_reader_take_head(struct http_reader *reader, const struct translator_head *head);
/* Ends the body of such a request after so many more bytes. */
void http_reader_end_after(struct http_reader *reader, size_t bytes);
/* Returns whether http_reader_take has something to report even without more bytes. */
bool http_reader_has_news(const struct http_reader *reader);
/* Forgets the request that was whole. */
void http_reader_next(struct http_reader *reader);
/* Memory that the request in it takes. */
size_t http_reader_kept(const struct http_reader *reader);

#endif
