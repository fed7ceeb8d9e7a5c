/*
 * The stored form of timers (docs/reference/timers.md). A timer is a stream, and only its last event counts. It is pending if
 * that event has the type TIMER_SET and exactly one due tag. The tags sort by time, so the tag index finds what is due.
 */
#ifndef BASE_FORMAT_TIMER_H
#define BASE_FORMAT_TIMER_H

#include "base/span.h"

#define TIMER_SET        "annal.TimerSet"
#define TIMER_CANCELED   "annal.TimerCanceled"
#define TIMER_DUE        "annal.TimerDue"
#define TIMER_TAG_PREFIX "annal.due:"
#define TIMER_TIME_FORM  "2027-03-01T09:00:00Z"
#define TIMER_TIME_BYTES (sizeof TIMER_TIME_FORM - 1)
#define TIMER_SECOND_MAX INT64_C(253402300799) /* the end of the year 9999 */
/* No timer of a category fires while the consumer with its name and this suffix has a checkpoint. `annal import` stores one. */
#define TIMER_HOLD_SUFFIX "-annal.import"

bool timer_is_type(struct span type);
/* Requires a second from 0 to TIMER_SECOND_MAX. */
void timer_format_time(int64_t second, char text[TIMER_TIME_BYTES + 1]);
/* Returns the seconds since 1970, or -1 unless the text is spelled as timer_format_time() does it. */
int64_t timer_parse_time(struct span text);
/* Returns the due second, or -1 unless exactly one tag has the prefix and is valid. `count` receives how many have the prefix. */
int64_t timer_parse_tags(const struct span *tags, uint32_t tag_count, uint32_t *count);

#endif
