/*
 * Replaces the client's clock, so that a stall of the machine cannot make a deadline pass. Time passes only while
 * the client waits in poll() and the scripted nodes have nothing left to do, and by a millisecond for each poll() that
 * finds input. Use it in tests whose client runs on one thread.
 */
#ifndef TESTS_UNIT_CLIENT_IDLE_CLOCK_H
#define TESTS_UNIT_CLIENT_IDLE_CLOCK_H

#include "base/clock.h"
#include "tests/unit/client/peer.h"

static _Atomic int64_t idle_clock_ms = 1000000;

int64_t clock_monotonic_ms(void)
{
	return atomic_load(&idle_clock_ms);
}

int64_t clock_monotonic_ns(void)
{
	return clock_monotonic_ms() * 1000000;
}

int64_t clock_realtime_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

int poll(struct pollfd *fds, nfds_t nfds, int timeout)
{
	int ready = peer_poll(fds, nfds, timeout);

	if (ready == 0 && peers_are_idle()) {
		ready = peer_poll(fds, nfds, 0); /* they may have responded just now */
		if (ready == 0)
			atomic_fetch_add(&idle_clock_ms, timeout);
	}
	if (ready > 0)
		atomic_fetch_add(&idle_clock_ms, 1);
	return ready;
}

#endif
