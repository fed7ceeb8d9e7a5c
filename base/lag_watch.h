/*
 * Measures how long a counter, such as a commit index, takes to reach the value that it should have. The watch notes one goal, and
 * takes the next one only when the counter has arrived. So it notices a counter that stands still, and also one that falls further
 * and further behind. A zeroed watch is ready for use.
 */
#ifndef BASE_LAG_WATCH_H
#define BASE_LAG_WATCH_H

#include <stdint.h>

struct lag_watch {
	uint64_t goal;
	uint64_t waited_ms; /* for that goal */
	bool is_late;
};

/* Returns true from the time that a goal has taken `limit_ms`, until one is reached in less than half of that. */
static inline bool lag_watch_step(struct lag_watch *watch, uint64_t value, uint64_t goal,
				  uint64_t elapsed_ms, uint64_t limit_ms)
{
	if (value >= goal) {
		*watch = (struct lag_watch){0};
	} else if (value >= watch->goal) {
		watch->is_late &= watch->waited_ms >= limit_ms / 2;
		watch->goal = goal;
		watch->waited_ms = 0;
	} else {
		watch->goal = goal < watch->goal ? goal : watch->goal;
		watch->waited_ms += elapsed_ms;
		watch->is_late |= watch->waited_ms >= limit_ms;
	}
	return watch->is_late;
}

#endif
