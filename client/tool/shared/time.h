/* Times as people write them, and as annal shows them. */
#ifndef CLIENT_TOOL_TIME_H
#define CLIENT_TOOL_TIME_H

#include <stdbool.h>
#include <stdint.h>

void tool_time(int64_t time_ns, char text[40]); /* RFC 3339, UTC, in microseconds */
/* RFC 3339, a date alone (UTC), `now`, or that many units before: -1h, now-1d12h (s m h d w). */
bool tool_time_parse(const char *text, int64_t now_ns, int64_t *time_ns);
/* Parses a duration with units (ms, s, m, h, d, w), such as 500ms, 1.5s or 1d12h. Fails on a fraction of a millisecond. */
bool tool_duration_parse(const char *text, int64_t *ms);
/* Writes a duration in the largest unit that divides it. */
void tool_duration_format(uint64_t ms, char text[32]);
/* Like tool_duration_parse(), but fails on a fraction of a second. */
bool tool_span_parse(const char *text, int64_t *seconds);
#define TOOL_TIME_WANTED                                                                           \
	"expected 2026-01-31T12:00:00Z, 2026-01-31, @1767225600, now, -1h or -1d12h (units: s, "   \
	"m, h, d, w)"

#endif
