#include "node/http/reply.h"

#include "base/assert.h"
#include "base/json/write.h"
#include <stdio.h>
#include <time.h>

static const struct {
	unsigned status;
	const char *reason;
} reasons[] = {
	{200, "OK"},
	{204, "No Content"},
	{307, "Temporary Redirect"},
	{400, "Bad Request"},
	{401, "Unauthorized"},
	{403, "Forbidden"},
	{404, "Not Found"},
	{405, "Method Not Allowed"},
	{408, "Request Timeout"},
	{409, "Conflict"},
	{410, "Gone"},
	{413, "Content Too Large"},
	{414, "URI Too Long"},
	{421, "Misdirected Request"},
	{429, "Too Many Requests"},
	{431, "Request Header Fields Too Large"},
	{500, "Internal Server Error"},
	{501, "Not Implemented"},
	{503, "Service Unavailable"},
	{504, "Gateway Timeout"},
	{505, "HTTP Version Not Supported"},
};

/* Those that are not here say that the request cannot be done as it is: 400. */
static const unsigned statuses[STATUS_COUNT] = {
	[STATUS_UNKNOWN_METHOD] = 404,
	[STATUS_TOO_LARGE] = 413,
	[STATUS_WRONG_EXPECTED_VERSION] = 409,
	[STATUS_CONDITION_FAILED] = 409,
	[STATUS_EVENT_ID_CONFLICT] = 409,
	[STATUS_CHECKPOINT_CONFLICT] = 409,
	[STATUS_CLAIM_HELD] = 409,
	[STATUS_LEASE_LOST] = 409,
	[STATUS_STREAM_NOT_FOUND] = 404,
	[STATUS_STREAM_DELETED] = 410,
	[STATUS_STREAM_TOMBSTONED] = 410,
	[STATUS_NOT_FOUND] = 404,
	[STATUS_NOT_LEADER] = 421,
	[STATUS_NO_LEADER] = 503,
	[STATUS_TIMEOUT] = 504,
	[STATUS_OVERLOADED] = 503,
	[STATUS_NOT_READY] = 503,
	[STATUS_UNAUTHENTICATED] = 401,
	[STATUS_ACCESS_DENIED] = 403,
	[STATUS_SHUTTING_DOWN] = 503,
	[STATUS_INTERNAL] = 500,
};

unsigned http_status_of(enum status_code code)
{
	ASSERT(code > STATUS_OK && code < STATUS_COUNT);
	return statuses[code] != 0 ? statuses[code] : 400;
}

unsigned http_status_of_name(struct span name)
{
	for (int code = STATUS_OK + 1; code < STATUS_COUNT; code++)
		if (span_equal_string(name, status_name((enum status_code)code)))
			return http_status_of((enum status_code)code);
	return 500;
}

static const char *reason_of(unsigned status)
{
	for (size_t i = 0; i < sizeof reasons / sizeof reasons[0]; i++)
		if (reasons[i].status == status)
			return reasons[i].reason;
	return "Error";
}

static void write_date(struct buffer *into)
{
	char text[64];
	time_t now = time(NULL);
	struct tm parts;

	if (gmtime_r(&now, &parts) != NULL &&
	    strftime(text, sizeof text, "Date: %a, %d %b %Y %H:%M:%S GMT\r\n", &parts) > 0)
		buffer_append_string(into, text);
}

void http_head_write(struct buffer *into, const struct http_head *head)
{
	char text[256];

	snprintf(text, sizeof text, "HTTP/1.1 %u %s\r\n", head->status, reason_of(head->status));
	buffer_append_string(into, text);
	write_date(into);
	if (head->type != NULL) {
		snprintf(text, sizeof text,
			 "Content-Type: %s\r\nX-Content-Type-Options: nosniff\r\n"
			 "Cache-Control: no-store\r\n",
			 head->type);
		buffer_append_string(into, text);
	}
	if (!head->endless && head->status != 204) {
		snprintf(text, sizeof text, "Content-Length: %zu\r\n", head->body_bytes);
		buffer_append_string(into, text);
	}
	if (!head->keep_alive)
		buffer_append_string(into, "Connection: close\r\n");
	else if (head->is_http_1_0)
		buffer_append_string(into, "Connection: keep-alive\r\n");
	if (head->status == 401)
		buffer_append_string(into, "WWW-Authenticate: Bearer\r\n");
	if (head->status == 429 || head->status == 503)
		buffer_append_string(into, "Retry-After: 1\r\n");
	if (head->allowed.size > 0) {
		buffer_append_string(into, "Access-Control-Allow-Origin: ");
		buffer_append_span(into, head->allowed);
		buffer_append_string(
			into, "\r\nAccess-Control-Allow-Credentials: true\r\nVary: Origin\r\n");
	}
	buffer_append_string(into, head->more != NULL ? head->more : "");
	buffer_append_string(into, "\r\n");
}

void http_error_write(struct buffer *into, enum status_code code, const char *message)
{
	buffer_append_string(into, "{\"code\":\"");
	buffer_append_string(into, status_name(code));
	buffer_append_string(into, "\",\"message\":");
	json_write_string(into, span_of_string(message));
	buffer_append_string(into, "}\n");
}
