/*
 * Finds out whether an event ID is stored, without storing anything. A probe reads the stream's
 * state and then the ID, because reads do not count toward the write rate of a user or token.
 *
 * Without the read grant, or if the event may have been deleted, the probe is instead an append that
 * expects an impossible version: the node checks for duplicates first. It waits for the rate limit.
 */
#ifndef CLIENT_TOOL_TRANSFER_PROBE_H
#define CLIENT_TOOL_TRANSFER_PROBE_H

#include "client/c/annal.h"

struct probe_round;
struct probe_stream;

struct tool_probe {
	const char *stream;
	const uint8_t *id;
	uint64_t position; /* of the stored event; 0 if the stream has no event with this ID */
	uint64_t version;  /* of the stored event, or otherwise of the stream */
	struct probe_round *round;        /* private; NULL once the node has responded */
	const struct probe_stream *state; /* private */
};

/*
 * Fills in the position and version of each probe. No other request may be in flight. Returns
 * ANNAL_OK, or the first failure, whose code and message are also set in `failure`.
 * `expects_none` saves requests if none of the IDs is stored, and can then leave the versions at 0.
 */
enum annal_code tool_probe_all(struct annal_client *client, struct tool_probe *probes,
			       uint32_t count, bool expects_none, struct annal_error *failure);

#endif
