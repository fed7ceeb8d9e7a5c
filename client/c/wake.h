/*
 * What other threads and signal handlers may say to the thread of a client: that it is to wait no longer. Each word holds
 * until it has been taken, so one that comes before the wait is not lost.
 */
#ifndef CLIENT_WAKE_H
#define CLIENT_WAKE_H

#include <stdatomic.h>

struct wake {
	int fd; /* an eventfd for poll(2); -1: the process had no descriptor left */
	atomic_bool woken;
	atomic_bool interrupted;
	/* While the client's thread sets this, an interrupt ends no call and stays pending for wake_take_deferred(). */
	bool defers_interrupt;
};

void wake_open(struct wake *wake);
void wake_close(struct wake *wake);
/* After poll(2) has found the descriptor readable. */
void wake_heard(struct wake *wake);

/* Whether annal_poll() and annal_subscription_next() are to return. */
bool wake_is_due(const struct wake *wake);
/* The same, and forget it. */
bool wake_take(struct wake *wake);
/* Whether a blocking call is to end. */
bool wake_is_interrupted(const struct wake *wake);
/* The same, and forget it. */
bool wake_take_interrupt(struct wake *wake);
/* Returns whether an interrupt is pending, even a deferred one, and clears it. */
bool wake_take_deferred(struct wake *wake);

#endif
