/*
 * Skips parked TimerDue events whose timer was canceled or set again, because they would block the later timers of their streams.
 *
 * A stream's version never decreases, so no handler would be called for such an event again. A group's status costs a commit, so it is
 * read only between a timer's change and the moment when the group has nothing left that it could park.
 */
#ifndef CLIENT_TOOL_TIMER_PARKED_H
#define CLIENT_TOOL_TIMER_PARKED_H

#include "base/buffer.h"
#include "client/c/annal.h"

/* Starts zeroed. */
struct timer_parked {
	bool is_settled;       /* nothing is left to check until a timer changes */
	struct buffer current; /* the parked events that were found to be current */
};

/* Takes a new event of the category. */
void timer_parked_note(struct timer_parked *parked, const struct annal_event *event);
/* Checks some of the group's parked events. Ignores errors, because timers must fire even if the group is missing or inaccessible. */
void timer_parked_skip_obsolete(struct timer_parked *parked, struct annal_client *client,
				const char *group);
/* Forgets everything. The struct can be used again. */
void timer_parked_close(struct timer_parked *parked);

#endif
