/*
 * Deadlines on a timing wheel: adding, removing and expiring one costs the same however many there are. One that is
 * further away than a round of the wheel stays in its slot until its round has come. Loop thread.
 */
#ifndef NODE_DEADLINE_H
#define NODE_DEADLINE_H

#include "base/list.h"

#include <stdint.h>

#define DEADLINE_TICK_MS 5
#define DEADLINE_SLOTS   2048u /* a power of two: one round is 10 s */

/* Embedded in what must end in time. */
struct deadline {
	int64_t at_ms; /* clock_monotonic_ms() */
	/* Called once, when the deadline has passed and is off the wheel. */
	void (*expired)(struct deadline *deadline);
	LIST_ENTRY(deadline) entry; /* private; linked while it is on a wheel */
};

LIST_HEAD(deadline_list, deadline);

struct deadlines {
	int64_t tick; /* the last one that was looked at */
	uint32_t count;
	struct deadline_list slots[DEADLINE_SLOTS];
};

struct deadlines *deadlines_new(int64_t now_ms);
void deadlines_free(struct deadlines *deadlines); /* none is left on it */
void deadlines_add(struct deadlines *deadlines, struct deadline *deadline);
/* Does nothing for a deadline that has expired, or was never added. */
void deadlines_remove(struct deadlines *deadlines, struct deadline *deadline);
/* Calls expired() of each deadline that has passed. */
void deadlines_advance(struct deadlines *deadlines, int64_t now_ms);

#endif
