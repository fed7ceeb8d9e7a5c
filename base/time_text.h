/* Times as people write them, and as annal shows them. */
#ifndef BASE_TIME_TEXT_H
#define BASE_TIME_TEXT_H

#include <stdint.h>

void time_text_format(int64_t time_ns, char text[40]); /* RFC 3339, UTC, in microseconds */
/* RFC 3339, a date alone (UTC), `now`, or that many units before: -1h, now-1d12h (s m h d w). */
bool time_text_parse(const char *text, int64_t now_ns, int64_t *time_ns);
/* Parses a duration with units (ms, s, m, h, d, w), such as 500ms, 1.5s or 1d12h. Fails on a fraction of a millisecond. */
bool time_text_parse_duration(const char *text, int64_t *ms);
/* Writes a duration in the largest unit that divides it. */
void time_text_format_duration(uint64_t ms, char text[32]);
#define TIME_TEXT_EXPECTED                                                                         \
	"expected 2026-01-31T12:00:00Z, 2026-01-31, @1767225600, now, -1h or -1d12h (units: s, "   \
	"m, h, d, w; years: 1700 to 2249)"

#endif
