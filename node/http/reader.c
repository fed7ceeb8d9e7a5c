#include "node/http/reader.h"

#include "base/assert.h"
#include "base/limits.h"
#include <ctype.h>
#include <stdio.h>
#include <strings.h>

#define BODY_KEPT_BYTES (64 * KIB) /* memory that waits for the next body */

#ifdef LLHTTP_VERSION_MAJOR
#define http_should_keep_alive llhttp_should_keep_alive
#define FRAMING_BYTES          (80 * KIB) /* in a row, as in http-parser */
#endif

static struct http_reader *reader_of(http_parser *parser)
{
	return parser->data;
}

/* Returns what ends the parsing. From on_head, 1 and 2 mean something else to the parser. */
static int refuse(struct http_reader *reader, unsigned status, const char *problem)
{
	reader->status = status;
	reader->problem = problem;
	return -1;
}

/* ---- the head ---- */

static int on_begin(http_parser *parser)
{
	reader_of(parser)->begun = true;
	return 0;
}

/* llhttp does not limit the head, and http-parser has only one limit for the whole process. */
static bool fits_head(struct http_reader *reader, size_t size)
{
	reader->head_bytes += size;
	return reader->head_bytes <= HTTP_HEAD_BYTES;
}

static int on_target(http_parser *parser, const char *at, size_t size)
{
	struct http_reader *reader = reader_of(parser);

	if (reader->request.target.size + size > HTTP_TARGET_BYTES || !fits_head(reader, size))
		return refuse(reader, 414, "the URL is longer than 8192 bytes");
	buffer_append(&reader->request.target, at, size);
	return 0;
}

static int on_name(http_parser *parser, const char *at, size_t size)
{
	struct http_reader *reader = reader_of(parser);

	if (reader->in_value)
		reader->name_bytes = 0;
	reader->in_value = false;
	if (!fits_head(reader, size))
		return refuse(reader, 431, "the headers are longer than 16384 bytes");
	/* http-parser allows this, but a proxy may read such a header differently (RFC 9112, 5.1). */
	if (memchr(at, ' ', size) != NULL)
		return refuse(reader, 400, "a header name must not contain or end with a space");
	for (size_t i = 0; i < size; i++, reader->name_bytes++)
		if (reader->name_bytes < sizeof reader->name)
			reader->name[reader->name_bytes] = (char)tolower((unsigned char)at[i]);
	return 0;
}

static struct buffer *find_field(struct http_reader *reader)
{
	struct span name = span_of(reader->name, reader->name_bytes);

	if (reader->in_body || reader->name_bytes > sizeof reader->name)
		return NULL;
#define X(field, text)                                                                             \
	if (span_equal_string(name, text))                                                         \
		return &reader->request.field;
	HTTP_FIELDS(X)
#undef X
	return NULL;
}

/* Returns the separator that joins repeated lines of the current header, or NULL if it may appear only once. */
static const char *separator_of(const struct http_reader *reader)
{
	if (reader->value == &reader->request.cookie)
		return "; ";
	if (reader->value == &reader->request.accept ||
	    reader->value == &reader->request.forwarded_for)
		return ", ";
	return NULL;
}

static int on_value(http_parser *parser, const char *at, size_t size)
{
	struct http_reader *reader = reader_of(parser);

	if (!reader->in_value) {
		reader->value = find_field(reader);
		if (reader->value != NULL && reader->value->size > 0) {
			if (separator_of(reader) == NULL)
				return refuse(reader, 400,
					      "a header that may appear only once is repeated");
			buffer_append_string(reader->value, separator_of(reader));
		}
	}
	reader->in_value = true;
	if (!fits_head(reader, size))
		return refuse(reader, 431, "the headers are longer than 16384 bytes");
	if (reader->value == NULL)
		return 0;
	/* A JWT can be longer, and `hello` limits it. */
	if (separator_of(reader) == NULL && reader->value != &reader->request.authorization &&
	    reader->value->size + size > HTTP_FIELD_BYTES)
		return refuse(reader, 431, "a header is longer than 2048 bytes");
	buffer_append(reader->value, at, size);
	return 0;
}

/* Removes trailing whitespace. The parser has skipped the leading whitespace. */
static void trim(struct buffer *value)
{
	while (value->size > 0 && isblank(value->data[value->size - 1]))
		value->size--;
}

static bool equals_ignoring_case(const struct buffer *value, const char *text)
{
	return value->size == strlen(text) &&
	       strncasecmp((const char *)value->data, text, value->size) == 0;
}

/* UINT64_MAX stands for an undeclared length. */
static int check_length(struct http_reader *reader, uint64_t bytes)
{
	return bytes != UINT64_MAX && bytes > reader->body_bytes_max
		       ? refuse(reader, 413, "the body is longer than max-message allows")
		       : 0;
}

static int end_head(struct http_reader *reader, enum http_method method)
{
	struct http_request *request = &reader->request;

	reader->in_body = true;
#define X(field, text) trim(&request->field);
	HTTP_FIELDS(X)
#undef X
	request->method = method;
	reader->asks =
		!request->is_http_1_0 && equals_ignoring_case(&request->expect, "100-continue");
	return method == HTTP_CONNECT
		       ? refuse(reader, 405, "CONNECT is not supported: this node is not a proxy")
		       : 0;
}

/* Rejects a body that is too large, or whose encoding a proxy could read differently (RFC 9112, 6.1). */
static int check_framing(struct http_reader *reader)
{
	const struct http_request *request = &reader->request;
	const http_parser *parser = &reader->parser;

	if (check_length(reader, parser->content_length) != 0)
		return -1;
	if (request->transfer_encoding.size == 0)
		return 0;
	if (request->is_http_1_0)
		return refuse(reader, 400,
			      "HTTP/1.0 does not support Transfer-Encoding: send Content-Length");
	if (!equals_ignoring_case(&request->transfer_encoding, "chunked"))
		return refuse(reader, (parser->flags & F_CHUNKED) != 0 ? 501 : 400,
			      "the only supported Transfer-Encoding is chunked");
	return 0;
}

static int on_head(http_parser *parser)
{
	struct http_reader *reader = reader_of(parser);
	struct http_request *request = &reader->request;

	request->keep_alive = http_should_keep_alive(parser) != 0;
	request->is_http_1_0 = parser->http_minor == 0;
	if (end_head(reader, (enum http_method)parser->method) != 0)
		return -1;
	if (parser->http_major != 1)
		return refuse(reader, 505, "only HTTP/1.0 and HTTP/1.1 are supported");
	parser->upgrade = 0; /* a client that offers another protocol also accepts HTTP/1 */
	if (check_framing(reader) != 0)
		return -1;
	if (!request->is_http_1_0 && request->host.size == 0)
		return refuse(reader, 400, "HTTP/1.1 requires a Host header");
	return 0;
}

/* ---- the body ---- */

static int on_body(http_parser *parser, const char *at, size_t size)
{
	struct http_reader *reader = reader_of(parser);

	if (check_length(reader, reader->request.body.size + size) != 0)
		return -1;
	buffer_append(&reader->request.body, at, size);
	return 0;
}

static int on_whole(http_parser *parser)
{
	reader_of(parser)->whole = true;
#ifdef LLHTTP_VERSION_MAJOR
	return HPE_PAUSED;
#else
	http_parser_pause(parser, 1);
	return 0;
#endif
}

/* ---- the parser: parse() pauses after each request, and returns the number of bytes that it consumed ---- */

static const http_parser_settings callbacks = {
	.on_message_begin = on_begin,
	.on_url = on_target,
	.on_header_field = on_name,
	.on_header_value = on_value,
	.on_headers_complete = on_head,
	.on_body = on_body,
	.on_message_complete = on_whole,
};

#ifdef LLHTTP_VERSION_MAJOR
static void init_parser(http_parser *parser)
{
	llhttp_init(parser, HTTP_REQUEST, &callbacks);
	llhttp_set_lenient_version(parser, 1); /* on_head checks it, and responds with 505 */
}

static size_t execute(struct http_reader *reader, const char *bytes, size_t size)
{
	size_t body_bytes = reader->request.body.size;
	llhttp_errno_t status = llhttp_execute(&reader->parser, bytes, size);

	if (status == HPE_PAUSED)
		return (size_t)(llhttp_get_error_pos(&reader->parser) - bytes);
	if (status != HPE_OK && reader->problem == NULL)
		(void)refuse(reader, 400, llhttp_get_error_reason(&reader->parser));
	/* llhttp skips any amount of whitespace and chunk extensions without a callback. */
	reader->framing_bytes =
		reader->request.body.size > body_bytes ? 0 : reader->framing_bytes + size;
	if (reader->framing_bytes > FRAMING_BYTES && reader->problem == NULL)
		(void)refuse(reader, 431, "a header or chunk extension is too long");
	return size;
}

/*
 * Rewrites two things that http-parser accepts and llhttp rejects: non-ASCII bytes in the request line, which curl sends in a
 * query, and lines of the head that end without CR. llhttp 9.2 has an option for the latter, but it fails on the request line.
 */
static size_t parse(struct http_reader *reader, const char *bytes, size_t size)
{
	size_t taken = 0;

	llhttp_resume(&reader->parser);
	while (taken < size && !reader->whole && reader->problem == NULL) {
		bool in_head = !reader->in_body;
		bool in_line = in_head && reader->head_bytes == reader->request.target.size;
		size_t end = in_head ? taken + 1 : size;
		char escape[4];

		if (in_line && !isascii(bytes[taken])) {
			snprintf(escape, sizeof escape, "%%%02X", (unsigned char)bytes[taken++]);
			(void)execute(reader, escape, 3);
			continue;
		}
		if (in_head && bytes[taken] == '\n' && !reader->after_cr)
			(void)execute(reader, "\r", 1);
		while (end < size && isascii(bytes[end]) && bytes[end] != '\n')
			end++;
		reader->after_cr = bytes[end - 1] == '\r';
		taken += execute(reader, bytes + taken, end - taken);
	}
	return taken;
}
#else
static void init_parser(http_parser *parser)
{
	http_parser_init(parser, HTTP_REQUEST);
}

static size_t parse(struct http_reader *reader, const char *bytes, size_t size)
{
	http_parser_pause(&reader->parser, 0);
	size_t taken = http_parser_execute(&reader->parser, &callbacks, bytes, size);
	enum http_errno status = HTTP_PARSER_ERRNO(&reader->parser);

	if (status != HPE_OK && status != HPE_PAUSED && reader->problem == NULL)
		(void)refuse(reader, status == HPE_HEADER_OVERFLOW ? 431 : 400,
			     http_errno_description(status));
	return taken;
}
#endif

/* ---- requests that HTTP/2 has framed: they take the parser's callbacks, without the parser ---- */

/* No route accepts the other methods, so they are all treated as PUT. */
static enum http_method method_of(struct span name)
{
	return span_equal_string(name, "POST")      ? HTTP_POST
	       : span_equal_string(name, "GET")     ? HTTP_GET
	       : span_equal_string(name, "HEAD")    ? HTTP_HEAD
	       : span_equal_string(name, "OPTIONS") ? HTTP_OPTIONS
	       : span_equal_string(name, "CONNECT") ? HTTP_CONNECT
						    : HTTP_PUT;
}

void http_reader_take_head(struct http_reader *reader, const struct translator_head *head)
{
	http_parser *parser = &reader->parser;
	const char *fields = (const char *)head->fields.data;
	int rc = on_target(parser, (const char *)head->target.data, head->target.size);

	reader->begun = reader->is_framed = reader->has_new_head = true;
	reader->body_bytes = UINT64_MAX;
	reader->request.keep_alive = true;
	for (size_t at = 0; rc == 0 && at < head->fields.size;) {
		const char *name = fields + at, *value = name + strlen(name) + 1;

		at = (size_t)(value - fields) + strlen(value) + 1;
		value += strspn(value, " \t");
		rc = on_name(parser, name, strlen(name));
		if (rc == 0)
			rc = on_value(parser, value, strlen(value));
	}
	if (rc == 0 && end_head(reader, method_of(head->method)) == 0)
		(void)check_length(reader, head->content_length);
}

void http_reader_end_after(struct http_reader *reader, size_t bytes)
{
	reader->body_bytes = reader->request.body.size + bytes;
}

bool http_reader_has_news(const struct http_reader *reader)
{
	return reader->is_framed &&
	       (reader->has_new_head || reader->request.body.size == reader->body_bytes);
}

/* The head is reported by itself, because its client may be waiting for an interim response. */
static size_t take_framed(struct http_reader *reader, const char *bytes, size_t size)
{
	const bool is_head = reader->has_new_head;

	reader->has_new_head = false;
	if (is_head || on_body(&reader->parser, bytes, size) != 0)
		return 0;
	reader->whole = reader->request.body.size == reader->body_bytes;
	return size;
}

/* ---- public functions ---- */

void http_reader_init(struct http_reader *reader, uint64_t body_bytes_max)
{
	*reader = (struct http_reader){.body_bytes_max = body_bytes_max};
	init_parser(&reader->parser);
	reader->parser.data = reader;
}

static void clear(struct buffer *buffer)
{
	if (buffer->capacity > BODY_KEPT_BYTES)
		buffer_close(buffer);
	else
		buffer_clear(buffer);
}

void http_reader_next(struct http_reader *reader)
{
	struct http_request *request = &reader->request;

	ASSERT(reader->whole);
	clear(&request->target);
	clear(&request->body);
#define X(field, text) clear(&request->field);
	HTTP_FIELDS(X)
#undef X
	request->method = HTTP_GET; /* an error response must not be taken for a response to HEAD */
	reader->in_body = false;
	reader->whole = false;
	reader->begun = false;
	reader->is_framed = false;
	reader->head_bytes = 0;
	reader->framing_bytes = 0;
	reader->after_cr = false;
	reader->name_bytes = 0;
	reader->in_value = false;
}

void http_reader_close(struct http_reader *reader)
{
	struct http_request *request = &reader->request;

	buffer_close(&request->target);
	buffer_close(&request->body);
#define X(field, text) buffer_close(&request->field);
	HTTP_FIELDS(X)
#undef X
}

enum http_reading http_reader_take(struct http_reader *reader, const uint8_t *bytes, size_t size,
				   size_t *taken)
{
	ASSERT(!reader->whole && (reader->problem == NULL || reader->has_new_head));
	reader->asks &= reader->has_new_head;
	*taken = reader->is_framed ? take_framed(reader, (const char *)bytes, size)
		 : size > 0        ? parse(reader, (const char *)bytes, size)
				   : 0;
	if (reader->whole)
		return HTTP_READ_WHOLE;
	if (reader->problem != NULL)
		return HTTP_READ_BAD;
	return reader->asks ? HTTP_READ_ASKS : HTTP_READ_MORE;
}

size_t http_reader_kept(const struct http_reader *reader)
{
	return reader->head_bytes + reader->request.body.size;
}
