/*
 * Timers as they are stored, and firing them in one append.
 *
 * A timer is a stream, and only its last event counts. The due second is a tag of the TimerSet event. Firing appends TimerDue with the
 * TimerSet's version as the expected one, so it is safe to repeat, and any number of schedulers fire a timer once.
 */
#ifndef CLIENT_TOOL_TIMER_BATCH_H
#define CLIENT_TOOL_TIMER_BATCH_H

#include "client/c/annal.h"

#define TIMER_SET        "annal.TimerSet"
#define TIMER_CANCELED   "annal.TimerCanceled"
#define TIMER_DUE        "annal.TimerDue"
#define TIMER_TAG_PREFIX "annal.due:"
#define TIMER_TAG_BYTES  (sizeof TIMER_TAG_PREFIX "2027-03-01T09:00:00Z")

#define TIMER_BATCH_EVENTS 500u
#define TIMER_BEFORE_ALL   (-1)                  /* earlier than every due second */
#define TIMER_SECOND_MAX   INT64_C(253402300799) /* the end of the year 9999 */

/* A TimerSet that was its stream's last event when it was added. */
struct timer {
	char *stream, *metadata; /* owned; the metadata is that of its TimerDue */
	uint64_t version;
	int64_t due_s;
};

/* Starts zeroed. */
struct timer_batch {
	struct timer timers[TIMER_BATCH_EVENTS];
	uint32_t count;
};

/* Writes the tag of a second from 0 to TIMER_SECOND_MAX. */
void timer_format_tag(int64_t second, char tag[TIMER_TAG_BYTES]);
/* Returns false unless the event is a TimerSet with exactly one due tag, spelled as timer_format_tag() spells it. */
bool timer_get_due(const struct annal_event *event, int64_t *second);

/* Adds the next event of the category, which replaces an earlier timer of its stream. The batch must not be full. */
void timer_batch_add(struct timer_batch *batch, const struct annal_event *event);
/*
 * Fires the timers with after_s < due second <= until_s, except those whose stream has changed. Returns the code of a failed
 * append, whose error the client has. The batch keeps the timers that are still to be fired, so the call can be repeated.
 */
enum annal_code timer_batch_fire(struct timer_batch *batch, struct annal_client *client,
				 int64_t after_s, int64_t until_s);
void timer_batch_clear(struct timer_batch *batch);

#endif
