#include "node/http/page.h"

#include "base/assert.h"
#include "node/net/session.h"
#include <stdio.h>

static const uint8_t index_html[] = {
#embed "page/index.html"
};
static const uint8_t page_svg[] = {
#embed "page/page.svg"
};
static const uint8_t openapi_json[] = {
#embed "openapi.json"
};
/* The Makefile bundles these two into the build directory. */
static const uint8_t page_js[] = {
#embed "page.js"
};
static const uint8_t page_css[] = {
#embed "page.css"
};

/* Allows only the node's own files, so that an event's text cannot inject scripts or styles. */
#define HEADERS                                                                                    \
	"Content-Security-Policy: default-src 'self'; frame-ancestors 'none'; base-uri 'none'\r\n" \
	"Referrer-Policy: no-referrer\r\n"

static const struct file {
	const char *path, *type;
	const uint8_t *data;
	size_t size;
} files[] = {
	{"/", "text/html; charset=utf-8", index_html, sizeof index_html},
	{"/page.js", "text/javascript; charset=utf-8", page_js, sizeof page_js},
	{"/page.css", "text/css; charset=utf-8", page_css, sizeof page_css},
	{"/page.svg", "image/svg+xml", page_svg, sizeof page_svg},
	{"/openapi.json", HTTP_JSON, openapi_json, sizeof openapi_json},
};

/* A browser that was sent to http:// where the node wants https://: nobody should type a token there. */
static void send_to_encrypted(struct http_exchange *exchange, struct span host, const char *path)
{
	char location[HTTP_FIELD_BYTES + 64];
	struct buffer none;

	buffer_init(&none);
	snprintf(location, sizeof location, "Location: https://%.*s%s\r\n", (int)host.size,
		 (const char *)host.data, path);
	http_exchange_reply(exchange, 307, NULL, &none, location);
}

void http_page_serve(struct http_exchange *exchange, struct http_target target)
{
	struct span host = buffer_span(&exchange->reader.request.host);
	const struct file *file = files;
	struct buffer body;

	while (!span_equal_string(target.path, file->path)) {
		file++;
		ASSERT(file < files + sizeof files / sizeof files[0]);
	}
	if (host.size > 0 && session_is_refused(exchange->session)) {
		send_to_encrypted(exchange, host, file->path);
		return;
	}
	buffer_init(&body);
	buffer_append(&body, file->data, file->size);
	http_exchange_reply(exchange, 200, file->type, &body, HEADERS);
}
