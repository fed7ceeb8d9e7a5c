/* The CLI's names for the time functions that it shares with annald. */
#ifndef CLIENT_TOOL_TIME_H
#define CLIENT_TOOL_TIME_H

#include "base/time_text.h"

#define tool_time_parse      time_text_parse
#define tool_duration_parse  time_text_parse_duration
#define tool_duration_format time_text_format_duration
#define tool_span_parse      time_text_parse_seconds
#define tool_time            time_text_format
#define TOOL_TIME_WANTED     TIME_TEXT_EXPECTED

#endif
