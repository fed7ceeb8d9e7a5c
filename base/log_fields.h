/*
 * Writes the key=value fields of a log line. The format string alone decides which fields a line has, so no argument,
 * such as a path that a client chose, can add a field or a line:
 *
 * - A value is quoted if the format quotes it, or if it contains a space, `=`, `"` or `\`. The last two are escaped.
 * - Control characters, Unicode line separators and invalid UTF-8 become `?`.
 * - A value is truncated to LOG_VALUE_BYTES, or to the remaining room, and keeps its closing quote.
 *
 * Pure; any thread.
 */
#ifndef BASE_LOG_FIELDS_H
#define BASE_LOG_FIELDS_H

#include <stdarg.h>
#include <stddef.h>

#define LOG_VALUE_BYTES 1024u

/*
 * Formats fields such as `peer=%s reason="%s"` and writes each with a space before it. Returns the number of bytes
 * written, at most `room`, without a terminating zero.
 */
size_t log_fields_write(char *into, size_t room, const char *format, va_list args)
	__attribute__((format(printf, 3, 0)));

#endif
