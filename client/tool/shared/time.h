/* Times as people write them, and as annal shows them. */
#ifndef CLIENT_TOOL_TIME_H
#define CLIENT_TOOL_TIME_H

#include <stdbool.h>
#include <stdint.h>

void tool_time(int64_t time_ns, char text[40]); /* RFC 3339, UTC, in microseconds */
/* RFC 3339, a date alone (UTC), `now`, or that many units before: -1h, now-1d12h (s m h d w). */
bool tool_time_parse(const char *text, int64_t now_ns, int64_t *time_ns);
/* A length of time such as 30d or 1d12h. */
bool tool_span_parse(const char *text, int64_t *seconds);
#define TOOL_TIME_WANTED                                                                           \
	"expected 2026-01-31T12:00:00Z, 2026-01-31, @1767225600, now, -1h or -1d12h (units: s, "   \
	"m, h, d, w)"

#endif
