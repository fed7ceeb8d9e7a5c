/* Whether bytes move on a connection as fast as they must. */
#ifndef NODE_PACE_H
#define NODE_PACE_H

#include <stdint.h>

/* How much had moved at some time, to tell later whether more has. */
struct pace {
	int64_t since_ms; /* 0: the connection is not watched */
	uint64_t bytes;   /* moved at that time */
};

/*
 * Whether fewer than `slowest` bytes a second have moved since the pace was set, LIMIT_HANDSHAKE_MS aside. It is set
 * when the connection becomes active.
 */
bool pace_is_too_slow(struct pace *pace, bool active, uint64_t moved, uint64_t slowest,
		      int64_t now_ms);

#endif
