#include "node/http/page.h"

#include "base/assert.h"
#include "node/net/session.h"
#include <stdio.h>

/* The linker makes these names of the files' own. */
extern const uint8_t _binary_index_html_start[], _binary_index_html_end[];
extern const uint8_t _binary_page_js_start[], _binary_page_js_end[];
extern const uint8_t _binary_page_css_start[], _binary_page_css_end[];
extern const uint8_t _binary_page_svg_start[], _binary_page_svg_end[];
extern const uint8_t _binary_openapi_json_start[], _binary_openapi_json_end[];

/* Nothing comes from elsewhere, and no script or style from the text of an event. */
#define HEADERS                                                                                    \
	"Content-Security-Policy: default-src 'self'; frame-ancestors 'none'; base-uri 'none'\r\n" \
	"Referrer-Policy: no-referrer\r\n"

static const struct file {
	const char *path, *type;
	const uint8_t *start, *end;
} files[] = {
#define ENTRY(path, type, name)                                                                    \
	{                                                                                          \
		path, type, _binary_##name##_start, _binary_##name##_end                           \
	}
	ENTRY("/", "text/html; charset=utf-8", index_html),
	ENTRY("/page.js", "text/javascript; charset=utf-8", page_js),
	ENTRY("/page.css", "text/css; charset=utf-8", page_css),
	ENTRY("/page.svg", "image/svg+xml", page_svg),
	ENTRY("/openapi.json", HTTP_JSON, openapi_json),
#undef ENTRY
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
	buffer_append(&body, file->start, (size_t)(file->end - file->start));
	http_exchange_reply(exchange, 200, file->type, &body, HEADERS);
}
